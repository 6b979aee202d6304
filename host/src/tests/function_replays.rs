//! Which runs of a nested function share the ids of their calls, so that the second one skips those
//! of the first.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use crate::tests::support::upload;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_odgm::NewRevision;
use oprc_types::catalog::{CallTarget, ClassSettings};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName};
use oprc_types::limits::WALL_MS;
use oprc_types::manifest::Manifest;
use oprc_types::wire::{Answer, Invoke, Invoked, Op, WaitingCaller};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::test_host::{TestHost, deploy_revision, deploy_with, new_revision, soon};
use crate::guest::call_log::is_entry_request;
use crate::guest::runner::run_function;
use crate::requests::invoke::invoke;
use crate::tests::guest;
use crate::turn::request::{Delivery, MethodCall, TurnSource};

/// Answers all calls, and keeps their ids.
#[derive(Default)]
struct CallIds(Mutex<Vec<String>>);

impl OperationHandler for CallIds {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        if let Op::Invoke(call) = op {
            if is_entry_request(&call) {
                // The log is empty for each run.
                let entry = Invoked {
                    payload: Some(call.payload.clone()),
                    ..Invoked::default()
                };
                return ready(Ok(Answer::Invoked(entry))).boxed();
            }
            self.0.lock().push(call.invocation.to_string());
        }
        ready(Ok(Answer::Invoked(Invoked::default()))).boxed()
    }
}

/// A host with the class `A` of the team `A*`. Its function `call-all` calls objects.
struct Scene {
    host: TestHost,
    ids: Arc<CallIds>,
}

impl Scene {
    async fn new(manifest: &str) -> Self {
        let host = TestHost::new().await;
        let ids = Arc::new(CallIds::default());
        host.mesh.serve(ids.clone()).await.unwrap();
        let component = guest("guest_handler");
        let digest = upload(&host.runtime, &component).await.unwrap();
        let callee = Manifest::parse("[class.allow]\nmethods = ['put']").unwrap();
        deploy_with(&host.odgm, digest, callee).await;
        let mut settings = Manifest::parse(manifest).unwrap().settings;
        settings.limits.wall_ms = WALL_MS.cap;
        settings.access = ClassSettings::of_team("A*").access;
        let reach = settings.access.as_mut().unwrap().reach.as_mut().unwrap();
        reach.callable.patterns.push("C".into());
        let revision = NewRevision {
            generic: true,
            ..new_revision("A", digest, settings)
        };
        deploy_revision(&host.odgm, revision).await;
        Self { host, ids }
    }

    /// Runs the function for a caller, always with the same id.
    async fn call(
        &self,
        caller: &WaitingCaller,
        payload: &'static str,
    ) -> Result<Invoked, Problem> {
        let turns = &self.host.turns;
        let call = Invoke {
            class: "A".into(),
            method: "call-all".into(),
            payload: payload.into(),
            invocation: format!("nested {0:032x}", 7).into(),
            chain: vec![caller.clone()],
            revision: turns.locator.catalog().class("A").unwrap().revision,
            ..Invoke::default()
        };
        invoke(turns, call, soon()).await
    }
}

/// Runs a function of `A` for a message of the class `sender`, always as the same attempt.
pub(super) async fn run_for_message(
    host: &TestHost,
    sender: &str,
    function: &str,
    payload: &'static str,
) -> Result<Invoked, Problem> {
    let name = ClassName::parse("A").unwrap();
    let target = CallTarget::new(None, "message");
    let class = host.turns.classes.resolve(&name, target).await.unwrap();
    let invoke = Invoke {
        payload: payload.into(),
        invocation: "message".into(),
        sending_class: sender.into(),
        ..Invoke::default()
    };
    let call = MethodCall {
        method: &MethodName::parse(function).unwrap(),
        invoke: &invoke,
        client: None,
        source: TurnSource::Message {
            delivery: Delivery::default(),
            trigger_depth: 0,
        },
        deadline: soon(),
    };
    run_function(&host.turns.guests, &class, &call, None).await
}

fn function_of(team: &str) -> WaitingCaller {
    WaitingCaller {
        class: team.replace('*', "Caller"),
        object: None,
        team: ClassSettings::of_team(team).team().unwrap().number(),
        ..WaitingCaller::default()
    }
}

fn method_of(team: &str) -> WaitingCaller {
    WaitingCaller {
        object: Some("o".into()),
        ..function_of(team)
    }
}

/// Runs the function twice. Returns whether the first calls of both runs have the same id.
async fn skips_first_call(
    caller: WaitingCaller,
    manifest: &str,
    payloads: [&'static str; 2],
) -> bool {
    let scene = Scene::new(manifest).await;
    for payload in payloads {
        scene.call(&caller, payload).await.unwrap();
    }
    scene.host.odgm.shutdown().await;
    let ids = scene.ids.0.lock();
    assert_eq!(ids.len(), 4);
    ids[0] == ids[2]
}

const SAME: [&str; 2] = ["put wallet,x ", "put wallet,x "];
const DIFFERENT: [&str; 2] = ["put wallet,x ", "put wallet,y "];
const PLAIN: &str = "[class]";

#[tokio::test(flavor = "multi_thread")]
async fn replay_of_an_own_method_skips_the_calls_of_its_function() {
    assert!(skips_first_call(method_of("A*"), PLAIN, SAME).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_team_cannot_make_a_function_skip_calls() {
    assert!(!skips_first_call(function_of("Evil*"), PLAIN, SAME).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_function_makes_no_writing_call_for_another_team() {
    let scene = Scene::new("[class]\nreadonly = [\"call-all\"]").await;
    let problem = scene.call(&method_of("Evil*"), SAME[0]).await.unwrap_err();
    assert_eq!(problem.kind(), Code::Invalid, "{problem}");
    assert!(scene.ids.0.lock().is_empty());
    scene.host.odgm.shutdown().await;
}

/// A client could interrupt the method, and so make the function's calls take effect twice.
#[tokio::test(flavor = "multi_thread")]
async fn method_of_another_team_cannot_call_a_function_that_repeats_its_calls() {
    let scene = Scene::new(PLAIN).await;
    let problem = scene.call(&method_of("B*"), SAME[0]).await.unwrap_err();
    assert_eq!(problem.kind(), Code::Denied, "{problem}");
    assert!(scene.ids.0.lock().is_empty());
    scene.host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deterministic_function_skips_calls_for_another_team_only_with_the_same_arguments() {
    let manifest = "[class]\ndeterministic = [\"call-all\"]";
    assert!(skips_first_call(method_of("Evil*"), manifest, SAME).await);
    assert!(!skips_first_call(method_of("Evil*"), manifest, DIFFERENT).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn message_of_another_team_cannot_make_a_function_skip_calls() {
    let Scene { host, ids } = Scene::new(PLAIN).await;
    let digest = upload(&host.runtime, &guest("guest_handler"))
        .await
        .unwrap();
    for (sender, settings) in [
        ("ASender", ClassSettings::of_team("A*")),
        ("Evil", ClassSettings::of_team("Evil*")),
        ("Teamless", ClassSettings::default()),
    ] {
        deploy_revision(&host.odgm, new_revision(sender, digest, settings)).await;
    }
    for (sender, skips) in [
        ("A", true),
        ("ASender", true),
        ("Teamless", true),
        ("Evil", false),
        ("Purged", false),
    ] {
        for payload in SAME {
            run_for_message(&host, sender, "call-all", payload)
                .await
                .unwrap();
        }
        let ids = std::mem::take(&mut *ids.0.lock());
        assert_eq!(ids[0] == ids[2], skips, "{sender}");
    }
    host.odgm.shutdown().await;
}
