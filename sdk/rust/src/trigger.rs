//! The argument of a method that a trigger calls.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bytes::Bytes;

/// A field has changed, or a method has ended. The manifest declares triggers, as
/// `[[class.trigger]]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// The class of the object.
    pub class: String,
    /// The id of the object.
    pub object: String,
    /// What has happened.
    pub action: Action,
    /// The key of the field.
    pub key: Option<String>,
    /// The name of the method.
    pub method: Option<String>,
    /// The version of the object after the commit; 0 if it no longer exists.
    pub version: u64,
    /// The old value of the field, if the trigger asks for values.
    pub old: Option<Bytes>,
    /// The new value of the field or the result of the method, if the trigger asks for values.
    pub new: Option<Bytes>,
    /// Why the method failed.
    pub problem: Option<String>,
    /// True if `old` and `new` are left out, because they have more than 512 KiB together.
    #[serde(default)]
    pub omitted: bool,
}

/// What a trigger has fired on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// A field was created.
    Create,
    /// An existing field was written.
    Update,
    /// An existing field was deleted.
    Delete,
    /// A method returned, and its turn committed.
    Complete,
    /// A method failed, and its turn wrote nothing.
    Error,
}
