//! Who leads a group, and for how long: elections, the lease, the contact to a majority, and the
//! hibernation of idle groups.

mod bounded_staleness;
mod confirmation_rounds;
mod elections;
mod hibernation;
pub(crate) mod leader_lease;
mod leader_watch;
mod quorum_contact;
mod running_calls;

pub(crate) use self::bounded_staleness::Staleness;
pub(crate) use self::confirmation_rounds::ConfirmationRounds;
pub(crate) use self::elections::{Campaign, Elections, is_sole_voter};
pub use self::hibernation::AwakeGuard;
pub(crate) use self::hibernation::Hibernation;
pub(crate) use self::leader_watch::{LeaderStatus, LeaderWatch, role_changes};
pub(crate) use self::quorum_contact::{QuorumContact, VoterRole};
pub use self::running_calls::{AwaitedCall, Handover};
pub(crate) use self::running_calls::{ClosedGroup, RunningCalls};
