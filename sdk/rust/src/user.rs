//! The client that a call came from.

use serde_json::Value as Json;

use crate::bindings::odgm::types::Identity;

/// An authenticated client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The subject of its JWT, or `key:NAME` for an API key.
    pub id: String,
    /// The claims of its JWT, such as `claims["email"]`; an empty object for an API key.
    pub claims: Json,
}

impl From<Identity> for User {
    fn from(identity: Identity) -> Self {
        Self {
            id: identity.id,
            claims: serde_json::from_str(&identity.claims).expect("the host passes JSON"),
        }
    }
}

/// A user with this id, whose only claim is `sub`.
impl From<&str> for User {
    fn from(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            claims: serde_json::json!({ "sub": id }),
        }
    }
}
