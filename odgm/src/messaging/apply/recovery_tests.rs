//! Messages between two partitions after `oprc cluster recover` has continued one of them without
//! its last entries.

#![allow(clippy::unwrap_used)]

use std::ops::RangeInclusive;

use oprc_types::id::PartitionId;
use prost::Message as _;

use super::test_partition::{TestPartition, outgoing};
use super::*;
use crate::messaging::keys::{self, KeyParts as _};
use crate::state_machine::{EntryNumbers, term_after_recovery};

const SENDER: PartitionId = PartitionId(1);
const RECEIVER: PartitionId = PartitionId(2);

fn outbox(sender: &TestPartition) -> OutboxRecord {
    let stored = sender.get(&keys::OUTBOX.partition(RECEIVER)).unwrap();
    stored
        .map(|bytes| OutboxRecord::decode(&*bytes).unwrap())
        .unwrap_or_default()
}

fn send_all(sender: &mut TestPartition, payloads: &[&str]) {
    for payload in payloads {
        sender.send(1, &outgoing("s", "r", RECEIVER, payload));
    }
}

/// Continues a partition in the state of `before`, after one more recovery than `recoveries`.
fn recovered(before: &TestPartition, recoveries: u64) -> TestPartition {
    let numbers = EntryNumbers::new(term_after_recovery(recoveries << 32), before.index);
    let mut partition = before.clone();
    partition.index = numbers.position;
    partition.sequences_after = numbers.sequences_after;
    partition
}

fn deliver(
    sender: &TestPartition,
    receiver: &mut TestPartition,
    numbers: RangeInclusive<u64>,
    trimmed: u64,
) -> u64 {
    let (first, last) = numbers.into_inner();
    let messages = sender.outbox(RECEIVER, first, (last - first + 1) as usize);
    let batch = AcceptMessages {
        from_partition: SENDER,
        first,
        messages,
        trimmed,
    };
    match receiver.command(1, MessageOperation::Accept(batch)) {
        MessageReply::Done(high_water_mark) => high_water_mark,
        other => panic!("{other:?}"),
    }
}

/// Delivers and trims everything, as the relay does.
fn relay(sender: &mut TestPartition, receiver: &mut TestPartition) {
    let mut accepted = outbox(sender).trimmed;
    while let Some(numbers) = outbox(sender).next_range(accepted) {
        let trimmed = if *numbers.start() > accepted + 1 {
            numbers.start() - 1
        } else {
            outbox(sender).trimmed
        };
        accepted = deliver(sender, receiver, numbers, trimmed);
    }
    let trim = MessageOperation::TrimOutbox(TrimOutbox {
        to_partition: RECEIVER,
        through: accepted,
    });
    sender.command(1, trim);
}

#[test]
fn recovered_sender_uses_no_number_that_the_receiver_knows() {
    let mut sender = TestPartition::new(SENDER);
    let mut receiver = TestPartition::new(RECEIVER);
    send_all(&mut sender, &["a"]);
    relay(&mut sender, &mut receiver);
    let before = sender.clone();
    send_all(&mut sender, &["lost 1", "lost 2"]);
    relay(&mut sender, &mut receiver);

    let mut sender = recovered(&before, 0);
    send_all(&mut sender, &["b", "c", "d"]);
    relay(&mut sender, &mut receiver);
    assert_eq!(
        receiver.run_all(1),
        ["a", "lost 1", "lost 2", "b", "c", "d"]
    );
    assert_eq!((sender.record_count(), outbox(&sender).depth()), (0, 0));
}

#[test]
fn messages_from_before_the_recovery_are_delivered_once_and_first() {
    let mut sender = TestPartition::new(SENDER);
    let mut receiver = TestPartition::new(RECEIVER);
    send_all(&mut sender, &["a", "b"]);
    let before = sender.clone();
    send_all(&mut sender, &["lost"]);
    // The receiver accepts two messages, and the sender deletes none.
    assert_eq!(deliver(&sender, &mut receiver, 1..=3, 0), 3);

    let mut sender = recovered(&before, 0);
    send_all(&mut sender, &["c"]);
    let before = sender.clone();
    let mut sender = recovered(&before, 1);
    send_all(&mut sender, &["d"]);
    assert_eq!(
        (outbox(&sender).depth(), outbox(&sender).skipped.len()),
        (4, 2)
    );
    let mut new_receiver = TestPartition::new(RECEIVER);
    relay(&mut sender.clone(), &mut new_receiver);
    assert_eq!(
        new_receiver.run_all(1),
        ["a", "b", "c", "d"],
        "it has lost everything"
    );
    relay(&mut sender, &mut receiver);
    assert_eq!(receiver.run_all(1), ["a", "b", "lost", "c", "d"]);
    assert_eq!(
        (sender.record_count(), outbox(&sender).skipped.len()),
        (0, 0)
    );
}

#[test]
fn messages_to_a_deleted_partition_return_from_both_sides_of_a_recovery() {
    let mut sender = TestPartition::new(SENDER);
    send_all(&mut sender, &["a", "b"]);
    let mut sender = recovered(&sender, 0);
    send_all(&mut sender, &["c"]);
    let through = outbox(&sender).last;
    let take_back = MessageOperation::ReturnOutbox(TrimOutbox {
        to_partition: RECEIVER,
        through,
    });
    assert_eq!(sender.command(1, take_back), MessageReply::Done(3));
    assert_eq!(
        (sender.run_all(1), sender.record_count()),
        (["a", "b", "c"].map(str::to_owned).to_vec(), 0)
    );
}

#[test]
fn recovered_sender_uses_no_message_id_again() {
    let mut sender = TestPartition::new(SENDER);
    let before = sender.clone();
    send_all(&mut sender, &["lost"]);
    let lost = sender.outbox(RECEIVER, 1, 1).remove(0).id;
    let mut sender = recovered(&before, 0);
    send_all(&mut sender, &["new"]);
    let new = sender.outbox(RECEIVER, 1, 1).remove(0).id;
    assert_ne!(
        new, lost,
        "the receiver would answer the new message with the outcome of the lost one"
    );
}
