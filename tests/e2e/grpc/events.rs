//! gRPC event streams have the same events and ids as REST, so a subscriber can switch protocols
//! without a gap. Streams end with a reason, also when the gateway stops.

use oprc_tests::grpc::Grpc;
use oprc_tests::grpc::pb::{self, watch_request::Scope, watch_response::Content};
use oprc_tests::{Class, Events, Kind, PATIENCE, Server, both, embedded, guests, run};
use serde_json::json;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use crate::processes::shutdown::assert_drained;

both!(gaps_and_ends);
embedded!(
    of_an_object,
    values_of_changed_fields,
    stream_resumes_across_protocols,
    refusals
);

fn request_for(class: &Class, scope: Option<Scope>, since: &str) -> pb::WatchRequest {
    let class_name = class.name.clone();
    pb::WatchRequest {
        class_name,
        scope,
        since: since.to_owned(),
        ..pb::WatchRequest::default()
    }
}

async fn watch(grpc: &Grpc, request: pb::WatchRequest) -> Streaming<pb::WatchResponse> {
    let mut stream = grpc
        .events
        .clone()
        .watch(request)
        .await
        .unwrap()
        .into_inner();
    let first = timeout(PATIENCE, stream.message())
        .await
        .expect("it begins in time")
        .unwrap()
        .unwrap();
    assert!(
        matches!(first.content, Some(Content::Heartbeat(_))) && !first.id.is_empty(),
        "{first:?}"
    );
    stream
}

/// The next message with content.
async fn next(stream: &mut Streaming<pb::WatchResponse>) -> Result<(String, Content), Status> {
    loop {
        let message = timeout(PATIENCE, stream.message())
            .await
            .expect("a message arrives in time")?;
        let message = message.expect("a stream ends with a reason");
        match message.content.expect("the message has content") {
            Content::Heartbeat(_) => {}
            result => return Ok((message.id, result)),
        }
    }
}

async fn event(stream: &mut Streaming<pb::WatchResponse>) -> (String, pb::Event) {
    match next(stream).await.unwrap() {
        (id, Content::Event(event)) => (id, event),
        other => panic!("an event: {other:?}"),
    }
}

async fn of_an_object(server: Server) {
    let class = Class::deploy(&server, "Told", guests::prober(), "").await;
    let grpc = Grpc::to(&server).await;
    let mut of_one = watch(
        &grpc,
        request_for(&class, Some(Scope::Object("o".into())), ""),
    )
    .await;
    let mut of_some = watch(
        &grpc,
        request_for(&class, Some(Scope::Prefix("p".into())), ""),
    )
    .await;
    class
        .object("o")
        .put(&json!({ "a": 1 }))
        .send()
        .await
        .expect(201);
    class
        .object("p")
        .put(&json!({ "a": 1 }))
        .send()
        .await
        .expect(201);
    let steps = json!([[{ "set": ["b", "2"] }, { "delete": "a" }, { "emit": ["t", "[1]"] }]]);
    class.object("o").invoke("run", steps).await.expect(200);
    let (_, made) = event(&mut of_one).await;
    assert_eq!(
        (made.object.as_str(), made.version, made.action()),
        ("o", 1, pb::ObjectAction::Create)
    );
    let (_, changed) = event(&mut of_one).await;
    let mut fields: Vec<_> = changed
        .changes
        .iter()
        .map(|one| (one.key.as_str(), one.action()))
        .collect();
    fields.sort_unstable_by_key(|(key, _)| *key);
    assert_eq!(
        fields,
        [
            ("a", pb::FieldAction::Delete),
            ("b", pb::FieldAction::Create)
        ]
    );
    assert_eq!(
        (
            changed.emitted[0].topic.as_str(),
            &changed.emitted[0].payload[..]
        ),
        ("t", &b"[1]"[..])
    );
    assert_eq!(event(&mut of_some).await.1.object, "p");
}

async fn values_of_changed_fields(server: Server) {
    let class = Class::deploy(&server, "Told", guests::counter(), "").await;
    let grpc = Grpc::to(&server).await;
    let request = pb::WatchRequest {
        values: true,
        ..request_for(&class, Some(Scope::Object("o".into())), "")
    };
    let mut stream = watch(&grpc, request).await;
    class
        .object("o")
        .field("PUT", "a")
        .octets(vec![0xff, 0])
        .send()
        .await
        .expect(201);
    let (_, created) = event(&mut stream).await;
    let values = created.values.unwrap();
    assert_eq!(
        (values.version, values.incarnation),
        (created.version, created.incarnation)
    );
    assert_eq!(
        (values.fields[0].key.as_str(), &values.fields[0].value[..]),
        ("a", &[0xff, 0][..])
    );
    let mut plain = watch(
        &grpc,
        request_for(&class, Some(Scope::Object("o".into())), "oldest"),
    )
    .await;
    assert_eq!(event(&mut plain).await.1.values, None);
}

async fn stream_resumes_across_protocols(server: Server) {
    let class = Class::deploy(&server, "Told", guests::counter(), "").await;
    let grpc = Grpc::to(&server).await;
    let object = class.object("o");
    for n in 1..=6 {
        object.patch(&json!({ "n": n })).send().await.ok();
    }
    let mut by_grpc = watch(
        &grpc,
        request_for(&class, Some(Scope::Object("o".into())), "oldest"),
    )
    .await;
    for version in 1..=2 {
        assert_eq!(event(&mut by_grpc).await.1.version, version);
    }
    let (id, third) = event(&mut by_grpc).await;
    assert_eq!(third.version, 3);
    let path = format!("/classes/{}/objects/o/events", class.name);
    let mut by_rest = Events::watch(&class.http, &path, Some(&id)).await;
    let fourth = by_rest.event().await;
    assert_eq!(fourth["version"], 4);
    let mut again = watch(
        &grpc,
        request_for(&class, Some(Scope::Object("o".into())), by_rest.last()),
    )
    .await;
    assert_eq!(event(&mut again).await.1.version, 5);
    // both protocols give the event the same id
    let (id, sixth) = event(&mut again).await;
    by_rest.event().await;
    let sixth_by_rest = by_rest.event().await;
    assert_eq!(
        (
            sixth_by_rest["version"].as_u64(),
            sixth_by_rest["id"].as_str()
        ),
        (Some(sixth.version), Some(&*id))
    );
}

async fn gaps_and_ends(server: Server) {
    let class = Class::deploy(&server, "Told", guests::counter(), "").await;
    let grpc = Grpc::to(&server).await;
    let mut stream = watch(&grpc, request_for(&class, None, "")).await;
    class.object("o").put(&json!({})).send().await.expect(201);
    let (last, _) = event(&mut stream).await;
    class
        .http
        .delete(format!("{}?purge=true", class.path()))
        .send()
        .await
        .expect(204);
    let end = next(&mut stream).await.unwrap_err();
    assert_eq!(end.code(), Code::NotFound, "{end:?}");
    class.redeploy(guests::counter(), "").await.expect(201);
    // this is a new class, so the id belongs to none of its events
    let mut stream = watch(&grpc, request_for(&class, None, &last)).await;
    let (_, gap) = next(&mut stream).await.unwrap();
    assert_eq!(
        gap,
        Content::Gap(pb::Gap {
            reason: pb::GapReason::UnknownId as i32
        })
    );
    class.object("o").put(&json!({})).send().await.expect(201);
    assert_eq!(
        event(&mut stream).await.1.action(),
        pb::ObjectAction::Create
    );
}

async fn refusals(server: Server) {
    let class = Class::deploy(&server, "Told", guests::counter(), "").await;
    let mut events = Grpc::to(&server).await.events;
    let object = |id: &str| Some(Scope::Object(id.to_owned()));
    for (scope, since) in [
        (object(".."), ""),
        (None, "nonsense"),
        (Some(Scope::Prefix("\n".into())), ""),
    ] {
        let refused = events
            .watch(request_for(&class, scope, since))
            .await
            .unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    }
    let nobody = pb::WatchRequest {
        class_name: "Nobody".to_owned(),
        ..request_for(&class, None, "")
    };
    assert_eq!(
        events.watch(nobody).await.unwrap_err().code(),
        Code::NotFound
    );
}

/// A stopping gateway ends streams of every kind with a reason, and does not wait for their
/// clients.
#[test]
fn a_gateway_that_stops_ends_its_streams() {
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    for kind in [Kind::Embedded, Kind::Apart] {
        run(async {
            let server = Server::start(kind).await;
            let _logs_on_panic = server.show_logs_on_panic();
            let class = Class::deploy(&server, "Told", guests::counter(), "").await;
            let grpc = Grpc::to(&server).await;
            let mut stream = watch(&grpc, request_for(&class, None, "")).await;
            let mut health = HealthClient::new(grpc.channel.clone());
            let mut health = health
                .watch(HealthCheckRequest::default())
                .await
                .unwrap()
                .into_inner();
            health.message().await.unwrap().unwrap();
            let mut gateway = server.take_gateway();
            gateway.terminate();
            let end = next(&mut stream).await.unwrap_err();
            assert_eq!(end.code(), Code::Unavailable, "{end:?}");
            // the stream may report that the server no longer serves before it ends
            let end = timeout(PATIENCE, async {
                loop {
                    match health.message().await {
                        Ok(message) => assert!(message.is_some(), "it ends with a reason"),
                        Err(end) => return end,
                    }
                }
            });
            assert_eq!(end.await.expect("it ends").code(), Code::Unavailable);
            assert!(gateway.ended(PATIENCE).await.success());
            assert_drained(&gateway.log());
        });
    }
}
