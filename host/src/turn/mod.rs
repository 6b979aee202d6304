//! What a turn is given, and the rules that every turn follows. [`crate::executor`] runs it.
//!
//! A turn is a method, or a write of fields, that runs on one object and is committed as a whole or
//! not at all. The [`request`] says what runs, [`object_location`] where, and the [`snapshot`] on
//! which state.
//!
//! [`idempotency`] lets a call take effect once. The [`output_gate`] says what must be certain
//! before anything leaves a turn that is not committed. After a failure, the [`retry_policy`]
//! decides whether the work runs again. The sender of a request gets one of the [`replies`].

pub(crate) mod dry_run;
pub(crate) mod idempotency;
pub(crate) mod lifetime;
pub(crate) mod message_clients;
pub(crate) mod object_location;
pub(crate) mod outcome_shares;
pub(crate) mod output_gate;
pub(crate) mod replies;
pub(crate) mod request;
pub(crate) mod retry_policy;
pub(crate) mod snapshot;
pub(crate) mod span_attributes;
