//! The stored outcomes of a partition, apart from the turns that commit them.

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId};

use super::handle::Partition;
use crate::error::OdgmError;
use crate::idempotency::{ListedOutcome, outcome_page, read_outcome_for_replay};
use crate::records::{CommitOutcome, CommitReply, StoredOutcome};
use crate::storage::{PageRange, RecordPage};

impl Partition {
    /// Stores an outcome for the functions of a class. Returns `false`, and changes nothing, if the
    /// id already has an outcome.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn store_function_outcome(
        &self,
        class: ClassId,
        invocation: &str,
        outcome: CommitOutcome,
    ) -> Result<bool, Problem> {
        let commit = self.commit_beside(self.leader_term()?, class, "", |record| {
            record.invocation = invocation.into();
            record.outcome = Some(outcome.clone());
        });
        match commit.await? {
            CommitReply::Committed(_) => Ok(true),
            CommitReply::Duplicate(_) => Ok(false),
            CommitReply::Rejected(reason) => {
                let detail = format!("the outcome of the call was not stored: {reason:?}");
                Err(Problem::not_run(Code::Unavailable, detail))
            }
        }
    }

    /// Like [`Self::stored_outcome`], but with its content even if the object was erased. This is
    /// only for the replay of the durable turn that has made the call: it has seen the answer
    /// before the erasure, and cannot finish without it.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn outcome_for_replay(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        read_outcome_for_replay(self.state(), class, object, invocation)
    }

    /// A page of an object's stored outcomes. Their positions are their invocation ids.
    ///
    /// # Errors
    /// The database cannot be read.
    pub async fn outcome_page(
        &self,
        class: ClassId,
        object: &ObjectId,
        range: PageRange<'_>,
    ) -> Result<RecordPage<ListedOutcome>, OdgmError> {
        let object = object.clone();
        let after = range.after.to_vec();
        let PageRange { items, bytes, .. } = range;
        let search = self.state().run_search(move |state| {
            let range = PageRange {
                after: &after,
                items,
                bytes,
            };
            outcome_page(state, class, object.as_str(), range)
        });
        search.await
    }
}
