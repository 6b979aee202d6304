//! Turns of workflows whose guests are closures.

#![allow(clippy::unwrap_used)]

mod cancellation;

use std::collections::BTreeMap;
use std::time::Duration;

use oprc_odgm::{JournalEntry, JournalEvent, Progress};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, FieldKey, MethodName};
use oprc_types::limits::WORKFLOW_STEPS_MAX;
use oprc_types::wire::{Outcome, OutcomeKind};
use oprc_wasm::{CallOutput, Callee, Purpose, Wait, WorkflowSteps as _};

use super::replay::Replay;
use super::scheduler::TurnContext;
use super::timeline;
use crate::tests::test_class;

/// Stands for the partition. Steps have 3 attempts, with pauses of 10 and 20 ms.
#[derive(Default)]
struct Workflow {
    entries: BTreeMap<u64, JournalEntry>,
    positions: u64,
    sent: Vec<Purpose>,
    /// That of the last turn.
    progress: Progress,
    now_ms: u64,
    is_child: bool,
}

impl Workflow {
    fn replay(&self) -> Replay {
        Replay::new(self.context(), self.entries.clone().into_iter().collect())
    }

    /// The turn after `last`, without a replay.
    fn resume(&self, last: Replay) -> Option<Replay> {
        let stored = self.entries.clone().split_off(&last.first_added());
        last.into_next_turn(self.context(), stored.into_iter().collect())
    }

    fn context(&self) -> TurnContext {
        TurnContext {
            id: "w".into(),
            own: callee(),
            class: ClassId(1),
            is_child: self.is_child,
            now_ms: self.now_ms,
            replay_stop_ms: None,
            entropy: [0; 32],
            attempts: 3,
            backoff: |earlier| Duration::from_millis(10 << earlier),
            retention_ms: 0,
        }
    }

    /// Runs and commits a turn. Returns what `guest` has returned.
    fn turn<T>(&mut self, guest: impl Fn(&mut Replay) -> Option<T>) -> Option<T> {
        let mut replay = self.replay();
        let result = guest(&mut replay);
        self.commit(&mut replay);
        result
    }

    fn commit(&mut self, replay: &mut Replay) {
        let end = replay.finish(Ok(CallOutput::NONE)).unwrap();
        self.sent
            .extend(end.messages.into_iter().map(|message| message.purpose));
        for position in &end.progress.obsolete {
            self.entries.remove(position).unwrap();
        }
        for entry in &end.progress.entries {
            self.append(entry.clone());
        }
        self.progress = end.progress;
    }

    fn append(&mut self, entry: JournalEntry) {
        self.entries.insert(self.positions, entry);
        self.positions += 1;
    }

    fn input(&mut self, at_ms: u64, name: &str, event: JournalEvent) {
        self.now_ms = at_ms;
        self.append(JournalEntry {
            at_ms,
            name: name.into(),
            step: 0,
            event: Some(event),
        });
    }

    fn reply(&mut self, step: u64, outcome: Outcome) {
        self.append(JournalEntry {
            at_ms: self.now_ms,
            name: String::new(),
            step,
            event: Some(JournalEvent::Reply(outcome)),
        });
    }

    fn cancel(&mut self) {
        self.input(self.now_ms + 1, "", JournalEvent::Cancel(false));
    }

    fn sent_attempts(&self) -> usize {
        let is_attempt = |sent: &&Purpose| matches!(sent, Purpose::Task(..) | Purpose::Request(_));
        self.sent.iter().filter(is_attempt).count()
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
        is_as_caller: false,
    }
}

fn signal(due_ms: Option<u64>) -> Wait {
    Wait::Signal(key("go"), due_ms)
}

fn task(payload: &'static str) -> Wait {
    Wait::Task(Callee {
        payload: payload.into(),
        ..callee()
    })
}

fn success() -> Outcome {
    Outcome::returned("ok".into())
}

fn accident() -> Outcome {
    Outcome::failed(Problem::new(Code::Trap, "it broke"))
}

fn stopped() -> Outcome {
    Outcome::of(OutcomeKind::Cancelled)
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
fn loser_of_a_race_takes_no_signal_and_stays_usable() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("a"), signal(None)).unwrap();
        let winner = wait(flow, "b", Wait::Sleep(5))?;
        flow.set_awaited(&key("a"), false).unwrap();
        let later = wait(flow, "c", signal(None))?;
        flow.set_awaited(&key("a"), true).unwrap();
        Some([winner, later, next(flow)?])
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.input(6, "go", JournalEvent::Signal("1".into()));
    assert_eq!(workflow.turn(guest), None);
    workflow.input(7, "go", JournalEvent::Signal("2".into()));
    assert_eq!(workflow.turn(guest).unwrap(), ["b=", "c=1", "a=2"]);
}

#[test]
fn accidents_back_off_and_pause_and_a_retry_begins_the_count_again() {
    let guest = |flow: &mut Replay| wait(flow, "a", task(""));
    let mut workflow = Workflow::default();
    for _ in 0..3 {
        for pause_ms in [Some(10), Some(20), None] {
            workflow.turn(guest);
            workflow.reply(1, accident());
            assert_eq!(workflow.turn(guest), None);

            let due_ms = pause_ms.map(|ms| workflow.now_ms + ms);
            assert_eq!(workflow.progress.due_ms, due_ms);
            assert_eq!(
                workflow.progress.failure.take().unwrap().retry_at_ms,
                due_ms
            );
            workflow.now_ms += 100;
        }
        workflow.turn(guest);
        workflow.input(workflow.now_ms, "", JournalEvent::Retry(()));
    }
    assert_eq!(workflow.sent_attempts(), 9);

    workflow.turn(guest);
    // The start, the step, its last accident and attempt, and the retries.
    assert_eq!(workflow.entries.len(), 7);
    workflow.reply(1, success());
    assert_eq!(workflow.turn(guest).unwrap(), "a=ok");
}

#[test]
fn attempt_with_effects_is_not_repeated_without_an_operator() {
    let guest = |flow: &mut Replay| wait(flow, "a", Wait::Call(callee()));
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    let mut stuck = accident();
    stuck.set_kind(OutcomeKind::Stuck);
    workflow.reply(1, stuck);
    workflow.now_ms = 999;
    workflow.turn(guest);
    assert_eq!(workflow.sent_attempts(), 1);
    assert!(workflow.progress.failure.unwrap().has_effects);
}

#[test]
fn timeout_stops_the_attempt_and_yields_to_its_result() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("a"), task("")).unwrap();
        flow.limit(&key("a"), None, Some(50)).unwrap();
        next(flow)
    };
    for (reply, expected) in [
        (stopped(), "a=timeout"),
        (accident(), "a=timeout"),
        (success(), "a=ok"),
    ] {
        let mut workflow = Workflow::default();
        workflow.turn(guest);
        assert_eq!(workflow.progress.due_ms, Some(50));
        workflow.now_ms = 50;
        assert_eq!(workflow.turn(guest), None);
        assert_eq!(workflow.turn(guest), None);
        assert_eq!(workflow.progress.due_ms, None);

        workflow.reply(1, reply);
        assert_eq!(workflow.turn(guest).unwrap(), expected);
        assert_eq!(workflow.sent[1..], [Purpose::CancelTask("w/a".into())]);
    }
}

/// A workflow whose sleep `a` has ended at the time 5, and whose sleep `b` ends at the time 10.
fn with_two_sleeps() -> Workflow {
    let mut workflow = Workflow::default();
    for now_ms in [0, 5] {
        workflow.now_ms = now_ms;
        workflow.turn(|flow| {
            wait(flow, "a", Wait::Sleep(5))?;
            wait(flow, "b", Wait::Sleep(10))
        });
    }
    workflow.now_ms = 10;
    workflow
}

#[test]
fn replay_progresses_once_with_each_recorded_wait() {
    let mut flow = with_two_sleeps().replay();
    assert_eq!(flow.replay_progress(), Some(0));
    wait(&mut flow, "a", Wait::Sleep(5)).unwrap();
    assert_eq!(flow.replay_progress(), Some(1));

    flow.set_awaited(&key("a"), true).unwrap();
    next(&mut flow).unwrap();
    assert_eq!(flow.replay_progress(), Some(1));

    wait(&mut flow, "b", Wait::Sleep(10)).unwrap();
    assert_eq!(flow.replay_progress(), None);
}

#[test]
fn slow_replay_does_not_use_up_the_timeout_of_a_new_step() {
    for (timeout_ms, end, attempts, due_ms) in
        [(50, None, 1, Some(1_050)), (0, Some("c=timeout"), 0, None)]
    {
        let mut workflow = with_two_sleeps();
        let ended = workflow.turn(|flow| {
            wait(flow, "a", Wait::Sleep(5))?;
            flow.note_replay_time(1_000);
            wait(flow, "b", Wait::Sleep(10))?;
            flow.begin_wait(&key("c"), task("")).unwrap();
            flow.limit(&key("c"), None, Some(timeout_ms)).unwrap();
            next(flow)
        });
        assert_eq!(ended.as_deref(), end);
        assert_eq!(workflow.sent_attempts(), attempts);
        assert_eq!(workflow.progress.due_ms, due_ms);
    }
}

#[test]
fn dry_run_stops_a_slow_replay_without_a_failure() {
    let workflow = with_two_sleeps();
    for (now_ms, is_cut) in [(99, false), (100, true)] {
        let context = TurnContext {
            replay_stop_ms: Some(100),
            ..workflow.context()
        };
        let mut flow = Replay::new(context, workflow.entries.clone().into_iter().collect());
        flow.note_replay_time(now_ms);
        if wait(&mut flow, "a", Wait::Sleep(5)).is_some() {
            wait(&mut flow, "b", Wait::Sleep(10)).unwrap();
        }
        flow.finish(Ok(CallOutput::NONE)).unwrap();
        assert_eq!(flow.is_cut(), is_cut);
    }
}

#[test]
fn end_refuses_a_forgotten_step() {
    let mut replay = Workflow::default().replay();
    replay.begin_wait(&key("mail"), task("")).unwrap();
    let problem = replay.finish(Ok(CallOutput::NONE)).err().unwrap();
    assert!(
        problem
            .detail
            .contains("without waiting for its step `mail`")
    );
}

/// A workflow that has finished the task `charge`, and waits for the signal `go`.
fn charged() -> Workflow {
    let guest = |flow: &mut Replay| {
        wait(flow, "charge", task(r#"{"a":1,"b":2}"#))?;
        wait(flow, "go", signal(None))
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.reply(1, success());
    workflow.turn(guest);
    workflow
}

#[test]
fn path_ignores_the_rounds_of_a_loop_and_tells_other_steps_apart() {
    let path = |steps: &[&str]| {
        let mut workflow = Workflow::default();
        workflow.turn(|flow| {
            for step in steps {
                wait(flow, step, Wait::Sleep(0))?;
            }
            wait(flow, "go", signal(None))
        });
        workflow.replay().path()
    };
    assert_eq!(path(&["nap 1"]), path(&["nap 1", "nap 2", "nap a3f"]));
    assert_ne!(path(&["nap 1"]), path(&["nap 1", "rest"]));
}

#[test]
fn replay_must_reach_each_step_with_its_arguments() {
    let workflow = charged();
    let begin = |wait| workflow.replay().begin_wait(&key("charge"), wait).err();
    assert_eq!(begin(task(r#"{"b": 2, "a": 1}"#)), None);

    let mut other_name = workflow.replay();
    other_name.begin_wait(&key("pay"), task("")).unwrap();
    for problem in [
        begin(task(r#"{"a":9,"b":2}"#)),
        begin(signal(None)),
        other_name.next().err(),
        workflow.replay().finish(Ok(CallOutput::NONE)).err(),
    ] {
        let problem = problem.unwrap();
        assert_eq!(problem.kind(), Code::NondeterministicReplay);
        assert!(problem.detail.contains("`charge`"), "{}", problem.detail);
    }
}

#[test]
fn step_with_arguments_by_position_is_replayed_with_the_same_values_by_name() {
    let mut workflow = Workflow::default();
    workflow.turn(|flow| wait(flow, "charge", task(r#"[900,{"b":1,"a":[]}]"#)));
    let begin = |wait| workflow.replay().begin_wait(&key("charge"), wait);
    begin(task(r#"{"price": 900, "line": {"a": [], "b": 1}}"#)).unwrap();

    for other in [
        r#"{"price":901,"line":{"b":1,"a":[]}}"#,
        r#"{"line":{"b":1,"a":[]},"price":900}"#,
        r#"{"price":900}"#,
    ] {
        let problem = begin(task(other)).unwrap_err();
        assert_eq!(problem.kind(), Code::NondeterministicReplay, "{other}");
    }

    let other_names = task(r#"{"c":1,"d":2}"#);
    let renamed = charged().replay().begin_wait(&key("charge"), other_names);
    assert_eq!(renamed.unwrap_err().kind(), Code::NondeterministicReplay);
}

#[test]
fn declared_changes_continue_without_another_charge() {
    let mut workflow = charged();
    let result = workflow.turn(|flow| {
        let early = flow.patched(&key("early")).unwrap();
        flow.renamed(&key("charge"), &key("pay")).unwrap();
        let paid = wait(flow, "pay", task("[]"))?;
        flow.removed(&key("go")).unwrap();
        Some((early, paid, flow.patched(&key("late")).unwrap()))
    });
    assert_eq!(result.unwrap(), (false, "pay=ok".into(), true));
    assert_eq!(workflow.sent_attempts(), 1);
}

#[test]
fn failed_step_takes_corrected_arguments_only_with_a_retry() {
    let mut workflow = Workflow::default();
    workflow.turn(|flow| wait(flow, "a", task("1")));
    workflow.reply(1, accident());
    assert!(workflow.replay().begin_wait(&key("a"), task("2")).is_err());

    let corrected = |flow: &mut Replay| wait(flow, "a", task("2"));
    workflow.input(1, "", JournalEvent::Retry(()));
    workflow.turn(corrected);
    workflow.reply(1, success());
    assert_eq!(workflow.turn(corrected).unwrap(), "a=ok");
}

#[test]
fn new_run_keeps_waiting_signals_and_ignores_replies_for_the_old_one() {
    let guest = |flow: &mut Replay| {
        flow.begin_wait(&key("a"), Wait::Call(callee())).unwrap();
        let first = wait(flow, "b", signal(None))?;
        flow.abandon(&key("a")).unwrap();
        flow.continue_as_new("[2]".into()).unwrap();
        Some(first)
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.input(1, "go", JournalEvent::Signal("1".into()));
    workflow.input(2, "go", JournalEvent::Signal("2".into()));
    assert_eq!(workflow.turn(guest).unwrap(), "b=1");
    assert_eq!(workflow.replay().payload().unwrap(), "[2]");
    assert_eq!(workflow.turn(guest).unwrap(), "b=2");
    assert_eq!(workflow.entries.len(), 1);

    assert_eq!(workflow.turn(guest), None);
    workflow.reply(1, success());
    assert_eq!(workflow.turn(guest), None);
}

#[test]
fn loop_that_has_caught_its_cancellation_does_not_continue_as_new() {
    let guest = |flow: &mut Replay| {
        wait(flow, "a", signal(None))?;
        flow.continue_as_new("".into()).ok()
    };
    let mut workflow = Workflow::default();
    workflow.turn(guest);
    workflow.cancel();
    workflow.turn(guest);
    let end = workflow.progress.end.unwrap();
    assert_eq!(end.outcome.kind(), OutcomeKind::Cancelled);
}

#[test]
fn backlog_is_spread_over_turns() {
    let guest = |flow: &mut Replay| {
        (0..150).try_for_each(|n| wait(flow, &n.to_string(), Wait::Sleep(0)).map(drop))
    };
    let mut workflow = Workflow::default();
    assert_eq!(workflow.turn(guest), None);
    assert_eq!(workflow.progress.due_ms, Some(0));
    assert_eq!(workflow.turn(guest), Some(()));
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

/// A turn that has begun the tasks `a` and `b`, and one after it that has got the reply of `a` and
/// has begun `c`. That one is not committed.
fn second_of_three_tasks() -> (Workflow, Replay) {
    let mut workflow = Workflow::default();
    let mut first = workflow.replay();
    for name in ["a", "b"] {
        first.begin_wait(&key(name), task("")).unwrap();
    }
    assert!(first.next().unwrap().is_none());
    workflow.commit(&mut first);
    workflow.reply(1, success());

    let mut second = workflow.resume(first).unwrap();
    assert_eq!(second.next().unwrap().unwrap().0, "a");
    second.begin_wait(&key("c"), task("")).unwrap();
    assert!(second.next().unwrap().is_none());
    (workflow, second)
}

#[test]
fn kept_workflow_goes_on_past_inputs_that_arrive_during_its_turn() {
    let (mut workflow, mut second) = second_of_three_tasks();
    workflow.reply(2, Outcome::returned("early".into()));
    workflow.commit(&mut second);
    workflow.reply(3, Outcome::returned("late".into()));

    let mut third = workflow.resume(second).unwrap();
    assert_eq!(third.buffered_bytes(), workflow.replay().buffered_bytes());
    third.set_awaited(&key("a"), true).unwrap();
    for (name, value) in [("a", "ok"), ("b", "early"), ("c", "late")] {
        let expected = (name.to_owned(), Outcome::returned(value.into()));
        assert_eq!(third.next().unwrap(), Some(expected));
    }
    assert_eq!(workflow.sent_attempts(), 3);
}

#[test]
fn kept_workflow_is_replayed_unless_its_turn_was_the_last_and_only_answers_have_come() {
    let changes: [fn(&mut Workflow, &mut Replay); 4] = [
        |workflow, _uncommitted| workflow.reply(2, success()),
        |workflow, turn| {
            workflow.commit(turn);
            workflow.reply(2, accident());
        },
        |workflow, turn| {
            workflow.commit(turn);
            workflow.cancel();
        },
        |workflow, turn| {
            workflow.commit(turn);
            workflow.input(1, "", JournalEvent::Patched(true));
        },
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let (mut workflow, mut turn) = second_of_three_tasks();
        change(&mut workflow, &mut turn);
        assert!(workflow.resume(turn).is_none(), "change {nth}");
    }
}

#[test]
fn seed_path_and_start_of_a_step_never_change() {
    let mut workflow = Workflow::default();
    workflow.turn(|flow| wait(flow, "charge", task("[1e21,0.1]")));

    let events = workflow.entries.values().map(|entry| &entry.event);
    let recorded = events.filter_map(|event| match event.as_ref()? {
        JournalEvent::Started(run) => Some(format!("{:x}", run.seed)),
        JournalEvent::Begun(step) => Some(format!("{} {:x}", step.target, step.arguments)),
        _ => None,
    });
    assert_eq!(
        recorded.collect::<Vec<_>>(),
        [
            "cc609aeb53397643897ca613c42ba1af43ed05bc88e0a32fd943babe1a126c2d",
            "C.m 1fd973f2c4f7b6b2"
        ]
    );
    assert_eq!(workflow.replay().path(), 0x53fb_fbd7_a510_f655);
}
