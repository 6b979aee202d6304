//! The stored outcomes of calls in the state database.

use std::sync::atomic::Ordering;

use prost::Message as _;
use rocksdb::WriteBatch;

use super::apply::RetainedOutcomes;
use super::records::{RetentionRecord, StoredOutcomeRecord};
use crate::error::OdgmError;
use crate::state_machine::{Expiry, StateWrite};
use crate::storage::group_state::{GroupState, decode, get};
use crate::storage::state_db::scan_through;
use crate::storage::state_key::StateKey;

impl GroupState {
    /// Adds a write that concerns stored outcomes to a batch. Ignores other writes.
    pub(crate) fn put_outcome(&self, batch: &mut WriteBatch, write: &StateWrite<'_>) {
        let space = self.space();
        match *write {
            StateWrite::StoreOutcome {
                class,
                object,
                invocation,
                outcome,
                tag,
                stored_ms,
                ref expiry,
            } => {
                let stored = StoredOutcomeRecord {
                    outcome: outcome.clone(),
                    tag,
                    stored_ms,
                };
                batch.put(
                    space.stored_outcome(class, object, invocation),
                    stored.encode_to_vec(),
                );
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
            }
            StateWrite::SetRetention(retention) => {
                batch.put(space.retention(), retention.encode_to_vec());
            }
            _ => {}
        }
    }
}

impl RetainedOutcomes for GroupState {
    fn retention(&self) -> Result<RetentionRecord, OdgmError> {
        self.cached.record(
            |records| &mut records.retention,
            (),
            || {
                let key = self.space().retention();
                let retention =
                    get::<RetentionRecord>(&self.db, &key, "the clock of stored outcomes")?;
                Ok(retention.unwrap_or_default())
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
}

#[cfg(test)]
#[path = "reads_tests.rs"]
mod tests;
