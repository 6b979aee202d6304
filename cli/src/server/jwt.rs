//! Flags about JWTs that a gateway accepts in addition to API keys.

use clap::Args;
use oprc_gateway::{JwtConfig, KeySource, PublicUrl};
use oprc_types::rate_limits::RateLimits;

use crate::failure::{Failure, Result};

/// Which JWTs a gateway accepts.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "JWT")]
pub(crate) struct JwtArgs {
    /// Required value of the claim `iss`, such as `https://login.example`; enables JWTs
    #[arg(long, value_name = "ISSUER")]
    pub(crate) jwt_issuer: Option<String>,
    /// Accepted value of the claim `aud`; rejects JWTs that the issuer made for other services; can
    /// be repeated
    #[arg(long, value_name = "AUDIENCE", value_delimiter = ',')]
    pub(crate) jwt_audience: Vec<String>,
    /// JSON Web Key Set of the issuer: a file or an https URL [default: found by OIDC discovery]
    ///
    /// A file is checked for changes every second.
    #[arg(long, value_name = "FILE|URL")]
    pub(crate) jwt_jwks: Option<KeySource>,
    /// URL at which MCP clients reach this server, such as `https://app.example`
    ///
    /// The MCP server of a class then also accepts JWTs whose audience is its own URL.
    #[arg(long, value_name = "URL")]
    pub(crate) public_url: Option<PublicUrl>,
    /// Claim with the scopes, as an array or a text with spaces [default: scope]
    ///
    /// Dots select a nested claim, such as `realm_access.roles`.
    #[arg(long, value_name = "CLAIM")]
    pub(crate) jwt_scopes_claim: Option<String>,
    /// Prefix of the scopes for this service, as in oprc:read:Counter; other scopes are ignored
    /// [default: oprc:]
    #[arg(long, value_name = "PREFIX")]
    pub(crate) jwt_scope_prefix: Option<String>,
    /// Claim with the name of the caller [default: sub]
    #[arg(long, value_name = "CLAIM")]
    pub(crate) jwt_subject_claim: Option<String>,
}

impl JwtArgs {
    /// The gateway's settings, or `None` if it accepts no JWTs. Checked here because the parser of
    /// flags does not see values from the settings file.
    ///
    /// # Errors
    /// A flag is given without the ones that it needs.
    pub(crate) fn config(&self, rate_limits: RateLimits) -> Result<Option<JwtConfig>> {
        let Some(issuer) = self.jwt_issuer.clone().filter(|issuer| !issuer.is_empty()) else {
            return match self.first_flag() {
                None => Ok(None),
                Some(flag) => Err(Failure::Usage(format!(
                    "{flag} needs an issuer in --jwt-issuer"
                ))),
            };
        };

        let keys = self
            .jwt_jwks
            .clone()
            .or_else(|| KeySource::of_issuer(&issuer));
        let keys = keys.ok_or_else(|| {
            Failure::usage("--jwt-issuer is no https URL, so name its keys with --jwt-jwks")
        })?;
        if self.jwt_audience.is_empty() || self.jwt_audience.iter().any(String::is_empty) {
            return Err(Failure::usage(
                "--jwt-issuer needs --jwt-audience: without it, this server would accept a JWT \
                 that the issuer made for another service, and that service could use it here",
            ));
        }

        let or_default = |value: Option<&str>, default: &str| value.unwrap_or(default).to_owned();
        Ok(Some(JwtConfig {
            keys,
            issuer,
            audiences: self.jwt_audience.clone(),
            public_url: self.public_url.clone(),
            subject_claim: or_default(self.jwt_subject_claim.as_deref(), JwtConfig::SUBJECT_CLAIM),
            scopes_claim: or_default(self.jwt_scopes_claim.as_deref(), JwtConfig::SCOPES_CLAIM),
            scope_prefix: or_default(self.jwt_scope_prefix.as_deref(), JwtConfig::SCOPE_PREFIX),
            rate_limits,
        }))
    }

    /// The name of the first flag that is set.
    pub(crate) fn first_flag(&self) -> Option<&'static str> {
        let flags = [
            (self.jwt_jwks.is_some(), "--jwt-jwks"),
            (self.jwt_issuer.is_some(), "--jwt-issuer"),
            (!self.jwt_audience.is_empty(), "--jwt-audience"),
            (self.public_url.is_some(), "--public-url"),
            (self.jwt_scopes_claim.is_some(), "--jwt-scopes-claim"),
            (self.jwt_scope_prefix.is_some(), "--jwt-scope-prefix"),
            (self.jwt_subject_claim.is_some(), "--jwt-subject-claim"),
        ];
        flags
            .into_iter()
            .find_map(|(is_set, flag)| is_set.then_some(flag))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn claims_have_defaults_and_issuer_and_audience_are_required() {
        assert!(
            JwtArgs::default()
                .config(RateLimits::default())
                .unwrap()
                .is_none()
        );
        let args = JwtArgs {
            jwt_jwks: Some("keys.json".parse().unwrap()),
            jwt_issuer: Some("https://issuer.example".into()),
            jwt_audience: vec!["oprc".into()],
            ..JwtArgs::default()
        };
        let config = args.config(RateLimits::default()).unwrap().unwrap();
        assert_eq!(
            (config.subject_claim.as_str(), config.scopes_claim.as_str()),
            ("sub", "scope")
        );
        assert_eq!(
            (config.scope_prefix.as_str(), config.audiences[0].as_str()),
            ("oprc:", "oprc")
        );
        let error = |args: JwtArgs| args.config(RateLimits::default()).unwrap_err().to_string();
        assert!(
            error(JwtArgs {
                jwt_issuer: None,
                ..args.clone()
            })
            .contains("--jwt-issuer")
        );
        assert!(
            error(JwtArgs {
                jwt_audience: Vec::new(),
                ..args.clone()
            })
            .contains("another service")
        );
        assert!(
            error(JwtArgs {
                jwt_audience: vec![String::new()],
                ..args.clone()
            })
            .contains("--jwt-audience")
        );
        assert!(
            error(JwtArgs {
                jwt_jwks: None,
                jwt_issuer: Some("http://issuer.example".into()),
                ..args
            })
            .contains("--jwt-jwks")
        );
        let prefix_alone = JwtArgs {
            jwt_scope_prefix: Some("oprc:".into()),
            ..JwtArgs::default()
        };
        assert!(error(prefix_alone).contains("--jwt-scope-prefix"));
    }
}
