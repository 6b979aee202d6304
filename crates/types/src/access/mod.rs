//! Authorization: scopes, API keys and their tokens, and end users.
//!
//! The catalog stores the keys. Gateways check credentials and scopes for each request.

mod admission;
mod api_key;
mod class_pattern;
mod class_reach;
mod scope;
mod team;
mod token;
mod user;

pub use admission::Admission;
pub use api_key::{
    API_KEYS_MAX, ApiKey, ChangeKey, JWT_CALLER_PREFIX, KEY_CALLER_PREFIX, KeyChange, ROOT_KEY,
    RotateKey, TOKENS_PER_KEY_MAX,
};
pub use class_pattern::{ClassPattern, ClassPatterns};
pub use class_reach::ClassReach;
pub use scope::{Action, SCOPES_MAX, Scope, ScopeError, Scopes};
pub use team::Team;
pub use token::{InvalidAuthorization, Token, TokenHash, bearer_token};
pub use user::{
    ADDRESS_HEADER, CONNECT_METHOD, admits_no_users, issuer_number, jwt_caller, user_id,
    visitor_name,
};
