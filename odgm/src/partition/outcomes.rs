//! The stored outcomes of a partition: their listing, and whether there is room for another one.

use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;

use super::handle::Partition;
use crate::error::OdgmError;
use crate::state_machine::has_room;
use crate::storage::{ListedOutcome, PageRange, RecordPage};

/// The `Retry-After` of a call that was refused. Room appears when earlier outcomes expire.
const RETRY_AFTER_MS: u64 = 5_000;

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

    /// Checks before a call runs that its outcome can probably be stored. The commit decides; this check saves a
    /// run that could not commit.
    ///
    /// # Errors
    /// `overloaded` if the class or its team has used up its share of the space for outcomes that are stored this long.
    pub fn check_outcome_room(&self, class: u64, retention_ms: u64) -> Result<(), Problem> {
        let now_ms = self.now_ms();
        for share in [class]
            .into_iter()
            .chain(self.team_of(class).map(Team::number))
        {
            if !has_room(&**self.state(), share, retention_ms, now_ms)? {
                return Err(self.refuse_outcome());
            }
        }
        Ok(())
    }

    /// The problem of a call whose commit got [`crate::Rejection::TooManyOutcomes`].
    pub fn refuse_outcome(&self) -> Problem {
        self.state().db().counters.outcomes_refused.increment();
        let detail = "the object's partition has no room for the outcome of another call of this class, and \
                      without it a retry could run the call twice";
        Problem::new(Code::Overloaded, detail)
            .with_execution(Execution::NotRun)
            .retry_after_ms(RETRY_AFTER_MS)
            .hint(
                "retry later; if this happens often, lower `idempotency_retention_hours` of the class or give it \
                 more partitions",
            )
    }
}
