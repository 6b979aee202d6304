//! The stored outcomes of calls in the state database.

use std::collections::BTreeMap;

use oprc_types::id::ClassId;
use prost::Message as _;
use prost::encoding::{message, uint64};
use rocksdb::WriteBatch;

use super::apply::{Bucket, ERASURE_ID, OutcomeWrite, RetainedOutcomes};
use super::packs::{EntryPacks, PACKED_RETENTION_MS_MAX, read_packed};
use crate::error::OdgmError;
use crate::records::{
    ClassUsage, CommitOutcome, NumberRecord, PackedOutcome, StoredOutcome, StoredOutcomeRecord,
    StoredResult,
};
use crate::storage::scan::decode;
use crate::storage::state_key::StateKey;
use crate::storage::{PageRange, RecordPage, ReplicaState, WindowId, read_meter};

/// Most outcomes fit into one allocation of this size.
const USUAL_RECORD_BYTES: usize = 128;
/// Bounds the search for the first outcome of a class, which may step over many deleted keys.
const SEARCH_BYTES_MAX: u64 = 64 * 1024;

/// Adds those writes of an entry to its batch that concern outcomes. The earlier entries must be
/// written.
pub(crate) fn put_outcomes<'w>(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    writes: impl Iterator<Item = &'w OutcomeWrite<'w>>,
) -> Result<(), OdgmError> {
    let space = state.space();
    let mut buckets = BTreeMap::<Bucket, ClassUsage>::new();
    let mut packs = EntryPacks::default();
    let mut may_pack = true;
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
                record.reserve(USUAL_RECORD_BYTES);
                uint64::encode(1, &expires_ms, &mut record);
                message::encode(2, outcome, &mut record);
                message::encode_repeated(3, tag.as_slice(), &mut record);
                uint64::encode(4, &number, &mut record);

                let is_short_lived =
                    outcome.retention_ms <= PACKED_RETENTION_MS_MAX && invocation != ERASURE_ID;
                let packed = PackedOutcome {
                    object: object.as_bytes(),
                    invocation: invocation.as_bytes(),
                    record: &record,
                };
                if may_pack
                    && is_short_lived
                    && packs.add(state, WindowId::of(class, expires_ms), packed)
                {
                    continue;
                }

                let key = space.stored_outcome(class, object, invocation);
                batch.put_cf(state.db().family_of(&key), key, &record);
                let mut cached = state.cached.begin_write();
                if let Some(has_any) = cached.has_single_outcomes.get_mut(&class) {
                    *has_any = true;
                }
            }
            OutcomeWrite::SuspendPacks => may_pack = false,
            OutcomeWrite::SetClock(value) => {
                state.cached.begin_write().retention.insert((), value);
                state.packs.expire(value);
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
    packs.put(state, batch)
}

/// The outcome of a call, unless it has expired. It has no content if its object was erased since.
pub(crate) fn read_outcome(
    state: &ReplicaState,
    class: ClassId,
    object: &str,
    invocation: &str,
) -> Result<Option<StoredOutcome>, OdgmError> {
    let Some(mut record) = read_record(state, class, object, invocation)? else {
        return Ok(None);
    };
    if record.commit < last_erasure(state, class, object)? {
        redact(&mut record.outcome);
    }
    Ok(Some(record.into()))
}

/// The outcome of a call with its content, even after an erasure.
pub(crate) fn read_outcome_for_replay(
    state: &ReplicaState,
    class: ClassId,
    object: &str,
    invocation: &str,
) -> Result<Option<StoredOutcome>, OdgmError> {
    Ok(read_record(state, class, object, invocation)?.map(StoredOutcome::from))
}

/// The number of the commit that has last erased the object; 0 if there is none.
fn last_erasure(state: &ReplicaState, class: ClassId, object: &str) -> Result<u64, OdgmError> {
    Ok(read_record(state, class, object, ERASURE_ID)?.map_or(0, |erasure| erasure.commit))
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

/// The outcome of a call, unless it has expired. A new call needs no read of the database if its
/// class has only packs. Otherwise the Bloom filters answer for it.
fn read_record(
    state: &ReplicaState,
    class: ClassId,
    object: &str,
    invocation: &str,
) -> Result<Option<StoredOutcomeRecord>, OdgmError> {
    let mut records = read_packed(state, class, object, invocation)?;
    if has_single_outcomes(state, class)? {
        let key = state.space().stored_outcome(class, object, invocation);
        if let Some(bytes) = state.db().get(&key)? {
            read_meter::count(bytes.len());
            records.push(decode(&bytes)?);
        }
    }

    for record in records {
        if record.expires_ms >= state.outcome_clock_ms()? {
            return Ok(Some(record));
        }
    }
    Ok(None)
}

/// Whether a class may have outcomes with records of their own. Expired ones can count, so replicas
/// may differ in this, but not in what they find.
fn has_single_outcomes(state: &ReplicaState, class: ClassId) -> Result<bool, OdgmError> {
    let load = || {
        let prefix = state.space().class_outcomes_prefix(class);
        let first = read_meter::read_within(SEARCH_BYTES_MAX, || state.keys(&prefix, 1));
        Ok(first.transpose()?.is_none_or(|keys| !keys.is_empty()))
    };
    state
        .cached
        .record(|all| &mut all.has_single_outcomes, class, load)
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
/// callers, so erased outcomes are left out. This reads all packs of the class.
pub(crate) fn outcome_page(
    state: &ReplicaState,
    class: ClassId,
    object: &str,
    range: PageRange<'_>,
) -> Result<RecordPage<ListedOutcome>, OdgmError> {
    let source = state.db().newest();
    let clock_ms = state.outcome_clock_ms()?;
    let erasure = last_erasure(state, class, object)?;
    let is_listed =
        |record: &StoredOutcomeRecord| record.expires_ms >= clock_ms && record.commit >= erasure;

    // The first outcomes of both kinds, and one more than the page can have.
    let mut first = BTreeMap::new();
    let prefix = state.space().stored_outcome(class, object, "");
    let after = [&prefix, range.after].concat();
    let mut singles = source.prefix(prefix.clone()).after(&after);
    let mut bytes = 0;
    while let Some((key, value)) = singles.next_record()? {
        let invocation = &key[prefix.len()..];
        let record: StoredOutcomeRecord = decode(value)?;
        if !is_listed(&record) || invocation == ERASURE_ID.as_bytes() {
            continue;
        }
        let is_past_page = is_full(range, first.len(), bytes);
        bytes += record.encoded_len();
        first.insert(invocation.to_vec(), record);
        if is_past_page {
            break;
        }
    }

    let mut packs = source.range(state.space().live_packs(class, clock_ms));
    while let Some((_, mut pack)) = packs.next_record()? {
        while let Some(outcome) = PackedOutcome::take(&mut pack)? {
            if outcome.object != object.as_bytes() || outcome.invocation <= range.after {
                continue;
            }
            let record: StoredOutcomeRecord = decode(outcome.record)?;
            if is_listed(&record) {
                first.insert(outcome.invocation.to_vec(), record);
            }
            if first.len() > range.items.saturating_add(1) {
                first.pop_last();
            }
        }
    }

    let mut items = Vec::new();
    let mut bytes = 0;
    for (invocation, record) in first {
        if is_full(range, items.len(), bytes) {
            return Ok(RecordPage { items, more: true });
        }
        bytes += record.encoded_len();
        let listed = ListedOutcome {
            stored_ms: record.expires_ms - record.outcome.retention_ms,
            stored: record.into(),
        };
        items.push((invocation, listed));
    }
    Ok(RecordPage { items, more: false })
}

/// Whether a page with this content takes no further outcome.
fn is_full(range: PageRange<'_>, items: usize, bytes: usize) -> bool {
    items == range.items || (bytes >= range.bytes && items > 0)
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
