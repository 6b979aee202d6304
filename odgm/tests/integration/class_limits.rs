//! A class at one of its limits cannot add more, but can delete and finish its turns. Other classes
//! go on.

use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{
    BeginLock, Change, Commit, CommitOutcome, CommitReply, LockChange, NewInputs, NewRevision,
    Odgm, OutgoingMessage, Partition, ReadyEntry, ReadyKey, SettleAction, SettleMessage,
    StoredResult,
};
use oprc_types::catalog::{Class, ClassLimits, ClassSettings};
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::wire::Tag;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::common::hosts::TIMEOUT;
use crate::common::messages::{outgoing, sending, with};
use crate::common::{DeployOne as _, commit, open, operation, revision, write};

/// The outbox for this partition is never delivered.
const UNREACHABLE_PARTITION: PartitionId = PartitionId(9_999);

/// Opens a host in a new directory, and returns both with the first partition.
async fn start() -> (TempDir, Arc<Odgm>, Arc<Partition>) {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    (dir, host, partition)
}

#[track_caller]
fn assert_committed(reply: &CommitReply) {
    assert!(matches!(reply, CommitReply::Committed(_)), "{reply:?}");
}

/// Deploys a class with these limits.
async fn deploy(host: &Odgm, name: &str, set: fn(&mut ClassLimits)) -> Class {
    let mut settings = ClassSettings::default();
    set(&mut settings.limits);
    let revision = NewRevision {
        settings,
        ..revision(name, "one")
    };
    host.catalog()
        .deploy(revision, &operation())
        .await
        .unwrap()
        .class
}

/// Commits messages for a new object of a class.
async fn send(
    partition: &Partition,
    class: &Class,
    object: &str,
    sends: Vec<OutgoingMessage>,
) -> Result<(), Problem> {
    let commit = Commit {
        class: class.id,
        revision: class.revision,
        ..with(partition, object, sending(sends))
    };
    let reply = partition.commit(commit).await?;
    assert_committed(&reply);
    Ok(())
}

async fn wait_until(condition: impl Fn() -> bool) {
    let is_met = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, is_met).await.unwrap();
}

/// Begins or ends a lock, and sends messages.
fn locking(
    partition: &Partition,
    class: &Class,
    object: &str,
    lock_change: LockChange,
    sends: Vec<OutgoingMessage>,
) -> Commit {
    Commit {
        class: class.id,
        revision: class.revision,
        lock_change: Some(lock_change),
        ..commit(partition, object, Tag::default(), Change::Keep, Vec::new())
    }
    .with_messages(sending(sends))
}

async fn begin_lock(
    partition: &Partition,
    class: &Class,
    object: &str,
    sends: Vec<OutgoingMessage>,
) {
    let begin = LockChange::Begin(BeginLock::default());
    let begin = locking(partition, class, object, begin, sends);
    let reply = partition.commit(begin).await.unwrap();
    assert_committed(&reply);
}

#[tokio::test(flavor = "multi_thread")]
async fn class_has_one_large_commit_in_the_log_at_a_time() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", |limits| limits.in_flight_kib = 1_024).await;
    let large = |object| Commit {
        class: red.id,
        revision: red.revision,
        writes: vec![write("large", Some(&"1".repeat(1 << 20)))],
        ..with(&partition, object, sending(Vec::new()))
    };
    let first = large("a");
    let second = large("b");
    let object = crate::common::id(&first.object);
    let _first = partition.submit(first).await.unwrap();
    let second = partition.submit(second).await.unwrap();
    let head = partition.reader().head(red.id, &object).unwrap();
    assert!(head.is_some(), "the first commit is applied");
    let reply = second.reply().await.unwrap();
    assert_committed(&reply);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn overdue_timers_all_fire_in_order() {
    const TIMERS: usize = 600;
    let (_dir, host, partition) = start().await;
    let mut classes = Vec::new();
    for name in ["Red", "Blue"] {
        classes.push(deploy(&host, name, |_| {}).await);
    }
    let due_ms = partition.now_ms() + 300;
    for class in &classes {
        let timer = |n: usize| OutgoingMessage {
            due_ms,
            ..outgoing(&class.name, &n.to_string(), partition.id(), "")
        };
        let timers = (0..TIMERS).map(timer).collect();
        send(&partition, class, &class.name, timers).await.unwrap();
    }
    let ready = || {
        partition
            .ready_entries(ReadyKey::default(), usize::MAX)
            .unwrap()
    };
    let all_fired = async {
        while ready().len() < 2 * TIMERS {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, all_fired).await.unwrap();
    let read = |entry: ReadyEntry| {
        partition
            .messages()
            .ready_message(entry.key)
            .unwrap()
            .unwrap()
            .message
    };
    let messages: Vec<_> = ready().into_iter().map(read).collect();
    for class in &classes {
        let own = messages
            .iter()
            .filter(|sent| sent.from_object == class.name);
        assert!(
            own.map(|sent| sent.object.parse::<usize>().unwrap())
                .eq(0..TIMERS)
        );
    }
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

/// Commits to an object of a class, at its current version.
async fn change(partition: &Partition, class: &Class, commit: Commit) -> Result<(), Code> {
    let head = partition
        .reader()
        .head(class.id, &crate::common::id(&commit.object))
        .unwrap();
    let commit = Commit {
        class: class.id,
        revision: class.revision,
        base: head.map(|head| head.tag).unwrap_or_default(),
        ..commit
    };
    let reply = partition.commit(commit).await;
    assert_committed(&reply.map_err(|problem| problem.kind())?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn class_at_its_quota_can_delete_and_finish_an_object_lock() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", |limits| limits.storage_mib = 1).await;
    let blue = deploy(&host, "Blue", |_| {}).await;
    let large = "v".repeat(1 << 20);
    let setting = |object: &str, value: Option<&str>| {
        commit(
            &partition,
            object,
            Tag::default(),
            Change::Merge,
            vec![write("k", value)],
        )
    };
    let of_red = |commit| change(&partition, &red, commit);
    begin_lock(&partition, &red, "held", Vec::new()).await;
    of_red(setting("a", Some(&large))).await.unwrap();
    assert_eq!(of_red(setting("b", Some("1"))).await, Err(Code::DiskFull));
    let begin = LockChange::Begin(BeginLock::default());
    assert_eq!(
        of_red(locking(&partition, &red, "b", begin, Vec::new())).await,
        Err(Code::DiskFull)
    );
    change(&partition, &blue, setting("b", Some("1")))
        .await
        .unwrap();

    let inputs = LockChange::AddInputs(NewInputs::default());
    of_red(locking(&partition, &red, "held", inputs, Vec::new()))
        .await
        .unwrap();
    let end = Commit {
        lock_change: Some(LockChange::End(0)),
        ..setting("held", Some(&large))
    };
    of_red(end).await.unwrap();
    for object in ["a", "held"] {
        assert_eq!(host.reached_limits().len(), 1);
        of_red(setting(object, None)).await.unwrap();
    }
    of_red(setting("b", Some("1"))).await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn full_backlog_stops_calls_first_and_never_a_chain_of_messages() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", |limits| limits.backlog_max = 2).await;
    let local = outgoing("s", "r", partition.id(), "");
    let remote = outgoing("s", "r", UNREACHABLE_PARTITION, "");
    send(&partition, &red, "a", vec![local.clone(), remote])
        .await
        .unwrap();
    let refused = send(&partition, &red, "b", vec![local.clone()]).await;
    assert_eq!(refused.unwrap_err().kind(), Code::Overloaded);
    for (sends, expected) in [(3, Ok(())), (2, Err(Code::Overloaded)), (1, Ok(()))] {
        let key = partition.ready_entries(ReadyKey::default(), 1).unwrap()[0].key;
        let mut turn = with(&partition, "r", sending(vec![local.clone(); sends]));
        turn.settle = Some(Box::new(SettleMessage {
            key,
            ..SettleMessage::default()
        }));
        assert_eq!(change(&partition, &red, turn).await, expected);
    }
    let receiver = deploy(&host, "R", |limits| limits.backlog_max = 2).await;
    send(&partition, &receiver, "c", vec![local]).await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn outcomes_of_a_full_class_expire_without_commits() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", |limits| limits.storage_mib = 1).await;
    let failure = Problem::new(Code::Trap, "x".repeat(1 << 20));
    let mut call = with(&partition, "o", sending(Vec::new()));
    call.outcome = Some(CommitOutcome {
        retention_ms: 1,
        result: Some(StoredResult::Failed(failure)),
        ..CommitOutcome::default()
    });
    change(&partition, &red, call).await.unwrap();
    wait_until(|| host.reached_limits().is_empty()).await;
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_fill_the_limits_can_write_and_begin_locks() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", |limits| {
        limits.storage_mib = 1;
        limits.backlog_max = 1;
    })
    .await;
    let large = outgoing("s", "r", partition.id(), &"x".repeat(400_000));
    send(&partition, &red, "a", vec![large; 4]).await.unwrap();
    let next = || partition.ready_entries(ReadyKey::default(), 1).unwrap()[0].key;
    for (bytes, expected) in [(500_000, Err(Code::DiskFull)), (1_000, Ok(()))] {
        let writes = vec![write("k", Some(&"1".repeat(bytes)))];
        let mut turn = commit(&partition, "r", Tag::default(), Change::Merge, writes);
        turn.settle = Some(Box::new(SettleMessage {
            key: next(),
            action: SettleAction::Consumed as i32,
            ..SettleMessage::default()
        }));
        assert_eq!(change(&partition, &red, turn).await, expected);
    }
    let begin = LockChange::Begin(BeginLock {
        message: Some(next()),
        ..BeginLock::default()
    });
    let begin = locking(&partition, &red, "r", begin, Vec::new());
    change(&partition, &red, begin).await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_that_has_waited_for_the_log_cannot_pass_the_quota() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", |limits| {
        limits.storage_mib = 1;
        limits.in_flight_kib = 1_024;
    })
    .await;
    let large = |object| Commit {
        class: red.id,
        revision: red.revision,
        writes: vec![write("large", Some(&"1".repeat(1 << 20)))],
        ..with(&partition, object, sending(Vec::new()))
    };
    let _first = partition.submit(large("a")).await.unwrap();
    let refused = partition.commit(large("b")).await.unwrap_err();
    assert_eq!(refused.kind(), Code::DiskFull);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn field_that_grows_towards_its_limit_is_named_until_it_shrinks() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", |_| {}).await;
    let mut base = Tag::default();
    let mut warnings_after = async |key, kib: usize| {
        let writes = vec![write(key, Some(&"1".repeat(kib << 10)))];
        let commit = Commit {
            class: red.id,
            revision: red.revision,
            ..commit(&partition, "a", base, Change::Merge, writes)
        };
        let Ok(CommitReply::Committed(Some(tag))) = partition.commit(commit).await else {
            panic!("the write has failed");
        };
        base = tag;
        host.reached_limits().join("\n")
    };

    assert_eq!(warnings_after("picture", 900).await, "");
    assert_eq!(warnings_after("log", 500).await, "");
    let warning = warnings_after("log", 520).await;
    assert!(
        warning.starts_with("the field \"log\" of Red/a has grown to 520 KiB"),
        "{warning}"
    );
    assert_eq!(warnings_after("log", 1).await, "");
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}
