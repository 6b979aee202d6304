//! How long the outcomes of calls are stored: as long as retries of the call can come.
//!
//! Time is the partition's clock: leaders propose timestamps with entries, and the clock never goes back.
//! Each entry deletes only a few outcomes, so that no entry takes long.
//!
//! A stored outcome has two parts:
//! - The **id** says that the call took effect. Without it, a retry would execute the call again, so it is
//!   never deleted before it expires. If there is no room for another id, the commit that needs it is rejected.
//! - A large **result** is stored apart. If there is no room for another one, the oldest results of its class
//!   are dropped. A retry then gets the answer that the call took effect. The result of a
//!   nested call is kept for half an hour.
//!
//! A turn that holds its object must be finished. So it needs room when its hold begins, and stores its outcome in any
//! case. What does not fit then is **excess**: it counts for the class and its team, but leaves the free space to others.
//!
//! [`bounds`] says how many there can be, and why that is enough.

mod bounds;
mod entry_retention;
#[cfg(test)]
pub(super) mod model;
#[cfg(test)]
mod random_load_tests;
mod result_drops;
#[cfg(test)]
mod result_drops_tests;
mod result_place;
mod room_check;
mod stored_outcomes;
#[cfg(test)]
mod team_tests;
#[cfg(test)]
mod tests;

pub(super) use self::entry_retention::OutcomeRetention;
pub(crate) use self::result_place::{RESULT_OVERHEAD_BYTES, ResultPlace, without_result};
pub(crate) use self::room_check::has_room;
pub(crate) use self::stored_outcomes::{Expiry, RetainedOutcomes, SeparateResult};
