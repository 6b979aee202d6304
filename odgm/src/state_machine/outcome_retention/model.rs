//! A partition's stored outcomes in maps, for tests.

#![allow(clippy::unwrap_used)]

use std::cell::Cell;
use std::collections::BTreeMap;

use super::bounds::OUTCOME_BOUNDS;
use super::{
    Expiry, RESULT_OVERHEAD_BYTES, ResultPlace, RetainedOutcomes, SeparateResult, without_result,
};
use crate::commit::{StoredOutcome, StoredResult};
use crate::error::OdgmError;
use crate::state_machine::state_write::StateWrite;
use crate::storage::records::{
    ClassShare, ClassUsageRecord, ExpiryRecord, OutcomeSpace, OutcomeSpaces, RetentionRecord,
};

thread_local! {
    /// Counts the searches for the oldest result of a class.
    pub(super) static RESULT_SEARCHES: Cell<usize> = const { Cell::new(0) };
}

/// The stored outcomes of a partition.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::state_machine) struct StoredCalls {
    pub(in crate::state_machine) outcomes: BTreeMap<(u64, String, String), ModelOutcome>,
    pub(in crate::state_machine) expiries: BTreeMap<(u64, u64), ExpiryRecord>,
    pub(in crate::state_machine) results: BTreeMap<(ClassShare, u64), ModelResult>,
    pub(in crate::state_machine) classes: BTreeMap<ClassShare, ClassUsageRecord>,
    pub(in crate::state_machine) retention: RetentionRecord,
    pub(in crate::state_machine) bounds: OutcomeSpaces,
}

/// A result that is stored apart.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::state_machine) struct ModelResult {
    pub(in crate::state_machine) stored_ms: u64,
    pub(in crate::state_machine) result: StoredResult,
    pub(in crate::state_machine) team: u64,
    pub(in crate::state_machine) is_excess: bool,
}

/// An outcome, without its result if that is stored apart.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::state_machine) struct ModelOutcome {
    stored: StoredOutcome,
    result_number: Option<u64>,
}

impl Default for StoredCalls {
    fn default() -> Self {
        Self {
            outcomes: BTreeMap::new(),
            expiries: BTreeMap::new(),
            results: BTreeMap::new(),
            classes: BTreeMap::new(),
            retention: RetentionRecord::default(),
            bounds: OUTCOME_BOUNDS,
        }
    }
}

impl StoredCalls {
    /// The outcome that a retry gets.
    pub(in crate::state_machine) fn outcome(
        &self,
        class: u64,
        object: &str,
        invocation: &str,
    ) -> Option<StoredOutcome> {
        let key = (class, object.to_owned(), invocation.to_owned());
        let ModelOutcome {
            mut stored,
            result_number,
        } = self.outcomes.get(&key)?.clone();
        let share = ClassShare {
            class,
            space: OutcomeSpace::of_result(&stored.outcome),
        };
        if let Some(apart) = result_number.and_then(|number| self.results.get(&(share, number))) {
            stored.outcome.result = Some(apart.result.clone());
        }
        Some(stored)
    }

    /// Stores a write that concerns outcomes, and ignores others.
    pub(in crate::state_machine) fn store(&mut self, write: StateWrite<'_>) {
        match write {
            StateWrite::StoreOutcome {
                class,
                object,
                invocation,
                outcome,
                place,
                tag,
                expiry,
                ..
            } => {
                let key = (class, object.to_owned(), invocation.to_owned());
                let result_number = (place == ResultPlace::Apart).then_some(expiry.number);
                let kept = match place {
                    ResultPlace::WithOutcome => outcome.clone(),
                    ResultPlace::Apart | ResultPlace::Dropped => without_result(outcome),
                };
                if let Some(number) = result_number {
                    let share = ClassShare {
                        class,
                        space: OutcomeSpace::of_result(outcome),
                    };
                    let stored_ms = expiry.at_ms - outcome.retention_ms;
                    let result = outcome.result.clone().unwrap();
                    let team = expiry.record.team;
                    self.results.insert(
                        (share, number),
                        ModelResult {
                            stored_ms,
                            result,
                            team,
                            is_excess: expiry.record.is_result_excess,
                        },
                    );
                }
                let stored = StoredOutcome { outcome: kept, tag };
                assert!(
                    self.outcomes
                        .insert(
                            key,
                            ModelOutcome {
                                stored,
                                result_number
                            }
                        )
                        .is_none()
                );
                self.expiries
                    .insert((expiry.at_ms, expiry.number), expiry.record);
            }
            StateWrite::DeleteOutcome(Expiry {
                at_ms,
                number,
                record,
            }) => {
                if let Some(share) = record.result_share() {
                    self.results.remove(&(share, number)); // it may have been dropped
                }
                self.outcomes
                    .remove(&(record.class, record.object, record.invocation))
                    .unwrap();
                self.expiries.remove(&(at_ms, number)).unwrap();
            }
            StateWrite::DropResult { share, number } => {
                self.results.remove(&(share, number)).unwrap();
            }
            StateWrite::SetClassUsage { share, record } if record.usage.count == 0 => {
                self.classes.remove(&share);
            }
            StateWrite::SetClassUsage { share, record } => {
                self.classes.insert(share, record);
            }
            StateWrite::SetRetention(retention) => self.retention = retention,
            _ => {}
        }
    }
}

impl RetainedOutcomes for StoredCalls {
    fn retention(&self) -> Result<RetentionRecord, OdgmError> {
        Ok(self.retention)
    }

    fn class_usage(&self, share: ClassShare) -> Result<ClassUsageRecord, OdgmError> {
        Ok(self.classes.get(&share).copied().unwrap_or_default())
    }

    fn earliest_expiry_ms(&self) -> u64 {
        self.expiries
            .keys()
            .next()
            .map_or(u64::MAX, |(at_ms, _)| *at_ms)
    }

    fn expiring(&self, limit: usize) -> Result<Vec<Expiry>, OdgmError> {
        let expiry = |((at_ms, number), record): (&(u64, u64), &ExpiryRecord)| Expiry {
            at_ms: *at_ms,
            number: *number,
            record: record.clone(),
        };
        Ok(self.expiries.iter().take(limit).map(expiry).collect())
    }

    fn oldest_result(
        &self,
        share: ClassShare,
        after: u64,
    ) -> Result<Option<SeparateResult>, OdgmError> {
        RESULT_SEARCHES.set(RESULT_SEARCHES.get() + 1);
        let next = self
            .results
            .range((share, after + 1)..=(share, u64::MAX))
            .next();
        let result = |((_, number), stored): (&(ClassShare, u64), &ModelResult)| SeparateResult {
            number: *number,
            stored_ms: stored.stored_ms,
            bytes: stored.result.encoded_len() as u64 + RESULT_OVERHEAD_BYTES,
            team: stored.team,
            is_excess: stored.is_excess,
        };
        Ok(next.map(result))
    }

    fn bounds(&self) -> OutcomeSpaces {
        self.bounds
    }
}
