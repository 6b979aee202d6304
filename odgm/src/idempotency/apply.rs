//! Stores the outcomes of calls for as long as retries can come. No outcome is deleted earlier.
//!
//! Time is the partition's clock: leaders propose timestamps with entries, and the clock never goes back.
//! Each entry deletes only a few expired outcomes, so that no entry takes long.

use oprc_types::limits::{KIB, NESTED_CALL_RETENTION_MS};
use oprc_types::wire::Tag;
use prost::Message as _;

use super::records::{ExpiryRecord, RetentionRecord};
use crate::error::OdgmError;
use crate::state_machine::class_usage::ClassUsage;
use crate::state_machine::state_write::{Expiry, StateWrite};
use crate::storage::records::{CommitBatch, CommitRecord};

/// An entry deletes up to this many outcomes, plus two for each of its commits.
const DELETED_BASE: usize = 8;
/// The same for an entry without commits, which a leader proposes only for this purpose.
const DELETED_MAX: usize = 1_024;
/// Approximate size of the keys of an outcome and of its expiry, without texts.
const OVERHEAD_BYTES: usize = 96;
/// An outcome up to this size with a short retention does not count for its class. Every call stores one, also a call that
/// deletes data, and the rate of commits bounds their number.
const UNCOUNTED_BYTES_MAX: usize = KIB;

/// What `apply` reads of a partition's stored outcomes.
pub(crate) trait RetainedOutcomes {
    /// The clock by which they expire.
    fn retention(&self) -> Result<RetentionRecord, OdgmError>;

    /// A lower bound for the time of the next expiry. It saves most entries a search.
    fn earliest_expiry_ms(&self) -> u64;

    /// The next `limit` outcomes to expire, in order.
    fn expiring(&self, limit: usize) -> Result<Vec<Expiry>, OdgmError>;
}

/// Whether an outcome is stored under a key that a client has chosen. Only these are kept for hours. The nested calls of such a
/// call have the same retention, but their number follows from that of the keys.
pub(crate) fn is_under_client_key(retention_ms: u64, is_nested: bool) -> bool {
    retention_ms > NESTED_CALL_RETENTION_MS && !is_nested
}

/// What the outcome of a commit counts for its class. `None` if it has none, or if it does not count.
pub(crate) fn outcome_usage(commit: &CommitRecord) -> Option<ClassUsage> {
    let outcome = commit.outcome.as_ref()?;
    let bytes = outcome.encoded_len();
    let texts = 2 * (commit.object.len() + commit.invocation.len());
    (outcome.retention_ms > NESTED_CALL_RETENTION_MS || bytes > UNCOUNTED_BYTES_MAX).then(|| {
        ClassUsage {
            outcome_bytes: ((bytes + texts + OVERHEAD_BYTES) as u64).cast_signed(),
            outcomes: is_under_client_key(outcome.retention_ms, outcome.is_nested).into(),
            ..ClassUsage::default()
        }
    })
}

/// Moves the clock to that of the entry's leader, and deletes expired outcomes. Returns the new time.
pub(crate) fn expire_outcomes(
    stored: &impl RetainedOutcomes,
    batch: &CommitBatch,
    writes: &mut Vec<StateWrite<'_>>,
) -> Result<u64, OdgmError> {
    let before_ms = stored.retention()?.now_ms;
    let now_ms = batch.now_ms.max(before_ms);
    if now_ms > before_ms {
        writes.push(StateWrite::SetRetention(RetentionRecord { now_ms }));
    }
    if now_ms < stored.earliest_expiry_ms() {
        return Ok(now_ms);
    }
    let limit = match batch.commits.len() {
        0 => DELETED_MAX,
        commits => 2 * commits + DELETED_BASE,
    };
    for expiry in stored.expiring(limit)? {
        if expiry.at_ms > now_ms {
            break;
        }
        writes.extend(expiry.record.usage.map(|usage| StateWrite::AddUsage {
            class: expiry.record.class,
            change: usage.negated(),
        }));
        writes.push(StateWrite::DeleteOutcome(expiry));
    }
    Ok(now_ms)
}

/// Stores the outcome of a commit that takes effect, if it has one. `tag` is the object's version after the commit, and `number`
/// is unique.
pub(crate) fn store_outcome<'a>(
    commit: &'a CommitRecord,
    tag: Option<Tag>,
    number: u64,
    now_ms: u64,
    writes: &mut Vec<StateWrite<'a>>,
) {
    let Some(outcome) = &commit.outcome else {
        return;
    };
    let class = commit.class;
    let usage = outcome_usage(commit);
    writes.extend(usage.map(|change| StateWrite::AddUsage { class, change }));
    let expiry = Expiry {
        at_ms: now_ms.saturating_add(outcome.retention_ms),
        number,
        record: ExpiryRecord {
            class,
            object: commit.object.clone(),
            invocation: commit.invocation.clone(),
            usage,
        },
    };
    writes.push(StateWrite::StoreOutcome {
        class,
        object: &commit.object,
        invocation: &commit.invocation,
        outcome,
        tag,
        stored_ms: now_ms,
        expiry,
    });
}
