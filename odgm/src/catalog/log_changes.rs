//! Requests of administrators to split and merge logs.

use oprc_types::error::Problem;
use oprc_types::wire::{AuditedOperation, MergeLogs, SplitLog};

use super::client::{Catalog, changed};
use crate::storage::records::{CatalogCommand, SplitLogCommand};

impl Catalog {
    /// Lets half of the partitions that share a log move to a new one on the same hosts. Returns the new revision of the
    /// catalog; the partitions move after it.
    ///
    /// # Errors
    /// `not-found`; `conflict` if the log cannot be split now, with the reason; `not-leader`, `no-quorum` or
    /// `unavailable`.
    pub async fn split_log(
        &self,
        split: SplitLog,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let SplitLog { log, partitions } = split;
        let command = CatalogCommand::SplitLog(SplitLogCommand {
            log,
            partitions,
            ..SplitLogCommand::default()
        });
        changed(&self.run_requested(command, operation).await?)
    }

    /// Begins to replace logs by a new one. Returns the new revision of the catalog; the partitions move after it.
    ///
    /// # Errors
    /// `invalid` for fewer than two logs; `not-found`; `conflict` if the logs cannot be merged now, with the reason;
    /// `not-leader`, `no-quorum` or `unavailable`.
    pub async fn merge_logs(
        &self,
        merge: MergeLogs,
        operation: &AuditedOperation,
    ) -> Result<u64, Problem> {
        let command = CatalogCommand::MergeLogs(merge);
        changed(&self.run_requested(command, operation).await?)
    }
}
