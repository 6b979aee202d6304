//! Atomic methods: everything that such a method calls commits with it, or not at all.
//!
//! The objects that the method calls, directly or through others, stay locked until its transaction ends. Their changes
//! are buffered, like its own. The objects of each partition are a *branch*. The method's own log entry commits the
//! branches whose partitions use its log. Any other branch commits in two phases:
//!
//! 1. [`prepare_phase`]: one entry holds the branch's objects ([`super::hold`]) and stores their changes.
//! 2. The method's own commit is the decision. [`coordinator`] adds a record to it that lists the branches.
//! 3. [`commit_phase`]: the branches commit, and then the record is deleted.
//!
//! A branch that hears nothing asks the coordinator's partition ([`recovery`]). No record there means that the
//! transaction has not committed, and [`running_transactions`] makes sure that it never will (presumed abort, Mohan and Lindsay 1983).

pub(crate) mod branch_watch;
pub(super) mod branches;
pub(crate) mod commit_phase;
pub(crate) mod coordinator;
mod end_holds;
pub(crate) mod grid_drain;
pub(super) mod locked_object;
pub(crate) mod participant;
pub(crate) mod prepare_phase;
mod problems;
pub(crate) mod recovery;
mod rollback;
pub(super) mod running_transactions;
pub(crate) mod transaction_scope;
pub(crate) mod undecided_reads;
