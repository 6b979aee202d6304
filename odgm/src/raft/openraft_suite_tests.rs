//! openraft's own test suite for log stores and state machines.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use oprc_types::id::{GroupId, PartitionId};

use super::apply::{EntryApplier, GroupKind};
use super::log::{GroupLog, LogStore};
use super::types::TypeConfig;
use crate::testing::TestDataDir;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, EntryApplier, TestDataDir> for Builder {
    async fn build(
        &self,
    ) -> Result<(TestDataDir, LogStore, EntryApplier), StorageError<TypeConfig>> {
        let dir = TestDataDir::new();
        let log = GroupLog::open(&dir.store.log, &dir.writer, &dir.poison, GroupId(1)).unwrap();
        let log = LogStore(log.into(), dir.store.dir().version().clone());
        let state = EntryApplier::open(
            &dir.state(PartitionId(1)),
            GroupKind::SharedLog(dir.store.partitions.clone()),
            &dir.poison,
            &Arc::default(),
        )
        .unwrap();
        Ok((dir, log, state))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "merge: takes seconds of processor time"]
async fn store_passes_openrafts_test_suite() {
    Suite::test_all(Builder).await.unwrap();
}
