//! Which credentials a gateway requires.

use oprc_types::access::TokenHash;

use super::jwt::JwtConfig;

/// Which credentials a gateway requires.
#[derive(Debug, Clone, Default)]
pub enum Access {
    /// None: every client may do everything.
    #[default]
    Open,
    /// An API key or a JWT; its scopes decide.
    Keys {
        /// The operator's root key, which has every permission. It is not part of the catalog, so
        /// it can create the first keys.
        root: Option<TokenHash>,
        /// The issuers whose JWTs are accepted.
        jwt: Vec<JwtConfig>,
    },
}

impl Access {
    /// The issuers whose JWTs are accepted.
    pub(crate) fn issuers(&self) -> &[JwtConfig] {
        match self {
            Self::Open => &[],
            Self::Keys { jwt, .. } => jwt,
        }
    }
}
