//! Tasks, replies and workflows behave alike in all SDKs. `tests/guests/saga/src/lib.rs`
//! describes the class.
//!
//! The scenarios of a language are one test, because they share a cluster and its elections.

mod cancellation;
mod external;
mod failures;
mod fixture;
mod long;
mod pending;
mod replay;
mod tasks;

use oprc_tests::{Class, Cluster, Ingress as _, ModelServer, Plan, run};

use self::fixture::Saga;
use super::projects::{Components, Language, in_each_language};

in_each_language!(scenarios_pass);

async fn scenarios_pass(language: Language, components: &'static Components) {
    let cluster = Plan::of(3).start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let model = ModelServer::start().await;
    let saga = saga_in(&cluster, &model, language, components);
    let class = &saga.class;

    saga.deploy(1).await;
    Box::pin(tasks::check(class, &model)).await;
    Box::pin(failures::check(class, &model)).await;
    Box::pin(pending::check(class, &model)).await;
    Box::pin(cancellation::check(class, &model)).await;
    Box::pin(replay::check(&saga)).await;
}

/// One test for all languages, because most of its time goes into elections.
#[test]
#[ignore = "merge: the shared suite of the SDKs, which needs Node.js and Python"]
fn kills_and_deployments_repeat_no_step() {
    let languages = [Language::Rust, Language::TypeScript, Language::Python];
    let built = languages.map(|language| (language, language.components()));
    run(Box::pin(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let model = ModelServer::start().await;
        let sagas =
            built.map(|(language, components)| saga_in(&cluster, &model, language, components));
        for saga in &sagas {
            saga.deploy(1).await;
        }
        replay::kills_and_deployments_repeat_no_step(&cluster, &sagas).await;
    }));
}

/// The class of a language, before its deployment. It may send requests to `model`.
fn saga_in(
    cluster: &Cluster,
    model: &ModelServer,
    language: Language,
    components: &'static Components,
) -> Saga {
    let name = match language {
        Language::Rust => "RustSaga",
        Language::TypeScript => "TypeScriptSaga",
        // Python finds the class of another object by its name in the source.
        Language::Python => "Saga",
    };
    Saga {
        class: Class {
            http: cluster.http(),
            name: name.to_owned(),
        },
        manifest: format!("{}[class.messages]\nattempts = 2", model.allow()),
        language,
        editions: &components.sagas,
    }
}
