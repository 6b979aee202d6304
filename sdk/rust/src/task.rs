//! Tasks: functions that run for minutes beside their object, without its state.
//!
//! ```
//! use std::io::BufRead as _;
//!
//! use oprc::http::Request;
//! use oprc::task::Task;
//! use oprc::{Class, Outcome};
//!
//! #[oprc::class]
//! #[derive(Default)]
//! struct Chat {
//!     answer: String,
//! }
//!
//! #[oprc::methods]
//! impl Chat {
//!     pub fn ask(&mut self, question: &str) {
//!         Self::start(Task::new().key("answer").reply(Self::REPLIES.answered)).generate(question);
//!     }
//!
//!     #[task]
//!     fn generate(question: &str) -> Result<String, String> {
//!         let request = Request::post("https://model.example.com").body(question);
//!         let response = request.stream().map_err(|error| error.to_string())?;
//!         let mut answer = String::new();
//!         for line in response.body.lines() {
//!             let line = line.map_err(|error| error.to_string())?;
//!             oprc::emit("token", &line);
//!             answer += &line;
//!         }
//!         Ok(answer)
//!     }
//!
//!     fn answered(&mut self, outcome: Outcome<String>) {
//!         self.answer = outcome.result.unwrap_or_else(|failure| failure.detail);
//!     }
//! }
//! ```
//!
//! A task runs at least once: a panic is retried, and its own error is not. The reply method runs
//! exactly once.

pub use crate::bindings::odgm::tasks::Task as Running;
use crate::calls::{Answer, Callee, Reply, Target};
use crate::failure::abort;
use crate::host::{context, tasks};
use crate::turn;

/// The options of a task, for [`Class::start`](crate::Class::start). `R` is its [`Reply`], if it
/// has one.
#[derive(Default)]
#[must_use = "`Class::start` starts a task"]
pub struct Task<R = ()> {
    key: Option<String>,
    reply: R,
}

impl Task {
    /// A task with a unique key, and without a reply.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the method of this object that gets the result, the failure or `cancelled`.
    pub fn reply<T>(self, mut reply: Reply<T>) -> Task<Reply<T>> {
        let key = self.key.or(reply.key.take());
        Task { key, reply }
    }
}

impl<R> Task<R> {
    /// Names the task within this object. Its start cancels an unfinished task with this key.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    fn start(&self, function: &str, payload: &[u8], reply: Option<&str>) {
        tasks::start(function, payload, self.key.as_deref(), reply);
        turn::note_write();
    }
}

impl<A: Answer> Target<A> for Task {
    type Output = ();

    fn invoke(&self, function: &'static str, payload: Vec<u8>) {
        self.start(function, &payload, None);
    }
}

impl<A: Answer> Target<A> for Task<Reply<A::Value>> {
    type Output = ();

    fn invoke(&self, function: &'static str, payload: Vec<u8>) {
        self.start(function, &payload, Some(self.reply.method));
    }
}

/// Ends the call unless it runs on an object of `C`. The host looks for a task in that class, and
/// could find another one with the same name.
pub(crate) fn check_own_class<C: Callee>() {
    let class = C::deployed_name();
    if context::self_().is_none_or(|own| own.class != class) {
        abort(&format!("only a method of {class} can start its tasks"));
    }
}

/// Cancels this object's task with this key, unless it is finished. Its reply tells which.
pub fn cancel(key: &str) {
    tasks::cancel(key);
}

/// The task that this code runs in; none in any other call. Its `id` is the same in all attempts,
/// so idempotency keys can be made from it.
pub fn current() -> Option<Running> {
    tasks::current()
}
