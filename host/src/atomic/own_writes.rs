//! Collects the uncommitted writes that a read of a turn or transaction must see on this host.

use oprc_odgm::{PendingWrite, conflict};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{ReadSession, SessionMode};
use tokio::time::{Instant, timeout_at};

use super::transaction_scope::Transactions;

impl Transactions {
    /// The writes of `session` to the objects of a class, each with its partition. Returns when the
    /// commits that they build on are applied, so that a later snapshot has their base.
    ///
    /// # Errors
    /// `yield` if such a commit has failed; `deadline`.
    pub(crate) async fn own_writes(
        &self,
        session: Option<&ReadSession>,
        class: ClassId,
        deadline: Instant,
    ) -> Result<Vec<(PartitionId, PendingWrite)>, Problem> {
        let may_write =
            |it: &&ReadSession| matches!(it.mode(), SessionMode::Newest | SessionMode::Unchecked);
        let Some(session) = session.filter(may_write) else {
            return Ok(Vec::new());
        };
        let mut writes = self.branches.writes_of(&session.id, class);
        writes.extend(self.objects.running_writes.of(&session.id, class));

        let mut pending = Vec::with_capacity(writes.len());
        for write in writes {
            if let Some(state) = &write.speculative {
                let late = |_| Problem::not_run(Code::Deadline, "an earlier commit is not applied");
                let applied = timeout_at(deadline, state.last.succeeded()).await;
                if !applied.map_err(late)? {
                    return Err(conflict());
                }
            }
            let partition = write.partition;
            pending.extend(write.into_pending().map(|write| (partition, write)));
        }
        Ok(pending)
    }
}
