//! The messages, timers and held turns of a team do not delay those of others.

use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{
    BeginHold, Change, Commit, CommitReply, HoldChange, NewInputs, NewRevision, Odgm, OtherCommit,
    OutgoingMessage, Partition, ReadyEntry, ReadyKey,
};
use oprc_types::catalog::{Class, ClassSettings};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::Tag;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::common::hosts::TIMEOUT;
use crate::common::messages::{outgoing, sending, with};
use crate::common::{class, commit, open, open_with_least_rate, operation, revision, write};

/// The outbox for this partition is never delivered.
const UNREACHABLE_GROUP: u64 = 9_999;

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

/// Deploys a class for the team with the pattern `team`.
async fn deploy(host: &Odgm, name: &str, team: &str) -> Class {
    let revision = NewRevision {
        settings: ClassSettings::of_team(team),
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

#[tokio::test(flavor = "multi_thread")]
async fn team_cannot_fill_an_outbox() {
    let (_dir, host, partition) = start().await;
    let window = || vec![outgoing("s", "r", UNREACHABLE_GROUP, &"x".repeat(1 << 20)); 4];
    for name in ["Red1", "Red2"] {
        let red = deploy(&host, name, "Red*").await;
        send(&partition, &red, name, window()).await.unwrap();
    }
    let one = || vec![outgoing("s", "r", UNREACHABLE_GROUP, "x")];
    let red = deploy(&host, "Red3", "Red*").await;
    let problem = send(&partition, &red, "red", one()).await.unwrap_err();
    assert_eq!(problem.kind(), Code::Overloaded, "{problem}");
    let blue = deploy(&host, "Blue", "Blue*").await;
    send(&partition, &blue, "blue", one()).await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

/// Messages that become timers and are due at once, because they join a timer of the same objects in the far future.
fn due_timers(from: &str, count: usize, bytes: usize) -> Vec<OutgoingMessage> {
    let mut timers = vec![OutgoingMessage {
        due_ms: 1 << 60,
        ..outgoing(from, "r", UNREACHABLE_GROUP, "")
    }];
    let due = outgoing(from, "r", UNREACHABLE_GROUP, &"x".repeat(bytes));
    timers.resize(1 + count, due);
    timers
}

async fn wait_until(condition: impl Fn() -> bool) {
    let is_met = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, is_met).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn team_cannot_fill_an_outbox_with_due_or_parked_timers() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", "Red*").await;
    let blue = deploy(&host, "Blue", "Blue*").await;
    let timers = |class: &Class, object: &str| {
        let totals = partition.reader().timer_totals(class.id, object);
        totals.unwrap().timers
    };
    for (object, due) in [("parked", 1), ("plain", 0)] {
        begin_hold(&partition, &red, object, due_timers(object, due, 0)).await;
    }
    let burst = due_timers("burst", 9, 1 << 20);
    send(&partition, &red, "burst", burst).await.unwrap();
    wait_until(|| timers(&red, "burst") <= 2).await;

    let later = OutgoingMessage {
        due_ms: partition.now_ms() + 200,
        ..outgoing("blue", "r", UNREACHABLE_GROUP, "")
    };
    send(&partition, &blue, "blue", vec![later]).await.unwrap();
    wait_until(|| timers(&blue, "blue") == 0).await;
    assert_eq!(timers(&red, "burst"), 2, "only two windows have fired");

    let end = |object: &str| {
        partition.commit(holding(
            &partition,
            &red,
            object,
            HoldChange::End(0),
            Vec::new(),
        ))
    };
    let waits = timeout(Duration::from_millis(200), end("parked")).await;
    assert!(waits.is_err(), "{waits:?}");
    let reply = end("plain").await.unwrap();
    assert_committed(&reply);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

/// Begins or ends a hold, and sends messages.
fn holding(
    partition: &Partition,
    class: &Class,
    object: &str,
    hold: HoldChange,
    sends: Vec<OutgoingMessage>,
) -> Commit {
    Commit {
        class: class.id,
        revision: class.revision,
        hold: Some(hold),
        messages: sending(sends),
        ..commit(partition, object, Tag::default(), Change::Keep, Vec::new())
    }
}

async fn begin_hold(
    partition: &Partition,
    class: &Class,
    object: &str,
    sends: Vec<OutgoingMessage>,
) {
    let begin = HoldChange::Begin(BeginHold::default());
    let begin = holding(partition, class, object, begin, sends);
    let reply = partition.commit(begin).await.unwrap();
    assert_committed(&reply);
}

#[tokio::test(flavor = "multi_thread")]
async fn team_cannot_fill_an_outbox_with_the_ends_of_holds() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", "Red*").await;
    for object in ["a", "b", "c", "d", "late"] {
        begin_hold(&partition, &red, object, Vec::new()).await;
    }
    let end = |object: &str, count| {
        let sends = vec![outgoing(object, "r", UNREACHABLE_GROUP, &"x".repeat(1 << 20)); count];
        partition.commit(holding(&partition, &red, object, HoldChange::End(0), sends))
    };
    for object in ["a", "b", "c", "d"] {
        let reply = end(object, 4).await.unwrap();
        assert_committed(&reply);
    }
    let waits = timeout(Duration::from_millis(200), end("late", 1)).await;
    assert!(waits.is_err(), "{waits:?}");
    let reply = end("late", 0).await.unwrap();
    assert_committed(&reply);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_does_not_fill_an_outbox_with_parked_timers_or_delay_other_purges() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", "Red*").await;
    let blue = deploy(&host, "Blue", "Blue*").await;
    // The outbox stays empty, so each window is renewed at once.
    for object in ["a", "b", "c"] {
        begin_hold(&partition, &red, object, due_timers(object, 4, 1 << 20)).await;
    }
    // It fires after the others are parked.
    let later = OutgoingMessage {
        due_ms: partition.now_ms() + 200,
        ..outgoing("later", "r", partition.group(), "")
    };
    send(&partition, &red, "later", vec![later]).await.unwrap();
    let timers = || partition.reader().timer_totals(red.id, "later").unwrap();
    wait_until(|| timers().timers == 0).await;
    begin_hold(&partition, &blue, "blue", Vec::new()).await;
    for name in ["Red", "Blue"] {
        host.catalog()
            .purge(&class(name), false, None, &operation())
            .await
            .unwrap();
    }
    let held = || partition.held_ids(None, 9);
    wait_until(|| held().iter().all(|(id, _)| *id == red.id)).await;
    assert_eq!(held(), [(red.id, "c".to_owned())], "two windows are sent");

    // The remaining timers count for the team, although no measurement has seen their class.
    deploy(&host, "Red2", "Red*").await;
    let stop = CancellationToken::new();
    let watch = tokio::spawn(host.clone().watch_team_storage(|_| 0, stop.clone()));
    wait_until(|| host.team_storage("Red2").is_some()).await;
    assert!(host.team_storage("Red2").unwrap().used_bytes >= 4 << 20);
    stop.cancel();
    watch.await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn team_has_one_large_commit_in_the_log_at_a_time() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", "Red*").await;
    let large = |object| Commit {
        class: red.id,
        revision: red.revision,
        writes: vec![write("large", Some(&"1".repeat(1 << 20)))],
        ..with(&partition, object, sending(Vec::new()))
    };
    let (first, second) = (large("a"), large("b"));
    let object = first.object.clone();
    let _first = partition.submit(first).await.unwrap();
    let second = partition.submit(second).await.unwrap();
    let head = partition.reader().head(red.id, &object).unwrap();
    assert!(head.is_some(), "the first commit is applied");
    let reply = second.reply().await.unwrap();
    assert_committed(&reply);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn holds_count_for_the_teams_of_their_classes() {
    let (_dir, host, partition) = start().await;
    let red = deploy(&host, "Red", "Red*").await;
    let blue = deploy(&host, "Blue", "Blue*").await;
    let begin = |class: &Class| Commit {
        class: class.id,
        revision: class.revision,
        hold: Some(HoldChange::Begin(BeginHold::default())),
        ..with(&partition, "o", sending(Vec::new()))
    };
    let other = OtherCommit {
        partition: partition.clone(),
        commit: begin(&blue),
    };
    let pending = partition.submit_together(begin(&red), vec![other]).await;
    pending.unwrap().reply().await.unwrap();
    let held = partition.held_turns(None, 3).unwrap();
    let teams: Vec<_> = held.iter().map(|object| object.held.team).collect();
    assert_eq!(teams, [red.share_number(), blue.share_number()]);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn overdue_timers_of_teams_all_fire_in_order() {
    const TIMERS: usize = 600;
    let (_dir, host, partition) = start().await;
    let mut classes = Vec::new();
    for name in ["Red", "Blue"] {
        classes.push(deploy(&host, name, name).await);
    }
    let due_ms = partition.now_ms() + 300;
    for class in &classes {
        let timer = |n: usize| OutgoingMessage {
            due_ms,
            ..outgoing(&class.name, &n.to_string(), partition.group(), "")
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
    let read = |entry: ReadyEntry| partition.ready_message(entry.key).unwrap().unwrap().message;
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

#[tokio::test(flavor = "multi_thread")]
async fn arguments_of_a_held_turn_count_for_the_write_rate_with_each_input() {
    let dir = tempfile::tempdir().unwrap();
    let host = open_with_least_rate(dir.path()).await;
    let partition = host.partitions().remove(0);
    let red = deploy(&host, "Red", "Red*").await;
    let change = |hold| partition.commit(holding(&partition, &red, "o", hold, Vec::new()));
    let begin = BeginHold {
        turn: vec![0; 1 << 20].into(),
        ..BeginHold::default()
    };
    assert_committed(&change(HoldChange::Begin(begin)).await.unwrap());
    let added = change(HoldChange::AddInputs(NewInputs::default())).await;
    assert_eq!(added.unwrap_err().kind(), Code::Overloaded);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}
