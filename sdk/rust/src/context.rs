//! Information about the current call.

use crate::bindings::oprc::odgm::context as host;
pub use crate::bindings::oprc::odgm::context::*;
use crate::{IS_COMPONENT, Json, require_component};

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

/// Whether this call came from an authenticated client. False does not mean that it is trusted:
/// timers and messages have no user.
pub fn has_user() -> bool {
    IS_COMPONENT && host::user().is_some()
}

/// Returns the client that this call came from.
///
/// # Panics
/// If there is none, as in a timer or without a token. [`has_user`] tells that.
#[track_caller]
pub fn user() -> User {
    require_component(format_args!(
        "a unit test has no user; test with a server and `server.as_user(\"ann\")`"
    ));
    let advice = "this call has no user: send a token, such as `dev.ann` under `oprc dev`; \
        to a timer, message or task, pass the user's id as an argument";
    host::user().expect(advice).into()
}
