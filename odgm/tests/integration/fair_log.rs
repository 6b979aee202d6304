//! A light class waits for only a small part of the work of a busy class. Alone, the busy class
//! keeps its large entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, poll};
use oprc_odgm::{
    Change, Commit, NewRevision, Odgm, OdgmConfig, OutgoingMessage, Partition, ReadyKey,
};
use oprc_types::catalog::{Class, ClassSettings, Index};
use oprc_types::wire::{Consistency, QueryObjects, Tag};
use tempfile::TempDir;
use tokio::task::unconstrained;
use tokio::time::{sleep, timeout};

use crate::common::hosts::TIMEOUT;
use crate::common::messages::{outgoing, run_until, sending};
use crate::common::{DeployOne as _, commit, committed, id, operation, revision, write};

/// A host with two classes.
struct Host {
    odgm: Arc<Odgm>,
    partition: Arc<Partition>,
    busy: Class,
    light: Class,
    _dir: TempDir,
}

impl Host {
    async fn start() -> Self {
        Self::with_groups(1).await
    }

    async fn with_groups(groups: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = OdgmConfig {
            groups,
            ..OdgmConfig::new(dir.path())
        };
        let odgm = Odgm::open(config).await.unwrap();
        Self {
            busy: deploy(&odgm, "Busy", Vec::new()).await,
            light: deploy(&odgm, "Light", Vec::new()).await,
            partition: odgm.partitions().remove(0),
            odgm,
            _dir: dir,
        }
    }

    /// A commit that creates an object with a value of this size.
    fn create(&self, class: &Class, object: usize, bytes: usize) -> Commit {
        let writes = vec![write("value", Some(&format!("\"{}\"", "x".repeat(bytes))))];
        let object = object.to_string();
        Commit {
            class: class.id,
            revision: class.revision,
            ..commit(
                &self.partition,
                &object,
                Tag::default(),
                Change::Merge,
                writes,
            )
        }
    }

    /// Commits a few times in a row, so that the log knows the class and its own round trip.
    async fn write_lightly(&self) {
        for object in 0..20 {
            committed(&self.partition, self.create(&self.light, object, 1)).await;
        }
    }

    fn entries(&self) -> u64 {
        self.odgm.log_stats().entries
    }
}

async fn deploy(odgm: &Odgm, name: &str, indexes: Vec<Index>) -> Class {
    let revision = NewRevision {
        settings: ClassSettings {
            indexes,
            ..ClassSettings::default()
        },
        ..revision(name, "one")
    };
    let deployed = odgm.catalog().deploy(revision, &operation()).await;
    deployed.unwrap().class
}

async fn wait_until(condition: impl AsyncFn() -> bool) {
    let is_met = async {
        while !condition().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, is_met).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_of_a_light_class_passes_the_backlog_of_small_commits() {
    const BACKLOG: usize = 4_000;
    let host = Host::start().await;
    host.write_lightly().await;
    let create = |object| host.create(&host.busy, object, 3_000);
    let commits = (0..BACKLOG).map(|object| committed(&host.partition, create(object)).boxed());
    let mut backlog = Vec::new();
    for mut commit in commits.collect::<Vec<_>>() {
        if poll!(unconstrained(&mut commit)).is_pending() {
            backlog.push(commit);
        }
    }

    committed(&host.partition, host.create(&host.light, 100, 1)).await;
    let reader = host.partition.reader();
    let head = |object: usize| reader.head(host.busy.id, &id(&object.to_string())).unwrap();
    let applied = || (0..BACKLOG).filter_map(head).count();
    assert!(applied() < BACKLOG / 4, "{} were before it", applied());
    join_all(backlog).await;
    assert_eq!(applied(), BACKLOG);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn index_is_built_in_smaller_entries_beside_a_light_class() {
    const OBJECTS: usize = 1_024;
    let mut entries = Vec::new();
    for has_neighbour in [false, true] {
        let host = Host::start().await;
        let create = |object| committed(&host.partition, host.create(&host.busy, object, 3_000));
        join_all((0..OBJECTS).map(create)).await;
        if has_neighbour {
            host.write_lightly().await;
        }

        let before = host.entries();
        let query = QueryObjects {
            index: Index {
                name: "by-value".into(),
                fields: vec!["value".into()],
                ..Index::default()
            },
            ..QueryObjects::default()
        };
        let busy = deploy(&host.odgm, "Busy", vec![query.index.clone()]).await;
        for partition in host.odgm.partitions() {
            let reader = || partition.query_reader(busy.id, &[], Consistency::Stale);
            wait_until(async || reader().query(&query, 1).await.unwrap().is_some()).await;
        }
        entries.push(host.entries() - before);
        host.odgm.shutdown().await;
    }
    assert!(entries[1] > entries[0], "{entries:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_and_timers_arrive_in_order_in_smaller_entries_beside_a_light_class() {
    const MESSAGES: usize = 480;
    for is_timer in [false, true] {
        let mut entries = Vec::new();
        for has_neighbour in [false, true] {
            // Within one group, the entry that sends the messages would also deliver them.
            let host = Host::with_groups(2).await;
            let receiver = host.partition.clone();
            let sender = host.odgm.partitions().pop().unwrap();
            if has_neighbour {
                host.write_lightly().await;
            }
            let payloads = (0..MESSAGES).map(|number| format!("{number:1000}"));
            let payloads: Vec<String> = payloads.collect();
            let due_ms = if is_timer { receiver.now_ms() + 100 } else { 0 };
            let message = |to: &str, payload: &str| OutgoingMessage {
                due_ms,
                ..outgoing("s", to, receiver.id(), payload)
            };
            let sends = payloads.iter().map(|payload| message("r", payload));
            let sends = sending(sends.chain([message("last", "")]).collect());

            let before = host.entries();
            let send = Commit {
                class: host.busy.id,
                revision: host.busy.revision,
                ..commit(&sender, "s", Tag::default(), Change::Merge, Vec::new())
            };
            committed(&sender, send.with_messages(sends)).await;
            let queues = || receiver.ready_entries(ReadyKey::default(), 2).unwrap();
            wait_until(async || queues().len() == 2).await;
            entries.push(host.entries() - before);

            let mut by_pair = BTreeMap::new();
            run_until(std::slice::from_ref(&host.odgm), MESSAGES + 1, &mut by_pair).await;
            assert_eq!(by_pair["s>r"], payloads);
            host.odgm.shutdown().await;
        }
        assert!(entries[1] > entries[0], "{entries:?}");
    }
}
