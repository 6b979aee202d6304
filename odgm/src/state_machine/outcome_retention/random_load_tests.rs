//! Under random loads, the id of a call is stored as long as retries can come.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use oprc_types::access::Team;
use proptest::prelude::*;
use proptest::test_runner::TestCaseError;

use super::RESULT_OVERHEAD_BYTES;
use super::bounds::{NESTED_RESULT_MS_MIN, is_half_full};
use super::tests::{HOUR, MINUTE, call, small};
use crate::commit::{CommitOutcome, CommitReply};
use crate::state_machine::test_model::Model;
use crate::storage::records::{ClassShare, CommitBatch, CommitRecord, OutcomeSpace, SpaceUsage};

/// One entry of a random load.
#[derive(Debug, Clone)]
struct Entry {
    pause_ms: u64,
    calls: Vec<CommitRecord>,
}

fn any_entry() -> impl Strategy<Value = Entry> {
    let retention = prop_oneof![1..MINUTE, HOUR..3 * HOUR];
    let parts = (
        1..4_u64,
        0..60_u32,
        retention,
        0..1_500_usize,
        any::<bool>(),
        prop_oneof![Just(0), Just(u64::MAX - 1), Just(u64::MAX)],
    );
    let any_call = parts.prop_map(|(class, id, retention_ms, bytes, is_nested, team)| {
        let mut call = call(class, &id.to_string(), retention_ms, bytes);
        call.outcome.as_mut().unwrap().is_nested = is_nested;
        call.team = team;
        call
    });
    let pause = prop_oneof![3 => 0..1_000_u64, 1 => 0..HOUR];
    (pause, proptest::collection::vec(any_call, 0..8))
        .prop_map(|(pause_ms, calls)| Entry { pause_ms, calls })
}

/// A call that took effect.
struct Known {
    at_ms: u64,
    outcome: CommitOutcome,
}

impl Known {
    fn is_retried_at(&self, now_ms: u64) -> bool {
        now_ms < self.at_ms + self.outcome.retention_ms
    }
}

/// By class and id.
type KnownCalls = BTreeMap<(u64, String), Known>;

/// A call takes effect once, and is rejected only without room.
fn check_replies(
    model: &Model,
    entry: &Entry,
    replies: &[CommitReply],
    known: &mut KnownCalls,
) -> Result<(), TestCaseError> {
    let now_ms = model.calls.retention.now_ms;
    for (call, reply) in entry.calls.iter().zip(replies) {
        let key = (call.class, call.invocation.clone());
        let outcome = call.outcome.clone().unwrap();
        let may_retry = known
            .get(&key)
            .is_some_and(|call| call.is_retried_at(now_ms));
        match reply {
            CommitReply::Committed(_) => {
                prop_assert!(!may_retry, "{:?} took effect twice", key);
                known.insert(
                    key,
                    Known {
                        at_ms: now_ms,
                        outcome,
                    },
                );
            }
            CommitReply::Duplicate(_) => prop_assert!(known.contains_key(&key)),
            CommitReply::Rejected(_) => {
                prop_assert!(!may_retry, "{:?} is forgotten", key);
                let is_used = |space| {
                    let new = SpaceUsage {
                        count: 1,
                        bytes: 1_600,
                    };
                    let total = model.calls.retention.spaces.of(space).plus(new);
                    is_half_full(&total, model.calls.bounds.of(space))
                };
                // A later duplicate in the entry drops results without storing one.
                let may_be_freed = replies
                    .iter()
                    .any(|reply| matches!(reply, CommitReply::Duplicate(_)));
                let is_full = is_used(OutcomeSpace::of_id(outcome.retention_ms))
                    || (outcome.is_nested
                        && (may_be_freed || is_used(OutcomeSpace::NestedResults)));
                prop_assert!(
                    is_full,
                    "rejected with room left: {:?}",
                    model.calls.retention
                );
            }
        }
    }
    Ok(())
}

/// The counted space is what is stored, and within its bounds.
fn check_usage(model: &Model) -> Result<(), TestCaseError> {
    let calls = &model.calls;
    let mut classes: BTreeMap<ClassShare, SpaceUsage> = BTreeMap::new();
    let mut add = |share: ClassShare, team, count, bytes| {
        for share in share.with_team(team) {
            let usage = classes.entry(share).or_default();
            *usage = usage.plus(SpaceUsage { count, bytes });
        }
    };
    for record in calls.expiries.values() {
        add(record.id_share().unwrap(), record.team, 1, record.bytes);
        if let Some(share) = record.result_share() {
            add(share, record.team, 1, 0);
        }
    }
    for ((share, _), stored) in &calls.results {
        let bytes = stored.result.encoded_len() as u64 + RESULT_OVERHEAD_BYTES;
        add(*share, stored.team, 0, bytes);
    }
    let counted: BTreeMap<_, _> = calls
        .classes
        .iter()
        .map(|(share, record)| (*share, record.usage))
        .collect();
    prop_assert_eq!(&classes, &counted);
    classes.retain(|share, _| Team::from_number(share.class).is_none());
    for share in classes.keys() {
        let same_space = classes
            .iter()
            .filter(|(other, _)| other.space == share.space);
        let total = same_space.fold(SpaceUsage::default(), |total, (_, usage)| {
            total.plus(*usage)
        });
        prop_assert_eq!(&total, calls.retention.spaces.of(share.space));
        let max = calls.bounds.of(share.space);
        prop_assert!(
            total.count <= max.count && total.bytes <= max.bytes,
            "{:?}: {:?}",
            share,
            total
        );
    }
    Ok(())
}

/// Each call that may be retried has its outcome, and a caller that may run again gets the same result.
fn check_outcomes(model: &Model, known: &KnownCalls) -> Result<(), TestCaseError> {
    let now_ms = model.calls.retention.now_ms;
    for ((class, id), call) in known.iter().filter(|(_, call)| call.is_retried_at(now_ms)) {
        let stored = model.calls.outcome(*class, "o", id);
        prop_assert!(stored.is_some(), "{}/{} is forgotten", class, id);
        let is_same = stored.unwrap().outcome.result == call.outcome.result;
        let may_be_dropped = !call.outcome.is_nested || call.at_ms + NESTED_RESULT_MS_MIN <= now_ms;
        prop_assert!(
            is_same || may_be_dropped,
            "{}/{} lost its result",
            class,
            id
        );
    }
    Ok(())
}

proptest! {
    #[test]
    fn id_is_never_lost_while_retries_can_come(entries in proptest::collection::vec(any_entry(), 0..60)) {
        let mut model = small(20, 8_000, 6_000);
        let mut known = KnownCalls::new();
        let mut clock_ms = 0;
        for (index, entry) in (1..).zip(&entries) {
            clock_ms += entry.pause_ms;
            let batch = CommitBatch {
                commits: entry.calls.clone(),
                now_ms: clock_ms,
            };
            let replies = model.apply_batch(&batch, index);
            check_replies(&model, entry, &replies, &mut known)?;
            check_usage(&model)?;
            check_outcomes(&model, &known)?;
        }
    }
}
