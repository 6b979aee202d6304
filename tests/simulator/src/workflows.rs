//! The clients of workflows, and the checks of their effects.
//!
//! Each workflow has objects of its own, and leaves a note for each effect. Its client follows it
//! to its end, and compares the notes with its result. `tests/guests/ledger/wit/world.wit`
//! describes the workflows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::{Code, Problem};
use oprc_types::wire::{
    ChangeWork, Invocation, InvocationState, ListWork, ReadInvocation, WorkFilter, WorkKind,
    WorkState, WorkVerb,
};
use parking_lot::Mutex;
use rand::{random_bool, random_range};
use tokio::time::sleep;

use crate::client::{Call, Client, result_text};
use crate::faults::{pick, random_time};
use crate::guest;

/// How long one request waits for the end of a workflow.
const POLL_MS: u64 = 1_000;
/// The time that an operator gives a retry to show.
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// The guest's limit for the attempts of a task.
const TASK_ATTEMPTS: u32 = 2;

/// The cases of the guest's `obstacle`, each with the result of an order that is not cancelled.
/// Without one, only a cancellation ends the order.
const OBSTACLES: [(&str, Option<&str>); 5] = [
    ("nothing", Some("shipped")),
    ("sold-out", Some("refunded:function-error")),
    ("no-approval", Some("refunded:timeout")),
    ("late-carrier", Some("refunded:timeout")),
    ("lost-carrier", None),
];

/// All clients of workflows. Clones share everything.
#[derive(Clone, Default)]
pub(crate) struct Workflows {
    /// The notes of objects whose workflows have ended.
    final_notes: Arc<Mutex<BTreeMap<String, Vec<String>>>>,
    situations: Arc<Mutex<BTreeSet<String>>>,
}

impl Workflows {
    /// Runs an order, and checks that it is shipped or refunded exactly once if it is charged.
    pub(crate) async fn order(&self, client: &Client) {
        let object = format!("order{}", rand::random::<u32>());
        let books = format!("{object}-books");
        let (obstacle, planned) = pick(&[OBSTACLES[0], pick(&OBSTACLES[1..])]);
        let crashes = random_range(0..=TASK_ATTEMPTS);
        let is_cancelled = planned.is_none() || random_bool(0.35);
        let is_declined = random_bool(0.3);
        let arguments = format!(
            r#"{{"books":"{books}","obstacle":"{obstacle}","crashes":{crashes},"declined":{is_declined}}}"#
        );
        let call = Call::new(&object, "order", arguments);

        let accepted = client.submit(&call).await;
        let approve = async {
            if obstacle != "no-approval" {
                sleep(random_time(10, 2_000)).await;
                signal(client, &object, "approve", "").await;
            }
        };
        let cancel = async {
            if is_cancelled {
                sleep(random_time(100, 4_000)).await;
                let cancel = Call::new(&object, "cancel", String::new());
                client.invoke(&cancel).await;
            }
        };
        let (ended, (), ()) = tokio::join!(self.follow(client, &call, &accepted), approve, cancel);
        let result = match ended {
            Ok(result) => result,
            // The cancellation has come before its first turn.
            Err(problem) if problem.kind() == Code::Conflict => "unpaid:cancelled".into(),
            Err(problem) => panic!("{call:?} has failed: {problem:?}"),
        };

        let mut notes = self.read_final_notes(client, &books).await;
        if notes.get(1).is_some_and(|note| note == "audited") {
            notes.remove(1);
            self.record("patched");
        }
        let charge = if is_declined { "fallback" } else { "charged" };
        let expected: &[&str] = match result.split(':').next() {
            Some("shipped") => &[charge, "shipped"],
            Some("unpaid") => &[],
            _ => &[charge, "refunded"],
        };
        assert_eq!(
            notes, expected,
            "an order is not shipped or refunded exactly once: {call:?} has returned {result}"
        );
        assert!(
            Some(result.as_str()) == planned || (is_cancelled && result.ends_with(":cancelled")),
            "{call:?} has returned {result}"
        );
        require_no_work(client, &object).await;
        require_no_work(client, &format!("{books}-carrier")).await;
        self.record(&format!("{obstacle}/{result}"));
        if is_declined && result == "refunded:cancelled" {
            self.record("fallback-cancelled");
        }
    }

    /// Runs a looping workflow, and checks that it handles each acknowledged signal once, in order.
    pub(crate) async fn collect(&self, client: &Client) {
        let object = format!("loop{}", rand::random::<u32>());
        let items: Vec<_> = (0..random_range(2..5_u32))
            .map(|number| format!("item{number}"))
            .collect();
        let call = Call::new(&object, "collect", r#"{"count":0}"#.into());

        let accepted = client.submit(&call).await;
        for item in &items {
            if random_bool(0.3) {
                signal(client, &object, "nudge", "").await;
            }
            signal(client, &object, "item", item).await;
            sleep(random_time(5, 1_500)).await;
        }
        signal(client, &object, "item", "stop").await;
        let count = self.follow(client, &call, &accepted).await.unwrap();

        let notes = self.read_final_notes(client, &object).await;
        assert_eq!(notes, items, "{object} has not handled each signal once");
        assert_eq!(count, items.len().to_string(), "{object} has miscounted");
        self.record("looped");
    }

    /// Checks that no step has taken effect after the end of its workflow.
    pub(crate) async fn check(&self, client: &Client) {
        let final_notes = self.final_notes.lock().clone();
        for (object, expected) in final_notes {
            let notes = read_notes(client, &object).await;
            assert_eq!(notes, expected, "{object} has changed after its workflow");
        }
    }

    /// The names of what the workflows have gone through. They show that the checks had something
    /// to check.
    pub(crate) fn situations(&self) -> Vec<String> {
        self.situations.lock().iter().cloned().collect()
    }

    fn record(&self, situation: &str) {
        self.situations.lock().insert(situation.to_owned());
    }

    /// Waits for the result of a workflow. Retries it like an operator when its task has used up
    /// its attempts. Any other pause fails the run.
    async fn follow(
        &self,
        client: &Client,
        call: &Call,
        accepted: &Invocation,
    ) -> Result<String, Problem> {
        let read = |revision| ReadInvocation {
            class: guest::class().to_string(),
            object: Some(call.object.clone()),
            invocation: call.key.to_string(),
            fingerprint: accepted.fingerprint.clone(),
            wait_ms: POLL_MS,
            revision,
            cancel: false,
            end_user: None,
        };
        let retry = |revision| ChangeWork {
            filter: filter(&call.object, &[WorkKind::Workflow], revision),
            partition: client.partition_of(&call.object),
            verb: WorkVerb::Retry as i32,
            ..ChangeWork::default()
        };
        let first_version = client.gateway.class_version();
        loop {
            let found = client.request(&call.object, &read).await;
            match found.state() {
                InvocationState::Done => return Ok(result_text(&found.invoked.unwrap()).into()),
                InvocationState::Failed => return Err(found.problem.unwrap()),
                InvocationState::Pending | InvocationState::Running => {}
                InvocationState::Paused => {
                    let code = found.problem.as_ref().map(Problem::kind);
                    assert!(
                        code == Some(Code::Trap) && found.attempts >= TASK_ATTEMPTS,
                        "{call:?} is paused without a reason: {found:?}"
                    );
                    client.request(&call.object, &retry).await;
                    self.record("retried");
                    sleep(RETRY_PAUSE).await;
                }
            }
            if client.gateway.class_version() > first_version {
                self.record("redeployed");
            }
        }
    }

    async fn read_final_notes(&self, client: &Client, object: &str) -> Vec<String> {
        let notes = read_notes(client, object).await;
        self.final_notes.lock().insert(object.into(), notes.clone());
        notes
    }
}

async fn signal(client: &Client, object: &str, name: &str, text: &str) {
    let arguments = format!(r#"{{"name":"{name}","text":"{text}"}}"#);
    client.invoke(&Call::new(object, "signal", arguments)).await;
}

async fn read_notes(client: &Client, object: &str) -> Vec<String> {
    let notes = client.invoke(&Call::read(object, "notes")).await;
    let words = result_text(&notes).split_whitespace();
    words.map(str::to_owned).collect()
}

async fn require_no_work(client: &Client, object: &str) {
    let list = |revision| ListWork {
        filter: filter(object, &[WorkKind::Workflow, WorkKind::Task], revision),
        partition: client.partition_of(object),
        limit: 10,
        ..ListWork::default()
    };
    let mut left = client.request(object, list).await.items;
    left.retain(|work| work.state() != WorkState::Failed);
    assert!(left.is_empty(), "an order has left work behind: {left:?}");
}

fn filter(object: &str, kinds: &[WorkKind], revision: u64) -> WorkFilter {
    WorkFilter {
        class: guest::class().to_string(),
        object: Some(object.to_owned()),
        kinds: kinds.iter().map(|kind| *kind as i32).collect(),
        revision,
        ..WorkFilter::default()
    }
}
