//! Each SDK uses the functions and tasks of a worker, and accepts no result of another type.

use oprc_tests::saga::{call, start};
use oprc_tests::{Class, Kind, Server, eventually, run};
use oprc_types::error::Code;
use serde_json::json;

use super::fixture::{assert_notes, assert_paused, assert_result};
use crate::guest_languages::projects::Language;
use crate::protocols::workers::Worker;

const MANIFEST: &str = "external = { functions = ['shout_now'], tasks = ['shout_later'] }
messages.attempts = 1
limits.wall_ms = 60000";

#[test]
#[ignore = "needs Node.js and Python"]
fn each_language_uses_a_worker() {
    let classes = [
        ("RustSaga", Language::Rust),
        ("TypeScriptSaga", Language::TypeScript),
        ("PythonSaga", Language::Python),
    ];
    let classes = classes.map(|(name, language)| (name, language.components()));
    run(Box::pin(async {
        let server = Server::prepare(Kind::Embedded);
        server.accept_zenoh_queries();
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();

        for (name, components) in classes {
            let class = Class {
                http: server.http(),
                name: name.to_owned(),
            };
            let component = components.sagas[0].clone();
            class.redeploy(component.clone(), MANIFEST).await.ok();
            Box::pin(function(&server, &class)).await;
            Box::pin(tasks(&server, &class)).await;

            let atomic = format!("{MANIFEST}\natomic = ['call-external']");
            class.redeploy(component, &atomic).await.ok();
            let object = class.object("atomic");
            let reply = object.invoke("call-external", json!(["a"])).await;
            let problem = reply.problem(Code::Trap).to_string();
            assert!(problem.contains("could not undo its writes"), "{problem}");
        }
    }));
}

async fn function(server: &Server, class: &Class) {
    let mut worker = Worker::join(server, class, "shout_now").await;
    let object = class.object("caller");
    let invoke = || object.invoke("call-external", json!(["a"]));

    let (reply, arguments) = tokio::join!(invoke(), worker.answer(json!({"value": "AA"})));
    assert_eq!(arguments, json!({"text": "a", "times": 2}));
    assert_eq!(reply.ok().json(), "AA");

    let (reply, _) = tokio::join!(invoke(), worker.answer(json!({"value": 5})));
    let problem = reply.problem(Code::Trap).to_string();
    let names_the_function = |name| problem.contains(&format!("the result of {name}"));
    assert!(
        ["shoutNow", "shout_now", "shout-now"]
            .into_iter()
            .any(names_the_function),
        "{problem}"
    );
}

async fn tasks(server: &Server, class: &Class) {
    let mut worker = Worker::join(server, class, "shout_later").await;
    let object = class.object("owner");

    let workflow = start(&object, "outsourced", json!(["a"])).await;
    let arguments = worker.answer(json!({"value": "AA"})).await;
    assert_eq!(arguments, json!({"text": "a", "times": 2}));
    assert_result(class, &workflow, "AA").await;

    call(&object, "begin-external", json!(["b"])).await;
    let arguments = worker.answer(json!({"value": "BB"})).await;
    assert_eq!(arguments, json!({"text": "b", "times": 2}));
    assert_notes(&object, &["job:ok:BB"]).await;

    call(&object, "begin-external", json!(["c"])).await;
    worker.answer(json!({"value": 5})).await;
    eventually("the reply is a dead letter", || async {
        class.work("state=dead-letter").await.pop()
    })
    .await;
    assert_notes(&object, &["job:ok:BB"]).await;

    start(&object, "outsourced", json!(["d"])).await;
    worker.answer(json!({"value": 5})).await;
    assert_paused(&object, "nondeterministic-replay", &["shout"]).await;
}
