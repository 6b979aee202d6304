//! One suite for the three SDKs: a value that a method stores, passes or returns arrives as it was,
//! or the method fails before its commit. `docs/reference/values.md` is the specification, and
//! `tests/sdks/values.wit` describes the class.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use futures::{SinkExt as _, StreamExt as _};
use oprc_tests::{Class, Kind, PATIENCE, Reply, Server, eventually, seed};
use oprc_types::error::Code;
use rand::Rng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use super::projects::{Components, Language, in_each_language};
use crate::objects::queries::find;
use crate::streams::web_sockets::connect;

const SAMPLES: usize = 50;
const MANIFEST: &str = r#"
readonly = ["kept", "is-paid", "read-serial"]
atomic = ["relay-serial"]
[class.socket]
on_message = "receive"
"#;

in_each_language!(values_arrive_as_they_were);

async fn values_arrive_as_they_were(language: Language, components: &Components) {
    let server = Server::start(Kind::Embedded).await;
    let _logs_on_panic = server.show_logs_on_panic();
    // The class calls itself by this name.
    let class = Class {
        http: server.http(),
        name: "Values".to_owned(),
    };
    class
        .redeploy(components.values.clone(), MANIFEST)
        .await
        .expect(201);

    generated_values_are_passed_and_stored(&class).await;
    bytes_are_passed(&class).await;
    uncaught_error_of_a_callee_keeps_its_value(&class).await;
    numbers_out_of_range_are_rejected(&class, language).await;
    changes_of_collections_are_stored(&class).await;
    types_beyond_json_come_back(&class).await;
    value_of_another_type_is_named(&class).await;
    unused_field_is_not_read(&class).await;
    computed_initial_value_is_the_same_in_each_read(&class).await;
    sockets_get_binary_and_text_messages(&class).await;
    // A field of Rust has no initial value.
    if language != Language::Rust {
        first_write_stores_initial_values(&class).await;
    }
}

/// An integer of this many bits, often at an end or in the middle of its range.
fn integer(rng: &mut StdRng, bits: u32, is_signed: bool) -> Value {
    let count = 1_i128 << bits;
    let offsets = [
        0,
        count / 2 - 1,
        count / 2,
        count - 1,
        rng.random_range(0..count),
    ];
    json!(offsets.choose(rng).unwrap() - if is_signed { count / 2 } else { 0 })
}

fn double(rng: &mut StdRng) -> Value {
    let any = Some(f64::from_bits(rng.random())).filter(|number| number.is_finite());
    let fraction = 100.0 / f64::from(rng.random_range(1..100));
    let number = *[
        -0.0,
        1.0,
        2_f64.powi(63),
        f64::MAX,
        5e-324,
        fraction,
        any.unwrap_or_default(),
    ]
    .choose(rng)
    .unwrap();
    // the host writes a whole number below 2^53 as an integer
    match number.to_string().parse::<i64>() {
        Ok(whole) if number.to_string() != "-0" && whole.unsigned_abs() < (1 << 53) => json!(whole),
        _ => json!(number),
    }
}

fn text(rng: &mut StdRng) -> String {
    let parts = [
        "",
        "a",
        "\0",
        "\"\\",
        "ä😀",
        "\u{feff}",
        "\u{2028}",
        "12345678901234567890",
        "null",
    ];
    (0..3).map(|_| *parts.choose(rng).unwrap()).collect()
}

fn bytes(rng: &mut StdRng) -> String {
    STANDARD.encode(&rng.random::<[u8; 4]>()[..rng.random_range(0..=4)])
}

/// The JSON of a `sample`, in the form in which the gateway writes it.
fn sample(rng: &mut StdRng) -> Value {
    let point = json!({ "x": integer(rng, 32, true), "line-1": text(rng) });
    let shapes = [
        json!("nothing"),
        json!({ "circle": double(rng) }),
        json!({ "polygon": [point] }),
        json!({ "picture": bytes(rng) }),
    ];
    let rights: Vec<_> = ["read", "run-as-other"]
        .into_iter()
        .filter(|_| rng.random())
        .collect();
    json!({
        "on": rng.random::<bool>(),
        "unsigned": ([8, 16, 32, 64].map(|bits| integer(rng, bits, false))),
        "signed": ([8, 16, 32, 64].map(|bits| integer(rng, bits, true))),
        "single": ([0.1, -0.0, 3.402_823_5e38, 1e-45].choose(rng)),
        "double": double(rng),
        "letter": (['a', '\0', '😀'].choose(rng)),
        "text": text(rng),
        "data": bytes(rng),
        "counts": (0..rng.random_range(0..3)).map(|_| integer(rng, 32, false)).collect::<Vec<_>>(),
        "maybe-wide": rng.random::<bool>().then(|| integer(rng, 64, true)),
        "colour": (["red", "dark-green"].choose(rng)),
        "rights": rights,
        "shapes": shapes[rng.random_range(0..=4)..],
    })
}

/// Checks a result, whose samples are all equal to `sample`.
#[track_caller]
fn assert_same(reply: Reply, expected: &Value, sample: &Value, route: &str) {
    let reply = reply.expect(200);
    assert_eq!(
        reply.json(),
        serde_json::from_str::<Value>(&expected.to_string()).unwrap(),
        "{route}"
    );
    // The parser here can round the last digit, and `0.0 == -0.0`.
    let text = String::from_utf8_lossy(&reply.body);
    let exact = format!("\"double\":{},", sample["double"]);
    assert_eq!(
        text.matches(&exact).count(),
        text.matches("\"double\":").count(),
        "{route}: {exact} in {text}"
    );
}

async fn generated_values_are_passed_and_stored(class: &Class) {
    let mut rng = seed::rng("generated_values_are_passed_and_stored");
    let object = class.object("samples");
    for number in 0..SAMPLES {
        let value = sample(&mut rng);
        let thrice = json!([value, value, value]);
        assert_same(
            object.invoke("echo", json!([value])).await,
            &value,
            &value,
            "argument and result",
        );
        assert_same(
            object.invoke("relay", json!(["other", value])).await,
            &value,
            &value,
            "nested call",
        );
        object.invoke("keep", json!([value])).await.expect(204);
        assert_same(
            object.invoke("kept", json!([])).await,
            &thrice,
            &value,
            "fields",
        );

        let receiver = class.object(format!("receiver{number}"));
        object
            .invoke("post", json!([receiver.id, value]))
            .await
            .expect(204);
        let reply = eventually("the message arrives", || async {
            Some(receiver.invoke("kept", json!([])).await).filter(|kept| kept.body != "[]")
        });
        assert_same(reply.await, &thrice, &value, "message");
    }
}

/// A result of the type `list<u8>` travels as the bytes themselves, which can look like JSON.
async fn bytes_are_passed(class: &Class) {
    for data in [&b""[..], b"\xff\0", b"\"AQ==\"", b"[1]"].map(|data| STANDARD.encode(data)) {
        let reply = class
            .object("bytes")
            .invoke("relay-bytes", json!(["other", data]))
            .await;
        assert_eq!(reply.expect(200).json(), data);
    }
}

async fn uncaught_error_of_a_callee_keeps_its_value(class: &Class) {
    let object = class.object("relay");
    let reply = object.invoke("relay-refusal", json!(["other", "sold out"]));
    let problem = reply.await.problem(Code::FunctionError);
    assert_eq!(problem["error"], "sold out");
    object.get().await.expect(404);

    // A call of the object itself is refused by the platform, and so has no error of a method.
    let reply = object.invoke("relay-refusal", json!([object.id, "sold out"]));
    reply.await.problem(Code::Trap);
}

async fn numbers_out_of_range_are_rejected(class: &Class, language: Language) {
    let object = class.object("numbers");
    let sum = object.invoke("add", json!([3_000_000_000_u32])).await;
    assert_eq!(sum.expect(200).json(), 3_000_000_000_u32);
    object.invoke("multiply", json!([0.1, 3])).await.expect(204);
    let fields = object.fields().await;
    assert_eq!(
        (&fields["count"], &fields["product"]),
        (&json!(3_000_000_000_u32), &json!(0.1 * 3.0))
    );

    let overflow = object
        .invoke("add", json!([2_000_000_000]))
        .await
        .problem(Code::Trap);
    // In Rust, the addition itself panics.
    let is_named = overflow["detail"]
        .to_string()
        .contains("the result of add: expected u32, found 5000000000");
    assert!(is_named || language == Language::Rust, "{overflow}");
    let infinity = object
        .invoke("multiply", json!([1e308, 10]))
        .await
        .problem(Code::Trap);
    assert!(
        infinity["detail"].to_string().contains("the field product"),
        "{infinity}"
    );
    assert_eq!(object.fields().await, fields);
}

async fn changes_of_collections_are_stored(class: &Class) {
    let object = class.object("collections");
    let move_right = async |key| {
        object
            .invoke("move-right", json!([key]))
            .await
            .expect(200)
            .json()
    };
    assert_eq!(
        [
            move_right("a").await,
            move_right("a").await,
            move_right("b").await
        ],
        [1, 2, 1]
    );
    assert_eq!(object.fields().await["points/a"]["x"], 2);
    object.invoke("reset", json!([])).await.expect(204);
    assert_eq!(move_right("a").await, 1);
    assert_eq!(object.fields().await.get("points/b"), None);
}

async fn types_beyond_json_come_back(class: &Class) {
    let object = class.object("receipt");
    assert_eq!(
        object.invoke("is-paid", json!([])).await.expect(200).json(),
        false
    );
    object.invoke("pay", json!([])).await.expect(204);
    assert_eq!(
        object.invoke("is-paid", json!([])).await.expect(200).json(),
        true
    );
}

async fn value_of_another_type_is_named(class: &Class) {
    let object = class.object("foreign");
    object
        .put(&json!({ "count": "many" }))
        .send()
        .await
        .expect(201);
    let problem = object.invoke("add", json!([1])).await.problem(Code::Trap);
    let detail = problem["detail"].as_str().unwrap();
    assert!(
        detail.contains("the field count") && detail.contains("it has \"many\""),
        "{problem}"
    );
}

async fn unused_field_is_not_read(class: &Class) {
    let object = class.object("unreadable");
    object
        .put(&json!({ "product": "many" }))
        .send()
        .await
        .expect(201);
    object.invoke("add", json!([1])).await.expect(200);
    assert_eq!(object.fields().await["product"], "many");
}

async fn computed_initial_value_is_the_same_in_each_read(class: &Class) {
    // These objects lack the field, as they do after the deployment that adds it.
    let [direct, nested] = ["direct", "nested"].map(|id| class.object(id));
    for object in [&direct, &nested] {
        object.put(&json!({ "count": 1 })).send().await.expect(201);
    }

    let reads = join_all((0..4).map(|_| direct.invoke("read-serial", json!([])))).await;
    assert_eq!(direct.version().await, 2);
    direct.invoke("add", json!([1])).await.expect(200);
    let fields = direct.fields().await;
    for read in reads {
        assert_eq!(read.expect(200).json(), fields["serial"]);
    }

    let in_transaction = direct.invoke("relay-serial", json!(["nested"])).await;
    assert_eq!(
        in_transaction.expect(200).json(),
        nested.fields().await["serial"]
    );

    let absent = class.object("absent");
    absent.invoke("read-serial", json!([])).await.expect(200);
    absent.get().await.problem(Code::NotFound);
    let created = absent.invoke("register", json!([])).await.expect(200);
    assert_eq!(created.json(), absent.fields().await["serial"]);
}

async fn sockets_get_binary_and_text_messages(class: &Class) {
    let path = format!("{}/socket", class.object("room").path());
    let mut socket = connect(&class.http, &path, &[]).await.unwrap();
    socket.send(Message::text("hello")).await.unwrap();
    let mut messages = socket
        .map(Result::unwrap)
        .filter(|message| std::future::ready(!message.is_ping()));
    for expected in [Message::binary(&b"hello"[..]), Message::text("hello")] {
        assert_eq!(
            timeout(PATIENCE, messages.next()).await.unwrap(),
            Some(expected)
        );
    }
}

async fn first_write_stores_initial_values(class: &Class) {
    class
        .object("initial")
        .invoke("move-right", json!(["a"]))
        .await
        .expect(200);
    let found = find(class, &["count=0", "product=0"], "", 1_000).await;
    assert!(found.iter().any(|id| id == "initial"), "{found:?}");
}
