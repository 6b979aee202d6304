//! One run of a guest: what it reads and writes, and what it does outside its own object.
//!
//! [`runner`] starts the run. A guest reaches the grid only through [`oprc_wasm::ObjectAccess`],
//! which [`method_access`] implements for methods and [`function_access`] for functions.
//!
//! Every input from outside the object, and every effect that leaves before the commit, passes
//! [`external_access`]: HTTP requests, [`reads`] of other objects, and [`nested_calls`]. A durable
//! turn makes these as [`durable_calls`], and an atomic method as [`atomic_calls`].

mod atomic_calls;
pub(crate) mod call_log;
mod durable_calls;
pub(crate) mod effect_claim;
pub(crate) mod external_access;
pub(crate) mod external_calls;
mod field_scans;
pub(crate) mod function_access;
mod function_calls;
pub(crate) mod live_reads;
mod message_checks;
pub(crate) mod method_access;
mod method_hint;
mod nested_calls;
mod overtaken_queries;
pub(crate) mod purity;
mod questions;
mod reads;
mod rename_checks;
mod renames;
pub(crate) mod runner;
pub(crate) mod standing_effects;
mod value_expiry;
