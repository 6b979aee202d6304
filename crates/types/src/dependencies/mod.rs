//! What a run of a live method has read, as the commits that can change its result.
//!
//! A host derives dependencies from the reads of a run, and a gateway from each event. A run is
//! outdated if the two have one in common, or if the event falls into one of its ranges. Both sides
//! may name too many, but never too few.

mod commits;
mod queries;
mod ranges;
mod set;
mod terms;
#[cfg(test)]
mod tests;

pub use queries::{QueryRead, first_of_order};
pub use set::Dependencies;
pub use terms::lost_hashes;
