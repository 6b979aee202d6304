//! The SDK for classes in Rust: typed fields, maps and lists, [calls of other classes](class!),
//! queries, messages, timers, events, [tasks](task), [workflows](workflow), configuration and [HTTP
//! requests](http).
//!
//! `wit_bindgen::generate!` turns the methods of a class into a trait. This crate provides what
//! their code uses:
//!
//! ```ignore
//! const COUNT: Field<u64> = Field::new("count");
//!
//! impl Guest for Component {
//!     fn increment(by: u64) -> u64 {
//!         let count = COUNT.get() + by;
//!         COUNT.set(&count);
//!         count
//!     }
//! }
//! ```
//!
//! Values are stored as JSON. One that would not come back as it is, such as NaN, ends the call.
//! With [`state!`], deployments check that new code can read what is stored. With
//! [`authorize!`], a class admits end users.
//!
//! **Unit tests** run without a server. Fields are in the memory of the test's thread, so each test
//! has an empty object of its own. Messages, timers, events, tasks and signals have no effect.
//! Calls of other objects panic, and so do workflows, HTTP requests and the functions of
//! [`context`].
//!
//! **Tests with a server** call the deployed class: see `testing`, which does not exist in
//! components.

mod bindings {
    wit_bindgen::generate!({ path: "wit", world: "imports", generate_all });
}

mod access;
#[doc(hidden)]
pub mod authorization;
mod bytes;
mod class;
mod config;
pub mod context;
mod event;
mod field;
mod field_list;
mod field_map;
pub mod http;
mod json;
mod object;
mod query;
pub mod socket;
#[doc(hidden)]
pub mod state;
mod storage;
pub mod task;
#[cfg(not(target_family = "wasm"))]
pub mod testing;
pub mod workflow;

pub use authorization::{Access, MethodName};
pub use bytes::Bytes;
pub use class::{
    Class, Functions, Message, Target, Timer, functions, message, remote, timer, wit_name,
};
pub use config::config;
pub use context::User;
pub use event::emit;
pub use field::Field;
pub use field_list::FieldList;
pub use field_map::FieldMap;
pub use object::{
    CallError, Delivery, Due, Object, OrPropagate, Reply, cancel_timer, delete_object,
    erase_object, set_timer,
};
pub use query::{Condition, FoundObject, Page, Query};
/// Any JSON value.
pub use serde_json::Value as Json;

/// False in a unit test, where the interfaces of `oprc:odgm` do not exist.
const IS_COMPONENT: bool = cfg!(target_family = "wasm");

/// Panics with `advice` in a unit test, which has no host to call.
#[track_caller]
#[allow(
    clippy::assertions_on_constants,
    reason = "the caller must still compile for unit tests"
)]
fn require_component(advice: std::fmt::Arguments<'_>) {
    assert!(IS_COMPONENT, "{advice}");
}

/// Ends the call. Unlike a panic, it names no line of the SDK in its message.
fn abort(message: &str) -> ! {
    if IS_COMPONENT {
        use bindings::oprc::odgm::context::{AbortKind, abort};
        abort(AbortKind::Trap, message, "");
    }
    panic!("{message}")
}
