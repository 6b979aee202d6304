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
        /// The issuer whose JWTs are accepted; `None` rejects all JWTs.
        jwt: Option<Box<JwtConfig>>,
    },
}

impl Access {
    /// The issuer whose JWTs are accepted.
    pub(crate) fn jwt(&self) -> Option<&JwtConfig> {
        match self {
            Self::Open => None,
            Self::Keys { jwt, .. } => jwt.as_deref(),
        }
    }
}
