//! What a turn was given from outside its object, so that it can run again with the same inputs.
//!
//! A turn that calls others may have to be finished after a failure, by another host and hours
//! later. This replay must do the same as the first run. Fields, arguments and code are the same
//! anyway. The [`Journal`] adds the rest: random numbers, clocks, the configuration, the answers of
//! others, HTTP responses, and the order in which these became ready. The replays of a workflow
//! need less: a [`WorkflowEnvironment`].

mod clock_readings;
mod clock_use;
mod clocks;
mod effect_list;
mod event_order;
mod generated_uuids;
mod polls;
mod random_numbers;
mod record;
mod response_journal;
#[cfg(test)]
mod response_journal_tests;
mod response_record;
mod turn_journal;
mod upgrade_inputs;
mod workflow_environment;

pub use self::clock_readings::ClockReadings;
pub use self::clock_use::ClockUse;
pub(crate) use self::clocks::{MonotonicClock, UnrecordedClock, WallClock};
pub use self::effect_list::{EffectList, PendingEffect, without_secrets};
pub use self::generated_uuids::GeneratedUuids;
pub(crate) use self::random_numbers::{RANDOM_BYTES_MAX, random_bytes, seed_random_numbers};
pub use self::record::{Answer, OptionalBytes};
pub(crate) use self::response_journal::{NextRequest, ResponseJournal, ResponseRecorder};
pub(crate) use self::response_record::{BodyComparison, BodyHasher, ResponseRecord};
pub use self::turn_journal::{Asked, Clock, Journal, Question, hash_parts, stored_effects};
pub use self::upgrade_inputs::UpgradeInputs;
pub use self::workflow_environment::WorkflowEnvironment;
pub(crate) use event_order::{Event, EventOrder};
