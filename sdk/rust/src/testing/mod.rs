//! Tests of classes, without and with a server.
//!
//! **A unit test** calls the classes of its crate as other code does. Each test has its own
//! objects, in memory. As on a server, a call that fails stores nothing, and `authorize` decides
//! for users. Messages and timers run when the test [advances](advance) the clock.
//!
//! ```
//! use std::time::Duration;
//!
//! use oprc::{Class, testing};
//!
//! #[oprc::class]
//! #[derive(Default)]
//! struct Lamp {
//!     is_on: bool,
//! }
//!
//! #[oprc::methods]
//! impl Lamp {
//!     pub fn switch(&mut self, is_on: bool) {
//!         self.is_on = is_on;
//!         if is_on {
//!             Self::timer("off", Duration::from_mins(3)).switch(false);
//!         }
//!     }
//! }
//!
//! Lamp::at("hall").switch(true);
//! testing::advance(Duration::from_mins(3));
//! assert!(testing::with_state("hall", |lamp: &mut Lamp| !lamp.is_on));
//! ```
//!
//! Queries and unique indexes work as on a server, with the indexes of the `oprc.toml` next to
//! `Cargo.toml`. They need the program `oprc` in the `PATH`, or in `OPRC_BINARY`. A query that
//! lacks an index fails the test, with the index to declare.
//!
//! A unit test panics at what it cannot imitate: outgoing HTTP requests, classes of other projects,
//! and running a task, a workflow or a reply. It takes only the indexes from the manifest, so it
//! has no triggers, schedules or limits of calls.
//!
//! **A test with a [`TestServer`]** runs the built component with its manifest:
//!
//! ```no_run
//! # #[oprc::interface] trait Lamp { fn switch(&mut self, is_on: bool); }
//! use oprc::testing::{TestServer, unique_id};
//!
//! let server = TestServer::shared();
//! server.at::<Lamp>(unique_id()).switch(true);
//! server.restart();
//! ```

mod client;
mod server;
mod wire;

use std::time::{Duration, SystemTime};

pub use self::client::{Event, TestClient, TestWorkflow};
pub use self::server::TestServer;
pub use self::wire::unique_id;
use crate::bindings::odgm::types::Identity;
use crate::calls::Callee;
use crate::http::{Request, Response, Serve, ServerRequest, TestRequest};
use crate::memory;
use crate::state::{self, State};
use crate::user::User;

/// In a unit test: makes the following calls those of a signed-in user, who reaches only public
/// methods, and only if `authorize` agrees. `user` is an id such as `"ann"`, or a [`User`] with
/// claims.
pub fn set_user(user: impl Into<User>) {
    let User { id, claims } = user.into();
    let claims = claims.to_string();
    memory::with(|world| world.user = Some(Identity { id, claims }));
}

/// In a unit test: makes the following calls those of an operator again, which have no user.
pub fn clear_user() {
    memory::with(|world| (world.user, world.is_visitor) = (None, false));
}

/// In a unit test: makes the following calls those of a visitor, who has no token and reaches only
/// what is `#[public(visitors)]`.
pub fn set_visitor() {
    memory::with(|world| (world.user, world.is_visitor) = (None, true));
}

/// In a unit test: sets the clock, which [`context::now`](crate::context::now) reads. It runs
/// nothing.
pub fn set_time(time: SystemTime) {
    memory::with(|world| world.time = Some(time));
}

/// In a unit test: advances the clock, and runs each message and timer at its time. With
/// `Duration::ZERO`, it runs those that are due now.
///
/// # Panics
/// If one of them fails, or a task or workflow would run.
pub fn advance(time: Duration) {
    memory::advance(time);
}

/// In a unit test: sets what [`config`](crate::config) returns for a name.
pub fn set_config(name: &str, value: Option<&str>) {
    let value = value.map(str::to_owned);
    memory::with(|world| world.config.insert(name.to_owned(), value));
}

/// In a unit test: runs `body` like a method of the object with this id, to look at its fields or
/// to prepare them.
pub fn with_state<C: State + Callee, T>(id: &str, body: impl FnOnce(&mut C) -> T) -> T {
    memory::run_on_object(C::NAME, id, || state::change(body))
}

/// In a unit test: runs the HTTP handler of a class, and returns its response. The URL of the
/// request is the path below that of the handler, such as `/polls/lunch?open=1`.
///
/// The handler's caller is the one that [`set_user`] or [`set_visitor`] has set. All paths are
/// open, whatever the manifest says.
///
/// # Panics
/// If the URL is not a path, or the handler fails.
#[track_caller]
pub fn fetch<C: Callee + Serve>(request: Request) -> Response {
    let request = ServerRequest::of_test(TestRequest::new(request));
    memory::run_handler(C::NAME, || C::handle_http(request).complete())
}
