//! Passwords, tokens, and the signed-in user of a request.

use std::collections::BTreeSet;

use argon2::Argon2;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use axum::extract::{FromRequestParts, OptionalFromRequestParts};
use axum::http::HeaderMap;
use axum::http::request::Parts;
use blake2::{Blake2s256, Digest};
use oprc::{Class, Row};
use uuid::Uuid;

use crate::account::Account;
use crate::error::{Error, Result, checked, ensure};

/// A login, which expires as `oprc.toml` says. The id is a hash of the token, so logs and backups
/// contain no tokens.
#[oprc::class]
#[derive(Default)]
pub struct Session {
    account: String,
    password_version: u32,
}

#[oprc::methods]
impl Session {
    pub fn open(&mut self, account: String, password_version: u32) {
        self.account = account;
        self.password_version = password_version;
    }
}

fn session_id(token: &str) -> String {
    let hash = Blake2s256::digest(token);
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Starts a session, and returns its token.
pub fn start(account: &str, password_version: u32) -> String {
    let token = Uuid::new_v4().to_string();
    Session::at(session_id(&token)).open(account.into(), password_version);
    token
}

pub fn hash_password(password: &str) -> Result<String> {
    let fits = (8..=200).contains(&password.chars().count());
    ensure(fits, "password", "needs 8 to 200 characters")?;
    let hash = Argon2::default().hash_password(password.as_bytes());
    Ok(hash.expect("the default parameters are valid").to_string())
}

#[derive(Row)]
#[row(class = Account)]
struct Credentials {
    #[row(id)]
    id: String,
    password_hash: String,
    password_version: u32,
}

/// Checks a password, and returns the id of the account and a new token.
pub fn log_in(email: &str, password: &str) -> Result<(String, String)> {
    let email = checked("email", email.to_lowercase(), 254)?;
    let query = Account::query().filter(Account::FIELDS.email.eq(&email));
    let account = query.select::<Credentials>().first().filter(|account| {
        let hash = account.password_hash.as_str();
        let verified = Argon2::default().verify_password(password.as_bytes(), hash);
        verified.is_ok()
    });
    let account = account.ok_or_else(|| Error::Unauthorized("credentials".into()))?;
    let token = start(&account.id, account.password_version);
    Ok((account.id, token))
}

/// The signed-in user. A route takes `Viewer` to require a token, or `Option<Viewer>` to allow one.
#[derive(Row)]
#[row(class = Account)]
pub struct Viewer {
    #[row(id)]
    pub id: String,
    pub following: BTreeSet<String>,
    password_version: u32,
}

#[derive(Row)]
#[row(class = Session)]
struct Login {
    #[row(include)]
    account: Viewer,
    password_version: u32,
}

/// Returns the token in the header `Authorization: Token ...`.
pub fn token_of(headers: &HeaderMap) -> Option<&str> {
    let header = headers.get("authorization")?.to_str().ok()?;
    header.strip_prefix("Token ")
}

fn authenticate(token: Option<&str>) -> Result<Viewer> {
    token
        .and_then(|token| Session::object(session_id(token)).row::<Login>())
        .filter(|login| login.password_version == login.account.password_version)
        .map(|login| login.account)
        .ok_or_else(|| Error::Unauthorized("token".into()))
}

impl<S: Sync> FromRequestParts<S> for Viewer {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        authenticate(token_of(&parts.headers))
    }
}

impl<S: Sync> OptionalFromRequestParts<S> for Viewer {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Option<Self>> {
        let token = token_of(&parts.headers);
        token.is_some().then(|| authenticate(token)).transpose()
    }
}
