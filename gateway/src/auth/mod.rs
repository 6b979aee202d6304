//! Authentication and authorization. A request authenticates with an API key from the catalog, the
//! operator's root key or a JWT, in `Authorization: Bearer ...`. The permission is checked before
//! anything is looked up: an error names the missing scope, and reveals nothing about existing
//! objects.

mod authenticator;
mod caller;
mod deployment_limits;
mod errors;
mod jwt;
mod new_token;
mod permission;
mod rejection_log;
mod required_credentials;
#[cfg(test)]
mod tests;
mod unconfirmed_keys;
mod visitor;

pub(crate) use authenticator::Authenticator;
pub(crate) use caller::{Caller, Consumer, Rights};
pub(crate) use errors::{
    keys_not_loaded, needs_token, not_public, other_first_issuer, page_needs_token,
};
pub use jwt::{
    IssuerKeysError, JwtConfig, KeySource, KeySourceError, MADE_UP_USER_PREFIX, PublicUrl,
    PublicUrlError,
};
pub use new_token::new_token;
pub(crate) use permission::Permission;
pub(crate) use rejection_log::RejectionLog;
pub use required_credentials::Access;
pub(crate) use unconfirmed_keys::report_unconfirmed_keys;
pub(crate) use visitor::{PublicPath, Visitor, admits_visitors, has_api_key};
