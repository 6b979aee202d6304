//! The mesh secret. Only processes that have it can connect.
//!
//! Zenoh's authentication by user name and password carries it. The connecting side answers a
//! challenge, so eavesdroppers do not see the secret. With `tcp/` endpoints, the accepting side
//! proves nothing. With `quic/`, both sides have certificates that are derived from the secret.

use std::fmt;
use std::io::{self, PipeReader, Write as _};
use std::os::fd::AsRawFd as _;

/// The user name that all processes use.
pub(crate) const USER_NAME: &str = "oprc";
/// Strangers can test guesses offline, against a derived certificate or an overheard handshake. So
/// the secret must be too long to guess.
const CHARS_MIN: usize = 32;
/// The secret is written to a pipe at once, which has space for at least 4 KiB.
const CHARS_MAX: usize = 512;

/// The mesh secret. Its debug output does not contain it.
#[derive(Clone, PartialEq, Eq)]
pub struct MeshSecret(String);

/// The text is not a valid mesh secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a mesh secret is {} to {} visible ASCII characters, such as `openssl rand -hex 32` prints",
    CHARS_MIN,
    CHARS_MAX
)]
pub struct SecretError;

impl MeshSecret {
    /// Checks `text`.
    ///
    /// # Errors
    /// [`SecretError`] if it is too short or too long, or contains anything but visible ASCII
    /// characters.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let is_valid = (CHARS_MIN..=CHARS_MAX).contains(&text.len())
            && text.bytes().all(|b| b.is_ascii_graphic());
        if is_valid {
            Ok(Self(text.to_owned()))
        } else {
            Err(SecretError)
        }
    }

    /// The credentials that Zenoh accepts, as a file that exists as long as the returned value.
    ///
    /// # Errors
    /// The system has no pipe left.
    pub(crate) fn credentials_pipe(&self) -> io::Result<CredentialsPipe> {
        let (reader, mut writer) = io::pipe()?;
        writer.write_all(format!("{USER_NAME}:{}\n", self.0).as_bytes())?;
        Ok(CredentialsPipe(reader)) // dropping the writer ends the file
    }

    /// The secret text.
    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for MeshSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MeshSecret(...)")
    }
}

/// A credentials file for Zenoh. It is a pipe, so that the secret is never stored on a disk.
pub(crate) struct CredentialsPipe(PipeReader);

impl CredentialsPipe {
    pub(crate) fn path(&self) -> String {
        format!("/dev/fd/{}", self.0.as_raw_fd())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_or_unusual_secrets_are_rejected() {
        assert!(MeshSecret::parse(&"a".repeat(CHARS_MIN)).is_ok());
        assert!(MeshSecret::parse(&"~".repeat(CHARS_MAX)).is_ok());
        let long = "a".repeat(CHARS_MIN);
        for bad in [
            String::new(),
            "a".repeat(CHARS_MIN - 1),
            "a".repeat(CHARS_MAX + 1),
            format!("{long} {long}"),
            format!("{long}\n"),
            format!("{long}ä"),
        ] {
            let error = MeshSecret::parse(&bad).unwrap_err().to_string();
            assert!(error.contains("32") && error.contains("openssl"), "{error}");
        }
    }

    #[test]
    fn pipe_contains_the_secret_and_debug_output_does_not() {
        let text = format!("s:e\"c\\ret{}", "x".repeat(CHARS_MIN));
        let secret = MeshSecret::parse(&text).unwrap();
        assert!(!format!("{secret:?}").contains("xxx"));
        let pipe = secret.credentials_pipe().unwrap();
        assert_eq!(
            std::fs::read_to_string(pipe.path()).unwrap(),
            format!("oprc:{text}\n")
        );
    }
}
