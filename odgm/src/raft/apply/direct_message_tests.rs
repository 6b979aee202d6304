//! Messages between the partitions of one group arrive with the entry that sends them, in order.

#![allow(clippy::unwrap_used)]

use oprc_types::id::PartitionId;
use oprc_types::wire::Tag;

use super::shared_log_tests::{run, split, three_partitions};
use crate::messaging::Messages;
use crate::records::{
    AcceptMessages, Change, Commit, CommitBatch, Message, MessageCommand, MessageOperation,
    OutgoingMessage, PartitionCommits, ReadyKey, SharedCommits, SharedOperation, TrimOutbox,
};
use crate::storage::PageRange;
use crate::testing::{TestDataDir, commit};

const NOW_MS: u64 = 1_000;

/// A commit of a new object that sends the methods to the object `a` of a partition.
fn sending(object: &str, to_partition: u64, methods: &[&str]) -> Commit {
    let send = |method: &&str| OutgoingMessage {
        message: Message {
            from_class: "C".into(),
            from_object: "sender".into(),
            class: "C".into(),
            object: "a".into(),
            method: (*method).into(),
            ..Message::default()
        },
        to_partition: PartitionId(to_partition),
        ..OutgoingMessage::default()
    };
    Commit {
        sends: methods.iter().map(send).collect(),
        ..commit(object, Tag::default(), Change::Merge, &[])
    }
}

fn part(partition: u64, commits: Vec<Commit>) -> PartitionCommits {
    PartitionCommits {
        partition: PartitionId(partition),
        batch: CommitBatch {
            commits,
            now_ms: NOW_MS,
            ..CommitBatch::default()
        },
        commands: Vec::new(),
    }
}

fn command(partition: u64, operation: MessageOperation) -> PartitionCommits {
    let command = MessageCommand {
        term: 1,
        operation: Some(operation),
    };
    PartitionCommits {
        commands: vec![command],
        ..part(partition, Vec::new())
    }
}

fn entry(has_direct_messages: bool, partitions: Vec<PartitionCommits>) -> SharedOperation {
    SharedOperation::Commits(SharedCommits {
        partitions,
        has_direct_messages,
        ..SharedCommits::default()
    })
}

fn read<T>(dir: &TestDataDir, partition: u64, read: impl FnOnce(Messages<'_>) -> T) -> T {
    let state = dir.store.partitions.state(PartitionId(partition)).unwrap();
    read(Messages(&state))
}

/// The methods in the inbox of a partition, in the order in which they run.
fn inbox(dir: &TestDataDir, partition: u64) -> Vec<String> {
    let all = PageRange {
        after: &[],
        items: 100,
        bytes: usize::MAX,
    };
    let page = read(dir, partition, |it| it.inbox_page("C", None, all).unwrap());
    page.items.into_iter().map(|(_, it)| it.method).collect()
}

/// The messages that wait in the outbox of partition 1.
fn outbox(dir: &TestDataDir, to_partition: u64) -> Vec<Message> {
    let to = PartitionId(to_partition);
    let encoded = read(dir, 1, |messages| {
        let outbox = messages.outbox(to).unwrap();
        messages.outbox_messages(to, outbox.numbers(u64::MAX), usize::MAX)
    });
    let decode = |bytes| <Message as prost::Message>::decode(bytes).unwrap();
    encoded.unwrap().into_iter().map(decode).collect()
}

#[test]
fn messages_arrive_with_their_entry_whether_or_not_it_commits_to_the_receiver() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    let from_first = vec![sending("b", 2, &["m1", "m2"]), sending("c", 3, &["m3"])];
    // The object `a` exists, so this commit is rejected.
    let from_second = vec![sending("a", 3, &["rejected"]), sending("b", 1, &["m4"])];
    run(
        &mut log,
        4,
        entry(true, vec![part(1, from_first), part(2, from_second)]),
    );

    assert_eq!(inbox(&dir, 1), ["m4"]);
    assert_eq!(inbox(&dir, 2), ["m1", "m2"]);
    assert_eq!(inbox(&dir, 3), ["m3"]);
    for partition in 1..=3 {
        read(&dir, partition, |messages| {
            assert!(messages.outbox_receivers().unwrap().is_empty());
            let ready = messages.ready_entries(ReadyKey::default()..ReadyKey::END, 9);
            let times: Vec<_> = ready.unwrap().iter().map(|it| it.key.at_ms).collect();
            assert_eq!(times, [NOW_MS]);
        });
    }
}

#[test]
fn message_does_not_overtake_those_in_the_outbox() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    let send = |is_direct, method| {
        entry(
            is_direct,
            vec![part(1, vec![sending(method, 2, &[method])])],
        )
    };
    run(&mut log, 4, send(false, "m1"));
    run(&mut log, 5, send(true, "m2"));
    assert!(inbox(&dir, 2).is_empty());

    let accept = MessageOperation::Accept(AcceptMessages {
        from_partition: PartitionId(1),
        first: 1,
        messages: outbox(&dir, 2),
        trimmed: 0,
    });
    let trim = MessageOperation::TrimOutbox(TrimOutbox {
        to_partition: PartitionId(2),
        through: 2,
    });
    run(&mut log, 6, entry(true, vec![command(2, accept.clone())]));
    run(&mut log, 7, entry(true, vec![command(1, trim)]));
    run(&mut log, 8, send(true, "m3"));
    run(&mut log, 9, entry(true, vec![command(2, accept)]));
    assert_eq!(inbox(&dir, 2), ["m1", "m2", "m3"]);
    assert!(outbox(&dir, 2).is_empty());
}

#[test]
fn message_for_a_partition_that_has_left_the_group_waits_in_the_outbox() {
    let dir = TestDataDir::new();
    let mut log = three_partitions(&dir);
    split(&mut log, 4, &[PartitionId(3)]);
    let commits = vec![sending("b", 3, &["far"]), sending("c", 2, &["near"])];
    run(&mut log, 5, entry(true, vec![part(1, commits)]));

    assert_eq!(inbox(&dir, 2), ["near"]);
    assert!(inbox(&dir, 3).is_empty());
    assert_eq!(outbox(&dir, 3).len(), 1);
}
