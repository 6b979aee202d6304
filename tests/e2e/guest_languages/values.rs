//! One suite for the three SDKs: a value that a method stores, passes or returns arrives as it was,
//! or the method fails before its commit. `docs/reference/values.md` is the specification, and
//! `tests/sdks/rust/values.rs` describes the class.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use futures::{SinkExt as _, StreamExt as _};
use oprc_tests::{Class, Kind, PATIENCE, Reply, Server, eventually, guests, seed};
use oprc_types::error::Code;
use oprc_types::loose_names;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use super::projects::{Components, Language, in_each_language};
use crate::objects::queries::find;
use crate::streams::web_sockets::connect;

const STORED_FORMS: &str = include_str!("../../sdks/stored_forms.json");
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

    generated_values_are_passed_and_stored(&class, language).await;
    stored_forms_are_written_and_read(&class, language).await;
    plain_component_is_called_with_every_type(&class).await;
    arguments_are_matched_by_name(&class).await;
    bytes_are_passed(&class).await;
    uncaught_error_of_a_callee_keeps_its_value(&class).await;
    numbers_out_of_range_are_rejected(&class, language).await;
    changes_of_collections_are_stored(&class).await;
    large_collections_are_paged_and_cleared(&class).await;
    types_beyond_json_come_back(&class).await;
    stored_values_fit_the_declared_state(&server).await;
    value_of_another_type_is_named(&class).await;
    unused_field_is_not_read(&class).await;
    computed_initial_value_is_the_same_in_each_read(&class).await;
    sockets_get_binary_and_text_messages(&class).await;
    method_is_spelled_as_in_its_source(&class, language).await;
    first_write_stores_initial_values(&class).await;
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
    json!(number)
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

/// The JSON of a `sample`, whose members are spelled as in `language`.
fn sample(rng: &mut StdRng, language: Language) -> Value {
    let (line, maybe_wide) = match language {
        Language::TypeScript => ("line1", "maybeWide"),
        Language::Python | Language::Rust => ("line_1", "maybe_wide"),
    };
    let point = json!({ "x": integer(rng, 32, true), line: text(rng) });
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
        maybe_wide: rng.random::<bool>().then(|| integer(rng, 64, true)),
        "colour": (["red", "dark-green"].choose(rng)),
        "rights": rights,
        "shapes": shapes[rng.random_range(0..=4)..],
    })
}

/// Checks a result, whose samples are all equal to `sample`.
#[track_caller]
fn assert_same(reply: Reply, expected: &Value, sample: &Value, route: &str) {
    let reply = reply.expect(200);
    assert!(
        is_same(&reply.json(), expected),
        "{route}: {} is not {expected}",
        reply.json()
    );

    // The parser of JSON can round the last digit, and `0.0 == -0.0`.
    let text = String::from_utf8_lossy(&reply.body);
    for rest in text.split("\"double\":").skip(1) {
        let number: f64 = rest.split([',', '}']).next().unwrap().parse().unwrap();
        let sent = sample["double"].as_f64().unwrap();
        assert_eq!(
            number.to_bits(),
            sent.to_bits(),
            "{route}: {sent} in {text}"
        );
    }
}

/// Compares JSON. Each language writes a float in its own way, such as `1` and `1.0`.
fn is_same(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Number(found), Value::Number(expected)) if expected.is_f64() => {
            let [found, expected] = [found, expected].map(|it| it.as_f64().unwrap());
            (found - expected).abs() <= expected.abs() * 4.0 * f64::EPSILON
        }
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(found), Value::Object(expected)) => {
            let has = |(name, member)| found.get(name).is_some_and(|it| is_same(it, member));
            found.len() == expected.len() && expected.iter().all(has)
        }
        _ => found == expected,
    }
}

async fn generated_values_are_passed_and_stored(class: &Class, language: Language) {
    let mut rng = seed::rng("generated_values_are_passed_and_stored");
    let object = class.object("samples");
    for number in 0..SAMPLES {
        let value = sample(&mut rng, language);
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

async fn stored_forms_are_written_and_read(class: &Class, language: Language) {
    let forms: Value = serde_json::from_str(STORED_FORMS).unwrap();
    let language = format!("{language:?}").to_lowercase();
    let [written, read] = ["written", "read"].map(|id| class.object(id));
    written.invoke("store-forms", json!([])).await.expect(204);
    assert_eq!(read.invoke("has-forms", json!([])).await.json(), false);

    for (key, form) in forms["fields"].as_object().unwrap() {
        let own = form["except"].get(&language).unwrap_or(&form["stored"]);
        let Some(text) = own.as_str() else { continue };
        let stored = written.field("GET", key).send().await.expect(200);
        assert_eq!(stored.body, text, "{key}");
        read.field("PUT", key)
            .octets(text.to_owned())
            .send()
            .await
            .ok();
    }
    assert_eq!(read.invoke("has-forms", json!([])).await.json(), true);
}

async fn plain_component_is_called_with_every_type(class: &Class) {
    let types = Class {
        http: class.http.clone(),
        name: "Types".to_owned(),
    };
    let deployed = types.redeploy(guests::types(), "").await.expect(201).json();
    let letters = |name: &Value| {
        loose_names::letters(name.as_str().unwrap())
            .map(char::from)
            .collect()
    };
    let methods = deployed["methods"].as_array().unwrap().iter();
    let mut expected: BTreeSet<String> = methods.map(|method| letters(&method["name"])).collect();
    expected.retain(|name| name.starts_with("echo"));

    let caller = class.object("caller");
    let echoed = caller
        .invoke("echoed-types", json!([]))
        .await
        .expect(200)
        .json();
    let echoed: BTreeSet<_> = echoed.as_array().unwrap().iter().map(letters).collect();
    assert!(expected.len() > 20);
    assert_eq!(echoed, expected);
}

/// The class declares the parameters of `Types.join` in the reverse order.
async fn arguments_are_matched_by_name(class: &Class) {
    let caller = class.object("caller");
    let reply = caller.invoke("joined", json!(["a", "b"])).await;
    assert_eq!(reply.expect(200).json(), "abb");
}

/// Bytes that look like JSON must not be read as JSON.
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

    // In Rust, the addition itself panics. A `number` of TypeScript has no such limit.
    let overflow = match language {
        Language::Rust => Some((2_000_000_000, "overflow")),
        Language::Python => Some((
            i64::MAX,
            "the result of add: expected an integer of 64 bits",
        )),
        Language::TypeScript => None,
    };
    if let Some((by, reason)) = overflow {
        let problem = object.invoke("add", json!([by])).await.problem(Code::Trap);
        assert!(problem["detail"].to_string().contains(reason), "{problem}");
    }
    let rounded = object.invoke("multiply", json!([u64::MAX, 1])).await;
    let rounded = rounded.problem(Code::Invalid).to_string();
    assert!(rounded.contains("would round"), "{rounded}");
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

/// With more elements than a turn may write or delete one by one.
async fn large_collections_are_paged_and_cleared(class: &Class) {
    let object = class.object("large");
    for first in (0..2_000).step_by(250) {
        object.invoke("fill", json!([first, 250])).await.expect(204);
    }
    let pages = async |method, key| object.invoke(method, json!([key])).await.expect(200).json();
    let expected = [
        "2000", "2000", "k01000", "k01001", "k00999", "k00998", "k01998", "k01999",
    ];
    assert_eq!(pages("pages", "k01000").await, json!(expected));

    let restarted = json!(["1", "1", "new", "new"]);
    assert_eq!(pages("restart", "new").await, restarted);
    assert_eq!(pages("pages", "new").await, restarted);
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

/// The host must not refuse from a client what the class itself has stored.
async fn stored_values_fit_the_declared_state(server: &Server) {
    let file = server.scratch().join("values.jsonl");
    let file = file.to_str().unwrap();
    server.cli(&["class", "export", "Values", file]).await.ok();
    let import = ["class", "import", "Values", file, "--overwrite"];
    server.cli(&import).await.ok();

    // A table restores every value with the same bytes.
    let table = server.scratch().join("values.csv");
    let table = table.to_str().unwrap();
    server.cli(&["class", "export", "Values", table]).await.ok();
    let compared = server.cli(&["class", "import", "Values", table]).await.ok();
    assert!(compared.contains("imported 0 objects, "), "{compared}");
}

async fn value_of_another_type_is_named(class: &Class) {
    let object = class.object("foreign");
    let wrong = json!({ "count": "many" });
    object.put(&wrong).send().await.problem(Code::Invalid);
    object.force_put(&wrong).send().await.expect(201);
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
        .force_put(&json!({ "product": "many" }))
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

async fn method_is_spelled_as_in_its_source(class: &Class, language: Language) {
    let name = match language {
        Language::TypeScript => "moveRight",
        Language::Python | Language::Rust => "move_right",
    };
    let object = class.object("spelling");
    let unreadable = json!({ "points/a": "none" });
    object.force_put(&unreadable).send().await.expect(201);

    let problem = object
        .invoke("MOVE-RIGHT", json!(["a"]))
        .await
        .problem(Code::Trap);
    assert_eq!(problem["subject"], format!("Values/spelling.{name}"));
    let logs = class
        .http
        .get(format!("{}/logs?object=spelling", class.path()));
    // The object lacks a computed field, so the failure of its upgrade can come first.
    let logs = logs.send().await.json();
    let last = logs["items"].as_array().unwrap().last().unwrap();
    assert_eq!(last["method"], name, "{logs}");
}
