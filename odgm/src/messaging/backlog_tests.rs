//! A large backlog of messages is processed in pages of bounded size.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, PartitionId};

use super::reads::ReadyEntry;
use super::{apply_command, send, settle};
use crate::messaging::Messages;
use crate::records::{
    FireTimers, Message, MessageCommand, MessageOperation, MessageReply, OutgoingMessage, ReadyKey,
    SettleAction, SettleMessage, TrimOutbox,
};
use crate::storage::ReplicaState;
use crate::testing::{TestDataDir, message_entry};

const PARTITION: PartitionId = PartitionId(5);
const SENDERS: usize = 100;

fn outgoing(n: usize, to_partition: PartitionId, due_ms: u64) -> OutgoingMessage {
    let message = Message {
        from_class: "S".into(),
        from_object: format!("s{}", n % SENDERS),
        class: "R".into(),
        // Timers use other pairs of objects: a message waits for earlier timers of its pair.
        object: if due_ms == 0 { "r" } else { "later" }.into(),
        method: "m".into(),
        payload: format!("{n:0100}").into(),
        ..Message::default()
    };
    OutgoingMessage {
        message,
        to_partition,
        due_ms,
        key: None,
    }
}

fn number(message: &Message) -> usize {
    std::str::from_utf8(&message.payload)
        .unwrap()
        .parse()
        .unwrap()
}

/// Sends this many messages to another partition, and as many timers to this one, and processes all
/// of them in pages.
fn backlog(messages: usize) {
    let dir = TestDataDir::new();
    let state = dir.state(PARTITION);
    let mut index = 0;
    for first in (0..messages).step_by(1_000) {
        index += 1;
        message_entry(&state, index, 1, |transaction| {
            for n in first..first + 1_000 {
                send(transaction, ClassId(1), &outgoing(n, PartitionId(6), 0)).unwrap();
                send(
                    transaction,
                    ClassId(1),
                    &outgoing(n, PARTITION, 1_000 + n as u64),
                )
                .unwrap();
            }
        });
    }
    drain_outbox(&state, messages, &mut index);
    fire_timers(&state, messages, &mut index);
    run_ready(&state, messages, &mut index);
}

fn drain_outbox(state: &ReplicaState, messages: usize, index: &mut u64) {
    assert_eq!(
        Messages(state).outbox_receivers().unwrap(),
        [PartitionId(6)]
    );
    let mut delivered = 0;
    loop {
        let batch = Messages(state)
            .outbox_messages(
                PartitionId(6),
                (delivered as u64 + 1..=messages as u64).take(512),
                64 * 1024,
            )
            .unwrap();
        if batch.is_empty() {
            break;
        }
        let bytes: usize = batch.iter().map(bytes::Bytes::len).sum();
        assert!(
            batch.len() <= 512 && bytes <= 64 * 1024 + 300,
            "{} messages, {bytes} bytes",
            batch.len()
        );
        for message in batch {
            let message = <Message as prost::Message>::decode(&*message).unwrap();
            assert_eq!(number(&message), delivered);
            delivered += 1;
        }
        *index += 1;
        let trim = MessageOperation::TrimOutbox(TrimOutbox {
            to_partition: PartitionId(6),
            through: delivered as u64,
        });
        let trim = MessageCommand {
            term: 1,
            operation: Some(trim),
        };
        message_entry(state, *index, 1, |transaction| {
            apply_command(transaction, &trim, 1).unwrap();
        });
    }
    assert_eq!(
        (delivered, Messages(state).outbox_receivers().unwrap().len()),
        (messages, 0)
    );
}

fn fire_timers(state: &ReplicaState, messages: usize, index: &mut u64) {
    let mut fired = 0;
    let mut from_ms = 0;
    while let Some(due) = Messages(state)
        .first_timer(ReadyKey::first_at(from_ms)..ReadyKey::END)
        .unwrap()
        .map(|key| key.at_ms)
    {
        *index += 1;
        let now_ms = 1_000 + messages as u64; // all of them are due
        let fire = MessageCommand {
            term: 1,
            operation: Some(MessageOperation::FireTimers(FireTimers {
                from_ms,
                limit: 256,
            })),
        };
        message_entry(state, *index, now_ms, |transaction| {
            match apply_command(transaction, &fire, 1).unwrap() {
                MessageReply::Done(count) if (1..=256).contains(&count) => fired += count as usize,
                other => panic!("{other:?}"),
            }
        });
        from_ms = due;
    }
    assert_eq!(fired, messages);
}

fn run_ready(state: &ReplicaState, messages: usize, index: &mut u64) {
    let mut last = vec![None; SENDERS];
    let mut run = 0;
    let mut from = ReadyKey::default();
    loop {
        let entries = Messages(state)
            .ready_entries(from..ReadyKey::END, 65)
            .unwrap();
        assert!(entries.len() <= 65);
        let Some(first) = entries.first() else { break };
        from = first.key;
        *index += 1;
        message_entry(state, *index, 0, |transaction| {
            for ReadyEntry { key, .. } in entries {
                let message = Messages(state).ready_message(key).unwrap().unwrap().message;
                let n = number(&message);
                assert!(
                    last[n % SENDERS].is_none_or(|before| before < n),
                    "messages of a pair of objects keep their order"
                );
                last[n % SENDERS] = Some(n);
                let settlement = SettleMessage {
                    key,
                    action: SettleAction::Consumed as i32,
                    ..SettleMessage::default()
                };
                settle(transaction, &settlement).unwrap();
                run += 1;
            }
        });
    }
    assert_eq!(run, messages);
}

/// Resident memory grows by the size of the caches, and not by that of the backlog.
#[test]
#[ignore = "manual: `make soak` runs it"]
fn memory_does_not_grow_with_a_backlog_of_a_million_messages() {
    let resident = || -> u64 {
        let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
        pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4096 / 1024 / 1024
    };
    let before = resident();
    backlog(1_000_000);
    let after = resident();
    println!("resident before {before} MiB, after {after} MiB");
    assert!(
        after < before + 256,
        "{before} MiB before, {after} MiB after"
    );
}

#[test]
fn batch_of_an_outbox_ends_with_the_message_that_reaches_its_size() {
    let dir = TestDataDir::new();
    let state = dir.state(PARTITION);
    message_entry(&state, 1, 1, |transaction| {
        for n in 0..5 {
            send(transaction, ClassId(1), &outgoing(n, PartitionId(6), 0)).unwrap();
        }
    });
    let batch = |bytes| {
        Messages(&state)
            .outbox_messages(PartitionId(6), 1..=5, bytes)
            .unwrap()
    };
    let first = batch(1)[0].len();
    assert_eq!(
        [first, first + 1, usize::MAX].map(|bytes| batch(bytes).len()),
        [1, 2, 5]
    );
}

#[test]
#[ignore = "slow"]
fn backlog_of_100_000_messages_is_processed_in_pages() {
    backlog(100_000);
}
