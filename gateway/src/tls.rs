//! TLS for incoming connections. The files are polled every second: if they change, new connections
//! use the new content, and open ones continue. Invalid files are logged, and the previous content
//! stays in use.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum_server::tls_rustls::RustlsConfig;
use oprc_telemetry::metrics::Counter;
use oprc_tls::ChainLimit;
use parking_lot::Mutex;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use crate::file_watcher::reload_on_change;

/// The HTTP versions that the server offers by ALPN, in order of preference.
const ALPN_PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Paths of the TLS files, in PEM format.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// The server's certificate, followed by its intermediate certificates.
    pub certificate: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
    /// Certificate authorities for client certificates. If set, each client has to present a
    /// certificate.
    pub client_ca: Option<PathBuf>,
}

impl TlsFiles {
    /// Checks the files as the start of a gateway does.
    ///
    /// # Errors
    /// A file cannot be read or is invalid, or the key does not belong to the certificate.
    pub fn check(&self) -> Result<(), TlsError> {
        Tls::load(self.clone()).map(drop)
    }
}

/// Why the TLS files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("reading {path}: {source}")]
    Read {
        /// Path of the file.
        path: PathBuf,
        /// The error of the operating system, or the place of invalid text.
        source: io::Error,
    },
    /// A file does not contain the expected PEM section.
    #[error("{path} contains no {expected} in PEM format")]
    Pem {
        /// Path of the file.
        path: PathBuf,
        /// The expected content.
        expected: &'static str,
    },
    /// Certificate, key or certificate authorities are invalid, or do not match each other.
    #[error("the certificate and key cannot be used: {0}")]
    Config(String),
}

/// The settings of new connections, which follow the content of the files.
pub(crate) struct Tls {
    files: TlsFiles,
    loaded: Mutex<TlsContent>,
    pub(crate) config: RustlsConfig,
}

/// Reloads of changed TLS files, by result.
#[derive(Debug, Default)]
pub(crate) struct ReloadCounters {
    pub(crate) succeeded: Counter,
    pub(crate) failed: Counter,
}

/// Content of the files.
#[derive(PartialEq, Eq)]
struct TlsContent {
    certificate: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
}

impl Tls {
    /// Loads the files.
    ///
    /// # Errors
    /// [`TlsError`].
    pub(crate) fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let content = TlsContent::read(&files)?;
        let config = RustlsConfig::from_config(content.server_config(&files)?);
        Ok(Self {
            files,
            loaded: Mutex::new(content),
            config,
        })
    }

    /// Polls the files forever, and counts the reloads.
    pub(crate) async fn reload_on_change(self: Arc<Self>, counters: Arc<ReloadCounters>) {
        let reload = move || {
            let result = self.reload();
            match result {
                Ok(true) => counters.succeeded.increment(),
                Ok(false) => {}
                Err(_) => counters.failed.increment(),
            }
            result
        };
        reload_on_change("the TLS certificate and key", reload).await;
    }

    /// Reads the files, and returns whether they have changed. If they are invalid, the previous
    /// content stays.
    fn reload(&self) -> Result<bool, TlsError> {
        let content = TlsContent::read(&self.files)?;
        if *self.loaded.lock() == content {
            return Ok(false);
        }
        self.config
            .reload_from_config(content.server_config(&self.files)?);
        *self.loaded.lock() = content;
        Ok(true)
    }
}

impl TlsContent {
    fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        let read = |path: &Path| {
            oprc_text::read_pem(path).map_err(|source| TlsError::Read {
                path: path.to_owned(),
                source,
            })
        };
        Ok(Self {
            certificate: read(&files.certificate)?,
            key: read(&files.key)?,
            client_ca: files.client_ca.as_deref().map(read).transpose()?,
        })
    }

    fn server_config(&self, files: &TlsFiles) -> Result<Arc<ServerConfig>, TlsError> {
        let config_error = |error: &dyn std::error::Error| TlsError::Config(error.to_string());
        let provider = Arc::new(oprc_tls::crypto_provider());
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| config_error(&error))?;
        let builder = match files.client_ca.as_ref().zip(self.client_ca.as_ref()) {
            None => builder.with_no_client_auth(),
            Some((path, pem)) => {
                let mut roots = RootCertStore::empty();
                for certificate in parse_certificates(path, pem)? {
                    roots
                        .add(certificate)
                        .map_err(|error| config_error(&error))?;
                }
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
                let verifier = verifier.build().map_err(|error| config_error(&error))?;
                builder.with_client_cert_verifier(ChainLimit::new(verifier))
            }
        };
        let key = PrivateKeyDer::from_pem_slice(&self.key).map_err(|_| TlsError::Pem {
            path: files.key.clone(),
            expected: "private key",
        })?;
        let chain = parse_certificates(&files.certificate, &self.certificate)?;
        let mut config = builder
            .with_single_cert(chain, key)
            .map_err(|error| config_error(&error))?;
        config.alpn_protocols = ALPN_PROTOCOLS.map(<[u8]>::to_vec).into();
        Ok(Arc::new(config))
    }
}

/// Parses the certificates in `pem`.
///
/// # Errors
/// [`TlsError::Pem`] if one is malformed or there is none.
fn parse_certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let pem_error = || TlsError::Pem {
        path: path.to_owned(),
        expected: "certificate",
    };
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|_| pem_error())?;
    if certificates.is_empty() {
        Err(pem_error())
    } else {
        Ok(certificates)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;

    struct Folder(tempfile::TempDir);

    impl Folder {
        fn write(&self, name: &str, text: &str) -> PathBuf {
            let path = self.0.path().join(name);
            fs::write(&path, text).unwrap();
            path
        }

        /// Writes a new self-signed certificate and its key.
        fn write_certificate(&self) -> TlsFiles {
            let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
            TlsFiles {
                certificate: self.write("cert", &generated.cert.pem()),
                key: self.write("key", &generated.signing_key.serialize_pem()),
                client_ca: None,
            }
        }
    }

    #[test]
    fn files_can_have_a_byte_order_mark_and_crlf() {
        let folder = Folder(tempfile::tempdir().unwrap());
        let files = folder.write_certificate();
        for path in [&files.certificate, &files.key] {
            let lines = fs::read_to_string(path).unwrap().replace('\n', "\r\n");
            fs::write(path, format!("\u{feff}{lines}")).unwrap();
        }
        assert!(Tls::load(files).is_ok());
    }

    #[test]
    fn invalid_files_are_rejected_by_name() {
        let folder = Folder(tempfile::tempdir().unwrap());
        let files = folder.write_certificate();
        assert!(Tls::load(files.clone()).is_ok());
        let with_ca = TlsFiles {
            client_ca: Some(files.certificate.clone()),
            ..files.clone()
        };
        assert!(Tls::load(with_ca).is_ok());
        let error = |files: TlsFiles| Tls::load(files).err().unwrap().to_string();
        let absent = folder.0.path().join("absent");
        assert!(
            error(TlsFiles {
                key: absent,
                ..files.clone()
            })
            .contains("absent")
        );
        let empty = folder.write("empty", "");
        for (invalid, expected) in [
            (
                TlsFiles {
                    certificate: empty.clone(),
                    ..files.clone()
                },
                "certificate",
            ),
            (
                TlsFiles {
                    key: empty.clone(),
                    ..files.clone()
                },
                "private key",
            ),
            (
                TlsFiles {
                    client_ca: Some(empty),
                    ..files.clone()
                },
                "certificate",
            ),
        ] {
            let error = error(invalid);
            assert!(
                error.contains("empty") && error.contains(expected),
                "{error}"
            );
        }
        let other = Folder(tempfile::tempdir().unwrap()).write_certificate();
        let key = folder.write(
            "other",
            &rcgen::KeyPair::generate().unwrap().serialize_pem(),
        );
        assert!(files.check().is_ok());
        let mismatch = TlsFiles { key, ..files };
        assert!(mismatch.check().is_err());
        assert!(error(mismatch).contains("cannot be used"), "{other:?}");
    }

    #[test]
    fn changed_files_are_reloaded_unless_invalid() {
        let folder = Folder(tempfile::tempdir().unwrap());
        let tls = Tls::load(folder.write_certificate()).unwrap();
        assert!(!tls.reload().unwrap());
        folder.write_certificate();
        assert!(tls.reload().unwrap() && !tls.reload().unwrap());
        folder.write("key", "truncated");
        assert!(tls.reload().is_err());
        folder.write_certificate();
        assert!(tls.reload().unwrap());
    }
}
