//! The stored outcomes of calls in the state database.
//!
//! Large results have records of their own, in the order in which they were stored. So the oldest one of a
//! class is found with one search, and to drop it is to delete one record.

use std::sync::atomic::Ordering;

use prost::Message as _;
use rocksdb::WriteBatch;

use super::group_state::{GroupState, decode, get};
use super::key_layout::KeySpace;
use super::records::{
    ClassShare, ClassUsageRecord, OutcomeSpace, ResultRecord, RetentionRecord, StoredOutcomeRecord,
};
use super::state_db::scan_through;
use super::state_key::StateKey;
use crate::commit::StoredOutcome;
use crate::error::OdgmError;
use crate::state_machine::{
    Expiry, RESULT_OVERHEAD_BYTES, ResultPlace, RetainedOutcomes, SeparateResult, StateWrite,
    without_result,
};

impl GroupState {
    /// Adds a write that concerns stored outcomes to a batch. Ignores other writes.
    pub(super) fn put_outcome(&self, batch: &mut WriteBatch, write: &StateWrite<'_>) {
        let space = self.space();
        match *write {
            StateWrite::StoreOutcome {
                class,
                object,
                invocation,
                outcome,
                place,
                tag,
                stored_ms,
                ref expiry,
            } => {
                let result_number = (place == ResultPlace::Apart).then_some(expiry.number);
                let outcome_record = match place {
                    ResultPlace::WithOutcome => outcome.clone(),
                    ResultPlace::Apart | ResultPlace::Dropped => without_result(outcome),
                };
                let stored = StoredOutcomeRecord {
                    outcome: outcome_record,
                    tag,
                    result_number,
                    stored_ms,
                };
                batch.put(
                    space.stored_outcome(class, object, invocation),
                    stored.encode_to_vec(),
                );
                if place == ResultPlace::Dropped {
                    self.db.counters.results_dropped.increment();
                }
                if let Some(number) = result_number {
                    let share = ClassShare {
                        class,
                        space: OutcomeSpace::of_result(outcome),
                    };
                    let stored_ms = expiry.at_ms.saturating_sub(outcome.retention_ms);
                    let result = ResultRecord {
                        stored_ms,
                        result: outcome.result.clone(),
                        team: expiry.record.team,
                        is_excess: expiry.record.is_result_excess,
                    };
                    batch.put(result_key(space, share, number), result.encode_to_vec());
                }
                batch.put(
                    space.outcome_expiry(expiry.at_ms, expiry.number),
                    expiry.record.encode_to_vec(),
                );
                self.earliest_expiry_ms
                    .fetch_min(expiry.at_ms, Ordering::AcqRel);
            }
            StateWrite::DeleteOutcome(Expiry {
                at_ms,
                number,
                ref record,
            }) => {
                batch.delete(space.stored_outcome(
                    record.class,
                    &record.object,
                    &record.invocation,
                ));
                batch.delete(space.outcome_expiry(at_ms, number));
                if let Some(share) = record.result_share() {
                    batch.delete(result_key(space, share, number));
                }
            }
            StateWrite::DropResult { share, number } => {
                batch.delete(result_key(space, share, number));
                self.db.counters.results_dropped.increment();
            }
            StateWrite::SetClassUsage { share, record } => {
                let key = space.class_usage(share.class, share.space as u8);
                if record.usage.count == 0 {
                    batch.delete(key);
                } else {
                    batch.put(key, record.encode_to_vec());
                }
            }
            StateWrite::SetRetention(retention) => {
                batch.put(space.retention(), retention.encode_to_vec());
            }
            _ => {}
        }
    }
}

fn result_key(space: KeySpace, share: ClassShare, number: u64) -> Vec<u8> {
    space.outcome_result(share.class, share.space as u8, number)
}

/// Completes the record of a stored outcome with its result, if that is stored apart and not dropped. `get`
/// reads the record of a key.
pub(super) fn complete_outcome(
    record: StoredOutcomeRecord,
    space: KeySpace,
    class: u64,
    get: impl FnOnce(&[u8]) -> Result<Option<ResultRecord>, OdgmError>,
) -> Result<StoredOutcome, OdgmError> {
    let StoredOutcomeRecord {
        mut outcome,
        tag,
        result_number,
        ..
    } = record;
    if let Some(number) = result_number {
        let share = ClassShare {
            class,
            space: OutcomeSpace::of_result(&outcome),
        };
        if let Some(ResultRecord { result, .. }) = get(&result_key(space, share, number))? {
            outcome.result = result;
        }
    }
    Ok(StoredOutcome { outcome, tag })
}

impl RetainedOutcomes for GroupState {
    fn retention(&self) -> Result<RetentionRecord, OdgmError> {
        self.cached.record(
            |records| &mut records.retention,
            (),
            || {
                let key = self.space().retention();
                let retention =
                    get::<RetentionRecord>(&self.db, &key, "the usage of stored outcomes")?;
                Ok(retention.unwrap_or_default())
            },
        )
    }

    fn class_usage(&self, share: ClassShare) -> Result<ClassUsageRecord, OdgmError> {
        self.cached.record(
            |records| &mut records.usage,
            share,
            || {
                let key = self.space().class_usage(share.class, share.space as u8);
                let usage =
                    get::<ClassUsageRecord>(&self.db, &key, "the usage of a class's outcomes")?;
                Ok(usage.unwrap_or_default())
            },
        )
    }

    fn earliest_expiry_ms(&self) -> u64 {
        self.earliest_expiry_ms.load(Ordering::Acquire)
    }

    fn expiring(&self, limit: usize) -> Result<Vec<Expiry>, OdgmError> {
        let space = self.space();
        let mut stored = self
            .db
            .records(scan_through(space.outcome_expiries_prefix()));
        // Not from the beginning: the search would step over everything that was deleted lately.
        stored.seek(space.outcome_expiry(self.earliest_expiry_ms(), 0));
        let mut expiring = Vec::new();
        while let Some((key, value)) = stored.item().filter(|_| expiring.len() < limit) {
            let Some((_, StateKey::OutcomeExpiry { at_ms, number })) = StateKey::parse(key) else {
                return Err(OdgmError::corrupt(
                    "a state key",
                    "not the expiry of an outcome",
                ));
            };
            expiring.push(Expiry {
                at_ms,
                number,
                record: decode(value, "the expiry of an outcome")?,
            });
            stored.next();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        // Only the applying thread adds expiries. One that it adds later lowers this value again.
        let earliest = expiring.first().map_or(u64::MAX, |first| first.at_ms);
        self.earliest_expiry_ms.store(earliest, Ordering::Release);
        Ok(expiring)
    }

    fn oldest_result(
        &self,
        share: ClassShare,
        after: u64,
    ) -> Result<Option<SeparateResult>, OdgmError> {
        let space = self.space();
        let prefix = space.outcome_results_prefix(share.class, share.space as u8);
        let mut stored = self.db.records(scan_through(prefix));
        stored.seek(result_key(space, share, after + 1));
        let Some((key, value)) = stored.item() else {
            stored
                .status()
                .map_err(OdgmError::database("read the state"))?;
            return Ok(None);
        };
        let Some((_, StateKey::OutcomeResult { number, .. })) = StateKey::parse(key) else {
            return Err(OdgmError::corrupt("a state key", "not a stored result"));
        };
        let ResultRecord {
            stored_ms,
            result,
            team,
            is_excess,
        } = decode(value, "a stored result")?;
        let bytes = result.map_or(0, |result| result.encoded_len()) as u64 + RESULT_OVERHEAD_BYTES;
        Ok(Some(SeparateResult {
            number,
            stored_ms,
            bytes,
            team,
            is_excess,
        }))
    }
}

#[cfg(test)]
#[path = "stored_outcomes_tests.rs"]
mod tests;
