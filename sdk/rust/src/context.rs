//! Information about the current call.

use std::time::{Duration, SystemTime};

pub use crate::bindings::odgm::types::ObjectRef;
use crate::host::{context as host, fields};
use crate::user::User;

/// Returns the object that this method runs on; none in a function.
pub fn object() -> Option<ObjectRef> {
    host::self_()
}

/// Returns the id of the object that this method runs on.
///
/// # Panics
/// In a function, which runs without an object.
#[track_caller]
pub fn id() -> String {
    object().expect("a function has no object, and so no id").id
}

/// Returns whether the object that this method runs on has stored fields. The method's own changes
/// do not count, because they are stored when it returns. So it is false in the method that creates
/// the object, and also in a function.
pub fn exists() -> bool {
    object().is_some() && !fields::scan("", "", None, false, 1).items.is_empty()
}

/// Whether this call came from an authenticated client. False does not mean that it is trusted:
/// a timer, for example, has no user.
pub fn has_user() -> bool {
    host::user().is_some()
}

/// Returns the client that this call came from.
///
/// # Panics
/// If there is none, as in a timer or without a token. [`has_user`] tells that.
#[track_caller]
pub fn user() -> User {
    let advice = if cfg!(target_family = "wasm") {
        "this call has no user: send a token, such as `dev.ann` under `oprc dev`; where visitors \
         call, check `has_user`; to a timer, message or task, pass the user's id as an argument"
    } else {
        "this call has no user: a unit test sets one with `oprc::testing::set_user`; to a timer or \
         message, pass the user's id as an argument"
    };
    host::user().expect(advice).into()
}

/// Returns the time. On a server that is `SystemTime::now()`, but a unit test can set only this.
pub fn now() -> SystemTime {
    #[cfg(not(target_family = "wasm"))]
    return crate::memory::now();
    #[cfg(target_family = "wasm")]
    SystemTime::now()
}

/// Returns the class whose code made this call or sent this message; none if a client made it.
pub fn calling_class() -> Option<String> {
    host::calling_class()
}

/// Returns the id of this call. It is the same in each retry, and in all logs.
pub fn invocation_id() -> String {
    host::invocation_id()
}

/// Returns the request headers that the gateway passes on, with names in lower case.
pub fn headers() -> Vec<(String, String)> {
    host::headers()
}

/// Returns the number of commits that the object had before this call; 0 if it does not exist.
pub fn version() -> u64 {
    host::version()
}

/// Returns the time that is left for this call.
pub fn time_left() -> Duration {
    Duration::from_millis(host::deadline())
}
