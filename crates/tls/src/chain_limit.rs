//! Limits the work that the certificate chain of a TLS peer can cause.
//!
//! The chain is input from a peer that is not authenticated yet, so its length and size have bounds
//! like those of any other input. Its certificates must also have different subjects, as in the
//! chain of a real authority.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};

/// A peer that sends more intermediate certificates is rejected.
const SENT_INTERMEDIATES_MAX: usize = 10;
/// The same for more bytes in these certificates together. Each path parses them again.
const SENT_BYTES_MAX: usize = 16 * 1024;
/// Only the first intermediate certificates can be part of the path. Each of them can lead to a
/// trusted authority.
const USED_INTERMEDIATES_MAX: usize = 4;

/// A verifier of servers or clients that rejects more than 10 intermediate certificates, or more
/// than 16 KiB of them. It passes the first 4 with different subjects to the inner verifier.
#[derive(Debug)]
pub struct ChainLimit<V: ?Sized>(Arc<V>);

impl<V: ?Sized> ChainLimit<V> {
    /// Limits the chains that `verifier` gets.
    pub fn new(verifier: Arc<V>) -> Arc<Self> {
        Arc::new(Self(verifier))
    }
}

fn limited<'a>(intermediates: &'a [CertificateDer<'a>]) -> Result<Vec<CertificateDer<'a>>, Error> {
    let count = intermediates.len();
    let bytes: usize = intermediates.iter().map(|der| der.len()).sum();
    if count > SENT_INTERMEDIATES_MAX || bytes > SENT_BYTES_MAX {
        let reason: Box<dyn std::error::Error + Send + Sync> = format!(
            "{count} intermediate certificates with {bytes} bytes; \
             at most {SENT_INTERMEDIATES_MAX} with {SENT_BYTES_MAX} bytes are allowed"
        )
        .into();
        return Err(CertificateError::Other(OtherError(reason.into())).into());
    }
    let mut subjects = Vec::new();
    let mut used = Vec::new();
    for der in intermediates {
        // only parses it: a certificate that fails here can be part of no path
        if let Ok(parsed) = webpki::anchor_from_trusted_cert(der)
            && !subjects.contains(&parsed.subject)
        {
            subjects.push(parsed.subject);
            used.push(CertificateDer::from(der.as_ref()));
        }
    }
    used.truncate(USED_INTERMEDIATES_MAX);
    Ok(used)
}

/// The methods that both traits have, which only call the inner verifier.
macro_rules! forward_signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0
                .verify_tls12_signature(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0
                .verify_tls13_signature(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.supported_verify_schemes()
        }

        fn requires_raw_public_keys(&self) -> bool {
            self.0.requires_raw_public_keys()
        }
    };
}

impl<V: ServerCertVerifier + ?Sized> ServerCertVerifier for ChainLimit<V> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let intermediates = limited(intermediates)?;
        self.0
            .verify_server_cert(end_entity, &intermediates, name, ocsp_response, now)
    }

    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        self.0.root_hint_subjects()
    }

    forward_signature_methods!();
}

impl<V: ClientCertVerifier + ?Sized> ClientCertVerifier for ChainLimit<V> {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0
            .verify_client_cert(end_entity, &limited(intermediates)?, now)
    }

    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    forward_signature_methods!();
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
    use tokio_rustls::rustls::RootCertStore;
    use tokio_rustls::rustls::client::WebPkiServerVerifier;
    use tokio_rustls::rustls::server::WebPkiClientVerifier;

    use super::*;

    fn authority(level: usize) -> CertificateParams {
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CommonName, level.to_string());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    /// Whether a client and a server accept a valid chain that needs `needed` of its `sent`
    /// intermediate certificates.
    fn is_accepted(needed: usize, sent: usize) -> [bool; 2] {
        let key = || KeyPair::generate().unwrap();
        let mut issuer = CertifiedIssuer::self_signed(authority(0), key()).unwrap();
        let root = issuer.der().clone();
        let mut chain = Vec::new();
        for level in 1..=needed {
            issuer = CertifiedIssuer::signed_by(authority(level), key(), &issuer).unwrap();
            chain.insert(0, issuer.der().clone());
        }
        chain.resize(sent, root.clone());
        let params = CertificateParams::new(vec!["localhost".into()]).unwrap();
        let leaf = params.signed_by(&key(), &issuer).unwrap();

        let mut roots = RootCertStore::empty();
        roots.add(root).unwrap();
        let roots = Arc::new(roots);
        let provider = Arc::new(crate::crypto_provider());
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let servers = ChainLimit::new(servers.build().unwrap());
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider);
        let clients = ChainLimit::new(clients.build().unwrap());
        let name = "localhost".try_into().unwrap();
        let now = UnixTime::now();
        [
            servers
                .verify_server_cert(leaf.der(), &chain, &name, &[], now)
                .is_ok(),
            clients.verify_client_cert(leaf.der(), &chain, now).is_ok(),
        ]
    }

    #[test]
    fn path_can_have_four_intermediates() {
        assert_eq!(is_accepted(0, 0), [true; 2]);
        assert_eq!(is_accepted(4, 4), [true; 2]);
        assert_eq!(is_accepted(5, 5), [false; 2]);
    }

    #[test]
    fn peer_can_send_ten_intermediates() {
        assert_eq!(is_accepted(1, 10), [true; 2]);
        assert_eq!(is_accepted(1, 11), [false; 2]);
    }

    #[test]
    fn only_the_first_intermediate_of_a_subject_is_used() {
        let chain = [1, 1, 2, 1].map(|level| {
            let key = KeyPair::generate().unwrap();
            authority(level).self_signed(&key).unwrap().der().clone()
        });
        assert_eq!(
            limited(&chain).unwrap(),
            [chain[0].clone(), chain[2].clone()]
        );
    }

    #[test]
    fn intermediates_can_have_16_kib_together() {
        let chain = |bytes: usize| [vec![0; bytes - 1].into(), vec![0].into()];
        assert!(limited(&chain(SENT_BYTES_MAX)).is_ok());
        assert!(limited(&chain(SENT_BYTES_MAX + 1)).is_err());
    }
}
