//! Tasks: functions that run for minutes beside their object, without its state. The manifest lists
//! them in `tasks`.
//!
//! ```
//! use std::io::BufRead as _;
//!
//! use oprc_sdk::http::Request;
//! use oprc_sdk::task::Task;
//!
//! oprc_sdk::class! {
//!     struct Chat {
//!         fn generate(question: &str) -> Result<String, String>;
//!     }
//! }
//!
//! fn ask(question: String) {
//!     Task::new().key("answer").reply("answered").start::<Chat>().generate(&question);
//! }
//!
//! fn generate(question: String) -> Result<String, String> {
//!     let request = Request::post("https://model.example.com").body(question);
//!     let response = request.stream().map_err(|error| error.to_string())?;
//!     let mut answer = String::new();
//!     for line in response.body.lines() {
//!         let line = line.map_err(|error| error.to_string())?;
//!         oprc_sdk::emit("token", &line);
//!         answer += &line;
//!     }
//!     Ok(answer)
//! }
//! # ask("why?".to_owned());
//! ```
//!
//! A task runs at least once: a panic is retried, and its own error is not. The method `answered`
//! gets exactly one reply, in a record whose `value` has the type of the result:
//!
//! ```wit
//! use oprc:odgm/types@0.1.0.{failure};
//! record outcome { key: string, value: option<string>, failure: option<failure> }
//! export answered: func(outcome: outcome);
//! ```

use serde::Serialize;

use crate::IS_COMPONENT;
use crate::bindings::oprc::odgm::tasks;
pub use crate::bindings::oprc::odgm::tasks::Task as Running;
use crate::class::{Class, Target};
use crate::object::to_payload;

/// The options of a task that is not started yet.
#[derive(Debug, Clone, Default)]
#[must_use = "`start` returns the functions that can be started"]
pub struct Task {
    key: Option<String>,
    reply: Option<String>,
}

impl Task {
    /// A task with a unique key, and without a reply.
    pub fn new() -> Self {
        Self::default()
    }

    /// Names the task within this object. Its start cancels an unfinished task with this key.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the method of this object that gets the result, the failure or `cancelled`.
    pub fn reply(mut self, method: impl Into<String>) -> Self {
        self.reply = Some(method.into());
        self
    }

    /// Returns the functions of this object's class `C`. Calling one starts it as the task, if this
    /// method succeeds.
    #[must_use = "call the function that is to run"]
    pub fn start<C: Class>(self) -> C::Methods<Self> {
        C::methods(self)
    }
}

impl Target for Task {
    type Output<R, E> = ();

    fn invoke<R, E>(&self, function: &str, arguments: impl Serialize) {
        let payload = to_payload(function, &arguments);
        if IS_COMPONENT {
            tasks::start(
                function,
                &payload,
                self.key.as_deref(),
                self.reply.as_deref(),
            );
        }
    }
}

/// Cancels this object's task with this key, unless it is finished. Its reply tells which.
pub fn cancel(key: &str) {
    if IS_COMPONENT {
        tasks::cancel(key);
    }
}

/// The task that this code runs in; none in any other call, and in a unit test. Its `id` is the
/// same in all attempts, so idempotency keys can be made from it.
pub fn current() -> Option<Running> {
    IS_COMPONENT.then(tasks::current).flatten()
}
