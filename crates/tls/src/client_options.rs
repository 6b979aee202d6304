//! The TLS settings of a client that chooses whom it trusts, as those of databases do.

use std::sync::{Arc, LazyLock};

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{
    Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::chain_limit::ChainLimit;
use crate::client_config::load_roots;

static SYSTEM_ROOTS: LazyLock<RootCertStore> = LazyLock::new(load_roots);

/// What a client checks of a server's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verification {
    /// Its issuer and its name.
    Full,
    /// Only its issuer.
    Authority,
    /// Only that the server has its key, on which channel binding relies (RFC 5929).
    Disabled,
}

/// The certificates of a client and its private key, in PEM.
pub struct Identity {
    pub certificates: String,
    pub key: String,
}

/// The choices of a client for one connection.
pub struct ClientOptions {
    pub verification: Verification,
    /// Whether the authorities of the machine are trusted.
    pub system_authorities: bool,
    /// Further trusted certificates, in PEM. May be empty.
    pub authorities: String,
    pub identity: Option<Identity>,
    /// The protocols to offer with ALPN.
    pub protocols: Vec<String>,
}

impl ClientOptions {
    /// Returns the settings, with a [`ChainLimit`]. The first use of the machine's authorities
    /// blocks on the file system.
    ///
    /// # Errors
    /// Which option is malformed, in words.
    pub fn into_config(self) -> Result<ClientConfig, String> {
        let provider = Arc::new(crate::crypto_provider());
        let verifier = self.verifier(provider.signature_verification_algorithms)?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(ChainLimit::new(Arc::new(verifier)));

        let mut config = match self.identity {
            None => builder.with_no_client_auth(),
            Some(identity) => {
                let chain = certificates(&identity.certificates)
                    .ok_or("the client's certificate is not in PEM")?;
                let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes())
                    .map_err(|_| "the client's key is not in PEM, or is encrypted")?;
                builder
                    .with_client_auth_cert(chain, key)
                    .map_err(|error| format!("the client's certificate cannot be used: {error}"))?
            }
        };
        config.alpn_protocols = self.protocols.into_iter().map(String::into_bytes).collect();
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn verifier(&self, algorithms: WebPkiSupportedAlgorithms) -> Result<Verifier, String> {
        let given = if self.authorities.trim().is_empty() {
            Vec::new()
        } else {
            certificates(&self.authorities).ok_or("the trusted certificates are not in PEM")?
        };
        let mut roots = if self.system_authorities && self.verification != Verification::Disabled {
            SYSTEM_ROOTS.clone()
        } else {
            RootCertStore::empty()
        };
        roots.add_parsable_certificates(given.iter().cloned());
        Ok(Verifier {
            verification: self.verification,
            roots,
            given,
            algorithms,
        })
    }
}

/// Parses one or more certificates.
fn certificates(pem: &str) -> Option<Vec<CertificateDer<'static>>> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    parsed.ok().filter(|parsed| !parsed.is_empty())
}

#[derive(Debug)]
struct Verifier {
    verification: Verification,
    roots: RootCertStore,
    /// The certificates of [`ClientOptions::authorities`].
    given: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verification == Verification::Disabled {
            return Ok(ServerCertVerified::assertion());
        }

        let parsed = ParsedCertificate::try_from(end_entity)?;
        let issued = verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        );
        match issued {
            // `openssl req -x509` marks a self-signed certificate as an authority. webpki rejects
            // that after it has checked the dates. It is valid if the client trusts just this one.
            Err(error) if is_authority_as_server(&error) => {
                if !self.given.iter().any(|given| given[..] == end_entity[..]) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
            }
            other => other?,
        }

        if self.verification == Verification::Full {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Only this parser reads the key of a version 1 certificate, which `openssl x509 -req`
        // makes. Such a certificate gets here if verification is disabled.
        let parsed = webpki::anchor_from_trusted_cert(certificate)
            .map_err(|_| CertificateError::BadEncoding)?;
        let key = webpki::spki_for_anchor(&parsed);
        crypto::verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn is_authority_as_server(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else {
        return false;
    };
    matches!(
        other.0.downcast_ref(),
        Some(webpki::Error::CaUsedAsEndEntity)
    )
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::Verification::{Authority, Disabled, Full};
    use super::*;

    fn self_signed(is_ca: IsCa, last_year: i32) -> Certificate {
        let mut params = CertificateParams::new(["db".to_owned()]).unwrap();
        params.is_ca = is_ca;
        params.not_after = date_time_ymd(last_year, 1, 1);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap()
    }

    fn accepts(
        verification: Verification,
        trusted: &Certificate,
        sent: &Certificate,
        name: &str,
    ) -> bool {
        let options = ClientOptions {
            verification,
            system_authorities: false,
            authorities: trusted.pem(),
            identity: None,
            protocols: Vec::new(),
        };
        let algorithms = crate::crypto_provider().signature_verification_algorithms;
        let verifier = options.verifier(algorithms).unwrap();
        let name = ServerName::try_from(name).unwrap();
        verifier
            .verify_server_cert(sent.der(), &[], &name, &[], UnixTime::now())
            .is_ok()
    }

    #[test]
    fn each_level_checks_what_it_names() {
        for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
            let own = self_signed(is_ca, 3000);
            let other = self_signed(is_ca, 3000);
            let expired = self_signed(is_ca, 2000);

            assert!(accepts(Full, &own, &own, "db"));
            assert!(!accepts(Full, &own, &own, "cache"));
            assert!(accepts(Authority, &own, &own, "cache"));
            for level in [Full, Authority] {
                assert!(!accepts(level, &own, &other, "db"));
                assert!(!accepts(level, &expired, &expired, "db"));
            }
            assert!(accepts(Disabled, &own, &expired, "cache"));
        }
    }
}
