//! What `apply` reads of a partition's stored outcomes.

use super::bounds::OUTCOME_BOUNDS;
use crate::error::OdgmError;
use crate::storage::records::{
    ClassShare, ClassUsageRecord, ExpiryRecord, OutcomeSpaces, RetentionRecord,
};

/// When a stored outcome expires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Expiry {
    pub(crate) at_ms: u64,
    /// Distinguishes outcomes that expire at the same time. Later outcomes have higher numbers.
    pub(crate) number: u64,
    /// Names the outcome.
    pub(crate) record: ExpiryRecord,
}

/// A result that is stored apart from its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SeparateResult {
    /// The number of its outcome.
    pub(crate) number: u64,
    /// When it was stored, by the partition's clock.
    pub(crate) stored_ms: u64,
    pub(crate) bytes: u64,
    /// See [`ExpiryRecord::team`].
    pub(crate) team: u64,
    /// See [`ExpiryRecord::is_result_excess`].
    pub(crate) is_excess: bool,
}

/// The stored outcomes of a partition.
pub(crate) trait RetainedOutcomes {
    /// The space that they use, and the partition's clock.
    fn retention(&self) -> Result<RetentionRecord, OdgmError>;

    /// What one class uses of a space.
    fn class_usage(&self, share: ClassShare) -> Result<ClassUsageRecord, OdgmError>;

    /// A lower bound for the time of the next expiry. It saves most entries a search.
    fn earliest_expiry_ms(&self) -> u64;

    /// The next `limit` outcomes to expire, in order.
    fn expiring(&self, limit: usize) -> Result<Vec<Expiry>, OdgmError>;

    /// The oldest result of a class in a space that has a higher number than `after`.
    fn oldest_result(
        &self,
        share: ClassShare,
        after: u64,
    ) -> Result<Option<SeparateResult>, OdgmError>;

    /// The space that they may use. Only tests have other bounds.
    fn bounds(&self) -> OutcomeSpaces {
        OUTCOME_BOUNDS
    }
}
