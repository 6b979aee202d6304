//! Lists the stored outcomes of a partition.

use oprc_types::id::{ClassId, ObjectId};

use super::handle::Partition;
use crate::error::OdgmError;
use crate::idempotency::{ListedOutcome, outcome_page};
use crate::storage::{PageRange, RecordPage};

impl Partition {
    /// A page of an object's stored outcomes. Their positions are their invocation ids.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn outcome_page(
        &self,
        class: ClassId,
        object: &ObjectId,
        range: PageRange<'_>,
    ) -> Result<RecordPage<ListedOutcome>, OdgmError> {
        outcome_page(self.state(), class, object.as_str(), range)
    }
}
