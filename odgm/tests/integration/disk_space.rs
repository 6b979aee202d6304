//! Without space on the disk or in the quota, messages drain and held turns end, and neither stores much.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use oprc_mesh::testing::LocalNetwork;
use oprc_odgm::{
    AsyncInvocation, BeginHold, Change, Commit, HoldChange, JoinConfig, Message, NewInputs,
    NewRevision, Odgm, OdgmConfig, OutgoingMessage, Partition, ReadyKey, SettleAction,
    SettleMessage,
};
use oprc_types::access::{ClassPattern, ClassPatterns};
use oprc_types::catalog::ClassSettings;
use oprc_types::error::{Code, Problem};
use oprc_types::id::Digest;
use oprc_types::limits::{MIB, MIB_U64};
use oprc_types::wire::Tag;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::common::hosts::{self, TIMEOUT};
use crate::common::messages::{outgoing, sending, with};
use crate::common::{class, commit, committed, open, operation, revision, write};

const ERROR_BYTES: usize = 4_000;

/// Sends a message to each of two objects of class `R`.
async fn send_two(partition: &Partition) {
    let sends = ["a", "b"].map(|to| outgoing("s", to, partition.group(), ""));
    committed(partition, with(partition, "s", sending(sends.into()))).await;
}

/// Makes a dead letter of a message with a large error. Returns how much of the error is stored.
async fn stored_error_bytes(partition: &Partition) -> usize {
    let ready = partition.ready_entries(ReadyKey::default(), 1).unwrap();
    let settle = SettleMessage {
        key: ready[0].key,
        action: SettleAction::Dead as i32,
        problem: Some(Problem {
            error: "1".repeat(ERROR_BYTES),
            ..Problem::new(Code::FunctionError, "failed")
        }),
        ..SettleMessage::default()
    };
    let term = partition.leader_term().unwrap();
    partition.settle(term, settle).await.unwrap();
    let (letters, _) = partition.dead_letters("R", None, 9, usize::MAX).unwrap();
    let problem = &letters.last().unwrap().1.problem;
    assert_eq!(problem.kind(), Code::FunctionError);
    problem.error.len()
}

async fn wait_for_team(host: &Odgm, name: &str, is_exceeded: bool) {
    let reached = async {
        while host.exceeded_teams().iter().any(|used| used.team == name) != is_exceeded {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, reached).await.unwrap();
}

fn holding(partition: &Partition, change: HoldChange) -> Commit {
    Commit {
        hold: Some(change),
        ..commit(partition, "held", Tag::default(), Change::Keep, Vec::new())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_stores_no_errors_inputs_or_empty_objects() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    send_two(&partition).await;
    assert_eq!(stored_error_bytes(&partition).await, ERROR_BYTES);
    let begin = HoldChange::Begin(BeginHold::default());
    committed(&partition, holding(&partition, begin)).await;
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
    drop((partition, host));

    let config = OdgmConfig {
        disk_reserve_bytes: Some(u64::MAX),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    assert_eq!(stored_error_bytes(&partition).await, "null".len());
    let inputs = holding(&partition, HoldChange::AddInputs(NewInputs::default()));
    let empty = commit(&partition, "new", Tag::default(), Change::Merge, Vec::new());
    for refused in [inputs, empty] {
        let problem = partition.commit(refused).await.unwrap_err();
        assert_eq!(problem.kind(), Code::DiskFull);
    }
    committed(&partition, holding(&partition, HoldChange::End(0))).await;
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_counts_for_the_team_of_its_receiver() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig {
        team_quota_bytes: Some(1),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    send_two(&partition).await;
    let receiver = NewRevision {
        settings: ClassSettings::of_team("R*"),
        ..revision("R", "one")
    };
    host.catalog().deploy(receiver, &operation()).await.unwrap();
    assert_eq!(stored_error_bytes(&partition).await, ERROR_BYTES);

    // The component alone exceeds the quota.
    let stop = CancellationToken::new();
    let watch = tokio::spawn(host.clone().watch_team_storage(|_| 1, stop.clone()));
    wait_for_team(&host, "R*", true).await;
    assert_eq!(stored_error_bytes(&partition).await, "null".len());
    stop.cancel();
    watch.await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_and_calls_for_a_name_without_a_team_count_for_their_sender() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig {
        team_quota_bytes: Some(MIB_U64 / 4),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    for name in ["S", "T"] {
        let class = NewRevision {
            settings: ClassSettings::of_team(name),
            ..revision(name, "one")
        };
        host.catalog().deploy(class, &operation()).await.unwrap();
    }
    // 200 KiB: only a dead letter and a waiting message together exceed the quota.
    let random = |number: u32| Digest::of(&number.to_be_bytes()).as_bytes().to_vec();
    let payload: Vec<u8> = (0..6_400).flat_map(random).collect();
    let mut large = outgoing("s", "r", partition.group(), "");
    large.message.payload = payload.into();
    let send = |class| Commit {
        class,
        ..with(&partition, "s", sending(vec![large.clone()]))
    };
    // Each call has another subject.
    let call = async |team: &str, invocation: &str| {
        let call = AsyncInvocation {
            invocation: invocation.into(),
            caller: format!("jwt:{invocation}"),
            team: Some(ClassPatterns::new(ClassPattern::parse(team))),
            ..AsyncInvocation::default()
        };
        let message = Message {
            from_class: String::new(),
            async_invocation: Some(call),
            ..large.message.clone()
        };
        let enqueued = partition.enqueue_invocation(message, true, 9, 9 * MIB_U64);
        enqueued.await.map(|_| ()).map_err(|problem| problem.kind())
    };
    for _ in 0..2 {
        committed(&partition, send(1)).await;
    }
    stored_error_bytes(&partition).await;
    for invocation in ["a", "b"] {
        call("Blue*", invocation).await.unwrap();
    }

    let stop = CancellationToken::new();
    let watch = tokio::spawn(host.clone().watch_team_storage(|_| 0, stop.clone()));
    for account in ["(none) from S", "(none) from Blue*"] {
        wait_for_team(&host, account, true).await;
    }
    stop.cancel();
    watch.await.unwrap();
    assert!(partition.check_receiver_quotas(&send(1)).is_err());
    assert!(partition.check_receiver_quotas(&send(2)).is_ok());
    for team in ["Blue*", "S"] {
        assert_eq!(call(team, "c").await, Err(Code::DiskFull));
    }
    assert_eq!(call("T", "d").await, Ok(()));
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_frees_the_quota_of_a_team_but_not_its_account() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig {
        team_quota_bytes: Some(MIB_U64 / 4),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    for name in ["S", "T"] {
        let class = NewRevision {
            settings: ClassSettings::of_team(name),
            ..revision(name, "one")
        };
        host.catalog().deploy(class, &operation()).await.unwrap();
    }
    let random = |number: u32| Digest::of(&number.to_be_bytes()).as_bytes().to_vec();
    let payload: Vec<u8> = (0..12_800).flat_map(random).collect();
    let mut large = outgoing("s", "r", partition.group(), "");
    large.message.payload = payload.into();
    let timer = OutgoingMessage {
        due_ms: 1 << 60,
        ..large.clone()
    };
    committed(
        &partition,
        with(&partition, "s", sending(vec![large, timer])),
    )
    .await;

    // After the purge, each measurement asks only for the component of `T`.
    let measurements = Arc::new(AtomicU64::new(0));
    let counter = measurements.clone();
    let component_bytes = move |_: &Digest| {
        counter.fetch_add(1, Ordering::Relaxed);
        0
    };
    let stop = CancellationToken::new();
    let watch = tokio::spawn(
        host.clone()
            .watch_team_storage(component_bytes, stop.clone()),
    );
    wait_for_team(&host, "S", true).await;
    wait_for_team(&host, "(none) from S", true).await;
    host.catalog()
        .purge(&class("S"), false, None, &operation())
        .await
        .unwrap();
    wait_for_team(&host, "S", false).await;
    let before = measurements.load(Ordering::Relaxed);
    let measured = async {
        while measurements.load(Ordering::Relaxed) < before + 3 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, measured).await.unwrap();
    let exceeded = host.exceeded_teams();
    assert!(exceeded.iter().any(|used| used.team == "(none) from S"));
    stop.cancel();
    watch.await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_applies_to_new_and_removed_classes() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig {
        team_quota_bytes: Some(1),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    let deploy = async |name| {
        let class = NewRevision {
            settings: ClassSettings::of_team("R*"),
            ..revision(name, "one")
        };
        host.catalog().deploy(class, &operation()).await.unwrap();
    };
    deploy("R").await;
    let begin = HoldChange::Begin(BeginHold::default());
    committed(&partition, holding(&partition, begin)).await;
    // The component alone exceeds twice the quota.
    let stop = CancellationToken::new();
    let watch = tokio::spawn(host.clone().watch_team_storage(|_| 1, stop.clone()));
    wait_for_team(&host, "R*", true).await;
    stop.cancel();
    watch.await.unwrap();

    deploy("RNew").await;
    host.catalog()
        .remove(&class("R"), &operation())
        .await
        .unwrap();
    let of_class = |class, messages| Commit {
        class,
        ..with(&partition, "s", messages)
    };
    let large_end = Commit {
        change: Change::Merge,
        writes: vec![write("k", Some(&"v".repeat(MIB / 2)))],
        ..holding(&partition, HoldChange::End(0))
    };
    let of_new_class = of_class(2, sending(Vec::new()));
    let to_removed = of_class(3, sending(vec![outgoing("s", "r", partition.group(), "")]));
    assert!(partition.check_receiver_quotas(&to_removed).is_err());
    for refused in [large_end, of_new_class, to_removed] {
        let problem = partition.commit(refused).await.unwrap_err();
        assert_eq!(problem.kind(), Code::DiskFull);
    }
    committed(&partition, holding(&partition, HoldChange::End(0))).await;
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn held_turn_counts_for_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig {
        team_quota_bytes: Some(64 * MIB_U64),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    let class = NewRevision {
        settings: ClassSettings::of_team("R*"),
        ..revision("R", "one")
    };
    host.catalog().deploy(class, &operation()).await.unwrap();
    let begin = HoldChange::Begin(BeginHold::default());
    committed(&partition, holding(&partition, begin)).await;

    let stop = CancellationToken::new();
    let watch = tokio::spawn(host.clone().watch_team_storage(|_| 0, stop.clone()));
    let counted = async {
        while host
            .team_storage("R")
            .is_none_or(|used| used.used_bytes < 4_096)
        {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, counted).await.unwrap();
    stop.cancel();
    watch.await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_on_the_host_of_the_receiver_stops_messages_from_other_hosts() {
    let network = LocalNetwork::new(1);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let started = dirs.iter().map(|dir| {
        let config = OdgmConfig {
            joining: JoinConfig::Expect(2),
            replicas: 1,
            team_quota_bytes: Some(MIB_U64),
            logs: 16,
            ..OdgmConfig::new(dir.path())
        };
        hosts::start(&network, config)
    });
    let all = join_all(started).await;
    let ready = join_all(all.iter().map(|host| host.ready()));
    for ready in timeout(TIMEOUT, ready).await.unwrap() {
        ready.unwrap();
    }
    let sender = &all[0];
    let receiver = &all[1];
    let class = NewRevision {
        settings: ClassSettings::of_team("R*"),
        ..revision("R", "one")
    };
    sender.catalog().deploy(class, &operation()).await.unwrap();
    let group_without = |host: &Odgm| {
        let view = sender.catalog().view();
        let mut partitions = view.partitions();
        let found = partitions.find(|info| !info.may_have_replica(host.node_id()));
        found.unwrap().group
    };
    let partition = hosts::leader(&all, group_without(receiver)).await;
    let to_group = group_without(sender);
    let send = || {
        with(
            &partition,
            "s",
            sending(vec![outgoing("s", "r", to_group, "")]),
        )
    };
    let wait_for_refusal = async |is_refused| {
        let reached = async {
            while partition.check_receiver_quotas(&send()).is_err() != is_refused {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIMEOUT, reached).await.unwrap();
    };

    // The component stands for the receiver's data. The sender does not watch yet, so no report expires.
    let stop = CancellationToken::new();
    let used_bytes = Arc::new(AtomicU64::new(MIB_U64 + 1));
    let measured = used_bytes.clone();
    let watch = receiver
        .clone()
        .watch_team_storage(move |_| measured.load(Ordering::Relaxed), stop.clone());
    let receiver_watch = tokio::spawn(watch);
    wait_for_refusal(true).await;
    let begin = holding(&partition, HoldChange::Begin(BeginHold::default()));
    for refused in [send(), begin] {
        let problem = partition.commit(refused).await.unwrap_err();
        assert_eq!(problem.kind(), Code::DiskFull);
    }
    committed(&partition, with(&partition, "s", sending(Vec::new()))).await;

    let sender_watch = tokio::spawn(sender.clone().watch_team_storage(|_| 0, stop.clone()));
    used_bytes.store(0, Ordering::Relaxed);
    wait_for_team(receiver, "R*", false).await;
    wait_for_refusal(false).await;
    stop.cancel();
    receiver_watch.await.unwrap();
    sender_watch.await.unwrap();
    join_all(all.into_iter().map(|host| hosts::stop(&network, host))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compressible_fields_count_for_their_team_until_they_are_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let config = OdgmConfig {
        team_quota_bytes: Some(MIB_U64),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    for name in ["Red", "Blue"] {
        let class = NewRevision {
            settings: ClassSettings::of_team(name),
            ..revision(name, "one")
        };
        host.catalog().deploy(class, &operation()).await.unwrap();
    }
    let set_fields = async |base: Tag, count: usize, value: Option<&str>| {
        let writes = (0..count).map(|number| write(&number.to_string(), value));
        let change = commit(&partition, "o", base, Change::Merge, writes.collect());
        committed(&partition, change).await
    };
    let zeros = "0".repeat(MIB / 2);
    let tag = set_fields(Tag::default(), 18, Some(&zeros)).await;

    let stop = CancellationToken::new();
    let watch = tokio::spawn(host.clone().watch_team_storage(|_| 1, stop.clone()));
    wait_for_team(&host, "Red", true).await;
    let exceeded = host.exceeded_teams();
    assert_eq!(exceeded.len(), 1);
    assert_eq!(exceeded[0].used_bytes * 8 / MIB_U64, 9);
    set_fields(tag, 4, None).await;
    wait_for_team(&host, "Red", false).await;
    stop.cancel();
    watch.await.unwrap();
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}
