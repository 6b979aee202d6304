//! Messages that tests send and run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{
    Change, Commit, CommitReply, Message, MessageEffects, Odgm, OutgoingMessage, Partition,
    ReadyEntry, ReadyKey, SettleAction, SettleMessage,
};
use oprc_types::id::PartitionId;
use tokio::time::{Instant, sleep};

use super::hosts::TIMEOUT;
use super::{commit, tag, write};

pub(crate) fn outgoing(
    from: &str,
    to: &str,
    to_partition: PartitionId,
    payload: &str,
) -> OutgoingMessage {
    let message = Message {
        from_class: "S".into(),
        from_object: from.into(),
        class: "R".into(),
        object: to.into(),
        method: "m".into(),
        payload: payload.to_owned().into(),
        ..Message::default()
    };
    OutgoingMessage {
        message,
        to_partition,
        ..OutgoingMessage::default()
    }
}

/// A commit that writes a field and has these effects.
pub(crate) fn with(partition: &Partition, object: &str, messages: MessageEffects) -> Commit {
    let base = tag(&partition.reader(), object);
    commit(
        partition,
        object,
        base,
        Change::Merge,
        vec![write("sent", Some("1"))],
    )
    .with_messages(messages)
}

pub(crate) fn sending(sends: Vec<OutgoingMessage>) -> MessageEffects {
    MessageEffects {
        sends,
        ..MessageEffects::default()
    }
}

/// Settles each ready message of a partition, like a host after its turn. Adds the payloads to
/// `received`, by pair of objects.
pub(crate) async fn run_ready(
    partition: &Partition,
    received: &mut BTreeMap<String, Vec<String>>,
) -> usize {
    let Ok(term) = partition.leader_term() else {
        return 0;
    };
    let mut run = 0;
    for ReadyEntry { key, .. } in partition.ready_entries(ReadyKey::default(), 64).unwrap() {
        let Some(ready) = partition.messages().ready_message(key).unwrap() else {
            continue;
        };
        let settle = SettleMessage {
            key,
            action: SettleAction::Consumed as i32,
            ..SettleMessage::default()
        };
        if let Ok(CommitReply::Committed(_)) = partition.settle(term, settle).await {
            let message = ready.message;
            let pair = format!("{}>{}", message.from_object, message.object);
            received
                .entry(pair)
                .or_default()
                .push(String::from_utf8(message.payload.to_vec()).unwrap());
            run += 1;
        }
    }
    run
}

pub(crate) async fn run_until(
    hosts: &[Arc<Odgm>],
    count: usize,
    received: &mut BTreeMap<String, Vec<String>>,
) {
    let end = Instant::now() + TIMEOUT;
    let total =
        |received: &BTreeMap<String, Vec<String>>| received.values().map(Vec::len).sum::<usize>();
    while total(received) < count {
        assert!(
            Instant::now() < end,
            "{} of {count} messages have arrived: {received:?}",
            total(received)
        );
        let mut run = 0;
        for host in hosts {
            for partition in host.partitions() {
                run += run_ready(&partition, received).await;
            }
        }
        if run == 0 {
            sleep(Duration::from_millis(5)).await;
        }
    }
}
