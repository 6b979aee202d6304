//! Calls by gRPC on the port of REST, from a client that has only the `.proto` files. Each protocol
//! sees the effects and the idempotency keys of the other one.

use oprc_tests::grpc::pb;
use oprc_tests::grpc::{Grpc, call, json_of, problem_of};
use oprc_tests::{Class, Server, embedded, guests};
use serde_json::json;
use tonic::{Code, Request};

embedded!(invoking, forms, replays, later, many_at_once);

async fn invoking(server: Server) {
    let class = Class::deploy(
        &server,
        "Called",
        guests::counter(),
        "readonly = [\"value\"]",
    )
    .await;
    let grpc = Grpc::to(&server).await;
    let first = grpc
        .invoke(call(&class, Some("o"), "increment", &json!({ "by": 5 })))
        .await
        .unwrap();
    assert_eq!(json_of(&first), 5);
    let result = first.result.as_ref().unwrap();
    assert_eq!(
        (result.media_type.as_str(), result.version),
        ("application/json", Some(1))
    );
    assert!(!first.replayed && !first.invocation_id.is_empty());
    assert_eq!(first.class_version, Some(1));
    // both protocols reach the same object
    assert_eq!(
        class
            .object("o")
            .invoke("increment", json!({ "by": 2 }))
            .await
            .expect(200)
            .json(),
        7
    );
    let read = pb::InvokeRequest {
        call: Some(pb::Call {
            payload: None,
            ..call(&class, Some("o"), "value", &json!([]))
        }),
        consistency: pb::Consistency::Linearizable as i32,
    };
    let read = grpc
        .invocations
        .clone()
        .invoke(read)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (json_of(&read), read.result.unwrap().version),
        (json!(7), Some(2))
    );
}

async fn forms(server: Server) {
    let class = Class::deploy(&server, "Forms", guests::prober(), "").await;
    let grpc = Grpc::to(&server).await;
    let raw = pb::Call {
        payload: Some(pb::call::Payload::Raw(vec![0xff; 1000])),
        ..call(&class, Some("o"), "swallow", &json!([]))
    };
    assert_eq!(json_of(&grpc.invoke(raw).await.unwrap()), 1000);
    let blob = pb::Call {
        accept: pb::ResultForm::Raw as i32,
        ..call(&class, Some("o"), "blob", &json!({ "bytes": 3 }))
    };
    let result = grpc.invoke(blob).await.unwrap().result.unwrap();
    assert_eq!(
        result.value,
        Some(pb::call_result::Value::Raw(vec![7, 7, 7]))
    );
    assert_eq!(result.media_type, "application/octet-stream");
    let nothing = grpc
        .invoke(call(&class, Some("o"), "nap", &json!({ "ms": 0 })))
        .await
        .unwrap()
        .result
        .unwrap();
    assert_eq!((nothing.value, nothing.media_type.as_str()), (None, ""));
    // a function, which sees the metadata
    let mut request = Request::new(pb::InvokeRequest {
        call: Some(call(&class, None, "circumstances-of-call", &json!({}))),
        consistency: 0,
    });
    request
        .metadata_mut()
        .insert("x-tenant", "blue".parse().unwrap());
    let response = grpc
        .invocations
        .clone()
        .invoke(request)
        .await
        .unwrap()
        .into_inner();
    let seen = json_of(&response);
    assert_eq!(seen["object"], json!(null));
    assert_eq!(seen["invocation-id"], response.invocation_id.as_str());
    assert!(
        seen["headers"]
            .as_array()
            .unwrap()
            .contains(&json!(["x-tenant", "blue"])),
        "{seen}"
    );
    assert_eq!(response.result.unwrap().version, None);
}

async fn replays(server: Server) {
    let class = Class::deploy(&server, "Again", guests::counter(), "").await;
    let grpc = Grpc::to(&server).await;
    let keyed = |by: u32| pb::Call {
        idempotency_key: "k-1".to_owned(),
        ..call(&class, Some("o"), "increment", &json!({ "by": by }))
    };
    let first = grpc.invoke(keyed(3)).await.unwrap();
    assert_eq!(
        (first.invocation_id.as_str(), first.replayed),
        ("k-1", false)
    );
    let second = grpc.invoke(keyed(3)).await.unwrap();
    assert_eq!((json_of(&second), second.replayed), (json!(3), true));
    // the same key over REST identifies the same call
    let rest = class
        .object("o")
        .method("increment")
        .json(&json!({ "by": 3 }))
        .header("idempotency-key", "k-1");
    assert_eq!(
        rest.send().await.expect(200).header("idempotency-replayed"),
        Some("true")
    );
    let mut by_metadata = Request::new(pb::InvokeRequest {
        call: Some(pb::Call {
            idempotency_key: String::new(),
            ..keyed(3)
        }),
        consistency: 0,
    });
    by_metadata
        .metadata_mut()
        .insert("idempotency-key", "k-1".parse().unwrap());
    assert!(
        grpc.invocations
            .clone()
            .invoke(by_metadata)
            .await
            .unwrap()
            .into_inner()
            .replayed
    );
    let other = grpc.invoke(keyed(4)).await.unwrap_err();
    assert_eq!(
        (other.code(), problem_of(&other).code.as_str()),
        (Code::InvalidArgument, "idempotency-mismatch")
    );
    assert_eq!(class.object("o").version().await, 1);
}

async fn later(server: Server) {
    let class = Class::deploy(&server, "Later", guests::prober(), "").await;
    let mut invocations = Grpc::to(&server).await.invocations;
    let request = pb::SubmitRequest {
        call: Some(call(&class, Some("o"), "add", &json!({ "by": 4 }))),
    };
    let id = invocations
        .submit(request)
        .await
        .unwrap()
        .into_inner()
        .invocation
        .unwrap()
        .id;
    let read = pb::GetInvocationRequest {
        id: id.clone(),
        wait_ms: 30_000,
    };
    let done = invocations
        .get_invocation(read.clone())
        .await
        .unwrap()
        .into_inner()
        .invocation
        .unwrap();
    assert_eq!(done.state(), pb::InvocationState::Done);
    assert_eq!(
        done.result.unwrap().value,
        Some(pb::call_result::Value::Json("4".to_owned()))
    );
    let rest = server
        .http()
        .get(format!("/api/v1/invocations/{id}"))
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(
        (&rest["state"], &rest["result"]),
        (&json!("done"), &json!(4))
    );
    let refused = json!({ "reason": "no", "balance": 1 });
    let request = pb::SubmitRequest {
        call: Some(call(&class, Some("o"), "refuse", &refused)),
    };
    let id = invocations
        .submit(request)
        .await
        .unwrap()
        .into_inner()
        .invocation
        .unwrap()
        .id;
    let read = pb::GetInvocationRequest { id, ..read };
    let failed = invocations
        .get_invocation(read)
        .await
        .unwrap()
        .into_inner()
        .invocation
        .unwrap();
    let problem = failed.problem.unwrap();
    assert_eq!(
        (failed.state, problem.code.as_str()),
        (pb::InvocationState::Failed as i32, "function-error")
    );
    let error: serde_json::Value = serde_json::from_str(&problem.error).unwrap();
    assert_eq!(error, refused);
    for (id, wait_ms) in [("nonsense", 0), ("", 0), ("nonsense", 60_001)] {
        let read = pb::GetInvocationRequest {
            id: id.to_owned(),
            wait_ms,
        };
        assert_eq!(
            invocations.get_invocation(read).await.unwrap_err().code(),
            Code::InvalidArgument
        );
    }
}

async fn many_at_once(server: Server) {
    let class = Class::deploy(&server, "Crowd", guests::counter(), "").await;
    let grpc = Grpc::to(&server).await;
    let calls =
        (0..200).map(|_| grpc.invoke(call(&class, Some("o"), "increment", &json!({ "by": 1 }))));
    let outcomes = futures::future::join_all(calls).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    assert_eq!(class.object("o").version().await, 200);
}
