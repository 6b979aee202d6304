//! Reads the logs of a fixture, and applies them entry by entry.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command as Program;
use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;
use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::id::GroupId;
use oprc_types::version::ClusterVersion;
use tokio_util::sync::CancellationToken;

use crate::catalog::SharedCatalog;
use crate::config::OdgmConfig;
use crate::raft::apply::{EntryApplier, GroupKind, state_checksum};
use crate::raft::groups_with_entries;
use crate::raft::log::log_codec;
use crate::raft::types::Command;
use crate::storage::failure_latch::Poison;
use crate::storage::{ReplicaState, Store};
use crate::testing::TestDataDir;

/// The data directories of a fixture, which are of one host. Only the first has the entries that
/// were purged after the split.
const DATA_DIRS: [&str; 2] = ["founded", "data"];

/// What the data directories of a fixture contain.
pub(super) struct Fixture {
    pub(super) version: ClusterVersion,
    /// The stored entries of each group, by their indexes.
    logs: BTreeMap<GroupId, BTreeMap<u64, Bytes>>,
    /// The checksums of the states that the host has stored, by their last entries.
    stored: BTreeMap<(GroupId, u64), u64>,
}

/// An entry, and the state of its group after it.
pub(super) struct Step<'a> {
    pub(super) group: GroupId,
    pub(super) index: u64,
    /// The stored form, with the header.
    pub(super) entry: &'a Bytes,
    pub(super) state: &'a ReplicaState,
    pub(super) checksum: u64,
}

impl Fixture {
    /// Panics unless the logs go on after the stored states.
    pub(super) async fn read(folder: &Path) -> Self {
        let unpacked = tempfile::tempdir().unwrap();
        let mut tar = Program::new("tar");
        tar.args(["--extract", "--gzip", "--no-same-owner", "--file"]);
        tar.arg(folder.join("files.tar.gz"));
        assert!(tar.current_dir(&unpacked).status().unwrap().success());

        let mut fixture = Self {
            version: ClusterVersion::OLDEST,
            logs: BTreeMap::new(),
            stored: BTreeMap::new(),
        };
        for name in DATA_DIRS {
            fixture.add(&unpacked.path().join(name)).await;
        }

        for (&group, log) in &fixture.logs {
            let (&last, _) = log.last_key_value().unwrap();
            let has_tail = !fixture.stored.contains_key(&(group, last));
            assert!(has_tail, "the host has stored all effects of group {group}");
        }
        fixture
    }

    async fn add(&mut self, data_dir: &Path) {
        let store = Store::open(&OdgmConfig::new(data_dir), &Poison::new()).unwrap();
        self.version = store.dir().version().get();

        for group in groups_with_entries(&store).unwrap() {
            let entries = store.log.read(group, 0, u64::MAX, usize::MAX).unwrap();
            let entries = entries.into_iter().map(|entry| (entry.index, entry.bytes));
            self.logs.entry(group).or_default().extend(entries);

            let state = ReplicaState::open(&store.state, group).unwrap();
            let last = state.applied().unwrap().last_applied.unwrap();
            self.stored
                .insert((group, last.index), checksum(&state).await);
        }
    }

    /// Applies all entries to an empty state, and calls `visit` after each. Panics if the replay
    /// does not pass the states that the host has stored.
    ///
    /// The groups take turns by their numbers, so one that a split has created follows its origin.
    pub(super) async fn replay(mut self, mut visit: impl FnMut(&Step<'_>)) {
        let dir = TestDataDir::new();
        for (&group, log) in &self.logs {
            let kind = match group {
                CATALOG_GROUP => GroupKind::Catalog(Arc::new(SharedCatalog::new())),
                _ => GroupKind::SharedLog(dir.store.partitions.clone()),
            };
            let state = dir.state(group);
            let mut applier =
                EntryApplier::open(&state, kind, &dir.poison, &Arc::default()).unwrap();

            for (&index, entry) in log {
                let decoded = log_codec::decode_entry(index, entry).unwrap();
                applier.apply_or_halt(&decoded).unwrap();
                let checksum = checksum(&state).await;
                visit(&Step {
                    group,
                    index,
                    entry,
                    state: &state,
                    checksum,
                });

                if let Some(stored) = self.stored.remove(&(group, index)) {
                    assert_eq!(checksum, stored, "after entry {index} of group {group}");
                }
            }
            applier.verifier().stop().await;
        }
        assert_eq!(self.stored, BTreeMap::new(), "the logs lack these entries");
    }
}

impl Step<'_> {
    /// The content of the entry.
    pub(super) fn description(&self) -> String {
        let entry = log_codec::decode_entry(self.index, self.entry).unwrap();
        match entry.payload {
            EntryPayload::Normal(Command::Shared(shared)) => format!("{:?}", shared.decoded()),
            other => format!("{other:?}"),
        }
    }
}

async fn checksum(state: &ReplicaState) -> u64 {
    let computed = state_checksum::compute(state.view(), CancellationToken::new());
    computed.await.unwrap().unwrap()
}
