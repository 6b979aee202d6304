//! Tasks, replies and workflows behave alike in all SDKs. `tests/guests/saga/wit/world.wit`
//! describes the class.
//!
//! The scenarios are one test, because they share a cluster, its compiled interpreters and its
//! elections.

mod cancellation;
mod external;
mod failures;
mod fixture;
mod pending;
mod replay;
mod tasks;

use oprc_tests::{Class, Ingress as _, ModelServer, Plan, run, saga};

use self::fixture::Saga;
use super::projects::Language;

#[test]
#[ignore = "needs Node.js and Python"]
fn scenarios_pass_in_each_language() {
    // Python finds the class of another object by its name in the source.
    let classes = [
        ("RustSaga", saga::MANIFEST, Language::Rust),
        ("TypeScriptSaga", "", Language::TypeScript),
        ("Saga", "", Language::Python),
    ];
    let classes =
        classes.map(|(name, keys, language)| (name, keys, language, language.components()));
    run(Box::pin(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let model = ModelServer::start().await;
        let sagas = classes.map(|(name, keys, language, components)| Saga {
            class: Class {
                http: cluster.http(),
                name: name.to_owned(),
            },
            manifest: format!("{keys}{}[class.messages]\nattempts = 2", model.allow()),
            language,
            editions: &components.sagas,
        });
        for saga in &sagas {
            let class = &saga.class;
            eprintln!("the scenarios of {}", class.name);
            saga.deploy(1).await;
            Box::pin(tasks::check(class, &model)).await;
            Box::pin(failures::check(class, &model)).await;
            Box::pin(pending::check(class, &model)).await;
            Box::pin(cancellation::check(class, &model)).await;
            Box::pin(replay::check(saga)).await;
        }
        cancellation::step_after_an_expected_timeout_is_cancelled(&sagas[0].class, &model).await;
        replay::kills_and_deployments_repeat_no_step(&cluster, &sagas).await;
    }));
}
