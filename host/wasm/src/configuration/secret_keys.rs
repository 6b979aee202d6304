//! Encrypts and decrypts secrets with ChaCha20-Poly1305 (RFC 8439). The keys are in a file outside
//! the data directory, and all hosts of a cluster have the same ones.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::catalog::EncryptedSecret;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use sha2::{Digest as _, Sha256};

const KEY_BYTES: usize = 32;

/// The keys for secrets. The first one encrypts, and each can decrypt what it has encrypted.
#[derive(Clone, Default)]
pub struct SecretKeys(Arc<[SecretKey]>);

struct SecretKey {
    /// The beginning of the key's SHA-256. It reveals nothing about a random key.
    id: u64,
    key: LessSafeKey,
}

/// A line of a key file is not a key. The message does not contain the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {0} is not a key for secrets; each line has 64 hexadecimal digits, as `openssl rand -hex 32` prints"
)]
pub struct SecretKeyError(usize);

impl SecretKeys {
    /// Reads the text of a key file: one key on each line.
    ///
    /// # Errors
    /// [`SecretKeyError`] if a line is not a key, or there is none.
    pub fn parse(text: &str) -> Result<Self, SecretKeyError> {
        if text.is_empty() {
            return Err(SecretKeyError(1));
        }
        let parse =
            |(index, line): (usize, &str)| SecretKey::parse(line).ok_or(SecretKeyError(index + 1));
        let keys = text.lines().enumerate().map(parse);
        Ok(Self(keys.collect::<Result<_, _>>()?))
    }

    /// Encrypts a secret with the first key. It can be decrypted only under the same class and
    /// name.
    ///
    /// # Errors
    /// `conflict` without a key; `internal` if the system has no random numbers.
    pub fn encrypt(
        &self,
        class: &ClassName,
        name: &str,
        secret: &str,
    ) -> Result<EncryptedSecret, Problem> {
        let SecretKey { id, key } = self.0.first().ok_or_else(no_key)?;
        let failed = |_| Problem::new(Code::Internal, "the secret cannot be encrypted");
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).map_err(failed)?;
        let mut text = secret.as_bytes().to_vec();
        let nonce_of_key = Nonce::assume_unique_for_key(nonce);
        key.seal_in_place_append_tag(nonce_of_key, context(class, name), &mut text)
            .map_err(failed)?;
        Ok(EncryptedSecret {
            key_id: *id,
            data: Bytes::from([&nonce, text.as_slice()].concat()),
        })
    }

    /// Decrypts a secret.
    ///
    /// # Errors
    /// `unavailable` if this host does not have the key; `internal` if the secret is damaged.
    pub(crate) fn decrypt(
        &self,
        class: &ClassName,
        name: &str,
        secret: &EncryptedSecret,
    ) -> Result<String, Problem> {
        let SecretKey { key, .. } = self
            .0
            .iter()
            .find(|key| key.id == secret.key_id)
            .ok_or_else(|| missing_key(class, name, secret))?;
        let damaged = || {
            Problem::new(
                Code::Internal,
                format!("the secret {name} of class {class} is damaged"),
            )
        };
        let (nonce, text) = secret
            .data
            .split_first_chunk::<NONCE_LEN>()
            .ok_or_else(damaged)?;
        let mut text = text.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let text = key
            .open_in_place(nonce, context(class, name), &mut text)
            .map_err(|_| damaged())?;
        String::from_utf8(text.to_vec()).map_err(|_| damaged())
    }
}

impl SecretKey {
    fn parse(line: &str) -> Option<Self> {
        let mut bytes = [0; KEY_BYTES];
        hex::decode_to_slice(line, &mut bytes).ok()?;
        let id = u64::from_be_bytes(*Sha256::digest(bytes).first_chunk()?);
        Some(Self {
            id,
            key: LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &bytes).ok()?),
        })
    }
}

/// Binds an encrypted secret to its class and name, so that it cannot stand in for another one.
fn context(class: &ClassName, name: &str) -> Aad<String> {
    Aad::from(format!("{class}/{name}"))
}

fn no_key() -> Problem {
    Problem::not_run(Code::Conflict, "the host has no key to encrypt secrets with")
        .hint(
            "create one, `(umask 077; openssl rand -hex 32 > FILE)`, outside the data directory, and start each host with \
             --secrets-key-file FILE or OPRC_SECRETS_KEY_FILE=FILE",
        )
}

fn missing_key(class: &ClassName, name: &str, secret: &EncryptedSecret) -> Problem {
    let id = secret.key_id;
    let detail = format!(
        "the host does not have the key {id:016x} of the secret {name} of class {class}; all hosts need the same \
         --secrets-key-file"
    );
    Problem::new(Code::Unavailable, detail)
        .hint("if the key is lost, set the secret again with a new one")
}

impl fmt::Debug for SecretKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKeys(...)")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn key(digit: &str) -> String {
        digit.repeat(2 * KEY_BYTES)
    }

    fn keys(text: &str) -> SecretKeys {
        SecretKeys::parse(text).unwrap()
    }

    fn class(name: &str) -> ClassName {
        ClassName::parse(name).unwrap()
    }

    #[test]
    fn secret_is_decrypted_under_its_class_and_name() {
        let keys = keys(&key("a"));
        let secret = keys.encrypt(&class("A"), "TOKEN", "hidden").unwrap();
        assert_eq!(
            keys.decrypt(&class("A"), "TOKEN", &secret).unwrap(),
            "hidden"
        );
        assert!(!secret.data.windows(6).any(|part| part == b"hidden"));
        for (other, name) in [("B", "TOKEN"), ("A", "OTHER")] {
            assert_eq!(
                keys.decrypt(&class(other), name, &secret)
                    .unwrap_err()
                    .kind(),
                Code::Internal
            );
        }
        let damaged = EncryptedSecret {
            data: secret.data.slice(1..),
            ..secret.clone()
        };
        assert_eq!(
            keys.decrypt(&class("A"), "TOKEN", &damaged)
                .unwrap_err()
                .kind(),
            Code::Internal
        );
        assert_ne!(
            keys.encrypt(&class("A"), "TOKEN", "hidden").unwrap(),
            secret,
            "each nonce is new"
        );
    }

    #[test]
    fn old_key_decrypts_until_it_is_removed() {
        let old = key("a");
        let new = key("b");
        let secret = keys(&old).encrypt(&class("A"), "TOKEN", "hidden").unwrap();
        let both = keys(&format!("{new}\n{old}\n"));
        assert_eq!(
            both.decrypt(&class("A"), "TOKEN", &secret).unwrap(),
            "hidden"
        );
        let again = both.encrypt(&class("A"), "TOKEN", "hidden").unwrap();
        assert_eq!(
            keys(&new).decrypt(&class("A"), "TOKEN", &again).unwrap(),
            "hidden"
        );
        let missing = keys(&new)
            .decrypt(&class("A"), "TOKEN", &secret)
            .unwrap_err();
        assert_eq!(missing.kind(), Code::Unavailable);
        assert!(missing.detail.contains("TOKEN of class A"), "{missing}");
    }

    #[test]
    fn secrets_need_a_key() {
        let problem = SecretKeys::default()
            .encrypt(&class("A"), "TOKEN", "hidden")
            .unwrap_err();
        assert_eq!(problem.kind(), Code::Conflict);
        assert!(
            problem.hint.contains("--secrets-key-file") && !problem.to_string().contains("hidden")
        );
    }

    #[test]
    fn error_names_the_line_without_its_text() {
        let bad = "f".repeat(2 * KEY_BYTES - 1);
        for (text, line) in [
            (String::new(), 1),
            (bad.clone(), 1),
            (format!("{}\n{bad}", key("a")), 2),
        ] {
            let error = SecretKeys::parse(&text).unwrap_err().to_string();
            assert!(
                error.contains(&format!("line {line} ")) && !error.contains("fff"),
                "{error}"
            );
        }
        assert!(!format!("{:?}", keys(&key("a"))).contains("aaa"));
    }

    #[test]
    fn form_of_an_encrypted_secret_never_changes() {
        let text = b"\xcd\x6d\x46\xbc\x69\x52";
        let tag = b"\x1b\x94\x2a\xf3\x59\x1a\xe9\x52\x48\xa8\xd7\x6e\xe0\xf4\x7f\x3f";
        let secret = EncryptedSecret {
            key_id: 0xe0e7_7a50_7412_b120,
            data: [&b"twelve bytes"[..], text, tag].concat().into(),
        };
        let decrypted = keys(&key("a")).decrypt(&class("A"), "TOKEN", &secret);
        assert_eq!(decrypted.unwrap(), "hidden");
    }
}
