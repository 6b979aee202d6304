//! Imports and exports keys.

use x509_cert::Certificate;
use x509_cert::der::{Decode as _, Encode as _};

use super::key::{Key, KeyType, unwrapped_private, unwrapped_public};
use super::operations::{from_point, from_secret, secret};
use super::{jwk, nist_curves, rsa_keys};
use crate::error::{Error, Result, check_limit, invalid_key};

/// Enough for a JWK with a chain of certificates.
const IMPORT_BYTES_MAX: usize = 64 * 1024;

/// An encoding of a key. All but the last two are DER.
#[derive(Clone, Copy, Debug)]
pub enum KeyFormat {
    Pkcs8,
    Spki,
    Pkcs1Private,
    Pkcs1Public,
    Sec1,
    /// The public key of an X.509 certificate, which is not verified.
    Certificate,
    Jwk,
    /// The point of a public key.
    Raw,
}

/// Checks a key, and that it has the `expected` type. Equal keys get equal encodings.
pub fn import(format: KeyFormat, data: &[u8], expected: Option<KeyType>) -> Result<Key> {
    check_limit("the length of the key", data.len(), IMPORT_BYTES_MAX)?;

    let key = match format {
        KeyFormat::Pkcs8 => match KeyType::of_private(data)? {
            KeyType::Rsa => rsa_keys::import_private(unwrapped_private(data)?),
            curve => from_secret(curve, &secret(curve, data)?),
        },
        KeyFormat::Spki => match KeyType::of_public(data)? {
            KeyType::Rsa => rsa_keys::import_public(unwrapped_public(data)?),
            curve => from_point(curve, unwrapped_public(data)?),
        },
        KeyFormat::Pkcs1Private => rsa_keys::import_private(data),
        KeyFormat::Pkcs1Public => rsa_keys::import_public(data),
        KeyFormat::Sec1 => nist_curves::from_sec1(data),
        KeyFormat::Certificate => {
            let certificate = Certificate::from_der(data).map_err(invalid_key)?;
            let spki = certificate.tbs_certificate().subject_public_key_info();
            import(KeyFormat::Spki, &spki.to_der().map_err(invalid_key)?, None)
        }
        KeyFormat::Jwk => jwk::import(data),
        KeyFormat::Raw => {
            let curve = expected.ok_or_else(|| invalid_key("a raw key needs its curve"))?;
            from_point(curve, data)
        }
    }?;

    key.kind.must_be(expected.unwrap_or(key.kind))?;
    Ok(key)
}

/// Encodes a key that [`import`] or [`super::generate`] has returned.
pub fn export(format: KeyFormat, key: &Key) -> Result<Vec<u8>> {
    let private = || {
        key.private
            .as_deref()
            .ok_or_else(|| invalid_key("it is not private"))
    };
    let is_rsa = key.kind == KeyType::Rsa;

    match (format, is_rsa) {
        (KeyFormat::Pkcs8, _) => private().map(Vec::from),
        (KeyFormat::Spki, _) => Ok(key.public.clone()),
        (KeyFormat::Jwk, _) => jwk::export(key),
        (KeyFormat::Pkcs1Private, true) => unwrapped_private(private()?).map(Vec::from),
        (KeyFormat::Pkcs1Public, true) | (KeyFormat::Raw, false) => {
            unwrapped_public(&key.public).map(Vec::from)
        }
        (KeyFormat::Sec1, false) => nist_curves::to_sec1(key.kind, private()?),
        _ => {
            let kind = key.kind;
            Err(Error::Unsupported(format!(
                "a key for {kind} cannot be exported as {format:?}"
            )))
        }
    }
}
