//! The parts of a Zenoh endpoint, such as `quic/10.0.0.1:7447?metadata#settings`.

use crate::error::MeshError;

/// The host and the port.
pub(crate) fn address(endpoint: &str) -> &str {
    let (_, rest) = endpoint.split_once('/').unwrap_or(("", endpoint));
    rest.split(['?', '#']).next().unwrap_or_default()
}

/// The host name or IP address. An IPv6 address keeps its brackets.
pub(super) fn host(endpoint: &str) -> &str {
    let address = address(endpoint);
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Rejects an endpoint that can never carry a link. Zenoh would try to connect to it forever, without an error.
pub(super) fn check(endpoint: &str) -> Result<(), MeshError> {
    let host = host(endpoint);
    let reason = if endpoint.starts_with("tls/") {
        "tls/ is not supported; use quic/, which encrypts with TLS over UDP"
    } else if endpoint.starts_with("quic/") && host.starts_with('[') && host != "[::]" {
        // Zenoh takes the address with its brackets for the name that the certificate must have.
        "quic/ cannot verify an IPv6 address; use a host name that resolves to it"
    } else {
        return Ok(());
    };
    Err(MeshError::Endpoint {
        // without its settings, which can contain a private key
        endpoint: endpoint.split('#').next().unwrap_or_default().to_owned(),
        reason,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_and_host_have_no_metadata_or_settings() {
        assert_eq!(address("tcp/[::1]:1?a=b#c"), "[::1]:1");
        assert_eq!(host("tcp/[::1]:1?a=b#c"), "[::1]");
        assert_eq!(host("quic/example.com:1#bind=a:2"), "example.com");
    }

    #[test]
    fn unusable_endpoints_are_rejected_with_advice() {
        let error = |endpoint| check(endpoint).unwrap_err().to_string();
        assert!(error("tls/a:1").contains("use quic/"));
        assert!(!error("tls/a:1#key=private").contains("private"));
        assert!(error("quic/[fd00::1]:1").contains("use a host name"));
        for usable in ["quic/a:1", "quic/[::]:1", "tcp/[::1]:1"] {
            check(usable).unwrap();
        }
    }
}
