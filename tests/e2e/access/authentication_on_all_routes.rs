//! Every route rejects a request without a key. The routes come from the server's OpenAPI documents
//! and gRPC descriptors, so a new route is tested automatically.

use std::collections::BTreeSet;

use oprc_tests::grpc::{Grpc, METHODS};
use oprc_tests::{Call, Class, Cli, Http, Kind, Reply, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::access::authorization::closed;

/// Operations without authentication: health checks, and the documents that follow from the source
/// code.
const OPEN: [&str; 4] = ["document", "health", "readiness", "witPackage"];
/// The standard gRPC services need no authentication either.
const OPEN_SERVICES: &str = "grpc.";

/// A path template with a value for each parameter.
pub(crate) fn filled(template: &str, class: &str) -> String {
    let part = |part: &str| match part {
        "{class}" => class.to_owned(),
        "{id}" => "o".to_owned(),
        "{key}" => "count".to_owned(),
        "{host}" => "1".to_owned(),
        // an invocation id of a class that does not exist
        "{invocation}" => "ATEyMzQ1Njc4QwBvAGs".to_owned(),
        "{deployment}" => "1".repeat(32),
        name if name.starts_with('{') => "increment".to_owned(),
        literal => literal.to_owned(),
    };
    template.split('/').map(part).collect::<Vec<_>>().join("/")
}

/// Every operation of a document: its name, verb and path, and whether it needs no authentication.
pub(crate) fn operations(document: &Value) -> Vec<(&str, String, &str, bool)> {
    let paths = document["paths"].as_object().unwrap().iter();
    let all = paths.flat_map(|(path, item)| {
        item.as_object()
            .unwrap()
            .iter()
            .map(move |(verb, operation)| {
                let open = operation["security"] == json!([]);
                (
                    operation["operationId"].as_str().unwrap(),
                    verb.to_uppercase(),
                    path.as_str(),
                    open,
                )
            })
    });
    all.collect()
}

/// A request with a body that would do, so that nothing but the key is missing.
pub(crate) fn request(http: &Http, verb: &str, path: &str) -> Call {
    let call = http.call(verb, path);
    match verb {
        "GET" | "HEAD" | "DELETE" => call,
        _ => call.json(&json!({})),
    }
}

async fn send(http: &Http, verb: &str, path: &str) -> Reply {
    request(http, verb, path).send().await
}

async fn by_rest(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Closed", guests::counter(), "").await;
    class
        .object("o")
        .invoke("increment", json!({ "by": 1 }))
        .await
        .expect(200);
    let stranger = server.http();
    let unknown = Cli::run(&["key", "token"], server.scratch(), &[], None)
        .await
        .ok();
    let strangers = [
        stranger.clone(),
        stranger.with_key(unknown.trim()),
        stranger.with_key("eyJhbGciOiJub25lIn0.e30.AA"),
    ];
    let document = stranger
        .get("/openapi.json")
        .send()
        .await
        .expect(200)
        .json();
    let of_class = root
        .get(format!("{}/openapi.json", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    let mut open = BTreeSet::new();
    let mut closed = 0;
    for (name, verb, path, is_open) in operations(&document)
        .into_iter()
        .chain(operations(&of_class))
    {
        if is_open {
            open.insert(name.to_owned());
            send(&stranger, &verb, path).await.expect(200);
            continue;
        }
        closed += 1;
        for http in &strangers {
            let mut answers = Vec::new();
            for class in [class.name.as_str(), "Absent"] {
                let path = filled(path, class);
                let reply = send(http, &verb, &path).await;
                assert_eq!(
                    reply.header("www-authenticate"),
                    Some("Bearer"),
                    "{verb} {path}"
                );
                answers.push(reply.problem(Code::Unauthenticated)["detail"].clone());
                if verb == "GET" {
                    let head = send(http, "HEAD", &path).await.expect(401);
                    assert!(head.body.is_empty());
                }
            }
            assert_eq!(
                answers[0], answers[1],
                "{verb} {path}: existing and missing resources look the same"
            );
        }
    }
    assert_eq!(Vec::from_iter(open), OPEN);
    assert!(closed > 30, "the documents were read: {closed}");
    assert_eq!(
        class.object("o").fields().await,
        json!({ "count": 1 }),
        "nothing was done"
    );
    root.get("/api/v1/classes/Absent").send().await.expect(404);
    assert_eq!(
        root.get("/api/v1/keys").send().await.expect(200).json()["items"],
        json!([])
    );
}

/// The services that the server lists by reflection.
async fn services(grpc: &Grpc) -> BTreeSet<String> {
    let list = MessageRequest::ListServices(String::new());
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(list),
    };
    let mut reflection = ServerReflectionClient::new(grpc.channel.clone());
    let answered = reflection
        .server_reflection_info(futures::stream::iter([request]))
        .await
        .unwrap();
    let answer = answered
        .into_inner()
        .message()
        .await
        .unwrap()
        .unwrap()
        .message_response;
    let Some(MessageResponse::ListServicesResponse(listed)) = answer else {
        panic!("a list: {answer:?}")
    };
    listed
        .service
        .into_iter()
        .map(|service| service.name)
        .collect()
}

async fn by_grpc(kind: Kind) {
    let (server, _root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let listed = services(&Grpc::to(&server).await).await;
    let ours: BTreeSet<_> = listed
        .iter()
        .filter(|name| !name.starts_with(OPEN_SERVICES))
        .cloned()
        .collect();
    let service = |method: &&str| method.split('/').nth(1).unwrap().to_owned();
    let tried: BTreeSet<_> = METHODS.iter().map(service).collect();
    assert_eq!(ours, tried, "every listed service is tested");
    let stranger = server.http().multiplexed().await;
    let unknown = Cli::run(&["key", "token"], server.scratch(), &[], None)
        .await
        .ok();
    for method in METHODS {
        for shown in [
            None,
            Some(unknown.trim()),
            Some("eyJhbGciOiJub25lIn0.e30.AA"),
        ] {
            // an empty message, which every method can decode
            let mut call = stranger.post(*method).body("application/grpc", vec![0; 5]);
            if let Some(token) = shown {
                call = call.header("authorization", format!("Bearer {token}"));
            }
            let reply = call.send().await.expect(200);
            assert_eq!(
                reply.header("grpc-status"),
                Some("16"),
                "{method}: {reply:?}"
            );
        }
    }
}

embedded!(by_rest, by_grpc);
