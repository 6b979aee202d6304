//! A call as a JSON document, as `POST /invoke` and WebSockets take it.

use bytes::Bytes;
use oprc_types::id::{ClassName, MethodName, ObjectId};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::call::MethodAddress;
use crate::error::Result;

/// A call of a method or function.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = InvokeRequest)]
pub(crate) struct InvokeDocument<'a> {
    /// The class's name.
    class: String,
    /// The object's id; null or absent for a function.
    object: Option<String>,
    /// The name of the method or function.
    method: String,
    /// The arguments: an object by parameter name, or an array by position. Absent if there are
    /// none.
    #[serde(default, borrow, deserialize_with = "deserialize_present")]
    #[schema(value_type = Option<Value>)]
    payload: Option<&'a RawValue>,
}

/// A call that names its method or function in a document.
#[derive(Debug)]
pub(crate) struct ParsedCall {
    pub(crate) class: ClassName,
    object: Option<ObjectId>,
    method: MethodName,
    /// JSON; empty without arguments.
    pub(crate) payload: Bytes,
}

impl ParsedCall {
    /// Parses the names in a document.
    ///
    /// # Errors
    /// `invalid` for a malformed name.
    pub(crate) fn new(document: &InvokeDocument<'_>) -> Result<Self> {
        let payload = document.payload.map_or("", RawValue::get);
        Ok(Self {
            class: ClassName::parse(&document.class)?,
            object: document
                .object
                .as_deref()
                .map(ObjectId::parse)
                .transpose()?,
            method: MethodName::parse(&document.method)?,
            payload: Bytes::copy_from_slice(payload.as_bytes()),
        })
    }

    pub(crate) fn address(&self) -> MethodAddress<'_> {
        MethodAddress {
            class: &self.class,
            object: self.object.as_ref(),
            method: &self.method,
        }
    }
}

/// Distinguishes the payload `null` from an absent one.
fn deserialize_present<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_payload_differs_from_an_absent_one() {
        let parse = |body: &'static str| serde_json::from_str::<InvokeDocument<'_>>(body).unwrap();
        assert_eq!(
            parse(r#"{"class":"A","method":"f","payload": null}"#)
                .payload
                .unwrap()
                .get(),
            "null"
        );
        assert!(parse(r#"{"class":"A","method":"f"}"#).payload.is_none());
    }
}
