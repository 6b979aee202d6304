//! Replies, tasks and workflows. Records are in a map instead of the database.

#![allow(clippy::unwrap_used)]

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{GroupEndReason, Outcome, OutcomeKind};
use prost::Message as _;

use super::test_partition::{TestPartition, at, outgoing, settlement};
use super::*;
use crate::messaging::keys::{self, KeyParts as _};

pub(super) const PARTITION: PartitionId = PartitionId(1);

/// A message of the object `S/o` to itself.
pub(super) fn own(kind: MessageKind, key: &str) -> OutgoingMessage {
    let mut outgoing = outgoing("o", "o", PARTITION, key);
    let message = &mut outgoing.message;
    message.class = "S".into();
    message.class_number = Some(ClassId(1));
    message.key = key.into();
    message.set_kind(kind);
    if kind == MessageKind::Task {
        message.object.clear();
    }
    outgoing
}

pub(super) fn with_reply(
    mut outgoing: OutgoingMessage,
    workflow: Option<String>,
) -> OutgoingMessage {
    outgoing.message.reply_to = Some(Box::new(ReplyAddress {
        partition: PARTITION,
        method: "done".into(),
        key: workflow.as_ref().map_or("", |_| "charge").into(),
        workflow,
        step: 7,
        earlier_attempts: 0,
    }));
    outgoing
}

fn task(key: &str) -> OutgoingMessage {
    with_reply(own(MessageKind::Task, key), None)
}

pub(super) fn first(partition: &TestPartition) -> ReadyKey {
    partition.ready(u64::MAX)[0].0
}

pub(super) fn returned(key: ReadyKey) -> SettleMessage {
    SettleMessage {
        outcome: Some(Outcome::returned("1".into())),
        ..settlement(key, SettleAction::Consumed)
    }
}

pub(super) fn failed(key: ReadyKey, action: SettleAction) -> SettleMessage {
    SettleMessage {
        problem: Some(Problem::new(Code::Trap, "it broke")),
        retry_at_ms: 500,
        ..settlement(key, action)
    }
}

/// Consumes all replies, and returns their outcomes.
pub(super) fn take_replies(partition: &mut TestPartition) -> Vec<OutcomeKind> {
    let next = || {
        let mut ready = partition.ready_messages().into_iter();
        let (key, outcome) = ready.find_map(|(key, _, message)| Some((key, message.outcome?)))?;
        partition.settle(9, &settlement(key, SettleAction::Consumed));
        Some(outcome.kind())
    };
    std::iter::from_fn(next).collect()
}

/// Lets the first ready message wait, with one more entry.
pub(super) fn suspend(partition: &mut TestPartition, read_until: u64) {
    let progress = Progress {
        class: ClassId(1),
        read_until,
        entries: vec![JournalEntry::default()],
        ..Progress::default()
    };
    let settle = SettleMessage {
        progress: Some(Box::new(progress)),
        ..settlement(first(partition), SettleAction::Suspend)
    };
    partition.settle(1, &settle);
}

/// A partition with a waiting workflow whose sender gets a reply, and the id of the workflow.
pub(super) fn waiting_workflow() -> (TestPartition, String) {
    let mut partition = TestPartition::new(PARTITION);
    partition.send(1, &with_reply(own(MessageKind::Workflow, ""), None));
    suspend(&mut partition, 0);
    let id = partition.ready_messages()[0].2.id.clone();
    (partition, id)
}

pub(super) fn inputs(partition: &TestPartition, id: &str) -> Vec<JournalEvent> {
    let prefix = keys::JOURNAL.text(id);
    let entries = partition.scan(&prefix, &prefix, usize::MAX).unwrap();
    entries
        .iter()
        .filter_map(|(_, entry)| JournalEntry::decode(&**entry).unwrap().event)
        .collect()
}

#[test]
fn first_of_result_and_cancellation_is_the_only_reply() {
    for expected in [OutcomeKind::Returned, OutcomeKind::Cancelled] {
        let mut partition = TestPartition::new(PARTITION);
        partition.send(1, &task("a"));
        partition.settle(1, &failed(first(&partition), SettleAction::Retry));
        let result = returned(first(&partition));
        if expected == OutcomeKind::Returned {
            partition.settle(2, &result);
        }
        partition.send(3, &own(MessageKind::CancelTask, "a"));
        partition.settle(4, &result);
        assert_eq!(take_replies(&mut partition), [expected]);
        assert_eq!(partition.record_count(), 0);
    }
}

#[test]
fn tasks_of_an_object_run_side_by_side_and_replace_those_with_their_key() {
    let mut partition = TestPartition::new(PARTITION);
    for key in ["a", "ab", "", "", "a"] {
        partition.send(1, &task(key));
    }
    assert_eq!(take_replies(&mut partition), [OutcomeKind::Cancelled]);
    assert_eq!(partition.ready(9).len(), 4);
    partition.entry(9, |messages| cancel_all(messages, ClassId(1), "o").unwrap());
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn last_failure_and_purge_are_replies_and_leave_no_dead_letter() {
    let mut partition = TestPartition::new(PARTITION);
    partition.send(1, &task("a"));
    partition.send(1, &task("b"));
    partition.settle(2, &failed(first(&partition), SettleAction::Dead));
    let queues = vec![first(&partition)];
    partition.command(
        3,
        MessageOperation::PurgeQueues(PurgeQueues {
            class: ClassId(1),
            queues,
        }),
    );
    assert_eq!(take_replies(&mut partition), [OutcomeKind::Failed; 2]);
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn waiting_workflow_blocks_no_message_and_wakes_for_a_signal() {
    let (mut partition, id) = waiting_workflow();
    assert_eq!(partition.usage.backlog, 0);
    partition.send(2, &own(MessageKind::Plain, "next"));
    assert_eq!(partition.run_all(2), ["next"]);
    partition.send(3, &own(MessageKind::Signal, "go"));
    assert_eq!(first(&partition).at_ms, 3);
    assert_eq!(inputs(&partition, &id).len(), 1);
    partition.settle(4, &returned(first(&partition)));
    assert_eq!(take_replies(&mut partition), [OutcomeKind::Returned]);
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn signal_before_or_during_the_first_turn_makes_the_workflow_run_again() {
    let mut partition = TestPartition::new(PARTITION);
    partition.send(1, &at(100, own(MessageKind::Plain, "timer")));
    partition.send(1, &own(MessageKind::Workflow, ""));
    partition.send(1, &own(MessageKind::Signal, "go"));
    partition.fire_timers(1, 9);
    suspend(&mut partition, 0);
    assert_eq!(first(&partition).at_ms, 1);
    suspend(&mut partition, 2);
    assert_eq!(first(&partition).at_ms, NEVER_MS);
}

#[test]
fn workflow_is_cancelled_once_and_its_end_cancels_its_tasks() {
    let (mut partition, id) = waiting_workflow();
    partition.send(2, &own(MessageKind::CancelWorkflow, ""));
    partition.send(2, &own(MessageKind::CancelWorkflow, ""));
    assert_eq!(inputs(&partition, &id), [JournalEvent::Cancel(false)]);
    let step = own(MessageKind::Task, &step_task_key(&id, "charge"));
    partition.send(3, &with_reply(step, Some(id)));
    partition.send(3, &OutgoingMessage::deletion("S", "o", PARTITION));
    assert_eq!(partition.ready(3).len(), 2, "a deletion leaves the task");
    partition.settle(4, &returned(first(&partition)));
    assert_eq!(take_replies(&mut partition), [OutcomeKind::Returned]);
    finish_deletion(&mut partition);
}

/// Runs the message of a deletion, which must be the only one, and must leave no record.
fn finish_deletion(partition: &mut TestPartition) {
    let [(key, _, message)] = &partition.ready_messages()[..] else {
        panic!("{:?}", partition.ready(u64::MAX));
    };
    assert!(message.is_deletion());
    partition.entry(9, |messages| cancel_all(messages, ClassId(1), "o").unwrap());
    partition.settle(9, &settlement(*key, SettleAction::Consumed));
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn deletion_follows_the_last_workflow_and_nothing_comes_back_to_the_object() {
    let (mut partition, id) = waiting_workflow();
    partition.send(1, &own(MessageKind::Workflow, ""));
    suspend(&mut partition, 0);
    for _ in 0..2 {
        partition.send(2, &OutgoingMessage::deletion("S", "o", PARTITION));
    }
    assert_eq!(inputs(&partition, &id), [JournalEvent::Cancel(false)]);
    partition.send(3, &task("left behind"));
    partition.send(3, &at(5, own(MessageKind::Workflow, "successor")));

    for _ in 0..2 {
        let ready = partition.ready_messages();
        assert!(!ready.iter().any(|(.., message)| message.is_deletion()));
        partition.settle(4, &returned(first(&partition)));
    }
    assert_eq!(take_replies(&mut partition), [OutcomeKind::Returned]);

    partition.send(9, &task("late"));
    partition.send(9, &own(MessageKind::Plain, "late"));
    partition.fire_timers(9, 9);
    finish_deletion(&mut partition);
}

#[test]
fn inputs_do_not_shorten_the_pause_after_a_failure_and_a_good_turn_resets_the_attempts() {
    let (mut partition, _) = waiting_workflow();
    partition.settle(1, &failed(first(&partition), SettleAction::Retry));
    partition.send(1, &own(MessageKind::Signal, "go"));
    assert_eq!(first(&partition).at_ms, 500);
    suspend(&mut partition, 2);
    assert_eq!(partition.ready(u64::MAX)[0].2, 0);
}

#[test]
fn group_ends_with_its_last_task_and_reports_a_failure_of_any() {
    let mut partition = TestPartition::new(PARTITION);
    // The second task replaces the first.
    let sends = ["a", "a", "b"].map(|key| {
        let mut task = own(MessageKind::Task, key);
        task.message.group = Some(7);
        task
    });
    partition.entry(1, |messages| {
        send_all(messages, ClassId(1), None, &sends, None).unwrap();
        assert_eq!(messages.events, []);
    });

    let failure = failed(first(&partition), SettleAction::Dead);
    partition.entry(2, |messages| {
        settle(messages, &failure).unwrap();
        assert_eq!(messages.events, []);
    });
    assert_eq!(partition.dead_letters("S")[0].1.message.group, None);

    let result = returned(first(&partition));
    let event = partition.entry(3, |messages| {
        settle(messages, &result).unwrap();
        messages.events.remove(0)
    });
    assert_eq!((event.object.as_str(), event.group), ("o", Some(7)));
    assert_eq!(event.group_end.unwrap().reason(), GroupEndReason::Failed);
}

#[test]
fn task_of_the_turn_that_requests_a_deletion_outlives_the_object_and_does_not_reply() {
    let mut partition = TestPartition::new(PARTITION);
    let sends = [
        task("clean"),
        OutgoingMessage::deletion("S", "o", PARTITION),
    ];
    partition.entry(1, |messages| {
        send_all(messages, ClassId(1), Some(5), &sends, None).unwrap();
    });
    partition.entry(2, |messages| cancel_all(messages, ClassId(1), "o").unwrap());

    // The second message is that of the deletion.
    assert_eq!(partition.run_all(3), ["clean", ""]);
    assert_eq!(partition.record_count(), 0);
}
