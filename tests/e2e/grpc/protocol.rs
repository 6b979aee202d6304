//! The gRPC protocol: deadlines, health checks, reflection, and requests that are unknown or
//! damaged.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::join_all;
use oprc_tests::grpc::pb::{self, invocation_service_client::InvocationServiceClient};
use oprc_tests::grpc::{Grpc, call};
use oprc_tests::{Class, Server, both, embedded, guests, seed};
use prost::Message as _;
use prost_types::FileDescriptorProto;
use rand::RngExt as _;
use serde_json::json;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

both!(deadlines);
embedded!(
    health,
    reflection,
    reflection_has_the_details_of_errors,
    unknown,
    random_bytes
);

const INVOKE: &str = "/oprc.v1.InvocationService/Invoke";

/// A message in its gRPC frame.
fn framed(message: &impl prost::Message) -> Vec<u8> {
    let body = message.encode_to_vec();
    let mut frame = vec![0];
    frame.extend_from_slice(&(body.len() as u32).to_be_bytes());
    frame.extend_from_slice(&body);
    frame
}

/// The server enforces the deadline: this client has no timeout of its own.
async fn deadlines(server: Server) {
    let class = Class::deploy(
        &server,
        "Late",
        guests::prober(),
        "[class.limits]\nwall_ms = 60000",
    )
    .await;
    let http = server.http().multiplexed().await;
    let nap = pb::InvokeRequest {
        call: Some(call(&class, Some("o"), "nap", &json!({ "ms": 30_000 }))),
        consistency: 0,
    };
    let send = |timeout: &str| {
        let request = http
            .post(INVOKE)
            .body("application/grpc", framed(&nap))
            .header("te", "trailers");
        request.header("grpc-timeout", timeout).send()
    };
    // The class allows the whole nap, so a server that waited for it would answer with status 0.
    let reply = send("300m").await.expect(200);
    assert_eq!(reply.header("grpc-status"), Some("4"), "{reply:?}");
    let malformed = send("soon").await.expect(200);
    assert_eq!(malformed.header("grpc-status"), Some("3"), "{malformed:?}");
    // the turn has ended and wrote nothing
    class.object("o").get().await.expect(404);
}

async fn health(server: Server) {
    let mut health = HealthClient::new(Grpc::to(&server).await.channel);
    for service in [
        "",
        "oprc.v1.InvocationService",
        "oprc.v1.ObjectService",
        "oprc.v1.EventService",
    ] {
        let answer = health
            .check(HealthCheckRequest {
                service: service.to_owned(),
            })
            .await
            .unwrap()
            .into_inner();
        assert_eq!(answer.status(), ServingStatus::Serving, "{service}");
    }
    let unknown = HealthCheckRequest {
        service: "nobody".to_owned(),
    };
    assert_eq!(
        health.check(unknown.clone()).await.unwrap_err().code(),
        Code::NotFound
    );
    let watched = health.watch(unknown).await;
    assert_eq!(watched.unwrap_err().code(), Code::NotFound);
}

async fn reflection(server: Server) {
    let mut reflection = ServerReflectionClient::new(Grpc::to(&server).await.channel);
    let ask = |request| {
        let request = ServerReflectionRequest {
            host: String::new(),
            message_request: Some(request),
        };
        futures::stream::iter([request])
    };
    let listed = reflection
        .server_reflection_info(ask(MessageRequest::ListServices(String::new())))
        .await;
    let answer = listed
        .unwrap()
        .into_inner()
        .message()
        .await
        .unwrap()
        .unwrap()
        .message_response;
    let Some(MessageResponse::ListServicesResponse(listed)) = answer else {
        panic!("a list: {answer:?}")
    };
    let names: Vec<_> = listed
        .service
        .into_iter()
        .map(|service| service.name)
        .collect();
    for name in [
        "oprc.v1.InvocationService",
        "oprc.v1.ObjectService",
        "oprc.v1.EventService",
        "grpc.health.v1.Health",
    ] {
        assert!(
            names.iter().any(|listed| listed == name),
            "{name} in {names:?}"
        );
    }
    let symbol = MessageRequest::FileContainingSymbol("oprc.v1.ObjectService.Get".to_owned());
    let found = reflection
        .server_reflection_info(ask(symbol))
        .await
        .unwrap();
    let answer = found
        .into_inner()
        .message()
        .await
        .unwrap()
        .unwrap()
        .message_response;
    assert!(
        matches!(answer, Some(MessageResponse::FileDescriptorResponse(_))),
        "{answer:?}"
    );
}

/// A client needs the file that declares the type of a detail, and all files which that imports.
async fn reflection_has_the_details_of_errors(server: Server) {
    let limits = "[class.limits]\nrate = 1\nburst = 2";
    let class = Class::deploy(&server, "Details", guests::prober(), limits).await;
    let grpc = Grpc::to(&server).await;
    // The first calls trap, and the others exceed the rate.
    let calls = (0..10).map(|_| grpc.invoke(call(&class, Some("o"), "explode", &json!({}))));
    let mut names = BTreeSet::new();
    for result in join_all(calls).await {
        let status = tonic_types::Status::decode(result.unwrap_err().details()).unwrap();
        let urls = status.details.iter().map(|detail| &detail.type_url);
        names.extend(urls.map(|url| url.rsplit('/').next().unwrap().to_owned()));
    }
    let documented = [
        "google.rpc.DebugInfo",
        "google.rpc.ErrorInfo",
        "google.rpc.RetryInfo",
        "oprc.v1.Problem",
    ];
    assert_eq!(names, documented.map(str::to_owned).into());

    for name in names {
        let file = reflected_file(&grpc, MessageRequest::FileContainingSymbol(name.clone())).await;
        let mut messages = file.message_type.iter();
        assert!(messages.any(|it| format!("{}.{}", file.package(), it.name()) == name));
        let mut imports = file.dependency;
        while let Some(import) = imports.pop() {
            let file = reflected_file(&grpc, MessageRequest::FileByFilename(import.clone())).await;
            assert_eq!(file.name(), import);
            imports.extend(file.dependency);
        }
    }
}

async fn reflected_file(grpc: &Grpc, wanted: MessageRequest) -> FileDescriptorProto {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(wanted),
    };
    let mut reflection = ServerReflectionClient::new(grpc.channel.clone());
    let responses = reflection.server_reflection_info(futures::stream::iter([request]));
    let response = responses.await.unwrap().into_inner().message().await;
    match response.unwrap().unwrap().message_response {
        Some(MessageResponse::FileDescriptorResponse(found)) => {
            FileDescriptorProto::decode(&found.file_descriptor_proto[0][..]).unwrap()
        }
        other => panic!("a file: {other:?}"),
    }
}

/// Unknown methods get a gRPC status. Requests that are not gRPC get an HTTP status.
async fn unknown(server: Server) {
    let http = server.http().multiplexed().await;
    for path in [
        "/oprc.v1.InvocationService/Nothing",
        "/oprc.v2.InvocationService/Invoke",
        "/",
        "/nothing",
    ] {
        let reply = http
            .post(path)
            .body("application/grpc", framed(&pb::InvokeRequest::default()))
            .send()
            .await;
        assert_eq!(
            reply.expect(200).header("grpc-status"),
            Some("12"),
            "{path}"
        );
    }
    let no_call = http
        .post(INVOKE)
        .body("application/grpc", framed(&pb::InvokeRequest::default()))
        .send()
        .await;
    assert_eq!(no_call.expect(200).header("grpc-status"), Some("3"));
    http.post(INVOKE)
        .body("application/json", "{}")
        .send()
        .await
        .expect(404);
    // gRPC is rejected over HTTP/1.1, because it needs trailers
    let old = server
        .http()
        .post(INVOKE)
        .body("application/grpc", framed(&pb::InvokeRequest::default()));
    old.send().await.expect(404);
}

/// The server rejects random bytes and damaged messages, and keeps serving.
async fn random_bytes(server: Server) {
    let mut rng = seed::rng("grpc::random_bytes");
    let http = server.http().multiplexed().await;
    let whole = framed(&pb::InvokeRequest {
        call: Some(pb::Call {
            class_name: "C".into(),
            method: "m".into(),
            ..pb::Call::default()
        }),
        consistency: 0,
    });
    let methods = [
        "InvocationService/Invoke",
        "InvocationService/Submit",
        "ObjectService/Put",
        "EventService/Watch",
    ];
    for round in 0..400 {
        let body: Vec<u8> = if rng.random_bool(0.5) {
            let mut body = whole.clone();
            for _ in 0..rng.random_range(1..4) {
                let at = rng.random_range(0..body.len());
                body[at] = rng.random();
            }
            body.truncate(rng.random_range(0..=body.len()));
            body
        } else {
            (0..rng.random_range(0..300))
                .map(|_| rng.random())
                .collect()
        };
        let path = format!("/oprc.v1.{}", methods[round % methods.len()]);
        let request = http
            .post(&path)
            .body("application/grpc", Bytes::from(body.clone()))
            .header("grpc-timeout", "5S");
        let reply = request.send().await.expect(200);
        let refused = reply
            .header("grpc-status")
            .is_some_and(|status| status != "0");
        assert!(refused, "{path} took {body:?}: {reply:?}");
    }
    let mut again = InvocationServiceClient::new(Grpc::to(&server).await.channel);
    let status = again
        .invoke(pb::InvokeRequest::default())
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
}
