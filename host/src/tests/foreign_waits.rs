//! Class `A` of a team calls class `C` of another owner, which does not answer.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use oprc_mesh::OperationHandler;
use oprc_odgm::NewRevision;
use oprc_types::catalog::ClassSettings;
use oprc_types::error::{BusyObject, Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::WALL_MS;
use oprc_types::manifest::Manifest;
use oprc_types::wire::{
    Answer, CalledInTransaction, ChangeDeadLetters, Invoke, Invoked, Op, Submit, TransactionResult,
    TransactionStepResult, TurnAge,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::function_reruns::run_for_message;
use super::test_host::{TestHost, deploy_revision, deploy_with, new_revision, soon};
use crate::invocations::running_invocations::RunningInvocations;
use crate::invocations::submit::submit;
use crate::messages::{dead_letters, delivery_loop};
use crate::requests::invoke::invoke;
use crate::turn::foreign_wait_clock::ForeignWaitClock;
use crate::turn::foreign_waits::foreign_cause;
use crate::turn::hold::unfinished_turns::{HeldObjectKey, UnfinishedTurn};
use crate::wasm::bench::upload;
use crate::wasm::tests::guest;

/// Answers only the method `echo` and the object `ok`, and no withdrawal.
struct SilentCallee;

impl OperationHandler for SilentCallee {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        let answer = match op {
            Op::Invoke(call) if call.method == "echo" || call.object.as_deref() == Some("ok") => {
                Ok(Answer::Invoked(Invoked::default()))
            }
            _ => Err(Problem::new(Code::CallTimeout, "the index is being built")),
        };
        ready(answer).boxed()
    }
}

/// Gives the same answer to each request.
struct RepeatingCallee(Result<Answer, Problem>);

impl OperationHandler for RepeatingCallee {
    fn handle(&self, _: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        ready(self.0.clone()).boxed()
    }
}

async fn host_with_caller(atomic: &[&str]) -> TestHost {
    let host = TestHost::new().await;
    host.mesh.serve(Arc::new(SilentCallee)).await.unwrap();
    deploy_caller(&host, atomic).await;
    host
}

/// Deploys `C`, and the class `A` of a team that may call it.
pub(super) async fn deploy_caller(host: &TestHost, atomic: &[&str]) {
    let digest = upload(&host.runtime, &guest("guest_handler"))
        .await
        .unwrap();
    let accepts =
        Manifest::parse("[class.allow]\natomic_callers = ['A']\nfunctions = ['echo']").unwrap();
    deploy_with(&host.odgm, digest, accepts).await;
    let mut settings = Manifest::default().settings;
    settings.limits.wall_ms = WALL_MS.cap;
    settings.atomic = atomic.iter().map(|&method| method.into()).collect();
    settings.deterministic = vec!["call-all".into()];
    settings.access = ClassSettings::of_team("A*").access;
    let reach = settings.access.as_mut().unwrap().reach.as_mut().unwrap();
    reach.callable.patterns.push("C".into());
    reach.readable.patterns.push("C".into());
    let revision = NewRevision {
        generic: true,
        ..new_revision("A", digest, settings)
    };
    deploy_revision(&host.odgm, revision).await;
}

fn call_of(host: &TestHost, object: Option<&str>, method: &str, payload: &'static str) -> Invoke {
    Invoke {
        class: "A".into(),
        object: object.map(Into::into),
        method: method.into(),
        payload: payload.into(),
        invocation: "k".into(),
        keyed: true,
        revision: host.turns.locator.catalog().class("A").unwrap().revision,
        ..Invoke::default()
    }
}

async fn failure_of(
    host: &TestHost,
    object: Option<&str>,
    method: &str,
    payload: &'static str,
) -> Problem {
    let call = call_of(host, object, method, payload);
    invoke(&host.turns, call, soon()).await.unwrap_err()
}

async fn until(condition: impl Fn() -> bool) {
    let deadline = soon();
    while !condition() {
        assert!(Instant::now() < deadline, "the condition never held");
        sleep(Duration::from_millis(5)).await;
    }
}

/// The held turn of an object, after it has run again.
async fn after_rerun(host: &TestHost, id: &str) -> Arc<UnfinishedTurn> {
    let name = ClassName::parse("A").unwrap();
    let object = ObjectId::parse(id).unwrap();
    let location = host.turns.locator.locate(&name, &object).unwrap();
    let unfinished = host.turns.holds.unfinished.finish(HeldObjectKey {
        group: location.partition.group(),
        class: location.class,
        name,
        object,
    });
    until(|| {
        unfinished
            .runs()
            .problem
            .as_ref()
            .and_then(foreign_cause)
            .is_some()
    })
    .await;
    unfinished
}

#[tokio::test(flavor = "multi_thread")]
async fn run_without_a_hold_names_the_class_that_does_not_answer() {
    for (atomic, object) in [
        (&[][..], Some("o")),
        (&[], None),
        (&["call-all"], Some("o")),
    ] {
        let host = host_with_caller(atomic).await;
        let problem = failure_of(&host, object, "call-all", "value x ").await;
        assert_eq!(problem.kind(), Code::CallTimeout, "{problem}");
        assert_eq!(foreign_cause(&problem), Some("C"));
        host.odgm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn atomic_method_names_the_class_that_makes_each_attempt_fail() {
    let host = TestHost::new().await;
    let called = CalledInTransaction {
        must_roll_back: true,
        ..CalledInTransaction::default()
    };
    let answer = Answer::Transaction(TransactionResult {
        result: Some(TransactionStepResult::Called(called)),
    });
    let handler = Arc::new(RepeatingCallee(Ok(answer)));
    host.mesh.serve(handler).await.unwrap();
    deploy_caller(&host, &["call-all"]).await;
    let problem = failure_of(&host, Some("o"), "call-all", "put x ").await;
    assert_eq!(problem.kind(), Code::Unavailable, "{problem}");
    assert_eq!(foreign_cause(&problem), Some("C"));
    host.odgm.shutdown().await;
}

/// `C` calls a busy object of the caller's team. A message would otherwise be postponed without a limit.
#[tokio::test(flavor = "multi_thread")]
async fn yield_names_the_class_whose_call_has_met_the_busy_object() {
    let host = TestHost::new().await;
    let busy = BusyObject {
        object: "held".into(),
        ..BusyObject::of_class("A")
    };
    let gave_way = Problem {
        busy: Some(Box::new(busy)),
        ..Problem::new(Code::Yield, "busy").with_execution(Execution::NotRun)
    };
    let callee = Arc::new(RepeatingCallee(Err(gave_way)));
    host.mesh.serve(callee).await.unwrap();
    deploy_caller(&host, &[]).await;
    // As a nested call, it passes the yield on.
    let call = Invoke {
        age: Some(TurnAge::default()),
        may_yield: true,
        ..call_of(&host, Some("o"), "call-all", "put x ")
    };
    let problem = invoke(&host.turns, call, soon()).await.unwrap_err();
    assert_eq!(problem.kind(), Code::Yield, "{problem}");
    let busy = problem.busy.unwrap();
    assert_eq!([busy.class, busy.object, busy.through], ["A", "held", "C"]);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn held_turn_ends_after_the_limit() {
    let host = host_with_caller(&[]).await;
    // The guest gets the failure of a read-only method, and returns an error. The outcome of the other call is unknown.
    for (id, method, payload, end) in [
        ("reads", "call-and-read", "", Code::FunctionError),
        ("writes", "call-all", "put x ", Code::Conflict),
    ] {
        let first = failure_of(&host, Some(id), method, payload).await;
        assert_eq!(first.kind(), Code::CallTimeout, "{first}");
        after_rerun(&host, id).await.expire_foreign_wait(false);
        let last = failure_of(&host, Some(id), method, payload).await;
        assert_eq!(last.kind(), end, "{last}");
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_with_more_answers_reports_more_progress() {
    let host = host_with_caller(&[]).await;
    let first = failure_of(&host, None, "call-all", "put ok,x ").await;
    let second = failure_of(&host, None, "call-all", "put ok,ok,x ").await;
    let mut clock = ForeignWaitClock::default();
    clock.record(&first, Instant::now(), Instant::now());
    assert!(!clock.is_progress(&first) && clock.is_progress(&second));
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn held_turn_that_gets_further_goes_on_after_the_limit() {
    let host = host_with_caller(&[]).await;
    failure_of(&host, Some("o"), "call-all", "put ok,x ").await;
    let unfinished = after_rerun(&host, "o").await;
    unfinished.expire_foreign_wait(true);
    // Only a run that leaves the turn unfinished restarts the clock.
    until(|| !unfinished.runs().foreign_wait.is_over()).await;
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_message_becomes_a_dead_letter_that_a_retry_of_all_leaves_out() {
    let host = host_with_caller(&[]).await;
    let stop = CancellationToken::new();
    let delivery = tokio::spawn(delivery_loop::run(
        host.odgm.clone(),
        host.turns.clone(),
        Arc::default(),
        Duration::ZERO,
        stop.clone(),
    ));
    let name = ClassName::parse("A").unwrap();
    let catalog = host.turns.locator.catalog();
    let class = catalog.class("A").unwrap();
    // The function has had an effect. The method has no hold.
    for (id, payload) in [("", "put ok,x "), ("o", "value x ")] {
        let object = ObjectId::parse(id).ok();
        let group = catalog
            .locate_call(class, &name, object.as_ref(), "k")
            .unwrap()
            .group;
        let partition = host.turns.locator.partition(group).unwrap();
        let invoke = Invoke {
            class: "A".into(),
            object: object.map(|_| id.into()),
            method: "call-all".into(),
            payload: payload.into(),
            invocation: "k".into(),
            revision: class.revision,
            ..Invoke::default()
        };
        let running = RunningInvocations::default();
        submit(
            &host.turns,
            &running,
            Submit {
                invoke,
                is_from_team: false,
                team: None,
            },
            soon(),
        )
        .await
        .unwrap();
        let letter = || {
            let (letters, _) = partition.dead_letters("A", None, 2, 1 << 20).unwrap();
            letters
                .into_iter()
                .find(|(_, letter)| letter.message.object == id)
        };
        until(|| letter().is_some()).await;
        assert_eq!(letter().unwrap().1.problem.kind(), Code::Conflict);
        let all = ChangeDeadLetters {
            class: "A".into(),
            group,
            ..ChangeDeadLetters::default()
        };
        let retried = dead_letters::change(&host.turns, &all, soon()).await;
        assert_eq!(retried.unwrap().count, 0);
    }
    stop.cancel();
    delivery.await.unwrap();
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_query_after_an_effect_fails_at_once() {
    let host = host_with_caller(&[]).await;
    let problem = failure_of(&host, Some("o"), "call-and-find", "no operator").await;
    assert_eq!(problem.kind(), Code::Invalid, "{problem}");
    host.odgm.shutdown().await;
}

/// The next attempt would make its calls with new ids.
#[tokio::test(flavor = "multi_thread")]
async fn timeout_of_a_message_after_a_call_is_no_attempt() {
    let host = host_with_caller(&[]).await;
    for function in ["call-and-read", "call-function-and-read"] {
        let problem = run_for_message(&host, "A", function, "").await.unwrap_err();
        assert_eq!(problem.kind(), Code::CallTimeout, "{problem}");
        assert!(!problem.counts_as_attempt, "{function}");
    }
    host.odgm.shutdown().await;
}
