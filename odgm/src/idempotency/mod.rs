//! Stored outcomes, with which a repeated call takes effect once.
//!
//! A commit stores the outcome of its call, together with the time at which it expires.
//! Nothing deletes it: it is absent once the partition's clock has passed this time, and a
//! compaction drops it later (`storage/expiry.rs`). The clock is replicated. Leaders propose their
//! time with each entry, and the clock follows it in steps of a second.
//!
//! Most outcomes are small, and serve only the retries of a gateway. Those of one entry share a
//! record, a *pack*, which an index in memory finds (`storage/group/pack_index.rs`). Each other
//! outcome has a record of its own.
//!
//! Large and long-lived outcomes count for the limits of their class. Those that expire at about
//! the same time share a *bucket* with their sum, which is subtracted when the clock reaches its
//! end.
//!
//! The erasure of an object stores one more outcome, under a reserved id, which outlasts all
//! earlier ones. Readers get those without their results.
//!
//! `apply` decides, and `stored` and `packs` read and write the database.

mod apply;
#[cfg(test)]
mod apply_tests;
mod packs;
mod stored;
#[cfg(test)]
pub(crate) mod stored_tests;

#[cfg(test)]
pub(crate) use self::apply::Bucket;
pub(crate) use self::apply::CLOCK_STEP_MS;
pub(crate) use self::apply::{
    OutcomeWrite, RetainedOutcomes, erase_outcomes, expire_outcomes, is_under_client_key,
    outcome_usage, store_outcome,
};
pub use self::stored::ListedOutcome;
pub(crate) use self::stored::outcome_page;
pub(crate) use self::stored::{put_outcomes, read_outcome, read_outcome_for_replay};
