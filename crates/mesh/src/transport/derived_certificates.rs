//! Mutual TLS from the mesh secret alone.
//!
//! Each process derives the key of the same certificate authority from the secret, and signs a new
//! certificate for itself. So a valid certificate proves knowledge of the secret, on both sides of
//! a connection.
//!
//! Zenoh also trusts the public authorities when it connects, and no setting prevents that. So the
//! connecting side must verify the name of the listener: otherwise it would accept a public
//! certificate for any name.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::hmac;
use serde_json::Value;

use super::endpoint;
use crate::mesh_secret::MeshSecret;

/// Separates the authority's key from other uses of the secret. Processes that differ in it cannot
/// connect.
const KEY_LABEL: &[u8] = b"oprc mesh certificate authority 1";
/// The subject of the authority. Processes that differ in it cannot connect.
const AUTHORITY_NAME: &str = "oprc mesh authority";
const MEMBER_NAME: &str = "oprc mesh member";
/// An Ed25519 private key in PKCS #8, without its last 32 bytes, which are the seed. From RFC 8410,
/// section 10.3.
const ED25519_KEY_PREFIX: &[u8] =
    b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The names by which others can connect to the `quic/` endpoints in `listen`.
///
/// Zenoh announces an endpoint as it is written. For a wildcard, it announces each address of the
/// machine instead.
pub(super) fn names_of(listen: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    for listener in listen.iter().filter(|one| one.starts_with("quic/")) {
        match endpoint::host(listener) {
            "0.0.0.0" | "[::]" => {
                let interfaces = pnet_datalink::interfaces();
                let networks = interfaces.iter().flat_map(|interface| &interface.ips);
                names.extend(networks.map(|network| network.ip().to_string()));
                names.push("localhost".to_owned());
            }
            host => names.push(host.to_owned()),
        }
    }
    names
}

/// Returns Zenoh's settings below `transport.link.tls` for a process with `secret`, whose
/// certificate has `names`: host names and IP addresses. The settings contain a private key.
pub(super) fn tls_settings(
    secret: &MeshSecret,
    names: Vec<String>,
) -> Result<[(&'static str, Value); 7], rcgen::Error> {
    let mut authority = subject(AUTHORITY_NAME, Vec::new())?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let authority = CertifiedIssuer::self_signed(authority, authority_key(secret)?)?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = subject(MEMBER_NAME, names)?.signed_by(&key, &authority)?;
    let base64 = |pem: String| Value::from(STANDARD.encode(pem));
    Ok([
        ("enable_mtls", true.into()),
        ("verify_name_on_connect", true.into()),
        ("root_ca_certificate_base64", base64(authority.pem())),
        ("listen_certificate_base64", base64(certificate.pem())),
        ("listen_private_key_base64", base64(key.serialize_pem())),
        ("connect_certificate_base64", base64(certificate.pem())),
        ("connect_private_key_base64", base64(key.serialize_pem())),
    ])
}

fn authority_key(secret: &MeshSecret) -> Result<KeyPair, rcgen::Error> {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.reveal().as_bytes());
    let seed = hmac::sign(&secret, KEY_LABEL);
    KeyPair::try_from([ED25519_KEY_PREFIX, seed.as_ref()].concat())
}

/// A certificate that does not expire, so that clocks do not matter.
fn subject(common_name: &str, names: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another key would split the mesh during an upgrade. The expected key is from OpenSSL.
    #[test]
    fn authority_of_a_secret_never_changes() {
        let secret = MeshSecret::parse(&"s".repeat(32)).unwrap();
        let key = authority_key(&secret).unwrap();
        assert_eq!(
            STANDARD.encode(key.public_key_raw()),
            "CKjC0OoKT/yxHup1NJz6m+qlAWWUbH7PVCXkNSbaMkw="
        );
    }
}
