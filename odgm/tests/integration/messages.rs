//! Messages between partitions, also on several hosts and across restarts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::common::hosts::{TIMEOUT, leader, start, stop};
use crate::common::messages::{outgoing, run_until, sending, with};
use crate::common::{commit, committed, open, tag, write};
use futures::future::join_all;
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{
    Change, ChangeDeadLetters, Commit, CommitReply, DeadLetterAction, JoinConfig, MessageEffects,
    Odgm, OdgmConfig, OutgoingMessage, Partition, ReadyEntry, ReadyKey, Rejection, SettleAction,
    SettleMessage,
};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::Tag;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

#[tokio::test(flavor = "multi_thread")]
async fn messages_cross_partitions_and_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut received = BTreeMap::new();
    let mut host = open(dir.path()).await;
    let partitions: Vec<PartitionId> = host
        .partitions()
        .iter()
        .map(|partition| partition.id())
        .collect();
    let mut expected: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for round in 0..4 {
        for (n, partition_id) in partitions.iter().take(4).enumerate() {
            let partition = host.partition(*partition_id).unwrap();
            let from = format!("s{n}");
            let mut sends = Vec::new();
            for (m, to_partition) in partitions.iter().take(4).enumerate() {
                let to = format!("r{m}");
                let payload = round.to_string();
                sends.push(outgoing(&from, &to, *to_partition, &payload));
                expected
                    .entry(format!("{from}>{to}"))
                    .or_default()
                    .push(payload);
            }
            committed(&partition, with(&partition, &from, sending(sends))).await;
        }
        if round % 2 == 1 {
            // The host stops while messages are being delivered, and before any of them runs.
            timeout(TIMEOUT, host.shutdown()).await.unwrap();
            drop(host);
            host = open(dir.path()).await;
        }
        let all = [host];
        run_until(&all, 7 * (round + 1), &mut received).await;
        [host] = all;
    }
    let all = [host];
    run_until(&all, 64, &mut received).await;
    assert_eq!(received, expected);
    sleep(Duration::from_millis(200)).await;
    run_until(&all, 64, &mut received).await;
    assert_eq!(received, expected, "no message is repeated");
    let [host] = all;
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

/// Each pair of partitions has a delivery of its own.
#[tokio::test(flavor = "multi_thread")]
async fn deliveries_between_all_partitions_share_entries() {
    for count in [8, 16] {
        let dir = tempfile::tempdir().unwrap();
        let host = open(dir.path()).await;
        let partitions = &host.partitions()[..count];
        let before = host.log_stats().entries;
        let exchange = async |partition: &Arc<Partition>| {
            let from = partition.id().0.to_string();
            let to_each = partitions
                .iter()
                .map(|to| outgoing(&from, "r", to.id(), ""));
            let sends = sending(to_each.collect());
            committed(partition, with(partition, &from, sends)).await;
            let received = || partition.ready_entries(ReadyKey::default(), count).unwrap();
            while received().len() < count {
                sleep(Duration::from_millis(5)).await;
            }
        };
        let exchanged = join_all(partitions.iter().map(exchange));
        timeout(TIMEOUT, exchanged).await.unwrap();

        let deliveries = (count * (count - 1)) as u64;
        let entries = host.log_stats().entries - before;
        assert!(
            entries < deliveries / 2,
            "{entries} entries for {deliveries} deliveries"
        );
        timeout(TIMEOUT, host.shutdown()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_fire_on_time_and_can_be_replaced_and_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    let here = partition.id();
    let at = |due_ms, key: &str, payload| OutgoingMessage {
        due_ms,
        key: Some(key.to_owned()),
        ..outgoing("s", "r", here, payload)
    };
    // First far in the future, and then soon: a slow disk may delay the steps in between.
    let begin = now_ms();
    let sends = ["a", "b", "c", "d"].map(|key| at(begin + 60_000, key, "never"));
    committed(&partition, with(&partition, "s", sending(sends.into()))).await;
    assert!(
        partition
            .reader()
            .has_timer(ClassId(1), &crate::common::id("s"), "d")
            .unwrap()
    );
    let begin = now_ms() + 3_000;
    let sends = [
        ("b", 300, "later"),
        ("c", 200, "sooner"),
        ("a", 250, "replaced"),
    ];
    let sends = sends.map(|(key, ms, payload)| at(begin + ms, key, payload));
    committed(&partition, with(&partition, "s", sending(sends.into()))).await;
    let cancel = |key: &str| MessageEffects {
        cancels: vec![key.to_owned()],
        ..MessageEffects::default()
    };
    committed(&partition, with(&partition, "s", cancel("d"))).await;
    // The turn has told its guest that the timer was cancelled. That is wrong, so the turn must run
    // again.
    let again = partition
        .commit(with(&partition, "s", cancel("d")))
        .await
        .unwrap();
    assert!(
        matches!(again, CommitReply::Rejected(Rejection::Base { .. })),
        "{again:?}"
    );
    let mut received = BTreeMap::new();
    run_until(std::slice::from_ref(&host), 3, &mut received).await;
    assert!(now_ms() >= begin + 300, "a timer is never early");
    assert_eq!(received["s>r"], ["sooner", "replaced", "later"]);
    assert!(
        !partition
            .reader()
            .has_timer(ClassId(1), &crate::common::id("s"), "a")
            .unwrap()
    );
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_turn_of_a_message_takes_effect() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    let here = partition.id();
    committed(
        &partition,
        with(
            &partition,
            "s",
            sending(vec![outgoing("s", "r", here, "x")]),
        ),
    )
    .await;
    let key = partition.ready_entries(ReadyKey::default(), 9).unwrap()[0].key;
    let settle = SettleMessage {
        key,
        action: SettleAction::Consumed as i32,
        ..SettleMessage::default()
    };
    let settlement = MessageEffects {
        settle: Some(settle),
        ..MessageEffects::default()
    };
    let turn = || {
        let sends = vec![outgoing("r", "other", here, "from the turn")];
        let messages = MessageEffects {
            sends,
            ..settlement.clone()
        };
        commit(
            &partition,
            "r",
            tag(&partition.reader(), "r"),
            Change::Merge,
            vec![write("n", Some("1"))],
        )
        .with_messages(messages)
    };
    let before = turn();
    assert!(matches!(
        partition.commit(turn()).await.unwrap(),
        CommitReply::Committed(Some(_))
    ));
    for late in [before, turn()] {
        assert_eq!(
            partition.commit(late).await.unwrap(),
            CommitReply::Rejected(Rejection::Settled)
        );
    }
    assert_eq!(tag(&partition.reader(), "r").version, 1);
    let mut received = BTreeMap::new();
    run_until(std::slice::from_ref(&host), 1, &mut received).await;
    assert_eq!(received["r>other"], ["from the turn"]);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

/// Otherwise a leader whose term has ended would run a function again and again, without a pause.
#[tokio::test(flavor = "multi_thread")]
async fn settlement_of_another_term_fails_and_the_message_remains() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    let here = partition.id();
    committed(
        &partition,
        with(
            &partition,
            "s",
            sending(vec![outgoing("s", "r", here, "x")]),
        ),
    )
    .await;
    let key = partition.ready_entries(ReadyKey::default(), 9).unwrap()[0].key;
    let settle = SettleMessage {
        key,
        action: SettleAction::Consumed as i32,
        ..SettleMessage::default()
    };
    let term = partition.leader_term().unwrap();
    let late = partition.settle(term + 1, settle.clone()).await;
    assert_eq!(late.unwrap_err().kind(), Code::NotLeader);
    assert!(partition.messages().ready_message(key).unwrap().is_some());
    partition.settle(term, settle).await.unwrap();
    assert!(partition.messages().ready_message(key).unwrap().is_none());
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_with_only_messages_does_not_change_the_object() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    let here = partition.id();
    committed(&partition, with(&partition, "s", MessageEffects::default())).await;
    let before = tag(&partition.reader(), "s");
    let untouched = |base, sends| {
        commit(&partition, "s", base, Change::Keep, Vec::new()).with_messages(MessageEffects {
            sends,
            ..MessageEffects::default()
        })
    };
    let reply = partition
        .commit(untouched(before, vec![outgoing("s", "r", here, "x")]))
        .await
        .unwrap();
    assert_eq!(reply, CommitReply::Committed(Some(before)));
    assert_eq!(tag(&partition.reader(), "s"), before);
    // Its base is checked like that of any other commit.
    let stale = untouched(Tag::default(), vec![outgoing("s", "r", here, "y")]);
    let reply = partition.commit(stale).await.unwrap();
    assert_eq!(
        reply,
        CommitReply::Rejected(Rejection::Base { current: before })
    );
    let absent = Commit {
        object: "absent".into(),
        ..untouched(Tag::default(), Vec::new())
    };
    assert_eq!(
        partition.commit(absent).await.unwrap(),
        CommitReply::Committed(None)
    );
    assert_eq!(tag(&partition.reader(), "absent").version, 0);
    let mut received = BTreeMap::new();
    run_until(std::slice::from_ref(&host), 1, &mut received).await;
    assert_eq!(received["s>r"], ["x"]);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_listed_in_pages_and_can_be_purged_and_retried() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    let here = partition.id();
    let sends = (0..40)
        .map(|n| outgoing("s", &format!("r{n:02}"), here, &n.to_string()))
        .collect();
    committed(&partition, with(&partition, "s", sending(sends))).await;
    let term = partition.leader_term().unwrap();
    for ReadyEntry { key, .. } in partition.ready_entries(ReadyKey::default(), 99).unwrap() {
        let problem = Some(Problem::new(Code::Trap, "x".repeat(10_000)));
        let settle = SettleMessage {
            key,
            action: SettleAction::Dead as i32,
            problem,
            ..SettleMessage::default()
        };
        partition.settle(term, settle).await.unwrap();
        // A retry of all letters ends at this key, so it must not lag behind the listing.
        let messages = partition.messages();
        let (listed, _) = messages.dead_letters("R", None, 99, 1 << 20).unwrap();
        let last = messages.last_dead_letter("R").unwrap();
        assert_eq!(last, Some(listed.last().unwrap().0));
    }
    assert_eq!(partition.messages().last_dead_letter("S").unwrap(), None);
    let mut found = Vec::new();
    loop {
        let after = found.last().map(|(key, _)| *key);
        let (page, more) = partition
            .messages()
            .dead_letters("R", after, 7, 1 << 20)
            .unwrap();
        assert!(page.len() <= 7);
        found.extend(page);
        if !more {
            break;
        }
    }
    let payload: Vec<_> = found
        .iter()
        .map(|(_, letter)| String::from_utf8(letter.message.payload.to_vec()).unwrap())
        .collect();
    assert_eq!(payload, (0..40).map(|n| n.to_string()).collect::<Vec<_>>());
    assert!(
        found[0].1.problem.detail.len() < 5_000,
        "long texts are cut"
    );
    assert!(
        partition
            .messages()
            .dead_letters("Other", None, 7, 1 << 20)
            .unwrap()
            .0
            .is_empty()
    );
    let step = |n: std::ops::Range<usize>, action: DeadLetterAction| ChangeDeadLetters {
        class: "R".into(),
        letters: found[n].iter().map(|(key, _)| *key).collect(),
        action: action as i32,
    };
    assert_eq!(
        partition
            .change_dead_letters(step(0..10, DeadLetterAction::Purge))
            .await
            .unwrap(),
        10
    );
    assert_eq!(
        partition
            .change_dead_letters(step(0..20, DeadLetterAction::Retry))
            .await
            .unwrap(),
        10
    );
    let mut received = BTreeMap::new();
    run_until(std::slice::from_ref(&host), 10, &mut received).await;
    assert_eq!(
        partition
            .messages()
            .dead_letters("R", None, 99, 1 << 20)
            .unwrap()
            .0
            .len(),
        20
    );
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

/// Commits on the leader of the partition. Retries until it succeeds.
async fn send_to_leader(
    hosts: &[Arc<Odgm>],
    partition_id: PartitionId,
    from: &str,
    sends: &[OutgoingMessage],
) {
    let end = Instant::now() + TIMEOUT;
    loop {
        let partition = leader(hosts, partition_id).await;
        let reply = partition
            .commit(with(&partition, from, sending(sends.to_vec())))
            .await;
        if let Ok(CommitReply::Committed(_)) = reply {
            return;
        }
        assert!(
            Instant::now() < end,
            "no host commits in partition {partition_id}"
        );
        sleep(Duration::from_millis(20)).await;
    }
}

/// A host stops while messages are delivered to and from it, others take over, and it returns.
#[tokio::test(flavor = "multi_thread")]
async fn messages_are_delivered_while_hosts_stop_and_start() {
    let network = LocalNetwork::new(7);
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let config = |dir: &TempDir| OdgmConfig {
        joining: JoinConfig::Expect(3),
        // Several leaders, so that messages cross hosts.
        groups: 16,
        ..OdgmConfig::new(dir.path())
    };
    let mut hosts = join_all(dirs.iter().map(|dir| start(&network, config(dir)))).await;
    for ready in join_all(hosts.iter().map(|host| host.ready())).await {
        ready.unwrap();
    }
    let partitions: Vec<PartitionId> = hosts[0]
        .catalog()
        .view()
        .partitions()
        .map(|info| info.id)
        .take(6)
        .collect();
    assert_eq!(partitions.len(), 6);
    let mut expected: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut received = BTreeMap::new();
    let mut count = 0;
    for round in 0..6 {
        for (n, partition) in partitions.iter().enumerate() {
            let from = format!("s{n}");
            let sends: Vec<_> = partitions
                .iter()
                .enumerate()
                .map(|(m, to)| outgoing(&from, &format!("r{m}"), *to, &round.to_string()))
                .collect();
            send_to_leader(&hosts, *partition, &from, &sends).await;
            for m in 0..partitions.len() {
                expected
                    .entry(format!("{from}>r{m}"))
                    .or_default()
                    .push(round.to_string());
            }
            count += sends.len();
        }
        match round {
            1 => {
                stop(&network, hosts.remove(0)).await;
            }
            3 => hosts.insert(0, start(&network, config(&dirs[0])).await),
            _ => {}
        }
    }
    run_until(&hosts, count, &mut received).await;
    assert_eq!(received, expected);
    for host in hosts {
        stop(&network, host).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_dead_letters_are_retried_with_an_entry_each() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    let payload = "x".repeat(600 * 1024);
    let sends = ["a", "b", "c"].map(|to| outgoing("s", to, partition.id(), &payload));
    committed(&partition, with(&partition, "s", sending(sends.into()))).await;
    let term = partition.leader_term().unwrap();
    let ready = || partition.ready_entries(ReadyKey::default(), 9).unwrap();
    for ReadyEntry { key, .. } in ready() {
        let settle = SettleMessage {
            key,
            action: SettleAction::Dead as i32,
            ..SettleMessage::default()
        };
        partition.settle(term, settle).await.unwrap();
    }
    let (letters, _) = partition
        .messages()
        .dead_letters("R", None, 9, usize::MAX)
        .unwrap();
    let retry = ChangeDeadLetters {
        class: "R".into(),
        letters: letters.iter().map(|(key, _)| *key).collect(),
        action: DeadLetterAction::Retry as i32,
    };
    assert_eq!(partition.change_dead_letters(retry).await.unwrap(), 3);
    let mut entries: Vec<u64> = ready().iter().map(|ready| ready.key.index).collect();
    entries.dedup();
    assert_eq!(entries.len(), 3);
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}
