//! The attempts, pauses, children and ends of workflows.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Outcome, OutcomeKind, TurnEffects};

use super::job_tests::{
    PARTITION, failed, first, inputs, own, returned, suspend, take_replies, waiting_workflow,
    with_reply,
};
use super::test_partition::{TestPartition, at, named, outgoing, settlement};
use super::*;
use crate::messaging::{Messages, QueueDepths, keys};
use crate::records::DeadLetterRecord;
use crate::testing::{TestDataDir, message_entry};

const CLASS: ClassId = ClassId(1);
/// The step that `with_reply` names.
const STEP: u64 = 7;

fn records<R: prost::Message + Default>(partition: &TestPartition, kind: keys::Kind) -> Vec<R> {
    let found = partition.scan(kind.0, kind.0, usize::MAX).unwrap();
    found
        .iter()
        .map(|(_, value)| R::decode(&**value).unwrap())
        .collect()
}

/// The first task, or else the first workflow.
fn job(partition: &TestPartition) -> JobRecord {
    records(partition, keys::JOB).remove(0)
}

fn paused(partition: &TestPartition) -> usize {
    records::<()>(partition, keys::PAUSED_WORKFLOW).len()
}

/// The settlement of a workflow's turn.
fn turn(key: ReadyKey, progress: Progress) -> SettleMessage {
    let base = match progress.end {
        Some(_) => returned(key),
        None => settlement(key, SettleAction::Suspend),
    };
    SettleMessage {
        progress: Some(Box::new(Progress {
            class: CLASS,
            ..progress
        })),
        ..base
    }
}

/// Commits the last turn of the first ready message at the time 5.
fn end(partition: &mut TestPartition, read_until: u64, signals: &[u64], sends: &[OutgoingMessage]) {
    let end = WorkflowEnd {
        outcome: Outcome::of(OutcomeKind::Returned),
        signals: signals.to_vec(),
        retention_ms: 100,
        awaited_signals: vec!["awaited".to_owned()],
        has_got_cancellation: false,
    };
    let progress = Progress {
        read_until,
        end: Some(end),
        ..Progress::default()
    };
    let last = turn(first(partition), progress);
    partition.entry(5, |messages| {
        send_all(messages, CLASS, None, sends, Some(&last)).unwrap();
        settle(messages, &last).unwrap();
    });
}

fn forget_ended(partition: &mut TestPartition) {
    let ended = records::<JobRecord>(partition, keys::ENDED_WORKFLOW);
    let keys = ended
        .into_iter()
        .map(|job| job.end.unwrap().expiry)
        .collect();
    partition.command(9, MessageOperation::ForgetWorkflows(KeyList { keys }));
}

fn attempt(kind: MessageKind, workflow: &str, earlier_attempts: u32) -> OutgoingMessage {
    let mut step = with_reply(own(kind, "charge"), Some(workflow.to_owned()));
    step.message.reply_to.as_mut().unwrap().earlier_attempts = earlier_attempts;
    step
}

fn signal(text: &str) -> OutgoingMessage {
    own(MessageKind::Signal, text)
}

fn signals(texts: &[&'static str]) -> Vec<JournalEvent> {
    texts
        .iter()
        .map(|&text| JournalEvent::Signal(text.into()))
        .collect()
}

#[test]
fn each_end_of_an_attempt_is_the_only_reply_to_its_step() {
    for kind in [MessageKind::Plain, MessageKind::Task, MessageKind::Workflow] {
        for (action, expected) in [
            (SettleAction::Retry, OutcomeKind::Failed),
            (SettleAction::Dead, OutcomeKind::Stuck),
            (SettleAction::Consumed, OutcomeKind::Cancelled),
        ] {
            let (mut partition, id) = waiting_workflow();
            partition.send(2, &attempt(kind, &id, 0));
            partition.settle(2, &failed(first(&partition), SettleAction::Postpone));
            partition.settle(3, &failed(first(&partition), action));
            partition.send(3, &own(MessageKind::CancelTask, "charge"));

            let journal = records::<JournalEntry>(&partition, keys::JOURNAL);
            let Some(JournalEvent::Reply(reply)) = &journal[1].event else {
                panic!("{journal:?}");
            };
            assert_eq!(
                (journal.len(), journal[1].step, reply.kind()),
                (2, STEP, expected)
            );
            partition.run_all(4);
            assert_eq!(partition.record_count(), 0);
        }
    }
}

#[test]
fn letter_with_the_effects_of_a_step_is_not_retried() {
    let (mut partition, id) = waiting_workflow();
    partition.send(2, &attempt(MessageKind::Plain, &id, 0));
    let mut released = failed(first(&partition), SettleAction::Dead);
    released.effects = Some(TurnEffects::default());
    partition.settle(3, &released);

    let retry = MessageOperation::ChangeDeadLetters(ChangeDeadLetters {
        class: "S".into(),
        letters: vec![partition.dead_letters("S")[0].0],
        action: DeadLetterAction::Retry as i32,
    });
    assert_eq!(partition.command(4, retry), MessageReply::Done(0));
}

#[test]
fn attempts_of_a_task_share_their_id_and_never_the_number_of_a_run() {
    let (mut partition, id) = waiting_workflow();
    let mut numbers = Vec::new();
    for (earlier_attempts, runs) in [(0, 1), (1, 2), (2, 1), (3, 1)] {
        partition.send(2, &attempt(MessageKind::Task, &id, earlier_attempts));
        let (key, _, task) = partition
            .ready_messages()
            .into_iter()
            .find(|(.., message)| message.id != id)
            .unwrap();
        assert_eq!(task.invocation_id(), format!("{id}.s{STEP}"));
        for _ in 0..runs {
            partition.settle(2, &settlement(key, SettleAction::SetLostRuns));
            numbers.push(job(&partition).runs);
        }
        partition.settle(2, &failed(key, SettleAction::Retry));
    }
    assert_eq!(numbers, [1, 2, 3, 4, 5]);
}

#[test]
fn paused_workflow_keeps_its_inputs_until_a_request_wakes_it() {
    for (request, event, attempts) in [
        (MessageKind::RetryWorkflow, JournalEvent::Retry(()), 0),
        (MessageKind::CancelWorkflow, JournalEvent::Cancel(false), 1),
        (
            MessageKind::TerminateWorkflow,
            JournalEvent::Cancel(true),
            1,
        ),
    ] {
        let (mut partition, id) = waiting_workflow();
        partition.settle(2, &failed(first(&partition), SettleAction::Dead));
        partition.send(3, &signal("go"));
        assert_eq!((first(&partition).at_ms, paused(&partition)), (NEVER_MS, 1));

        partition.send(4, &own(request, ""));
        assert_eq!((partition.ready(4)[0].2, paused(&partition)), (attempts, 0));
        assert_eq!(
            inputs(&partition, &id),
            [JournalEvent::Signal("go".into()), event]
        );

        partition.settle(5, &returned(first(&partition)));
        assert_eq!(take_replies(&mut partition), [OutcomeKind::Returned]);
        assert_eq!(partition.record_count(), 0);
    }
}

#[test]
fn request_during_the_last_attempt_gets_one_more_turn() {
    let (mut partition, _) = waiting_workflow();
    partition.send(2, &signal("go"));
    let running = first(&partition);
    partition.send(3, &own(MessageKind::TerminateWorkflow, ""));
    partition.settle(4, &failed(running, SettleAction::Dead));
    assert_eq!(first(&partition).at_ms, 4);
    partition.settle(5, &failed(first(&partition), SettleAction::Dead));
    assert!(job(&partition).is_paused());
}

#[test]
fn paused_step_lets_deadlines_and_signals_wake_its_workflow() {
    let (mut partition, _) = waiting_workflow();
    let progress = Progress {
        read_until: 1,
        due_ms: Some(50),
        failure: Some(StepFailure::default()),
        ..Progress::default()
    };
    partition.settle(2, &turn(first(&partition), progress.clone()));
    assert_eq!((first(&partition).at_ms, paused(&partition)), (50, 1));
    partition.send(3, &signal("go"));
    assert_eq!((first(&partition).at_ms, paused(&partition)), (3, 1));

    partition.send(4, &own(MessageKind::RetryWorkflow, ""));
    assert_eq!(paused(&partition), 0);
    // This turn has not read the retry.
    partition.settle(5, &turn(first(&partition), progress));
    assert_eq!((first(&partition).at_ms, paused(&partition)), (5, 0));
}

#[test]
fn message_that_runs_early_keeps_its_attempts_and_its_failure() {
    for kind in [MessageKind::Plain, MessageKind::Task, MessageKind::Workflow] {
        let mut partition = TestPartition::new(PARTITION);
        partition.send(1, &own(kind, "a"));
        partition.settle(1, &failed(first(&partition), SettleAction::Retry));
        for woken in [1, 0] {
            let keys = vec![first(&partition)];
            let reply = partition.command(2, MessageOperation::RunNow(KeyList { keys }));
            assert_eq!(reply, MessageReply::Done(woken));
        }

        let failure: InvocationFailure = records(&partition, keys::FAILURE).remove(0);
        assert_eq!((failure.ready, failure.attempts), (first(&partition), 1));
        assert_eq!(partition.run_all(2), ["a"]);
        assert_eq!(partition.record_count(), 0);
    }
}

#[test]
fn cancellation_follows_a_child_behind_timers_and_to_a_class_that_is_deployed_later() {
    let other = PartitionId(2);
    let cancellation = |step| {
        let mut cancel = outgoing("o", "child", other, "");
        cancel.message.set_kind(MessageKind::CancelChild);
        cancel.message.workflow = Some("parent".into());
        cancel.message.step = step;
        cancel
    };
    let mut sender = TestPartition::new(PARTITION);
    let call = outgoing("o", "child", PARTITION, "");
    sender.send(1, &at(100, call.clone()));
    sender.send(1, &with_reply(call, Some("parent".into())));
    sender.send(1, &cancellation(STEP + 1));
    sender.send(1, &cancellation(STEP));
    sender.fire_timers(1, 9);
    while !sender.ready(1).is_empty() {
        let mut forward = settlement(first(&sender), SettleAction::Forward);
        forward.to_partition = other;
        sender.settle(1, &forward);
    }

    let mut receiver = TestPartition::new(other);
    let batch = AcceptMessages {
        from_partition: PARTITION,
        first: 1,
        messages: sender.outbox(other, 1, 9),
        trimmed: 0,
    };
    receiver.command(1, MessageOperation::Accept(batch));
    suspend(&mut receiver, 0);
    for is_its_step in [false, true] {
        receiver.settle(2, &settlement(first(&receiver), SettleAction::Consumed));
        assert_eq!(job(&receiver).is_cancelled, is_its_step);
    }
    assert_eq!(first(&receiver).at_ms, 2);
}

#[test]
fn queued_child_is_cancelled_once_and_before_its_first_turn() {
    let mut partition = TestPartition::new(PARTITION);
    partition.send(1, &attempt(MessageKind::Workflow, "parent", 0));
    let mut cancel = own(MessageKind::CancelChild, "cancel");
    cancel.message.workflow = Some("parent".into());
    cancel.message.step = STEP;
    partition.send(1, &cancel);
    let child = job(&partition);
    assert!(child.is_cancelled);

    suspend(&mut partition, 1);
    assert_eq!(partition.run_all(2), ["cancel"]);
    assert_eq!(
        inputs(&partition, &child.name),
        [JournalEvent::Cancel(false)]
    );
}

#[test]
fn ended_workflow_takes_no_input_and_counts_until_it_is_forgotten() {
    let (mut partition, id) = waiting_workflow();
    partition.send(2, &signal("early"));
    end(&mut partition, 2, &[], &[]);
    assert_eq!(take_replies(&mut partition), [OutcomeKind::Returned]);
    assert_eq!(inputs(&partition, &id), signals(&["early"]));

    let ended: JobRecord = records(&partition, keys::ENDED_WORKFLOW).remove(0);
    assert!(partition.usage.message_bytes > ended.bytes.cast_signed());
    assert_eq!(ended.end.unwrap().expiry.at_ms, 105);
    forget_ended(&mut partition);
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn awaited_signal_that_arrives_during_the_last_turn_or_later_is_a_dead_letter() {
    let (mut partition, _) = waiting_workflow();
    for text in ["awaited", "other"] {
        partition.send(2, &signal(text));
    }
    end(&mut partition, 1, &[], &[]);
    partition.send(6, &signal("late"));

    let letters: Vec<DeadLetterRecord> = records(&partition, keys::DEAD_LETTER);
    let names: Vec<_> = letters.iter().map(|letter| &letter.message.key).collect();
    assert_eq!(names, ["awaited", "late"]);
}

#[test]
fn successor_gets_each_untaken_input_once_and_in_order() {
    let (mut partition, _) = waiting_workflow();
    for text in ["taken", "kept", "unread"] {
        partition.send(2, &signal(text));
    }
    partition.send(2, &own(MessageKind::CancelWorkflow, ""));
    let sends = [
        signal("before"),
        own(MessageKind::Workflow, ""),
        signal("after"),
    ];
    end(&mut partition, 3, &[2], &sends);

    let mut expected = signals(&["kept", "unread", "before", "after"]);
    expected.insert(2, JournalEvent::Cancel(false));
    let successor = job(&partition);
    assert_eq!(inputs(&partition, &successor.name), expected);
    assert!(successor.is_cancelled);
}

#[test]
fn signals_of_a_delayed_successor_wait_with_its_timer() {
    for is_cancelled in [false, true] {
        let (mut partition, _) = waiting_workflow();
        partition.send(2, &signal("kept"));
        let successor = named("next", at(50, own(MessageKind::Workflow, "")));
        end(&mut partition, 2, &[1], &[successor]);
        if is_cancelled {
            assert!(partition.cancel_timer(6, CLASS, "o", "next"));
        } else {
            partition.fire_timers(50, 9);
            assert_eq!(
                inputs(&partition, &job(&partition).name),
                signals(&["kept"])
            );
        }
        partition.run_all(50);
        forget_ended(&mut partition);
        assert_eq!(partition.record_count(), 0);
    }
}

#[test]
fn sparse_journal_is_read_with_its_positions_and_a_pause_is_no_backlog() {
    let dir = TestDataDir::new();
    let state = dir.state(PARTITION);
    let stored = Messages(&state);
    let ready = || {
        stored
            .ready_entries(ReadyKey::default()..ReadyKey::END, 1)
            .unwrap()[0]
            .key
    };
    let commit = |index, settlement: SettleMessage| {
        message_entry(&state, index, 1, |messages| {
            settle(messages, &settlement).unwrap();
        });
    };
    message_entry(&state, 1, 1, |messages| {
        send(messages, CLASS, &own(MessageKind::Workflow, "")).unwrap();
    });
    for (index, obsolete, appended) in [(2, 0..0, 500), (3, 1..499, 1)] {
        let progress = Progress {
            obsolete: obsolete.collect(),
            entries: vec![JournalEntry::default(); appended],
            ..Progress::default()
        };
        commit(index, turn(ready(), progress));
    }

    let message = stored.ready_message(ready()).unwrap().unwrap().message;
    let journal = stored.journal(&message.id).unwrap();
    assert_eq!(
        journal,
        [0, 499, 500].map(|position| (position, JournalEntry::default()))
    );
    let record = stored.job(message.job().unwrap()).unwrap().unwrap();
    assert_eq!(record.bytes, 3 * JournalEntry::default().bytes());

    commit(4, failed(ready(), SettleAction::Dead));
    let depths = QueueDepths::count(stored, 9, 1).unwrap();
    assert_eq!((depths.paused, depths.inbox, depths.dead), (1, 0, 0));
}

#[test]
fn deletion_hides_the_timelines_that_are_too_large_for_its_entry() {
    let mut partition = TestPartition::new(PARTITION);
    let mut signal = own(MessageKind::Signal, "large");
    signal.message.payload = vec![0; 600 * 1024].into();
    for _ in 0..2 {
        partition.send(1, &own(MessageKind::Workflow, ""));
        partition.send(1, &signal);
        end(&mut partition, 1, &[], &[]);
    }

    partition.entry(6, |messages| cancel_all(messages, CLASS, "o").unwrap());
    assert_eq!(records::<JobRecord>(&partition, keys::ENDED_WORKFLOW), []);

    let prefix = keys::WORKFLOW_EXPIRY.0;
    let expiries = partition.scan(prefix, prefix, usize::MAX).unwrap();
    let expiry = keys::parse_at(&expiries[0].0).unwrap();
    assert_eq!(expiry.at_ms, 6);
    let list = KeyList { keys: vec![expiry] };
    partition.command(7, MessageOperation::ForgetWorkflows(list));
    assert_eq!(partition.record_count(), 0);
}
