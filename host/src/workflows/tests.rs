//! Turns of workflows whose guests are closures.

#![allow(clippy::unwrap_used)]

use oprc_odgm::{JournalEntry, JournalEvent};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, FieldKey, MethodName};
use oprc_types::limits::WORKFLOW_STEPS_MAX;
use oprc_types::wire::Outcome;
use oprc_wasm::{CallOutput, Callee, Purpose, Wait, WorkflowSteps as _};

use super::replay::{Replay, TurnEnd};
use crate::tests::test_class;

#[derive(Default)]
struct Workflow {
    entries: Vec<JournalEntry>,
    sent: Vec<Purpose>,
    revision: u64,
    now_ms: u64,
}

impl Workflow {
    fn replay(&self) -> Replay {
        Replay::new(
            "w".into(),
            callee(),
            self.revision,
            self.now_ms,
            self.entries.clone(),
        )
    }

    /// Runs and commits a turn. Returns what `guest` has returned.
    fn turn<T>(&mut self, guest: impl Fn(&mut Replay) -> Option<T>) -> Option<T> {
        let mut replay = self.replay();
        let result = guest(&mut replay);
        let (end, messages) = replay.finish(ClassId(1), Ok(CallOutput::NONE)).unwrap();
        self.sent
            .extend(messages.into_iter().map(|message| message.purpose));
        if let TurnEnd::Suspended(suspension) = end {
            self.entries.extend(suspension.entries);
        }
        result
    }

    fn input(&mut self, at_ms: u64, name: &str, event: JournalEvent) {
        self.now_ms = at_ms;
        self.entries.push(JournalEntry {
            at_ms,
            name: name.into(),
            event: Some(event),
        });
    }
}

fn key(name: &str) -> FieldKey {
    FieldKey::parse(name).unwrap()
}

fn callee() -> Callee {
    Callee {
        class: test_class("C"),
        object: None,
        method: MethodName::parse("m").unwrap(),
        payload: "".into(),
    }
}

fn signal(due_ms: Option<u64>) -> Wait {
    Wait::Signal(key("go"), due_ms)
}

fn success() -> JournalEvent {
    JournalEvent::Reply(Outcome::returned("ok".into()))
}

/// The next end, as `step=value` or `step=code`.
fn next(replay: &mut Replay) -> Option<String> {
    let (step, outcome) = replay.next().unwrap()?;
    let value = std::str::from_utf8(&outcome.value).unwrap();
    Some(format!(
        "{step}={}",
        outcome.failure().map_or(value, |failure| failure.code)
    ))
}

fn wait(replay: &mut Replay, name: &str, wait: Wait) -> Option<String> {
    replay.begin_wait(&key(name), wait).unwrap();
    next(replay)
}

#[test]
fn late_turn_decides_between_signal_and_timeout_by_their_times() {
    let guest = |flow: &mut Replay| wait(flow, "a", signal(Some(10)));
    for (at_ms, expected) in [(10, "a=x"), (11, "a=timeout")] {
        let mut workflow = Workflow::default();
        assert_eq!(workflow.turn(guest), None);
        workflow.input(at_ms, "go", JournalEvent::Signal("x".into()));
        workflow.now_ms = 99;
        assert_eq!(workflow.turn(guest).unwrap(), expected);
    }
}

#[test]
fn loser_of_a_race_takes_no_signal_and_the_winner_stays_the_same() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("a"), signal(None)).unwrap();
        let winner = wait(flow, "b", Wait::Sleep(5))?;
        flow.abandon(&key("a")).unwrap();
        Some([
            winner,
            wait(flow, "c", signal(None))?,
            wait(flow, "d", signal(None))?,
        ])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.input(6, "go", JournalEvent::Signal("1".into()));
    assert_eq!(workflow.turn(guest), None);
    workflow.input(7, "go", JournalEvent::Signal("2".into()));
    assert_eq!(workflow.turn(guest).unwrap(), ["b=", "c=1", "d=2"]);
}

#[test]
fn cancellation_waits_for_a_call_and_fails_one_that_has_no_effect() {
    let guest = |flow: &mut Replay| {
        let first = wait(flow, "a", Wait::Call(callee()))?;
        Some([first, wait(flow, "b", Wait::Call(callee()))?])
    };
    let after = |reply| {
        let mut workflow = Workflow::default();
        workflow.turn(guest);
        workflow.input(1, "", JournalEvent::Cancel(false));
        assert_eq!(workflow.turn(guest), None);
        workflow.input(2, "a", reply);
        workflow
    };
    let mut workflow = after(success());
    assert_eq!(workflow.turn(guest).unwrap(), ["a=ok", "b=cancelled"]);
    assert_eq!(workflow.sent.len(), 1);

    let failure = Outcome::failed(Problem::new(Code::Trap, "it broke"));
    let mut workflow = after(JournalEvent::Reply(failure));
    workflow.turn(guest);
    workflow.input(3, "b", success());
    assert_eq!(workflow.turn(guest).unwrap(), ["a=cancelled", "b=ok"]);
}

#[test]
fn cancellation_stops_a_task_once_and_spares_later_steps() {
    let guest = |flow: &mut Replay| {
        let first = wait(flow, "a", Wait::Task(callee()))?;
        Some([first, wait(flow, "undo", Wait::Sleep(9))?])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.input(1, "", JournalEvent::Cancel(false));
    assert_eq!(workflow.turn(guest), None);
    workflow.input(9, "a", success());
    assert_eq!(workflow.turn(guest).unwrap(), ["a=cancelled", "undo="]);
    assert_eq!(workflow.sent[1..], [Purpose::CancelTask("w/a".into())]);
}

#[test]
fn step_in_the_background_does_not_use_up_the_cancellation() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("limit"), Wait::Sleep(99)).unwrap();
        let first = wait(flow, "a", Wait::Call(callee()))?;
        Some([first, wait(flow, "b", Wait::Task(callee()))?, next(flow)?])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.input(1, "", JournalEvent::Cancel(false));
    workflow.turn(guest);
    workflow.input(2, "a", success());
    assert_eq!(
        workflow.turn(guest).unwrap(),
        ["a=ok", "limit=cancelled", "b=cancelled"]
    );
}

#[test]
fn only_new_code_may_leave_out_a_step() {
    let mut workflow = Workflow::default();
    workflow.turn(|flow| wait(flow, "a", signal(None)));
    let problem = workflow
        .replay()
        .finish(ClassId(1), Ok(CallOutput::NONE))
        .err()
        .unwrap();
    assert!(problem.kind() == Code::NondeterministicReplay && problem.detail.contains("`a`"));
    workflow.revision += 1;
    assert_eq!(workflow.turn(|_| Some(())), Some(()));
    let other_kind = workflow.replay().begin_step(&key("a")).unwrap_err();
    assert_eq!(
        other_kind.detail,
        "`a` has begun as a signal, and is now a step"
    );
}

#[test]
fn number_of_steps_is_limited() {
    let mut replay = Workflow::default().replay();
    let mut begin = |n: usize| replay.begin_wait(&key(&n.to_string()), Wait::Sleep(1));
    (0..WORKFLOW_STEPS_MAX).try_for_each(&mut begin).unwrap();
    assert_eq!(
        begin(WORKFLOW_STEPS_MAX).unwrap_err().kind(),
        Code::WriteLimit
    );
}
