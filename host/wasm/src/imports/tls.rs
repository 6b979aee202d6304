//! Implements `oprc:net/tls` with rustls. The guest moves the bytes, so a session reaches nothing,
//! and its handshake and encryption count towards the run's processor time.

use std::fmt::Display;
use std::io::{Read as _, Write as _};
use std::sync::Arc;

use oprc_tls::{ClientOptions, Identity, Verification};
use oprc_types::limits::{MIB, SOCKETS_PER_RUN_MAX};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, CertificateError, ClientConnection};
use wasmtime::component::{HasSelf, Linker, Resource};

use super::bindings::net::Session;
use super::bindings::net::oprc::net::tls::{self, Error, ErrorCode, Negotiated, Options, Progress};
use crate::error::blocking;
use crate::instance::StoreData;

/// The size of a session's certificates and key. Mozilla's authorities take a quarter of it.
const PEM_BYTES_MAX: usize = MIB;
/// Protocols that a session offers.
const PROTOCOLS_MAX: usize = 16;

pub(super) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    tls::add_to_linker::<StoreData, HasSelf<StoreData>>(linker, |data| data)
}

impl tls::Host for StoreData {}

impl tls::HostSession for StoreData {
    async fn start(
        &mut self,
        options: Options,
    ) -> wasmtime::Result<Result<(Resource<Session>, Vec<u8>), Error>> {
        let Some(permit) = self.tcp()?.session_permit() else {
            let message = format!("the run has {SOCKETS_PER_RUN_MAX} TLS sessions: close some");
            return Ok(Err(invalid(message)));
        };
        let mut connection = match blocking(move || Ok(new_connection(options))).await? {
            Ok(connection) => connection,
            Err(error) => return Ok(Err(error)),
        };
        let hello = take_ciphertext(&mut connection)?;
        let session = self.table.push(Session {
            connection,
            _permit: permit,
        })?;
        Ok(Ok((session, hello)))
    }

    fn receive(
        &mut self,
        session: Resource<Session>,
        ciphertext: Vec<u8>,
    ) -> wasmtime::Result<Result<Progress, Error>> {
        let connection = &mut self.table.get_mut(&session)?.connection;
        Ok(decrypt(connection, &ciphertext))
    }

    fn send(
        &mut self,
        session: Resource<Session>,
        plaintext: Vec<u8>,
    ) -> wasmtime::Result<Result<Vec<u8>, Error>> {
        let connection = &mut self.table.get_mut(&session)?.connection;
        if connection.is_handshaking() {
            return Ok(Err(invalid("the TLS handshake is not complete")));
        }
        connection.writer().write_all(&plaintext)?;
        Ok(Ok(take_ciphertext(connection)?))
    }

    fn close(&mut self, session: Resource<Session>) -> wasmtime::Result<Vec<u8>> {
        let connection = &mut self.table.get_mut(&session)?.connection;
        connection.send_close_notify();
        Ok(take_ciphertext(connection)?)
    }

    fn handshake(&mut self, session: Resource<Session>) -> wasmtime::Result<Option<Negotiated>> {
        Ok(negotiated(&self.table.get(&session)?.connection))
    }

    fn drop(&mut self, session: Resource<Session>) -> wasmtime::Result<()> {
        self.table.delete(session)?;
        Ok(())
    }
}

/// Blocks like [`ClientOptions::into_config`].
fn new_connection(options: Options) -> Result<ClientConnection, Error> {
    check_sizes(&options)?;
    let name = ServerName::try_from(options.server_name)
        .map_err(|_| invalid("the server's name is neither a host name nor an IP address"))?;
    let options = ClientOptions {
        verification: match options.verification {
            tls::Verification::Full => Verification::Full,
            tls::Verification::Authority => Verification::Authority,
            tls::Verification::Disabled => Verification::Disabled,
        },
        system_authorities: options.system_authorities,
        authorities: options.authorities,
        identity: options
            .identity
            .map(|tls::Identity { certificates, key }| Identity { certificates, key }),
        protocols: options.protocols,
    };

    let config = options.into_config().map_err(invalid)?;
    let mut connection = ClientConnection::new(Arc::new(config), name).map_err(invalid)?;
    // Each call takes all the ciphertext that it has produced.
    connection.set_buffer_limit(None);
    Ok(connection)
}

fn check_sizes(options: &Options) -> Result<(), Error> {
    let identity = options.identity.as_ref();
    let identity_bytes = identity.map_or(0, |own| own.certificates.len() + own.key.len());
    if options.authorities.len() + identity_bytes > PEM_BYTES_MAX {
        return Err(invalid(format!(
            "the certificates and the key have more than {PEM_BYTES_MAX} bytes"
        )));
    }

    let is_name = |protocol: &String| (1..=255).contains(&protocol.len());
    if options.protocols.len() > PROTOCOLS_MAX || !options.protocols.iter().all(is_name) {
        return Err(invalid(format!(
            "ALPN takes up to {PROTOCOLS_MAX} protocols of 1 to 255 bytes"
        )));
    }
    Ok(())
}

fn decrypt(connection: &mut ClientConnection, mut input: &[u8]) -> Result<Progress, Error> {
    let mut plaintext = Vec::new();
    loop {
        let state = connection
            .process_new_packets()
            .map_err(|error| failure(&error))?;
        let start = plaintext.len();
        plaintext.resize(start + state.plaintext_bytes_to_read(), 0);
        connection
            .reader()
            .read_exact(&mut plaintext[start..])
            .map_err(protocol)?;

        if input.is_empty() || state.peer_has_closed() {
            return Ok(Progress {
                ciphertext: take_ciphertext(connection).map_err(protocol)?,
                plaintext,
                established: !connection.is_handshaking(),
                closed: state.peer_has_closed(),
            });
        }
        connection.read_tls(&mut input).map_err(protocol)?;
    }
}

fn take_ciphertext(connection: &mut ClientConnection) -> std::io::Result<Vec<u8>> {
    let mut ciphertext = Vec::new();
    while connection.wants_write() {
        connection.write_tls(&mut ciphertext)?;
    }
    Ok(ciphertext)
}

fn negotiated(connection: &ClientConnection) -> Option<Negotiated> {
    if connection.is_handshaking() {
        return None;
    }
    let cipher = connection.negotiated_cipher_suite()?.suite().as_str()?;
    let certificates = connection.peer_certificates()?;
    Some(Negotiated {
        version: connection.protocol_version()?.as_str()?.replace('_', "."),
        cipher: cipher.replace("TLS13_", "TLS_"),
        protocol: connection
            .alpn_protocol()
            .map(|name| String::from_utf8_lossy(name).into_owned()),
        certificates: certificates.iter().map(|der| der.to_vec()).collect(),
    })
}

/// Returns the error of a session, with the remedy if the server's certificate is the cause.
fn failure(error: &rustls::Error) -> Error {
    let rustls::Error::InvalidCertificate(cause) = error else {
        return protocol(error);
    };
    let (code, remedy) = match cause {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            (ErrorCode::ExpiredCertificate, "renew it")
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => (
            ErrorCode::WrongName,
            "connect to one of its subject alternative names",
        ),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => (
            ErrorCode::UntrustedCertificate,
            "give the client the certificate of the server's authority",
        ),
        _ => (
            ErrorCode::UntrustedCertificate,
            "the server needs a valid certificate of X.509 version 3",
        ),
    };
    let message = format!("{error}; {remedy}");
    Error { code, message }
}

fn invalid(message: impl Display) -> Error {
    Error {
        code: ErrorCode::InvalidArgument,
        message: message.to_string(),
    }
}

fn protocol(message: impl Display) -> Error {
    Error {
        code: ErrorCode::Protocol,
        message: message.to_string(),
    }
}
