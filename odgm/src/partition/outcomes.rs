//! Reads the stored outcomes of a partition.

use oprc_types::id::{ClassId, ObjectId};

use super::handle::Partition;
use crate::error::OdgmError;
use crate::idempotency::{ListedOutcome, outcome_page, read_outcome_for_replay};
use crate::records::StoredOutcome;
use crate::storage::{PageRange, RecordPage};

impl Partition {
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
