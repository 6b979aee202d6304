//! The SDK for classes in Rust. A struct is the class: its fields are the state of each object, and
//! its `pub fn`s are the methods.
//!
//! ```
//! use oprc::{Class, FieldList};
//!
//! #[oprc::class]
//! #[derive(Default)]
//! pub struct Account {
//!     balance: u64,
//!     history: FieldList<String>,
//! }
//!
//! #[oprc::methods]
//! impl Account {
//!     /// Returns the new balance.
//!     pub fn deposit(&mut self, amount: u64) -> u64 {
//!         self.balance += amount;
//!         self.balance
//!     }
//!
//!     pub fn balance(&self) -> u64 {
//!         self.balance
//!     }
//!
//!     #[atomic]
//!     pub fn transfer(&mut self, to: &str, amount: u64) -> Result<(), String> {
//!         self.balance = self.balance.checked_sub(amount).ok_or("too little money")?;
//!         self.history.push_back(format!("{amount} to {to}"));
//!         Account::at(to).deposit(amount);
//!         Ok(())
//!     }
//! }
//!
//! // in a unit test, the objects are in memory
//! Account::at("ann").deposit(5);
//! assert!(Account::at("ann").transfer("bob", 6).is_err());
//! assert_eq!(Account::at("ann").transfer("bob", 2), Ok(()));
//! assert_eq!(Account::at("bob").balance(), 2);
//! ```
//!
//! | to | see |
//! | --- | --- |
//! | store state | [`macro@class`], [`FieldMap`], [`FieldList`], [`Lazy`] |
//! | write methods, and admit end users | [`methods`] |
//! | call objects, send messages, set timers | [`Class`], [`interface`] |
//! | find, join and aggregate objects | [`Query`], [`macro@Row`], [`Object`] |
//! | run for minutes, or wait for days | [`task`], [`workflow`] |
//! | send and serve HTTP, use WebSockets | [`http`], [`socket`] |
//! | test a class | `testing`, which does not exist in components |

// The macros name this crate, also in its own tests.
extern crate self as oprc;

mod access;
mod bindings;
mod bytes;
mod calls;
mod class;
mod config;
pub mod context;
mod duration;
mod event;
#[cfg(target_family = "wasm")]
mod exports;
mod failure;
mod fingerprint;
mod foreign;
mod host;
pub mod http;
mod json;
#[cfg(not(target_family = "wasm"))]
mod memory;
mod query;
mod registry;
mod schema;
pub mod socket;
mod state;
pub mod task;
#[cfg(not(target_family = "wasm"))]
pub mod testing;
mod traits;
mod transient;
mod trigger;
mod turn;
mod user;
mod value;
pub mod workflow;

pub use bytes::Bytes;
pub use calls::{Address, CallError, Due, Failure, Outcome, Reply, cancel_timer};
pub use class::Class;
pub use config::config;
pub use context::ObjectRef;
pub use event::emit;
pub use oprc_sdk_macros::{Row, class, interface, methods, transient};
pub use query::{
    Aggregate, Aggregates, Condition, Elements, Field, Found, GroupKey, GroupOrder, Groups,
    IndexCondition, Object, Ordered, Page, Predicate, Query, Row, Rows, Summable,
};
/// Any JSON value.
pub use serde_json::Value as Json;
pub use serde_json::json;
pub use state::{
    Entry, FieldList, FieldMap, Lazy, StoredState, delete_object, erase_object, with_changes,
};
pub use transient::Transient;
pub use trigger::{Action, Change};
pub use user::User;
pub use value::Value;

/// What the code of the macros uses. It is not part of the API.
#[doc(hidden)]
pub mod __private {
    pub use inventory;

    pub use crate::calls::{
        Answer, Arguments, Callee, Classify, IsHelper, NotResult, Payload, Probe, StartsWorkflows,
        Target, encode, reply,
    };
    pub use crate::http::{HandlerRequest, HandlerResponse, Serve, block_on, handler};
    pub use crate::query::{Included, Selection, Source};
    pub use crate::registry::{ClassEntry, InterfaceEntry, Kind, MethodEntry, Public};
    pub use crate::schema::{MethodSchema, Note, Notes, state_schema};
    pub use crate::state::{State, Stored, authorize, erase, lend, read, upgrade, write};
    pub use crate::traits::{Comparer, Equalities, Lacks, Traits};
    pub use crate::turn::{assigned, running_class};
    pub use crate::workflow::{WorkflowResult, run_workflow};
}
