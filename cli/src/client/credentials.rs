//! The certificates and tokens that the flags name.

use std::path::Path;

use oprc_gateway::MADE_UP_USER_PREFIX;
use oprc_types::access::Token;
use reqwest::header::HeaderValue;
use reqwest::{Certificate, ClientBuilder, Identity};

use super::flags::ClientArgs;
use crate::failure::{Failure, Result, cannot_read};

/// Adds the certificates of the flags.
pub(super) fn with_certificates(
    mut builder: ClientBuilder,
    args: &ClientArgs,
) -> Result<ClientBuilder> {
    if args.server.first().scheme() != "https" {
        // Otherwise the client reads the authorities of the system, and fails on a machine without
        // any.
        return Ok(builder.tls_certs_only([]));
    }
    let read = |file: &Path| oprc_text::read_pem(file).map_err(cannot_read(file.display()));
    let invalid =
        |file: &Path| Failure::Usage(format!("{} has no valid certificate", file.display()));
    if let Some(file) = &args.ca {
        let certificates = Certificate::from_pem_bundle(&read(file)?).map_err(|_| invalid(file))?;
        if certificates.is_empty() {
            return Err(invalid(file));
        }
        builder = builder.tls_certs_merge(certificates);
    }
    if let Some(file) = &args.client_cert {
        builder = builder.identity(Identity::from_pem(&read(file)?).map_err(|_| invalid(file))?);
    }
    Ok(builder)
}

/// The value of the header `Authorization`, if the flags name a token.
pub(super) fn credentials(args: &ClientArgs) -> Result<Option<HeaderValue>> {
    let (text, origin) = match (&args.key_file, &args.key) {
        // The one that is left in the environment can have far more rights than the one that the
        // user means.
        (Some(_), Some(key)) if !key.reveal().is_empty() => {
            let detail = "there are two keys: one in OPRC_KEY or --key, and one in OPRC_KEY_FILE or --key-file; unset one of them";
            return Err(Failure::Usage(detail.into()));
        }
        (Some(file), _) => {
            let name = file.display().to_string();
            if is_token(&name) && !file.exists() {
                let detail = "OPRC_KEY_FILE or --key-file has a token instead of a file name; pass a token as OPRC_KEY";
                return Err(Failure::Usage(detail.into()));
            }
            let text = oprc_text::read(file);
            (text.map_err(cannot_read(&name))?, name)
        }
        (None, Some(secret)) => (secret.reveal().to_owned(), "OPRC_KEY or --key".to_owned()),
        (None, None) => return Ok(None),
    };
    let text = text.trim();
    if !is_token(text) && !text.starts_with(MADE_UP_USER_PREFIX) {
        return Err(Failure::Usage(format!(
            "{origin} has no valid token; expected oprc_<16 digits>_<64 digits> or a JWT"
        )));
    }
    let value = HeaderValue::from_bytes(format!("Bearer {text}").as_bytes());
    let mut value = value.map_err(|_| Failure::usage("the token has invalid characters"))?;
    value.set_sensitive(true);
    Ok(Some(value))
}

fn is_token(text: &str) -> bool {
    Token::parse(text).is_some() || is_jwt(text)
}

/// Whether a text has the form of a JWT: three parts in base64url, and the first begins like a JSON
/// object.
fn is_jwt(text: &str) -> bool {
    let is_base64url = |part: &str| {
        part.bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
    };
    text.starts_with("ey") && text.split('.').count() == 3 && text.split('.').all(is_base64url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jwt_has_three_parts_in_base64url() {
        assert!(is_jwt("eyJhbGciOiJFUzI1NiJ9.e30.c2lnbmF0dXJl"));
        for no in [
            "",
            "e.f.g",
            "eyJ.e30",
            "eyJ.e30.x.y",
            "eyJ.e30.x=",
            "oprc_1_2",
            "eyJ.e30.x y",
        ] {
            assert!(!is_jwt(no), "{no}");
        }
    }
}
