//! Finds endpoints without credentials or without encryption, for the checks at the start.

use oprc_types::loopback::is_loopback;

use crate::config::MeshConfig;
use crate::error::MeshError;
use crate::transport::endpoint::host;
use crate::transport::zenoh_config::{self, endpoints, texts, value};

/// An endpoint that requires no credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenEndpoint {
    /// The endpoint as configured.
    pub endpoint: String,
    /// Only processes on this machine can reach it.
    pub is_local: bool,
}

impl MeshConfig {
    /// The endpoints that accept connections without credentials. There are none if the mesh has a
    /// secret, or if the Zenoh configuration requires passwords. Endpoints with mutual TLS do not
    /// count either. Zenoh's access control is no protection: it accepts every connection, and does
    /// not filter gossip.
    ///
    /// # Errors
    /// [`MeshError::Setting`] or [`MeshError::Endpoint`].
    pub fn open_endpoints(&self) -> Result<Vec<OpenEndpoint>, MeshError> {
        let settings = zenoh_config::build(self, false)?;
        if self.secret.is_some() || requires_password(&settings) {
            return Ok(Vec::new());
        }
        let has_mutual_tls = has_mutual_tls(&settings);
        let endpoints = texts(&value(&settings, "listen/endpoints"));
        let open = endpoints
            .into_iter()
            .filter(|endpoint| !(has_mutual_tls && endpoint.starts_with("quic/")));
        Ok(open
            .map(|endpoint| OpenEndpoint {
                is_local: is_local(&endpoint),
                endpoint,
            })
            .collect())
    }

    /// The endpoints to listen on or connect to that use a network without TLS.
    ///
    /// # Errors
    /// [`MeshError::Setting`] or [`MeshError::Endpoint`].
    pub fn unencrypted_endpoints(&self) -> Result<Vec<String>, MeshError> {
        let mut endpoints = endpoints(&zenoh_config::build(self, false)?);
        endpoints.retain(|endpoint| endpoint.starts_with("tcp/") && !is_local(endpoint));
        Ok(endpoints)
    }

    /// Whether a certificate is all that another process needs to connect.
    ///
    /// # Errors
    /// [`MeshError::Setting`] or [`MeshError::Endpoint`].
    pub fn relies_on_certificates(&self) -> Result<bool, MeshError> {
        let settings = zenoh_config::build(self, false)?;
        Ok(self.secret.is_none() && !requires_password(&settings) && has_mutual_tls(&settings))
    }
}

fn requires_password(settings: &zenoh::Config) -> bool {
    !value(settings, "transport/auth/usrpwd/dictionary_file").is_null()
}

fn has_mutual_tls(settings: &zenoh::Config) -> bool {
    value(settings, "transport/link/tls/enable_mtls") == true
}

/// Whether only this machine can reach an endpoint.
fn is_local(endpoint: &str) -> bool {
    is_loopback(host(endpoint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh_secret::MeshSecret;

    fn open(listen: &[&str], file: Option<&str>) -> Vec<(String, bool)> {
        let folder = tempfile::tempdir().unwrap();
        let zenoh_config = file.map(|text| {
            let path = folder.path().join("zenoh.json5");
            std::fs::write(&path, text).unwrap();
            path
        });
        let listen = listen.iter().map(|&endpoint| endpoint.to_owned()).collect();
        let config = MeshConfig {
            listen,
            zenoh_config,
            ..MeshConfig::default()
        };
        let open = config.open_endpoints().unwrap();
        open.into_iter()
            .map(|open| (open.endpoint, open.is_local))
            .collect()
    }

    #[test]
    fn loopback_endpoints_are_local() {
        for local in [
            "tcp/127.0.0.1:7447",
            "tcp/localhost:1",
            "tcp/[::1]:7447",
            "tcp/127.1.2.3:1?a=1#b=2",
        ] {
            assert_eq!(open(&[local], None), [(local.to_owned(), true)]);
        }
        for public in [
            "tcp/0.0.0.0:7447",
            "tcp/[::]:7447",
            "tcp/10.0.0.1:1",
            "quic/example.com:1#iface=lo",
        ] {
            assert_eq!(open(&[public], None), [(public.to_owned(), false)]);
        }
        assert!(open(&[], None).is_empty());
    }

    #[test]
    fn configuration_file_can_open_and_protect_endpoints() {
        let public = "tcp/0.0.0.0:1";
        let listens = "{ listen: { endpoints: { peer: ['tcp/0.0.0.0:1'], router: [] } } }";
        assert_eq!(open(&[], Some(listens)), [(public.to_owned(), false)]);
        let passwords = "{ transport: { auth: { usrpwd: { dictionary_file: '/x' } } } }";
        assert!(open(&[public], Some(passwords)).is_empty());
        let denies = "{ access_control: { enabled: true, default_permission: 'deny', rules: [], subjects: [], policies: [] } }";
        assert_eq!(open(&[public], Some(denies)).len(), 1);
        let mutual = "{ transport: { link: { tls: { enable_mtls: true } } } }";
        assert_eq!(
            open(&[public, "quic/0.0.0.0:2"], Some(mutual)),
            [(public.to_owned(), false)]
        );
        assert_eq!(open(&["quic/0.0.0.0:2"], Some("{}")).len(), 1);
    }

    #[test]
    fn tcp_beyond_loopback_is_unencrypted() {
        let config = MeshConfig {
            listen: vec!["tcp/127.0.0.1:1".into(), "tcp/0.0.0.0:2".into()],
            connect: vec!["quic/10.0.0.1:3".into(), "tcp/10.0.0.1:4".into()],
            ..MeshConfig::default()
        };
        let unencrypted = config.unencrypted_endpoints().unwrap();
        assert_eq!(unencrypted, ["tcp/0.0.0.0:2", "tcp/10.0.0.1:4"]);
    }

    #[test]
    fn mesh_secret_protects_all_endpoints() {
        let secret = Some(MeshSecret::parse(&"s".repeat(32)).unwrap());
        let config = MeshConfig {
            listen: vec!["tcp/0.0.0.0:1".into()],
            secret,
            ..MeshConfig::default()
        };
        assert!(config.open_endpoints().unwrap().is_empty());
    }
}
