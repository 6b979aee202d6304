//! Asynchronous calls. Records are in a map instead of the database.

#![allow(clippy::unwrap_used)]

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use prost::Message as _;

use super::test_partition::{TestPartition, settlement};
use super::*;
use crate::messaging::keys;

const CALLS_MAX: u64 = 3;

fn call(object: &str, id: &str, payload: &'static [u8]) -> Message {
    Message {
        class: "R".into(),
        object: object.into(),
        // The host does the same, so that functions run in parallel.
        from_object: if object.is_empty() {
            id.into()
        } else {
            String::new()
        },
        method: "m".into(),
        payload: payload.into(),
        async_invocation: Some(AsyncInvocation {
            class: ClassId(7),
            invocation: id.into(),
            fingerprint: payload.into(),
            ..AsyncInvocation::default()
        }),
        ..Message::default()
    }
}

fn enqueue(partition: &mut TestPartition, message: Message) -> EnqueueResult {
    let call = EnqueueInvocation {
        message,
        calls_max: CALLS_MAX,
        bytes_max: 4_096,
    };
    match partition.command(1, MessageOperation::Enqueue(call)) {
        MessageReply::Enqueued(result) => result,
        other => panic!("{other:?}"),
    }
}

fn find(partition: &TestPartition, object: &str, id: &str) -> Option<PendingInvocation> {
    let record = partition
        .get(&keys::invocation(ClassId(7), object, id))
        .unwrap();
    record.map(|record| PendingInvocation::decode(&*record).unwrap())
}

fn first(partition: &TestPartition) -> ReadyKey {
    partition.ready(u64::MAX)[0].0
}

fn dead(key: ReadyKey) -> SettleMessage {
    let problem = Some(Problem::new(Code::Trap, "it broke"));
    SettleMessage {
        problem,
        ..settlement(key, SettleAction::Dead)
    }
}

#[test]
fn call_is_accepted_once() {
    let mut partition = TestPartition::new(PartitionId(1));
    assert_eq!(
        enqueue(&mut partition, call("r", "k", b"1")),
        EnqueueResult::Accepted
    );
    assert_eq!(
        enqueue(&mut partition, call("r", "k", b"1")),
        EnqueueResult::Duplicate
    );
    assert_eq!(
        enqueue(&mut partition, call("r", "k", b"2")),
        EnqueueResult::Conflict
    );
    assert_eq!(
        enqueue(&mut partition, call("q", "k", b"2")),
        EnqueueResult::Accepted,
        "ids of different objects are independent"
    );
    assert_eq!(partition.ready(u64::MAX).len(), 2);
    for _ in 0..2 {
        let key = first(&partition);
        partition.settle(2, &settlement(key, SettleAction::Consumed));
    }
    assert!(find(&partition, "r", "k").is_none());
    assert_eq!(
        partition.record_count(),
        0,
        "settled calls leave no records"
    );
}

#[test]
fn calls_of_an_object_run_in_order_and_calls_of_functions_in_parallel() {
    let mut partition = TestPartition::new(PartitionId(1));
    for id in ["a", "b"] {
        assert_eq!(
            enqueue(&mut partition, call("r", id, b"")),
            EnqueueResult::Accepted
        );
        assert_eq!(
            enqueue(&mut partition, call("", id, b"")),
            EnqueueResult::Accepted
        );
    }
    assert_eq!(partition.ready(u64::MAX).len(), 3);
}

#[test]
fn calls_past_the_limit_of_an_object_are_rejected_until_one_is_settled() {
    let mut partition = TestPartition::new(PartitionId(1));
    for id in ["a", "b", "c"] {
        assert_eq!(
            enqueue(&mut partition, call("r", id, b"")),
            EnqueueResult::Accepted
        );
    }
    assert_eq!(
        enqueue(&mut partition, call("r", "d", b"")),
        EnqueueResult::Full
    );
    assert_eq!(
        enqueue(&mut partition, call("r", "a", b"")),
        EnqueueResult::Duplicate,
        "it is stored already"
    );
    assert_eq!(
        enqueue(&mut partition, call("q", "d", b"")),
        EnqueueResult::Accepted,
        "another object"
    );
    let key = first(&partition);
    // A call that is retried still counts.
    partition.settle(
        2,
        &SettleMessage {
            retry_at_ms: 1,
            ..settlement(key, SettleAction::Retry)
        },
    );
    assert_eq!(
        enqueue(&mut partition, call("r", "d", b"")),
        EnqueueResult::Full
    );
    let key = partition
        .ready(u64::MAX)
        .iter()
        .map(|(key, ..)| *key)
        .max()
        .unwrap();
    partition.settle(2, &settlement(key, SettleAction::Consumed));
    assert_eq!(
        enqueue(&mut partition, call("r", "d", b"")),
        EnqueueResult::Accepted
    );
}

#[test]
fn size_of_waiting_calls_is_limited_except_for_a_single_call() {
    static LARGE: [u8; 5_000] = [0; 5_000];
    let mut partition = TestPartition::new(PartitionId(1));
    assert_eq!(
        enqueue(&mut partition, call("r", "a", &LARGE)),
        EnqueueResult::Accepted
    );
    assert_eq!(
        enqueue(&mut partition, call("r", "b", b"")),
        EnqueueResult::Full
    );
    let key = first(&partition);
    partition.settle(2, &settlement(key, SettleAction::Consumed));
    assert_eq!(
        enqueue(&mut partition, call("r", "b", b"")),
        EnqueueResult::Accepted
    );
}

#[test]
fn dead_call_is_found_until_it_is_purged() {
    let mut partition = TestPartition::new(PartitionId(1));
    enqueue(&mut partition, call("r", "a", b"1"));
    enqueue(&mut partition, call("r", "b", b"1"));
    let key = first(&partition);
    partition.settle(2, &dead(key));
    let letter = find(&partition, "r", "a").unwrap().letter.unwrap();
    assert_eq!(
        enqueue(&mut partition, call("r", "a", b"1")),
        EnqueueResult::Duplicate,
        "it is the same call"
    );
    assert!(find(&partition, "r", "b").unwrap().dead.is_none());
    let change =
        |partition: &mut TestPartition, letter: DeadLetterKey, action: DeadLetterAction| {
            let change = ChangeDeadLetters {
                class: "R".into(),
                letters: vec![letter],
                action: action as i32,
            };
            partition.command(3, MessageOperation::ChangeDeadLetters(change))
        };
    assert_eq!(
        change(&mut partition, letter, DeadLetterAction::Retry),
        MessageReply::Done(1)
    );
    assert!(
        find(&partition, "r", "a").unwrap().dead.is_none(),
        "it runs again"
    );
    for _ in 0..2 {
        let key = first(&partition);
        partition.settle(2, &dead(key));
    }
    for id in ["a", "b"] {
        let letter = find(&partition, "r", id).unwrap().letter.unwrap();
        assert_eq!(
            change(&mut partition, letter, DeadLetterAction::Purge),
            MessageReply::Done(1)
        );
        assert!(find(&partition, "r", id).is_none());
    }
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn forwarded_call_is_found_in_the_other_partition() {
    let mut partition = TestPartition::new(PartitionId(1));
    enqueue(&mut partition, call("r", "a", b"1"));
    let key = first(&partition);
    partition.settle(
        2,
        &SettleMessage {
            to_partition: PartitionId(2),
            ..settlement(key, SettleAction::Forward)
        },
    );
    assert!(find(&partition, "r", "a").is_none());
    let messages = partition.outbox(PartitionId(2), 1, 9);
    let mut other = TestPartition::new(PartitionId(2));
    let batch = AcceptMessages {
        from_partition: PartitionId(1),
        first: 1,
        messages,
        trimmed: 0,
    };
    other.command(1, MessageOperation::Accept(batch));
    assert!(find(&other, "r", "a").is_some());
}

#[test]
fn failure_is_shown_until_the_call_leaves_its_queue() {
    let mut partition = TestPartition::new(PartitionId(1));
    enqueue(&mut partition, call("r", "a", b"1"));
    enqueue(&mut partition, call("r", "b", b"1"));
    let retry = |partition: &mut TestPartition, problem: Option<&str>| {
        let problem = problem.map(|detail| Problem::new(Code::Trap, detail));
        let key = first(partition);
        partition.settle(
            2,
            &SettleMessage {
                problem,
                ..settlement(key, SettleAction::Retry)
            },
        );
        find(partition, "r", "a").unwrap().failure
    };
    assert_eq!(
        retry(&mut partition, None),
        None,
        "the attempt has no problem"
    );
    let failure = retry(&mut partition, Some("it broke")).unwrap();
    assert_eq!((failure.ready, failure.attempts), (first(&partition), 2));
    assert_eq!(failure.problem.detail, "it broke");
    assert_eq!(find(&partition, "r", "b").unwrap().failure, None);
    partition.settle(2, &settlement(failure.ready, SettleAction::Consumed));
    assert!(find(&partition, "r", "a").is_none());
}

#[test]
fn cancelled_call_is_neither_forwarded_nor_a_dead_letter() {
    for action in [SettleAction::Forward, SettleAction::Dead] {
        let mut partition = TestPartition::new(PartitionId(1));
        enqueue(&mut partition, call("r", "k", b""));
        partition.entry(1, |messages| {
            mark_cancelled(messages, ClassId(7), "r", "k").unwrap();
        });
        assert!(find(&partition, "r", "k").unwrap().is_cancelled);
        let key = first(&partition);
        partition.settle(2, &settlement(key, action));
        assert_eq!(partition.record_count(), 0, "{action:?}");
    }
}
