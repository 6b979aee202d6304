//! The reply to a task or to a message.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use super::answer::UNIQUE_VIOLATION;
use crate::value::{Value, parse_answer};

/// A method of this object that gets an `Outcome<T>`, exactly once. Each such method is a member of
/// its class's constant `REPLIES`.
#[must_use]
pub struct Reply<T> {
    pub(crate) method: &'static str,
    pub(crate) key: Option<String>,
    value: PhantomData<fn() -> T>,
}

/// The reply to the method with this name.
pub const fn reply<T>(method: &'static str) -> Reply<T> {
    Reply {
        method,
        key: None,
        value: PhantomData,
    }
}

impl<T> Reply<T> {
    /// Sets the key that the outcome of a message carries. The default is the name of the called
    /// method.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }
}

/// The only parameter of a method that gets the reply to a task or message. No client can call such
/// a method, unless it is `pub`. A result that is no `T` makes the reply a dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome<T> {
    /// The key of the task or message.
    pub key: String,
    /// What it has ended with.
    pub result: Result<T, Failure>,
}

/// Why a task or message has no result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// `function-error` for the method's own error, `cancelled`, or the problem of the last
    /// attempt, such as `trap`.
    pub code: String,
    /// A description for people.
    pub detail: String,
    /// The JSON of the method's own error.
    pub error: Option<String>,
}

impl Failure {
    /// Returns whether a unique index has refused the writes of the message's method.
    pub fn is_unique_violation(&self) -> bool {
        self.code == UNIQUE_VIOLATION
    }

    /// The own error of the method or task; none after any other failure, or if it is no `E`.
    pub fn method_error<E: Value>(&self) -> Option<E> {
        parse_answer("the error", self.error.as_ref()?.as_bytes()).ok()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.detail, self.code)
    }
}

impl std::error::Error for Failure {}

/// An outcome as it travels.
#[derive(Serialize, Deserialize)]
struct Sent<K, V, F> {
    key: K,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<V>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<F>,
}

impl<T: Serialize> Serialize for Outcome<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let sent = Sent {
            key: &self.key,
            value: self.result.as_ref().ok(),
            failure: self.result.as_ref().err(),
        };
        sent.serialize(serializer)
    }
}

impl<'de, T: Value> Deserialize<'de> for Outcome<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let sent = Sent::<String, Box<RawValue>, Failure>::deserialize(deserializer)?;
        let json = sent.value.as_deref().map_or("", RawValue::get);
        let result = match sent.failure {
            Some(failure) => Err(failure),
            None => Ok(parse_answer("its value", json.as_bytes()).map_err(D::Error::custom)?),
        };
        Ok(Self {
            key: sent.key,
            result,
        })
    }
}

/// The value is open, because the callee can have another language or declare more members.
impl<T> JsonSchema for Outcome<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Outcome".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "object",
            "properties": {
                "key": { "type": "string" },
                "value": {},
                "failure": {
                    "type": "object",
                    "properties": {
                        "code": { "type": "string" },
                        "detail": { "type": "string" },
                        "error": { "type": ["string", "null"] },
                    },
                    "required": ["code", "detail"],
                },
            },
            "required": ["key"],
        })
    }
}
