//! Flags about JWTs that a gateway accepts in addition to API keys.

use clap::Args;
use oprc_gateway::{JwtConfig, KeySource, PublicUrl};
use oprc_types::rate_limits::RateLimits;

use crate::failure::{Failure, Result};

/// Which JWTs a gateway accepts.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "JWT")]
pub(crate) struct JwtArgs {
    /// Required value of the claim `iss`, such as `https://login.example`; enables JWTs; can be
    /// repeated
    ///
    /// The users of the first issuer have their subject as their id, and the others ISSUER#SUBJECT.
    /// The cluster records the first issuer, and refuses another one. So add an issuer at the end.
    #[arg(long, value_name = "ISSUER", value_delimiter = ',')]
    pub(crate) jwt_issuer: Vec<String>,
    /// Earlier first issuer, whose users the present first issuer takes over
    ///
    /// Use it only if both give each person the same subject, as after a change of the provider's
    /// URL.
    #[arg(long, value_name = "ISSUER")]
    pub(crate) jwt_replaces_issuer: Option<String>,
    /// Accepted value of the claim `aud`; rejects JWTs that the issuer made for other services; can
    /// be repeated
    #[arg(long, value_name = "AUDIENCE", value_delimiter = ',')]
    pub(crate) jwt_audience: Vec<String>,
    /// JSON Web Key Set of the issuer: a file or an https URL [default: found by OIDC discovery]
    ///
    /// A file is checked for changes every second. Give this flag once for each issuer, in the
    /// order of the issuers.
    #[arg(long, value_name = "FILE|URL", value_delimiter = ',')]
    pub(crate) jwt_jwks: Vec<KeySource>,
    /// URL at which MCP clients reach this server, such as `https://app.example`
    ///
    /// The MCP server of a class then also accepts JWTs whose audience is its own URL.
    #[arg(long, value_name = "URL")]
    pub(crate) public_url: Option<PublicUrl>,
    /// Claim with the scopes, as an array or a space-separated string; without this flag, no token
    /// has scopes
    ///
    /// Dots select a nested claim, such as `realm_access.roles`. Users must not be able to choose
    /// the value of this claim. The claim is read only from tokens of the first issuer.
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
    /// The gateway's settings for each issuer. Checked here because the parser of flags does not
    /// see values from the settings file.
    ///
    /// # Errors
    /// A flag is given without the ones that it needs.
    pub(crate) fn config(&self, rate_limits: RateLimits) -> Result<Vec<JwtConfig>> {
        let issuers: Vec<_> = self.jwt_issuer.iter().filter(|it| !it.is_empty()).collect();
        if issuers.is_empty() {
            return match self.first_flag() {
                None => Ok(Vec::new()),
                Some(flag) => Err(Failure::Usage(format!(
                    "{flag} needs an issuer in --jwt-issuer"
                ))),
            };
        }

        if !self.jwt_jwks.is_empty() && self.jwt_jwks.len() != issuers.len() {
            return Err(Failure::usage(
                "give --jwt-jwks once for each issuer, so that one cannot sign for another",
            ));
        }
        let keys = |index: usize| {
            let named = self.jwt_jwks.get(index).cloned();
            named
                .or_else(|| KeySource::of_issuer(issuers[index]))
                .ok_or_else(|| {
                    Failure::usage("--jwt-issuer is no https URL, so name its keys with --jwt-jwks")
                })
        };
        let keys = (0..issuers.len()).map(keys).collect::<Result<Vec<_>>>()?;
        if self.jwt_audience.is_empty() || self.jwt_audience.iter().any(String::is_empty) {
            return Err(Failure::usage(
                "--jwt-issuer needs --jwt-audience: without it, this server would accept a JWT \
                 that the issuer made for another service, and that service could use it here",
            ));
        }

        let or_default = |value: Option<&str>, default: &str| value.unwrap_or(default).to_owned();
        if self.jwt_scope_prefix.is_some() && self.jwt_scopes_claim.is_none() {
            return Err(Failure::usage(
                "--jwt-scope-prefix needs --jwt-scopes-claim",
            ));
        }
        let prefix = |index: usize| (index > 0).then(|| format!("{}#", issuers[index]));
        let config = |(index, keys)| JwtConfig {
            keys,
            issuer: String::clone(issuers[index]),
            replaces: self.jwt_replaces_issuer.clone().filter(|_| index == 0),
            audiences: self.jwt_audience.clone(),
            public_url: self.public_url.clone(),
            subject_claim: or_default(self.jwt_subject_claim.as_deref(), JwtConfig::SUBJECT_CLAIM),
            user_prefix: prefix(index).unwrap_or_default(),
            other_prefixes: (0..issuers.len())
                .filter(|it| *it != index)
                .filter_map(prefix)
                .collect(),
            scopes_claim: self.jwt_scopes_claim.clone().filter(|_| index == 0),
            scope_prefix: or_default(self.jwt_scope_prefix.as_deref(), JwtConfig::SCOPE_PREFIX),
            rate_limits,
        };
        Ok(keys.into_iter().enumerate().map(config).collect())
    }

    /// The name of the first flag that is set.
    pub(crate) fn first_flag(&self) -> Option<&'static str> {
        let flags = [
            (!self.jwt_jwks.is_empty(), "--jwt-jwks"),
            (!self.jwt_issuer.is_empty(), "--jwt-issuer"),
            (self.jwt_replaces_issuer.is_some(), "--jwt-replaces-issuer"),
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
                .is_empty()
        );
        let args = JwtArgs {
            jwt_jwks: vec!["keys.json".parse().unwrap()],
            jwt_issuer: vec!["https://issuer.example".into()],
            jwt_audience: vec!["oprc".into()],
            ..JwtArgs::default()
        };
        let config = args.config(RateLimits::default()).unwrap().remove(0);
        assert_eq!(
            (
                config.subject_claim.as_str(),
                config.scopes_claim.as_deref()
            ),
            ("sub", None)
        );
        assert_eq!(
            (config.scope_prefix.as_str(), config.audiences[0].as_str()),
            ("oprc:", "oprc")
        );
        let error = |args: JwtArgs| args.config(RateLimits::default()).unwrap_err().to_string();
        assert!(
            error(JwtArgs {
                jwt_issuer: Vec::new(),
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
                jwt_jwks: Vec::new(),
                jwt_issuer: vec!["http://issuer.example".into()],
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
