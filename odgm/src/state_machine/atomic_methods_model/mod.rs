//! A model of hosts that run atomic methods, above the real `apply`.
//!
//! The hosts follow the rules of `docs/internals/atomic-methods.md` and `host/src/atomic`. A test
//! chooses the order of events: which transaction goes on, which host crashes, which message is
//! late. After each event, every account that can be read has the balance that it would have if the
//! committed transfers had run one after the other. So no reader sees one half of a transfer, in
//! whatever order it reads the accounts.
//!
//! Turns that build on commits in flight are not part of the model: an account is locked until the
//! commit is decided.

mod calls;
mod commit;
mod events;
mod interleaving_tests;
mod partition;
mod records;
mod recovery;
mod simulation_tests;
mod transaction;
mod transfers;
mod world;
