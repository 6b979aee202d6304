//! The stored outcomes of a partition: their listing, and their expiry while no commits arrive.

use std::time::Duration;

use oprc_types::id::ObjectId;

use super::apply::RetainedOutcomes as _;
use crate::error::OdgmError;
use crate::partition::group_command::run_command;
use crate::partition::handle::Partition;
use crate::storage::records::{CommitBatch, PartitionCommits, SharedCommits, SharedOperation};
use crate::storage::{ListedOutcome, PageRange, RecordPage};

/// Interval at which a leader checks whether expired outcomes keep a class at a limit.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

impl Partition {
    /// A page of an object's stored outcomes. Their positions are their invocation ids.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn outcome_page(
        &self,
        class: u64,
        object: &ObjectId,
        range: PageRange<'_>,
    ) -> Result<RecordPage<ListedOutcome>, OdgmError> {
        self.state().outcome_page(class, object.as_str(), range)
    }

    /// Deletes expired outcomes while a class is at a limit, until the future is dropped. Run it only while this host leads.
    ///
    /// Usually commits delete them. But the commits of such a class are refused, and the partition may have no others.
    pub(crate) async fn expire_outcomes(&self) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            while self.state().earliest_expiry_ms() <= self.now_ms()
                && self.has_outcomes_of_full_class()
            {
                let batch = CommitBatch {
                    commits: Vec::new(),
                    now_ms: self.now_ms(),
                };
                let entry = SharedOperation::Commits(SharedCommits {
                    partitions: vec![PartitionCommits {
                        partition: self.group(),
                        batch,
                    }],
                    cross_partition: Vec::new(),
                });
                if self.leader_term().is_err()
                    || run_command(self.raft(), entry.into()).await.is_err()
                {
                    break;
                }
            }
        }
    }

    fn has_outcomes_of_full_class(&self) -> bool {
        let mut classes = self.state().usage().all().into_iter();
        classes.any(|(class, usage)| {
            usage.outcome_bytes > 0 && self.storage_of(class).reached().next().is_some()
        })
    }
}
