//! Durable turns: a turn that calls others locks its object, so that it can be finished after any
//! failure.
//!
//! What a turn calls takes effect at once, but its own writes only when it commits. Without a lock,
//! a turn that is lost in between leaves nothing at its own object: other turns run first, and a
//! retry may take another branch although its earlier calls stand.
//!
//! A commit with [`LockChange::Begin`] locks the object before the first effect leaves the turn.
//! From then on `apply` rejects every other commit to the object, until the turn's own commit ends
//! the lock. The partition's next leader runs a durable turn again with the same inputs: the stored
//! ones, and the object, which cannot change meanwhile. The host decides what the inputs are
//! (`host/src/durable`); here they are bytes.
//!
//! `apply` has the fence and the changes of locks, and `stored` reads and writes the database.
//! `storage/group/lock_index.rs` keeps in memory what each commit asks, and the host calls
//! `partition/locks.rs`.

mod apply;
#[cfg(test)]
mod apply_tests;
#[cfg(test)]
mod interleaving_tests;
#[cfg(test)]
mod model;
mod object_locks;
#[cfg(test)]
mod simulation_tests;
mod stored;

pub(crate) use self::apply::{LockWrite, apply_lock, check_lock};
pub(crate) use self::object_locks::ObjectLocks;
pub use self::stored::LockedObject;
pub(crate) use self::stored::lock_page;
pub(crate) use self::stored::put_lock;
