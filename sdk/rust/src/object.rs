//! Calls, messages and timers.

use std::fmt;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bindings::oprc::odgm::messages::{self, Options};
use crate::bindings::oprc::odgm::objects;
use crate::bindings::oprc::odgm::types::ObjectRef;
use crate::{IS_COMPONENT, Json, abort, context, require_component, storage};

/// An object, by its class and id.
#[derive(Debug, Clone)]
pub struct Object(pub(crate) ObjectRef);

/// When a message is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// Immediately.
    Now,
    /// After this time.
    After(Duration),
    /// At this time. A time in the past means now.
    At(SystemTime),
}

/// Asks for exactly one reply to a message, which has the form of that of a [task](crate::task).
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Reply {
    method: String,
    key: Option<String>,
}

impl Reply {
    /// This method of the sender gets the result or the failure.
    pub fn to(method: impl Into<String>) -> Self {
        Self {
            method: method.into(),
            key: None,
        }
    }

    /// Sets the key that the reply carries. The default is the name of the called method.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }
}

/// How a message is sent. A [`Due`] and a [`Reply`] convert to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Delivery {
    /// At a time, without a reply.
    Due(Due),
    /// At once, with a reply.
    Reply(Reply),
}

impl From<Due> for Delivery {
    fn from(due: Due) -> Self {
        Self::Due(due)
    }
}

impl From<Reply> for Delivery {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

/// The number of characters that an error quotes from the JSON parser. The parser can repeat a
/// whole value of the called class.
const PARSE_ERROR_CHARS_MAX: usize = 200;

/// Why a call has no result. Except for [`Self::UnexpectedResult`], the called method has stored
/// nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallError<E = String> {
    /// The method returned its own error: with the type that [`class!`](crate::class!) declares,
    /// otherwise as [`Json`]. The untyped calls of a test have its JSON text.
    Method(E),
    /// The method could not run or was aborted. The code is `function-error` if its own error does
    /// not have the declared type.
    Problem {
        /// A stable code, such as `not-found` or `denied`.
        code: String,
        /// A description for people.
        detail: String,
    },
    /// The method **has succeeded** and stored its writes, but its result does not have the
    /// declared type. The text describes the difference.
    UnexpectedResult(String),
}

impl<E: fmt::Display> fmt::Display for CallError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Method(error) => write!(f, "the method returned {error}"),
            Self::Problem { code, detail } => write!(f, "{detail} ({code})"),
            Self::UnexpectedResult(detail) => write!(f, "the method succeeded, but {detail}"),
        }
    }
}

impl<E: fmt::Debug + fmt::Display> std::error::Error for CallError<E> {}

/// Passes the failure of a call on to the caller of this method, like an uncaught exception.
pub trait OrPropagate<R> {
    /// Returns the result of the call. Without one, this method ends and stores nothing.
    ///
    /// The called method's own error reaches the caller as `function-error` with its value,
    /// whatever the error type of this method. Any other failure is a `trap`.
    ///
    /// # Panics
    /// In a unit test, if the call has failed.
    fn or_propagate(self) -> R;
}

impl<R, E: Serialize> OrPropagate<R> for Result<R, CallError<E>> {
    fn or_propagate(self) -> R {
        let failure = match self {
            Ok(result) => return result,
            Err(CallError::Method(error)) => {
                let json = storage::to_json("the error", &error);
                let json = String::from_utf8_lossy(&json).into_owned();
                if IS_COMPONENT {
                    context::propagate(&json);
                }
                CallError::Method(json)
            }
            Err(CallError::Problem { code, detail }) => CallError::Problem { code, detail },
            Err(CallError::UnexpectedResult(detail)) => CallError::UnexpectedResult(detail),
        };
        abort(&format!("a call has no result: {failure}"))
    }
}

impl Object {
    /// The object of a class with this id.
    pub fn new(class: impl Into<String>, id: impl Into<String>) -> Self {
        Self(ObjectRef {
            class: class.into(),
            id: id.into(),
        })
    }

    /// The object that this method runs on; none in a function.
    pub fn current() -> Option<Self> {
        if IS_COMPONENT {
            context::self_().map(Self)
        } else {
            Some(Self::new("UnitTest", "test"))
        }
    }

    /// Calls a method and waits for the result. `arguments` is a tuple such as `(3, "red")`, or
    /// `()`.
    ///
    /// The call is committed when its result arrives, also if this method fails later. So make
    /// calls last.
    ///
    /// # Errors
    /// If the method returns an error or cannot run, or if its result is not an `R`.
    pub fn call<R: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Result<R, CallError<Json>> {
        self.call_typed(method, &arguments)
    }

    /// Like [`Self::call`], for a method whose own error is an `E`.
    pub(crate) fn call_typed<R: DeserializeOwned, E: DeserializeOwned>(
        &self,
        method: &str,
        arguments: &impl Serialize,
    ) -> Result<R, CallError<E>> {
        let result = call(method, arguments, |payload| {
            objects::invoke(&self.0, method, payload)
        });
        with_typed_error(method, result)
    }

    /// Sends a durable message: the method runs later, exactly once, if this method succeeds.
    /// `delivery` is a [`Due`] or a [`Reply`].
    pub fn send(&self, delivery: impl Into<Delivery>, method: &str, arguments: impl Serialize) {
        let payload = to_payload(method, &arguments);
        match delivery.into() {
            Delivery::Due(due) => {
                let due = due.into();
                send(&self.0, method, &payload, Options { due, key: None });
            }
            Delivery::Reply(reply) => {
                let key = reply.key.as_deref().unwrap_or(method);
                if IS_COMPONENT {
                    messages::request(&self.0, method, &payload, &reply.method, key);
                }
            }
        }
    }
}

/// Sets a timer, a message to this object. It replaces the timer with the same key, if that is not
/// due yet.
///
/// # Panics
/// In a function, which runs without an object.
pub fn set_timer(key: &str, due: Due, method: &str, arguments: impl Serialize) {
    let Object(this) = Object::current().expect("timers need an object, but this is a function");
    send(
        &this,
        method,
        &to_payload(method, &arguments),
        Options {
            due: due.into(),
            key: Some(key.to_owned()),
        },
    );
}

/// Cancels a timer of this object. Returns whether there was one that was not due yet.
pub fn cancel_timer(key: &str) -> bool {
    IS_COMPONENT && messages::cancel(key)
}

/// Deletes this object with all its fields, and ends its connections and subscriptions, if this
/// method succeeds. From here on its fields have their defaults, and setting one creates a new
/// object.
pub fn delete_object() {
    storage::clear();
}

/// Like [`delete_object`], and makes the object's events, task output, timelines and stored results
/// unreadable.
pub fn erase_object() {
    storage::erase();
}

/// Calls a function of a class, like [`Object::call`].
pub(crate) fn call_function<R: DeserializeOwned>(
    class: &str,
    function: &str,
    arguments: &impl Serialize,
) -> Result<R, CallError> {
    call(function, arguments, |payload| {
        objects::call(class, function, payload)
    })
}

fn call<R: DeserializeOwned>(
    method: &str,
    arguments: &impl Serialize,
    invoke: impl FnOnce(&[u8]) -> Result<Vec<u8>, objects::Error>,
) -> Result<R, CallError> {
    require_component(format_args!(
        "a unit test cannot call other objects; replace the code that calls {method}"
    ));
    let json = invoke(&to_payload(method, arguments)).map_err(|error| match error {
        objects::Error::Failed(error) => CallError::Method(error),
        objects::Error::Problem(problem) => CallError::Problem {
            code: problem.code,
            detail: problem.detail,
        },
    })?;
    parse_result(method, &json)
}

/// Parses the result of a call. It does not panic: the called class chooses the result, and a panic
/// would drop the writes of a caller whose earlier calls stand.
pub(crate) fn parse_result<R: DeserializeOwned>(method: &str, json: &[u8]) -> Result<R, CallError> {
    parse("result", method, json).map_err(CallError::UnexpectedResult)
}

/// Parses the JSON of a method's own error.
pub(crate) fn with_typed_error<R, E: DeserializeOwned>(
    method: &str,
    result: Result<R, CallError>,
) -> Result<R, CallError<E>> {
    result.map_err(|error| match error {
        CallError::Method(json) => match parse("error", method, json.as_bytes()) {
            Ok(error) => CallError::Method(error),
            Err(detail) => CallError::Problem {
                code: "function-error".to_owned(),
                detail,
            },
        },
        CallError::UnexpectedResult(detail) => CallError::UnexpectedResult(detail),
        CallError::Problem { code, detail } => CallError::Problem { code, detail },
    })
}

/// Parses the `part` of a method's answer, its result or its error. The error describes the
/// difference.
pub(crate) fn parse<T: DeserializeOwned>(
    part: &str,
    method: &str,
    json: &[u8],
) -> Result<T, String> {
    // a method without a result returns no bytes
    let json = if json.is_empty() { b"null" } else { json };
    serde_json::from_slice(json).map_err(|error| {
        let expected = std::any::type_name::<T>();
        let error = error.to_string();
        format!("the {part} of {method} is no {expected}: {error:.PARSE_ERROR_CHARS_MAX$}")
    })
}

fn send(to: &ObjectRef, method: &str, payload: &[u8], options: Options) {
    if IS_COMPONENT {
        messages::send(to, method, payload, &options);
    }
}

impl From<Due> for messages::Due {
    fn from(due: Due) -> Self {
        match due {
            Due::Now => Self::Now,
            Due::After(time) => Self::Delay(storage::milliseconds(time)),
            Due::At(time) => Self::At(storage::milliseconds(
                time.duration_since(SystemTime::UNIX_EPOCH)
                    .unwrap_or_default(),
            )),
        }
    }
}

/// The JSON text of arguments. `()` becomes an empty payload, which means no arguments.
pub(crate) fn to_payload(method: &str, arguments: &impl Serialize) -> Vec<u8> {
    let json = storage::to_json(method, arguments);
    if json == b"null" { Vec::new() } else { json }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_a_json_array() {
        assert_eq!(to_payload("m", &(3, "red")), br#"[3,"red"]"#);
        assert_eq!(to_payload("m", &()), b"");
    }

    #[test]
    fn result_of_another_type_is_an_error() {
        assert_eq!(parse_result("count", b"3"), Ok(3_u8));
        assert_eq!(parse_result("reset", b""), Ok(()));
        let long_text = format!("{:?}", "x".repeat(100_000));
        let deep = "[".repeat(100_000);
        for json in [
            &b""[..],
            b"256",
            b"\xff",
            long_text.as_bytes(),
            deep.as_bytes(),
        ] {
            let Err(CallError::UnexpectedResult(detail)) = parse_result::<u8>("count", json) else {
                panic!("{json:?} is no u8");
            };
            let reason = detail.strip_prefix("the result of count is no u8: ");
            assert!(reason.unwrap().len() <= PARSE_ERROR_CHARS_MAX, "{detail}");
        }
    }

    #[test]
    fn due_times_are_milliseconds() {
        let at = |time| messages::Due::from(Due::At(time));
        assert!(matches!(
            messages::Due::from(Due::After(Duration::from_secs(2))),
            messages::Due::Delay(2000)
        ));
        assert!(matches!(
            at(SystemTime::UNIX_EPOCH + Duration::from_secs(1)),
            messages::Due::At(1000)
        ));
        assert!(matches!(
            at(SystemTime::UNIX_EPOCH - Duration::from_secs(1)),
            messages::Due::At(0)
        ));
    }
}
