//! An issuer of JWTs: keys, tokens, and a server that publishes the keys.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// The claim `iss` of its tokens.
pub const ISSUER: &str = "https://issuer.example";
/// The claim `aud` of its tokens.
pub const AUDIENCE: &str = "oprc-tests";

/// One signing key of the issuer.
pub struct JwtIssuer {
    kid: String,
    secret: EncodingKey,
}

impl JwtIssuer {
    /// Generates a key with the id `kid`.
    ///
    /// # Panics
    /// If the generation fails.
    pub fn new(kid: &str) -> Self {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .expect("a key can be made");
        Self {
            kid: kid.to_owned(),
            secret: EncodingKey::from_ec_der(pair.serialized_der()),
        }
    }

    /// A token for `sub` with these scopes, valid for one hour.
    pub fn token(&self, sub: &str, scope: &str) -> String {
        self.sign(&claims(sub, scope, 3_600))
    }

    /// A token with these claims.
    ///
    /// # Panics
    /// If it cannot be signed.
    pub fn sign(&self, claims: &Value) -> String {
        let header = Header {
            kid: Some(self.kid.clone()),
            ..Header::new(Algorithm::ES256)
        };
        encode(&header, claims, &self.secret).expect("a token can be signed")
    }
}

/// The claims of a token for `sub` that expires after a number of seconds; a negative number means
/// expired.
pub fn claims(sub: &str, scope: &str, seconds: i64) -> Value {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs());
    json!({ "iss": ISSUER, "aud": AUDIENCE, "sub": sub, "scope": scope, "exp": now.saturating_add_signed(seconds) })
}

/// The JWKS with the public parts of these keys.
///
/// # Panics
/// If a key has no public part.
pub fn key_set(mints: &[&JwtIssuer]) -> Value {
    let public = |mint: &&JwtIssuer| {
        let jwk = Jwk::from_encoding_key(&mint.secret, Algorithm::ES256)
            .expect("a key has a public part");
        let mut jwk = serde_json::to_value(jwk).expect("it is JSON");
        jwk["kid"] = mint.kid.as_str().into();
        jwk
    };
    json!({ "keys": mints.iter().map(public).collect::<Vec<_>>() })
}

/// A JWKS server on this machine. Dropping it stops it.
pub struct KeyServer {
    state: Arc<State>,
    task: JoinHandle<()>,
}

struct State {
    text: Mutex<String>,
    request_count: AtomicUsize,
}

impl KeyServer {
    /// Publishes the keys on this port.
    ///
    /// # Panics
    /// If the port is taken.
    pub async fn start(port: u16, mints: &[&JwtIssuer]) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", port))
            .await
            .expect("the port is free");
        let text = Mutex::new(key_set(mints).to_string());
        let state = Arc::new(State {
            text,
            request_count: AtomicUsize::new(0),
        });
        let shared = state.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, shared.clone()));
            }
        });
        Self { state, task }
    }

    /// Replaces the published keys.
    pub fn publish(&self, mints: &[&JwtIssuer]) {
        *self
            .state
            .text
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = key_set(mints).to_string();
    }

    /// The number of requests that it has received.
    pub fn request_count(&self) -> usize {
        self.state.request_count.load(Ordering::Relaxed)
    }
}

impl Drop for KeyServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Answers one request of a connection, for any path.
async fn answer(mut stream: TcpStream, state: Arc<State>) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        match stream.read_buf(&mut request).await {
            Ok(read) if read > 0 => {}
            _ => return,
        }
    }
    state.request_count.fetch_add(1, Ordering::Relaxed);
    let text = state
        .text
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();
    let head = format!(
        "HTTP/1.1 200 OK\r\ncontent-type: application/jwk-set+json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        text.len()
    );
    // a client that has disconnected does not matter
    let _ = stream.write_all(format!("{head}{text}").as_bytes()).await;
}
