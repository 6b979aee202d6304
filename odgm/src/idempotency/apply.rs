//! Stores the outcomes of calls for as long as retries can come. No outcome expires earlier.

use std::sync::LazyLock;

use oprc_types::id::ClassId;
use oprc_types::limits::{IDEMPOTENCY_RETENTION_HOURS, KIB, NESTED_CALL_RETENTION_MS};
use oprc_types::wire::Tag;
use prost::Message as _;

use crate::error::OdgmError;
use crate::records::{ClassUsage, Commit, CommitBatch, CommitOutcome};

/// The clock moves only by at least this much, so that few entries write it.
pub(crate) const CLOCK_STEP_MS: u64 = 1_000;
/// Outcomes with the same retention have up to this many buckets. So they count for less than 1 %
/// longer than they exist.
const BUCKETS_MAX: u64 = 256;
/// Approximate size of the record of an outcome, without texts and the outcome itself.
const OVERHEAD_BYTES: usize = 64;
/// An outcome up to this size with a short retention does not count for its class. Every call
/// stores one, also a call that deletes data, and the rate of commits bounds their number.
const UNCOUNTED_BYTES_MAX: usize = KIB;
/// The invocation id of an erasure. No call has it, because of the control character.
pub(super) const ERASURE_ID: &str = "\0erasure";
/// An erasure is stored a day longer than any outcome, because the clocks of leaders differ.
const ERASURE_RETENTION_MS: u64 = (IDEMPOTENCY_RETENTION_HOURS.cap + 24) * 3_600_000;

/// With a longer lag of the clock, outcomes are not packed: the index of the packs, which is in
/// memory, would grow with the lag. This number is part of the log's meaning.
const PACKED_LAG_MS_MAX: u64 = 10 * 60_000;

/// Names the sum of the counted outcomes of a class that expire shortly before `at_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bucket {
    pub(crate) at_ms: u64,
    pub(crate) class: ClassId,
}

/// A write that stores an outcome, or accounts for the expiry of outcomes.
#[derive(Debug, PartialEq)]
pub(crate) enum OutcomeWrite<'a> {
    /// Stores the outcome of a call for retries.
    Store {
        class: ClassId,
        object: &'a str,
        invocation: &'a str,
        outcome: &'a CommitOutcome,
        /// The object's version after the call.
        tag: Option<Tag>,
        expires_ms: u64,
        /// The number of the commit.
        number: u64,
    },
    SetClock(u64),
    /// Gives each later outcome of the entry a record of its own.
    SuspendPacks,
    AddToBucket(Bucket, ClassUsage),
    /// Deletes a bucket that has this sum.
    DeleteBucket(Bucket, ClassUsage),
}

impl OutcomeWrite<'_> {
    /// The class whose counters this write changes, and the change.
    pub(crate) fn usage(&self) -> Option<(ClassId, ClassUsage)> {
        match *self {
            Self::AddToBucket(bucket, added) => Some((bucket.class, added)),
            Self::DeleteBucket(bucket, sum) => Some((bucket.class, sum.negated())),
            Self::Store { .. } | Self::SetClock(_) | Self::SuspendPacks => None,
        }
    }
}

/// What `apply` reads of a partition's stored outcomes.
pub(crate) trait RetainedOutcomes {
    /// The clock by which they expire.
    fn outcome_clock_ms(&self) -> Result<u64, OdgmError>;

    /// The buckets that end up to `now_ms`, with their sums.
    fn due_buckets(&self, now_ms: u64) -> Result<Vec<(Bucket, ClassUsage)>, OdgmError>;
}

/// Whether an outcome is stored under a key that a client has chosen. Only these are kept for
/// hours. The nested calls of such a call have the same retention, but their number follows from
/// that of the keys.
pub(crate) fn is_under_client_key(retention_ms: u64, is_nested: bool) -> bool {
    retention_ms > NESTED_CALL_RETENTION_MS && !is_nested
}

/// What the outcome of a commit counts for its class. `None` if it has none, or if it does not
/// count.
pub(crate) fn outcome_usage(commit: &Commit) -> Option<ClassUsage> {
    let outcome = commit.outcome.as_ref()?;
    let bytes = outcome.encoded_len();
    let texts = commit.object.len() + commit.invocation.len();
    (outcome.retention_ms > NESTED_CALL_RETENTION_MS || bytes > UNCOUNTED_BYTES_MAX).then(|| {
        ClassUsage {
            outcome_bytes: ((bytes + texts + OVERHEAD_BYTES) as u64).cast_signed(),
            outcomes: is_under_client_key(outcome.retention_ms, outcome.is_nested).into(),
            ..ClassUsage::default()
        }
    })
}

/// Moves the clock to that of the entry's leader, and ends the counting of expired outcomes.
/// Returns the exact time of the entry.
///
/// The clock stays behind by [`CommitBatch::expiry_lag_ms`]. The returned time does not, so that a
/// new outcome keeps its whole retention when the lag ends.
pub(crate) fn expire_outcomes(
    stored: &impl RetainedOutcomes,
    batch: &CommitBatch,
    mut write: impl FnMut(OutcomeWrite<'static>),
) -> Result<u64, OdgmError> {
    let clock_ms = stored.outcome_clock_ms()?;
    let now_ms = batch.now_ms.max(clock_ms);
    if batch.expiry_lag_ms > PACKED_LAG_MS_MAX {
        write(OutcomeWrite::SuspendPacks);
    }
    let expiry_ms = batch.now_ms.saturating_sub(batch.expiry_lag_ms);
    if expiry_ms.saturating_sub(clock_ms) >= CLOCK_STEP_MS {
        write(OutcomeWrite::SetClock(expiry_ms));
        for (bucket, usage) in stored.due_buckets(expiry_ms)? {
            write(OutcomeWrite::DeleteBucket(bucket, usage));
        }
    }
    Ok(now_ms)
}

/// Stores the outcome of a commit that takes effect, if it has one. `tag` is the object's version
/// after the commit.
pub(crate) fn store_outcome<'a>(
    commit: &'a Commit,
    number: u64,
    tag: Option<Tag>,
    now_ms: u64,
    mut write: impl FnMut(OutcomeWrite<'a>),
) {
    let Some(outcome) = &commit.outcome else {
        return;
    };

    let class = commit.class;
    let expires_ms = now_ms.saturating_add(outcome.retention_ms);
    if let Some(change) = outcome_usage(commit) {
        // A power of two, so that similar retentions share their buckets.
        let width_ms = CLOCK_STEP_MS.max(outcome.retention_ms / BUCKETS_MAX);
        let at_ms = (expires_ms | (width_ms.next_power_of_two() - 1)).saturating_add(1);
        write(OutcomeWrite::AddToBucket(Bucket { at_ms, class }, change));
    }

    write(OutcomeWrite::Store {
        class,
        object: &commit.object,
        invocation: &commit.invocation,
        outcome,
        tag,
        expires_ms,
        number,
    });
}

/// Erases the results that the commits before the one with this number have stored for its object.
pub(crate) fn erase_outcomes(commit: &Commit, number: u64, now_ms: u64) -> OutcomeWrite<'_> {
    static EMPTY: LazyLock<CommitOutcome> = LazyLock::new(CommitOutcome::default);

    OutcomeWrite::Store {
        class: commit.class,
        object: &commit.object,
        invocation: ERASURE_ID,
        outcome: &EMPTY,
        tag: None,
        expires_ms: now_ms.saturating_add(ERASURE_RETENTION_MS),
        number,
    }
}
