//! Requests of administrators to split logs.

use oprc_types::error::Problem;
use oprc_types::wire::{AuditedOperation, SplitLog};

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
}
