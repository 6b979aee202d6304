//! Atomic methods: everything that such a method calls commits with it, or not at all.
//!
//! The objects that the method calls, directly or through others, stay locked until its transaction
//! ends. Their changes are buffered, like its own. The objects of each partition are a [`branch`],
//! which its leader keeps:
//!
//! | State | Event | Next state |
//! | --- | --- | --- |
//! | none, `Open` | a call runs ([`crate::executor::participant`]) | `Open`: its changes are in memory only |
//! | `Open` | the method commits, and its partition uses the same group ([`coordinator`]) | `Ended`, by the method's own log entry |
//! | `Open` | the method commits in another group ([`two_phase::prepare`]) | `Prepared`: one entry stores its changes in object locks |
//! | `Open` | rollback, timeout, or loss of the coordinator | `Ended`, without an effect |
//! | `Prepared` | the decision arrives ([`two_phase::finish_branch`]) | `Ended`: one entry applies or drops its changes |
//! | `Prepared` | timeout, or loss of either host | `Ended` in memory; the stored locks stay until [`recovery`] has the decision |
//!
//! The method's own commit is the decision. It includes a record of the prepared branches, which is
//! deleted when all have committed. A branch that hears nothing asks the coordinator's partition.
//! If that has no record and does not run the method any longer, the transaction has rolled back
//! (presumed abort, Mohan and Lindsay 1983).
//!
//! Queries take no locks. They see the transaction's [`own_writes`], and [`validation`] checks
//! before the commit that their results still hold.

pub(crate) mod branch;
mod coordinator;
pub(crate) mod grid_drain;
mod own_writes;
pub(crate) mod recovery;
pub(crate) mod transaction_scope;
pub(crate) mod two_phase;
pub(crate) mod unique_keys;
pub(crate) mod validation;
