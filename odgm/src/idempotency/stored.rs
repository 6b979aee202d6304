//! The stored outcomes of calls in the state database.

use std::collections::BTreeMap;

use oprc_types::id::ClassId;
use prost::Message as _;
use prost::encoding::{message, uint64};
use rocksdb::WriteBatch;

use super::apply::{Bucket, ERASURE_ID, OutcomeWrite, RetainedOutcomes};
use crate::error::OdgmError;
use crate::records::{
    ClassUsage, CommitOutcome, NumberRecord, StoredOutcome, StoredOutcomeRecord, StoredResult,
};
use crate::storage::key_layout::KeySpace;
use crate::storage::scan::{ScanSource, decode};
use crate::storage::state_key::StateKey;
use crate::storage::{PageRange, RecordPage, ReplicaState, read_meter};

/// Adds those writes of an entry to its batch that concern outcomes. The earlier entries must be
/// written.
pub(crate) fn put_outcomes<'w>(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    writes: impl Iterator<Item = &'w OutcomeWrite<'w>>,
) -> Result<(), OdgmError> {
    let space = state.space();
    let mut buckets = BTreeMap::<Bucket, ClassUsage>::new();
    let mut record = Vec::new();
    for write in writes {
        match *write {
            OutcomeWrite::Store {
                class,
                object,
                invocation,
                outcome,
                tag,
                expires_ms,
                number,
            } => {
                // A `StoredOutcomeRecord`, without a clone of the outcome.
                record.clear();
                record.reserve(outcome.encoded_len() + 64);
                uint64::encode(1, &expires_ms, &mut record);
                message::encode(2, outcome, &mut record);
                message::encode_repeated(3, tag.as_slice(), &mut record);
                uint64::encode(4, &number, &mut record);
                let key = space.stored_outcome(class, object, invocation);
                batch.put_cf(state.db().family_of(&key), key, &record);
            }
            OutcomeWrite::SetClock(value) => {
                state.cached.begin_write().retention.insert((), value);
                batch.put(space.retention(), NumberRecord { value }.encode_to_vec());
            }
            OutcomeWrite::AddToBucket(bucket, usage) => {
                let sum = buckets.entry(bucket).or_default();
                *sum = sum.plus(usage);
            }
            OutcomeWrite::DeleteBucket(bucket, _) => {
                batch.delete(space.outcome_expiry(bucket.at_ms, bucket.class));
            }
        }
    }
    for (bucket, added) in buckets {
        let key = space.outcome_expiry(bucket.at_ms, bucket.class);
        let before = state.db().newest().get(&key)?.unwrap_or_default();
        batch.put(key, added.plus(before).encode_to_vec());
    }
    Ok(())
}

/// The outcome of a call, unless it has expired. It has no content if its object was erased since.
pub(crate) fn read_outcome(
    source: ScanSource<'_>,
    space: KeySpace,
    class: ClassId,
    object: &str,
    invocation: &str,
) -> Result<Option<StoredOutcome>, OdgmError> {
    let key = space.stored_outcome(class, object, invocation);
    let Some(mut record) = read_record(source, space, &key)? else {
        return Ok(None);
    };
    if record.commit < last_erasure(source, space, class, object)? {
        redact(&mut record.outcome);
    }
    Ok(Some(record.into()))
}

/// The outcome under `key` with its content, even after an erasure.
pub(crate) fn read_outcome_for_replay(
    source: ScanSource<'_>,
    space: KeySpace,
    key: &[u8],
) -> Result<Option<StoredOutcome>, OdgmError> {
    Ok(read_record(source, space, key)?.map(StoredOutcome::from))
}

/// The number of the commit that has last erased the object; 0 if there is none.
fn last_erasure(
    source: ScanSource<'_>,
    space: KeySpace,
    class: ClassId,
    object: &str,
) -> Result<u64, OdgmError> {
    let key = space.stored_outcome(class, object, ERASURE_ID);
    Ok(read_record(source, space, &key)?.map_or(0, |erasure| erasure.commit))
}

/// Removes a result or an error. A success without content stays, so that it still answers retries.
fn redact(outcome: &mut CommitOutcome) {
    let has_succeeded = match &outcome.result {
        Some(StoredResult::Written(_)) => return,
        Some(StoredResult::Invoked(invoked)) if invoked.payload.is_none() => return,
        result => !matches!(result, Some(StoredResult::Failed(_))),
    };
    outcome.result = Some(StoredResult::Erased(has_succeeded));
}

/// The outcome under `key`, unless it has expired. Most calls are new, and the Bloom filters answer
/// for them.
fn read_record(
    source: ScanSource<'_>,
    space: KeySpace,
    key: &[u8],
) -> Result<Option<StoredOutcomeRecord>, OdgmError> {
    let Some(bytes) = source.get_bytes(key)? else {
        return Ok(None);
    };
    read_meter::count(bytes.len());
    let record: StoredOutcomeRecord = decode(&bytes)?;
    Ok((record.expires_ms >= source.number(&space.retention())?).then_some(record))
}

/// A stored outcome in a listing.
#[derive(Debug, Clone, PartialEq)]
pub struct ListedOutcome {
    /// The outcome.
    pub stored: StoredOutcome,
    /// When its retention began, by the partition's clock. A restore moves this time by the age of
    /// the backup.
    pub stored_ms: u64,
}

/// A page of an object's outcomes. Their positions are their invocation ids. These name the
/// callers, so erased outcomes are left out.
pub(crate) fn outcome_page(
    state: &ReplicaState,
    class: ClassId,
    object: &str,
    range: PageRange<'_>,
) -> Result<RecordPage<ListedOutcome>, OdgmError> {
    let source = state.db().newest();
    let horizon = source.horizon(state.space())?;
    let prefix = state.space().stored_outcome(class, object, "");
    let erasure = last_erasure(source, state.space(), class, object)?;
    let after = [&prefix, range.after].concat();
    let mut records = source.prefix(prefix.clone()).after(&after);
    let mut items = Vec::new();
    let mut bytes = 0;
    while let Some((key, value)) = records.next_record()? {
        if horizon.has_passed(key, value) {
            continue;
        }
        let record: StoredOutcomeRecord = decode(value)?;
        if record.commit < erasure || key[prefix.len()..] == *ERASURE_ID.as_bytes() {
            continue;
        }
        if items.len() == range.items || (bytes >= range.bytes && !items.is_empty()) {
            return Ok(RecordPage { items, more: true });
        }
        bytes += value.len();
        let listed = ListedOutcome {
            stored_ms: record.expires_ms - record.outcome.retention_ms,
            stored: record.into(),
        };
        items.push((key[prefix.len()..].to_vec(), listed));
    }
    Ok(RecordPage { items, more: false })
}

impl RetainedOutcomes for ReplicaState {
    fn outcome_clock_ms(&self) -> Result<u64, OdgmError> {
        let load = || self.db().newest().number(&self.space().retention());
        self.cached
            .record(|records| &mut records.retention, (), load)
    }

    fn due_buckets(&self, now_ms: u64) -> Result<Vec<(Bucket, ClassUsage)>, OdgmError> {
        if self.usage().total().outcome_bytes == 0 {
            return Ok(Vec::new());
        }
        // From the clock on, because the earlier buckets have left tombstones.
        let after = |time_ms: u64| {
            self.space()
                .outcome_expiry(time_ms.saturating_add(1), ClassId::NONE)
        };
        let range = after(self.outcome_clock_ms()?)..after(now_ms);
        let due = self.db().newest().range(range);
        due.map(|key, value| match StateKey::parse(key) {
            Some((_, StateKey::OutcomeExpiry { at_ms, class })) => {
                Ok((Bucket { at_ms, class }, decode(value)?))
            }
            _ => Err(OdgmError::corrupt("a bucket of outcomes", "its key")),
        })
        .collect()
    }
}
