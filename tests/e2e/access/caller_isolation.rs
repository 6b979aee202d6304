//! Callers with keys of their own do not meet each other: not in an idempotency key that both
//! chose, and not in the result of an asynchronous call, whose id follows from what another caller
//! can know.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use oprc_tests::grpc::{Grpc, pb, problem_of};
use oprc_tests::{Class, Http, Kind, Object, Server, both, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tonic::Request;

use crate::access::authorization::{close, key};
use crate::messaging::async_invocations::{accepted, decided, later};

const SCOPES: [&str; 2] = ["write", "read"];

struct Callers {
    server: Server,
    class: Class,
    alice: Http,
    bob: Http,
    /// The name that the gateway gives Bob.
    bob_name: String,
}

async fn callers(kind: Kind) -> Callers {
    let server = Server::prepare(kind);
    let root = close(&server, &["--mesh-listen", &server.query_endpoint()]).await;
    let class = Class::deploy(&root, "Shared", guests::prober(), "").await;
    let scopes = SCOPES.map(str::to_owned);
    let (_, alice) = key(&root, &scopes).await;
    let (bob_name, bob) = key(&root, &scopes).await;
    Callers {
        server,
        class,
        alice,
        bob,
        bob_name: format!("key:{bob_name}"),
    }
}

fn token(http: &Http) -> &str {
    &http.authorization().unwrap()["Bearer ".len()..]
}

async fn keys_do_not_meet(kind: Kind) {
    let Callers {
        server,
        class,
        alice,
        bob,
        ..
    } = callers(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let [of_alice, of_bob] = [&alice, &bob].map(|http| class.through(http));
    let add = async |object: &Object, by: i64| {
        let call = object
            .method("add")
            .json(&json!({ "by": by }))
            .header("idempotency-key", "k");
        let reply = call.send().await.expect(200);
        (reply.json(), reply.header("idempotency-replayed").is_some())
    };
    let [alices, bobs] = [&of_alice, &of_bob].map(|class| class.object("o"));
    assert_eq!(add(&bobs, 1).await, (json!(1), false));
    assert_eq!(
        add(&alices, 10).await,
        (json!(11), false),
        "another call, although the key is the same"
    );
    assert_eq!(add(&alices, 10).await, (json!(11), true));
    assert_eq!(add(&bobs, 1).await, (json!(1), true));
    // each caller is still held to the call that it made under the key
    let other = alices
        .method("add")
        .json(&json!({ "by": 5 }))
        .header("idempotency-key", "k");
    let detail = other.send().await.problem(Code::IdempotencyMismatch)["detail"].to_string();
    assert!(
        detail.contains("\\\"k\\\""),
        "the caller knows the key: {detail}"
    );
    // writes of fields, and the other protocols
    for (object, n) in [(&bobs, 3), (&alices, 4)] {
        let put = || {
            object
                .put(&json!({ "n": n }))
                .header("idempotency-key", "put")
        };
        assert_eq!(put().send().await.ok().header("idempotency-replayed"), None);
        assert_eq!(
            put().send().await.ok().header("idempotency-replayed"),
            Some("true")
        );
    }
    let path = format!("oprc/api/{}/objects/o/invokes/add", class.name);
    for (http, sum) in [(&bob, 5), (&alice, 7)] {
        let client = server.zenoh_client(Some(token(http))).await;
        let options = json!({ "idempotency-key": "mesh" });
        let reply = client
            .ask(
                &path,
                Some(&json!([sum - class_value(&of_alice).await])),
                options,
            )
            .await
            .unwrap();
        assert_eq!(
            serde_json::from_slice::<Value>(&reply.payload).unwrap(),
            sum
        );
    }
}

async fn class_value(class: &Class) -> i64 {
    class.object("o").fields().await["n"].as_i64().unwrap()
}

/// A method that calls others has effects there under ids that follow from its own.
async fn nested_calls_do_not_meet(kind: Kind) {
    let Callers {
        server,
        class,
        alice,
        bob,
        ..
    } = callers(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let root = std::fs::read_to_string(server.scratch().join("root")).unwrap();
    let caller = Class::deploy(
        &server.http().with_key(root.trim()),
        "Caller",
        guests::caller(),
        "",
    )
    .await;
    for (http, by, sum) in [(&bob, 1, "1"), (&alice, 10, "11")] {
        let arguments = json!([class.name, "target", "add", json!([by]).to_string()]);
        let ask = caller
            .through(http)
            .object("o")
            .method("ask")
            .json(&arguments);
        assert_eq!(
            ask.header("idempotency-key", "k")
                .send()
                .await
                .expect(200)
                .json(),
            sum
        );
    }
}

async fn results_are_for_their_caller(kind: Kind) {
    let Callers {
        server,
        class,
        alice,
        bob,
        bob_name,
    } = callers(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let alices = class.through(&alice);
    let grpc = Grpc::to(&server).await;
    let add = || later(alices.object("o").method("add").json(&json!({ "by": 1 })));
    for call in [add().header("idempotency-key", "k"), add()] {
        let location = accepted(&call.send().await);
        assert_eq!(decided(&alices, &location).await["state"], "done");
        let id = location.rsplit('/').next().unwrap();
        refused(&grpc, &bob, id).await;
        // the ids that Bob can make of it: without a caller, and with himself
        let bytes = URL_SAFE_NO_PAD.decode(id).unwrap();
        let end = bytes
            .iter()
            .rposition(|byte| *byte == b' ')
            .expect("the id names the caller");
        refused(&grpc, &bob, &URL_SAFE_NO_PAD.encode(&bytes[..end])).await;
        let of_bob = [&bytes[..=end], bob_name.as_bytes()].concat();
        refused(&grpc, &bob, &URL_SAFE_NO_PAD.encode(of_bob)).await;
    }
}

/// Checks that a caller does not get the result of the call with this id.
async fn refused(grpc: &Grpc, caller: &Http, id: &str) {
    for query in ["", "?wait=1s"] {
        caller
            .get(format!("/api/v1/invocations/{id}{query}"))
            .send()
            .await
            .problem(Code::NotFound);
    }
    let mut request = Request::new(pb::GetInvocationRequest {
        id: id.to_owned(),
        wait_ms: 0,
    });
    request.metadata_mut().insert(
        "authorization",
        caller.authorization().unwrap().parse().unwrap(),
    );
    let status = grpc
        .invocations
        .clone()
        .get_invocation(request)
        .await
        .unwrap_err();
    assert_eq!(problem_of(&status).code, Code::NotFound.as_str());
}

both!(results_are_for_their_caller);
embedded!(keys_do_not_meet, nested_calls_do_not_meet);
