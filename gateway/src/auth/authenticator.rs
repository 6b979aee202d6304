//! Identifies callers by the API keys in the catalog or by a JWT, and notices when credentials lose
//! their validity.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use oprc_mesh::Directory;
use oprc_types::access::{
    Action, ApiKey, KEY_CALLER_PREFIX, ROOT_KEY, Scopes, Token, TokenHash, bearer_token,
    issuer_number,
};
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::id::ClassName;
use oprc_types::rate_limits::RateLimits;
use parking_lot::RwLock;
use tokio::time::sleep;

use super::caller::{Caller, Principal};
use super::errors::{
    invalid_made_up_user, jwt_rejected, keys_not_loaded, malformed, needs_token, no_made_up_users,
    other_first_issuer, unauthenticated, unconfirmed,
};
use super::jwt::{IssuerKeysError, JwtConfig, JwtRejection, JwtVerifier, is_made_up, made_up_user};
use super::permission::Permission;
use super::required_credentials::Access;
use super::visitor::has_api_key;
use crate::error::{ApiError, Result};

/// Interval at which open streams check whether their credentials have expired.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies the callers of a gateway.
pub(crate) struct Authenticator {
    access: Access,
    all_scopes: Arc<Scopes>,
    /// Name of a caller with the root key.
    root_name: Arc<str>,
    key_index: RwLock<Arc<KeyIndex>>,
    /// One for each issuer.
    jwt: Vec<Arc<JwtVerifier>>,
    /// The [`issuer_number`] of the first one.
    first_issuer: Option<u64>,
    /// The limits of made-up users; `None` if there are no such users.
    made_up_users: Option<RateLimits>,
}

/// The keys of one catalog revision, by the ids of their tokens.
#[derive(Default)]
struct KeyIndex {
    revision: u64,
    tokens: HashMap<u64, KeyEntry>,
}

struct KeyEntry {
    token: TokenHash,
    expires_at_ms: u64,
    /// Name of a caller with this key.
    name: Arc<str>,
    scopes: Arc<Scopes>,
    rate_limits: RateLimits,
}

impl Authenticator {
    /// Creates an authenticator, and loads the keys of the JWT issuer if they are in a file.
    ///
    /// # Errors
    /// [`IssuerKeysError`].
    pub(crate) fn new(access: Access) -> Result<Self, IssuerKeysError> {
        let verifier = |config: &JwtConfig| JwtVerifier::new(config.clone()).map(Arc::new);
        let jwt = access
            .issuers()
            .iter()
            .map(verifier)
            .collect::<Result<_, _>>()?;
        Ok(Self {
            first_issuer: (access.issuers().first()).map(|first| issuer_number(&first.issuer)),
            access,
            all_scopes: Arc::new(Scopes::all()),
            root_name: caller_name(ROOT_KEY),
            key_index: RwLock::default(),
            jwt,
            made_up_users: None,
        })
    }

    /// Admits made-up users with these limits, unless credentials are required.
    pub(crate) fn with_made_up_users(mut self, limits: Option<RateLimits>) -> Self {
        self.made_up_users = limits.filter(|_| matches!(self.access, Access::Open));
        self
    }

    /// Returns the tasks that keep the keys of the JWT issuers up to date.
    pub(crate) fn refresh_keys(
        &self,
    ) -> impl Iterator<Item = impl Future<Output = ()> + Send + use<>> {
        self.jwt.iter().cloned().map(JwtVerifier::refresh_keys)
    }

    /// The verifier of the issuer that a token names, or else the first, which then says what is
    /// wrong with it.
    fn verifier_for(&self, text: &str) -> Option<&JwtVerifier> {
        let (first, others) = self.jwt.split_first()?;
        if others.is_empty() {
            return Some(first);
        }
        Some(JwtVerifier::named_by(&self.jwt, text).unwrap_or(first))
    }

    /// Identifies the owner of a token that is not a JWT.
    ///
    /// # Errors
    /// `unauthenticated` for missing or invalid credentials; `unavailable` while the keys are not
    /// loaded.
    pub(super) fn authenticate_token(
        &self,
        text: Option<&str>,
        view: &CatalogView,
    ) -> Result<Caller> {
        if matches!(self.access, Access::Open) {
            return Ok(self.operator());
        }
        let text = text.ok_or_else(needs_token)?;
        let token = Token::parse(text).ok_or_else(malformed)?;
        self.find_key(&token, view, now_ms())
            .ok_or_else(|| self.key_rejection(&token, view))
    }

    /// Identifies the sender of a request.
    ///
    /// # Errors
    /// As [`Self::authenticate_token`].
    pub(crate) async fn authenticate(
        &self,
        headers: &HeaderMap,
        view: &CatalogView,
    ) -> Result<Caller> {
        self.authenticate_at(None, headers, view).await
    }

    /// As [`Self::authenticate`], and also accepts a token that is only for `path`.
    pub(crate) async fn authenticate_at(
        &self,
        path: Option<&str>,
        headers: &HeaderMap,
        view: &CatalogView,
    ) -> Result<Caller> {
        let text = self.bearer_token(headers)?;
        match (text, self.made_up_users) {
            (Some(text), Some(limits)) if !Token::has_prefix(text) => {
                let token = made_up_user(text, limits).map_err(|why| invalid_made_up_user(&why))?;
                return Ok(Caller::of_token(Arc::new(token)));
            }
            // To ignore it would give full access to a client that means to try a user's.
            (Some(text), None) if matches!(self.access, Access::Open) && is_made_up(text) => {
                return Err(no_made_up_users());
            }
            _ => {}
        }

        let jwt = text
            .filter(|text| text.contains('.'))
            .and_then(|text| self.verifier_for(text));
        let (Some(jwt), Some(text)) = (jwt, text) else {
            return self.authenticate_token(text, view);
        };
        // boxed, because it would enlarge the future of every request
        let token = Box::pin(jwt.verify_or_refresh(text))
            .await
            .map_err(|rejection| jwt_rejected(&rejection))?;
        if !token.is_valid_at(path) {
            return Err(jwt_rejected(&JwtRejection::OtherPath));
        }
        self.check_first_issuer(view)?;
        Ok(Caller::of_token(token))
    }

    /// Checks that this gateway gives the users of each issuer the ids that the cluster knows them
    /// by. The subjects of the first issuer are ids without a prefix.
    ///
    /// # Errors
    /// `unavailable` if the cluster has recorded another first issuer, or the catalog is not
    /// loaded.
    fn check_first_issuer(&self, view: &CatalogView) -> Result<()> {
        if view.revision == 0 {
            return Err(keys_not_loaded("the first JWT issuer of the cluster"));
        }
        match view.founding.and_then(|founding| founding.first_issuer) {
            recorded @ Some(_) if recorded != self.first_issuer => Err(other_first_issuer()),
            _ => Ok(()),
        }
    }

    /// Identifies the sender of a request to the HTTP handler of a class. On a public path,
    /// credentials that are not meant for the gateway are left to the handler. Returns `None` for a
    /// request without any for the gateway.
    ///
    /// # Errors
    /// As [`Self::authenticate`]; `unavailable` until the gateway knows which paths are public.
    pub(crate) async fn authenticate_for_handler(
        &self,
        headers: &HeaderMap,
        view: &CatalogView,
        is_public: bool,
    ) -> Result<Option<Caller>> {
        let is_for_gateway = if matches!(self.access, Access::Open) {
            // Any other token may be one of the handler's own.
            self.made_up_users.is_some() && self.bearer_token(headers)?.is_some_and(is_made_up)
        } else if headers
            .get_all(AUTHORIZATION)
            .iter()
            .any(|value| self.is_own(value))
        {
            true
        } else if !is_public && view.revision == 0 {
            return Err(keys_not_loaded("the public paths of its classes"));
        } else {
            !is_public && headers.contains_key(AUTHORIZATION)
        };
        if !is_for_gateway {
            return Ok(None);
        }
        self.authenticate(headers, view).await.map(Some)
    }

    /// The caller of a request without credentials, if the gateway requires none.
    pub(crate) fn operator(&self) -> Caller {
        Caller {
            scopes: self.all_scopes.clone(),
            ..Caller::default()
        }
    }

    /// Whether a value of `Authorization` has a token for this gateway. A handler must not get even
    /// a rejected one, which can be valid later or under another scheme.
    fn is_own(&self, value: &HeaderValue) -> bool {
        let text = String::from_utf8_lossy(value.as_bytes());
        let is_own_jwt = |word: &str| self.jwt.iter().any(|jwt| jwt.is_addressed_here(word));
        has_api_key(value) || text.split_whitespace().any(is_own_jwt)
    }

    /// The bearer token in the headers. A gateway that requires none ignores other credentials.
    fn bearer_token<'h>(&self, headers: &'h HeaderMap) -> Result<Option<&'h str>> {
        let values = headers.get_all(AUTHORIZATION).iter();
        let token = bearer_token(values.map(|value| value.to_str().ok()));
        match self.access {
            Access::Open => Ok(token.unwrap_or_default()),
            Access::Keys { .. } => token.map_err(|_| malformed()),
        }
    }

    /// Returns the owner of an API key if it is valid at `now_ms`.
    fn find_key(&self, token: &Token, view: &CatalogView, now_ms: u64) -> Option<Caller> {
        let hash = token.hash();
        let principal = |name: &Arc<str>, rate_limits| {
            Some(Principal::Key {
                token: token.clone(),
                name: name.clone(),
                rate_limits,
            })
        };
        if let Access::Keys {
            root: Some(root), ..
        } = &self.access
            && equal_in_constant_time(&root.hash, &hash.hash)
        {
            let principal = principal(&self.root_name, RateLimits::default());
            return Some(Caller {
                principal,
                scopes: self.all_scopes.clone(),
                user_path: None,
            });
        }
        let index = self.key_index(view);
        let entry = index
            .tokens
            .get(&token.id())
            .filter(|entry| entry.is_valid(&hash, now_ms))?;
        Some(Caller {
            principal: principal(&entry.name, entry.rate_limits),
            scopes: entry.scopes.clone(),
            user_path: None,
        })
    }

    /// Why an API key is not valid.
    fn key_rejection(&self, token: &Token, view: &CatalogView) -> ApiError {
        if view.revision == 0 {
            return keys_not_loaded("the API keys of the cluster");
        }
        match self.key_index(view).tokens.get(&token.id()) {
            Some(entry) if entry.is_unconfirmed(&token.hash()) => unconfirmed(&entry.name),
            _ => unauthenticated("the API key is invalid, expired or revoked"),
        }
    }

    /// The index for the keys in `view`, which is rebuilt once for each revision.
    fn key_index(&self, view: &CatalogView) -> Arc<KeyIndex> {
        let index = self.key_index.read().clone();
        if index.revision == view.revision {
            return index;
        }
        let tokens = view
            .keys
            .iter()
            .flat_map(KeyEntry::for_tokens)
            .map(|entry| (entry.token.id, entry))
            .collect();
        let new_index = Arc::new(KeyIndex {
            revision: view.revision,
            tokens,
        });
        let mut index = self.key_index.write();
        if index.revision < view.revision {
            *index = new_index.clone();
        }
        new_index
    }

    /// Checks that the credentials of a caller are still valid, and returns the caller with its
    /// present permissions.
    ///
    /// # Errors
    /// `unauthenticated`.
    pub(crate) fn revalidate(&self, caller: &Caller, view: &CatalogView) -> Result<Caller> {
        if let Some(path) = &caller.user_path
            && !path.is_valid(view)
        {
            return Err(caller.closed_path(&path.class));
        }
        let jwt = match &caller.principal {
            Some(Principal::Jwt(token)) => self.jwt.iter().find(|jwt| jwt.has_verified(token)),
            _ => None,
        };
        match (&caller.principal, jwt) {
            (None | Some(Principal::Visitor(_)), _) => Ok(caller.clone()),
            (Some(Principal::Key { token, .. }), _) => self
                .find_key(token, view, now_ms())
                .ok_or_else(|| unauthenticated("the API key has expired or was revoked")),
            (Some(Principal::Jwt(token)), Some(jwt)) => {
                self.check_first_issuer(view)?;
                jwt.revalidate(token, now_ms())
                    .map_err(|rejection| jwt_rejected(&rejection))?;
                Ok(caller.clone())
            }
            (Some(Principal::Jwt(token)), None) if token.has_expired(now_ms()) => {
                Err(invalid_made_up_user(&JwtRejection::Expired))
            }
            (Some(Principal::Jwt(_)), None) => self
                .made_up_users
                .map(|_| caller.clone())
                .ok_or_else(malformed),
        }
    }

    /// Waits until `caller` loses the permission for `action` in `class`, and returns the reason.
    /// Streams use this to end when a key is revoked. `caller` returns the newest credentials.
    pub(crate) async fn permission_lost(
        &self,
        caller: impl Fn() -> Caller,
        action: Action,
        class: &ClassName,
        directory: &Directory,
    ) -> ApiError {
        if caller().principal.is_none() {
            return std::future::pending().await;
        }
        let mut views = directory.watch_catalog();
        loop {
            let view = views.borrow_and_update().clone();
            let caller = self.revalidate(&caller(), &view);
            drop(view); // the client of a stream decides when this future is polled again
            if let Err(error) =
                caller.and_then(|caller| caller.check(Permission::InClass(action, class)))
            {
                return error;
            }
            tokio::select! {
                // never closed, because the directory lives as long as the gateway
                _ = views.changed() => {}
                () = sleep(EXPIRY_CHECK_INTERVAL) => {}
            }
        }
    }
}

impl KeyEntry {
    /// Creates an entry for each token of a key; during a rotation there are two.
    fn for_tokens(key: &ApiKey) -> impl Iterator<Item = Self> {
        let name = caller_name(&key.name);
        let scopes = Arc::new(Scopes::from_words(key.scopes.iter().map(String::as_str)));
        key.tokens.iter().map(move |token| Self {
            token: token.clone(),
            expires_at_ms: key.expires_at_ms,
            name: name.clone(),
            scopes: scopes.clone(),
            rate_limits: key.rates.unwrap_or_default(),
        })
    }

    fn is_valid(&self, presented: &TokenHash, now_ms: u64) -> bool {
        let is_before = |end_ms: u64| end_ms == 0 || now_ms < end_ms;
        equal_in_constant_time(&self.token.hash, &presented.hash)
            && !self.token.is_unconfirmed
            && is_before(self.token.valid_until_ms)
            && is_before(self.expires_at_ms)
    }

    /// Whether the presented token is one that an administrator has yet to confirm.
    fn is_unconfirmed(&self, presented: &TokenHash) -> bool {
        self.token.is_unconfirmed && equal_in_constant_time(&self.token.hash, &presented.hash)
    }
}

/// Name of a caller that uses the key `key`.
fn caller_name(key: &str) -> Arc<str> {
    format!("{KEY_CALLER_PREFIX}{key}").into()
}

/// Compares two hashes in a time that does not depend on their content.
fn equal_in_constant_time(left: &[u8], right: &[u8]) -> bool {
    left.len() == right.len()
        && left
            .iter()
            .zip(right)
            .fold(0, |differences, (a, b)| differences | (a ^ b))
            == 0
}

#[cfg(test)]
#[path = "authenticator_tests.rs"]
mod tests;
