//! What each operation does to a partition's messages.

#![allow(clippy::unwrap_used)]

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};

use super::test_partition::{TestPartition, outgoing, settlement, text};
use super::*;

/// Delivers messages from partition 9, and returns the high-water mark.
fn accept(partition: &mut TestPartition, first: u64, payloads: &[&str]) -> u64 {
    accept_after(partition, 0, first, payloads)
}

/// The same, after the sender has deleted the messages up to number `trimmed`.
fn accept_after(partition: &mut TestPartition, trimmed: u64, first: u64, payloads: &[&str]) -> u64 {
    let messages = payloads
        .iter()
        .map(|payload| outgoing("s", "r", PartitionId(1), payload).message)
        .collect();
    let batch = AcceptMessages {
        from_partition: PartitionId(9),
        first,
        messages,
        trimmed,
    };
    match partition.command(1, MessageOperation::Accept(batch)) {
        MessageReply::Done(high_water_mark) => high_water_mark,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_messages_that_follow_the_high_water_mark_are_accepted() {
    let mut partition = TestPartition::new(PartitionId(1));
    assert_eq!(
        accept(&mut partition, 2, &["b"]),
        0,
        "the first one is missing"
    );
    assert_eq!(accept(&mut partition, 1, &["a", "b"]), 2);
    assert_eq!(accept(&mut partition, 1, &["a", "b"]), 2, "repeated");
    assert_eq!(accept(&mut partition, 2, &["b", "c"]), 3, "overlapping");
    assert_eq!(accept(&mut partition, 5, &["e"]), 3, "a gap");
    assert_eq!(
        accept(&mut partition, u64::MAX, &["e", "f"]),
        3,
        "there is no number after the first one"
    );
    assert_eq!(partition.run_all(1), ["a", "b", "c"]);
    assert_eq!(
        accept(&mut partition, 1, &["a", "b", "c"]),
        3,
        "the mark remains"
    );
    assert_eq!(
        (partition.run_all(1), partition.record_count()),
        (vec![], 0)
    );
}

#[test]
fn messages_that_were_lost_after_the_sender_has_deleted_them_are_passed_over() {
    let mut partition = TestPartition::new(PartitionId(1));
    assert_eq!(accept(&mut partition, 1, &["a", "b"]), 2);
    // The entry with message 3 is lost.
    assert_eq!(accept_after(&mut partition, 3, 4, &["d"]), 4);
    assert_eq!(accept_after(&mut partition, 3, 4, &["d"]), 4, "repeated");
    assert_eq!(accept_after(&mut partition, 1, 4, &["d"]), 4, "late");
    assert_eq!(partition.run_all(1), ["a", "b", "d"]);
}

#[test]
fn command_of_another_term_has_no_effect() {
    let mut partition = TestPartition::new(PartitionId(1));
    partition.send(1, &outgoing("s", "r", PartitionId(2), "a"));
    let trim = MessageOperation::TrimOutbox(TrimOutbox {
        to_partition: PartitionId(2),
        through: 1,
    });
    let command = MessageCommand {
        term: 1,
        operation: Some(trim),
    };
    let reply = partition.entry(1, |messages| apply_command(messages, &command, 2).unwrap());
    assert_eq!(reply, MessageReply::StaleTerm);
    assert_eq!(partition.outbox(PartitionId(2), 1, 9).len(), 1);
}

#[test]
fn outboxes_are_numbered_for_each_partition_and_trimmed_once() {
    let mut partition = TestPartition::new(PartitionId(1));
    for (to_partition, payload) in [(2, "a"), (3, "x"), (2, "b"), (2, "c")] {
        partition.send(1, &outgoing("s", "r", PartitionId(to_partition), payload));
    }
    let outbox = |partition: &TestPartition, to_partition, first| -> Vec<String> {
        partition
            .outbox(to_partition, first, 9)
            .iter()
            .map(text)
            .collect()
    };
    assert_eq!(outbox(&partition, PartitionId(2), 1), ["a", "b", "c"]);
    assert_eq!(outbox(&partition, PartitionId(3), 1), ["x"]);
    let trim = |partition: &mut TestPartition, through| {
        partition.command(
            1,
            MessageOperation::TrimOutbox(TrimOutbox {
                to_partition: PartitionId(2),
                through,
            }),
        )
    };
    assert_eq!(trim(&mut partition, 2), MessageReply::Done(2));
    assert_eq!(
        trim(&mut partition, 1),
        MessageReply::Done(0),
        "trimmed before"
    );
    assert_eq!(outbox(&partition, PartitionId(2), 1), ["c"]);
    assert_eq!(
        trim(&mut partition, 99),
        MessageReply::Done(1),
        "there is only one more"
    );
    partition.send(1, &outgoing("s", "r", PartitionId(2), "d"));
    assert_eq!(
        outbox(&partition, PartitionId(2), 4),
        ["d"],
        "numbers are not reused"
    );
}

#[test]
fn message_ids_are_unique_and_never_change() {
    let mut partition = TestPartition::new(PartitionId(0xa));
    partition.entry(7, |messages| {
        send(
            messages,
            ClassId(1),
            &outgoing("s", "r", PartitionId(2), "a"),
        )
        .unwrap();
        send(
            messages,
            ClassId(1),
            &outgoing("s", "r", PartitionId(2), "b"),
        )
        .unwrap();
    });
    let ids: Vec<_> = partition
        .outbox(PartitionId(2), 1, 9)
        .into_iter()
        .map(|message| (message.id, message.sent_ms))
        .collect();
    assert_eq!(ids, [("ma.1.0".into(), 7), ("ma.1.1".into(), 7)]);
}

#[test]
fn messages_of_a_pair_run_in_order_and_delay_no_other_pair() {
    let mut partition = TestPartition::new(PartitionId(1));
    for (from, to, payload) in [
        ("s", "r", "1"),
        ("s", "r", "2"),
        ("t", "r", "x"),
        ("s", "q", "y"),
    ] {
        partition.send(1, &outgoing(from, to, PartitionId(1), payload));
    }
    let ready: Vec<_> = partition
        .ready(1)
        .into_iter()
        .map(|(_, payload, _)| payload)
        .collect();
    assert_eq!(ready, ["1", "x", "y"]);
    // The first message fails. Other pairs continue, and it becomes ready again with its number of
    // attempts.
    let (first, ..) = partition.ready(1)[0];
    let retry = SettleMessage {
        retry_at_ms: 50,
        ..settlement(first, SettleAction::Retry)
    };
    partition.settle(2, &retry);
    assert_eq!(partition.run_all(49), ["x", "y"]);
    let ready = partition.ready(50);
    let ready: Vec<_> = ready
        .iter()
        .map(|(_, payload, attempts)| (payload.as_str(), *attempts))
        .collect();
    assert_eq!(ready, [("1", 1)]);
    assert!(
        !partition.entry(3, |messages| is_ready(messages, first).unwrap()),
        "it was settled"
    );
    partition.settle(3, &settlement(first, SettleAction::Consumed));
    assert_eq!(partition.run_all(50), ["1", "2"]);
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn postponed_message_has_no_failed_attempt() {
    let mut partition = TestPartition::new(PartitionId(1));
    partition.send(1, &outgoing("s", "r", PartitionId(1), "1"));
    let (key, ..) = partition.ready(1)[0];
    partition.settle(
        1,
        &SettleMessage {
            retry_at_ms: 9,
            ..settlement(key, SettleAction::Postpone)
        },
    );
    assert!(partition.ready(8).is_empty());
    assert_eq!(partition.ready(9)[0].2, 0);
}

#[test]
fn dead_letters_are_stored_until_retried_or_purged() {
    let mut partition = TestPartition::new(PartitionId(1));
    for payload in ["1", "2", "3"] {
        partition.send(1, &outgoing("s", "r", PartitionId(1), payload));
    }
    for _ in 0..2 {
        let (key, ..) = partition.ready(5)[0];
        let problem = Some(Problem::new(Code::Trap, "it broke"));
        partition.settle(
            5,
            &SettleMessage {
                problem,
                ..settlement(key, SettleAction::Dead)
            },
        );
    }
    assert_eq!(
        partition.run_all(5),
        ["3"],
        "later messages of the pair run"
    );
    let letters = partition.dead_letters("R");
    let summary: Vec<_> = letters
        .iter()
        .map(|(_, letter)| (text(&letter.message), letter.attempts, letter.failed_at_ms))
        .collect();
    assert_eq!(summary, [("1".into(), 1, 5), ("2".into(), 1, 5)]);
    assert_eq!(letters[0].1.problem.kind(), Code::Trap);
    let change = |partition: &mut TestPartition, key, action: DeadLetterAction| {
        let change = ChangeDeadLetters {
            class: "R".into(),
            letters: vec![key],
            action: action as i32,
        };
        partition.command(6, MessageOperation::ChangeDeadLetters(change))
    };
    assert_eq!(
        change(&mut partition, letters[0].0, DeadLetterAction::Retry),
        MessageReply::Done(1)
    );
    let repeated = change(&mut partition, letters[0].0, DeadLetterAction::Retry);
    assert_eq!(
        repeated,
        MessageReply::Done(0),
        "it is no longer a dead letter"
    );
    assert_eq!(
        change(&mut partition, letters[1].0, DeadLetterAction::Purge),
        MessageReply::Done(1)
    );
    assert_eq!(partition.dead_letter_retries(), [1]);
    assert_eq!(
        (partition.run_all(6), partition.record_count()),
        (vec!["1".to_owned()], 0)
    );
}

#[test]
fn forwarded_message_is_sent_to_the_other_partition() {
    let mut partition = TestPartition::new(PartitionId(1));
    partition.send(1, &outgoing("s", "r", PartitionId(1), "1"));
    let (key, ..) = partition.ready(1)[0];
    partition.settle(
        1,
        &SettleMessage {
            to_partition: PartitionId(7),
            ..settlement(key, SettleAction::Forward)
        },
    );
    assert_eq!(
        partition
            .outbox(PartitionId(7), 1, 9)
            .iter()
            .map(text)
            .collect::<Vec<_>>(),
        ["1"]
    );
    // The partition is deleted, so the message returns.
    let take_back = MessageOperation::ReturnOutbox(TrimOutbox {
        to_partition: PartitionId(7),
        through: 1,
    });
    assert_eq!(partition.command(1, take_back), MessageReply::Done(1));
    assert_eq!(
        (partition.run_all(1), partition.record_count()),
        (vec!["1".to_owned()], 0)
    );
}

#[test]
fn purge_empties_queues_in_steps_unless_their_object_is_locked() {
    let mut partition = TestPartition::new(PartitionId(1));
    for _ in 0..3 {
        partition.send(1, &outgoing("s", "r", PartitionId(1), &"x".repeat(200_000)));
    }
    for (is_locked, purged, backlog) in [(true, 0, 3), (false, 2, 1), (false, 1, 0)] {
        partition.is_locked = is_locked;
        let queues = vec![partition.ready(1)[0].0];
        let purge = MessageOperation::PurgeQueues(PurgeQueues {
            class: ClassId(1),
            queues,
        });
        assert_eq!(partition.command(1, purge), MessageReply::Done(purged));
        assert_eq!(partition.usage.backlog, backlog);
    }
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn only_a_new_attempt_restarts_the_deadline() {
    let mut partition = TestPartition::new(PartitionId(1));
    partition.send(1, &outgoing("s", "r", PartitionId(1), "1"));
    for (action, waiting_since_ms, expected) in [
        (SettleAction::Postpone, Some(1), Some(1)),
        (SettleAction::Postpone, None, Some(1)),
        (SettleAction::Retry, None, None),
    ] {
        let key = partition.ready_messages()[0].0;
        partition.settle(
            1,
            &SettleMessage {
                waiting_since_ms,
                ..settlement(key, action)
            },
        );
        assert_eq!(partition.ready_messages()[0].1.waiting_since_ms, expected);
    }
}
