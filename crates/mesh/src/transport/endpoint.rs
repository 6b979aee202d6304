//! The parts of a Zenoh endpoint, such as `quic/10.0.0.1:7447?metadata#settings`.

use std::net::IpAddr;

use crate::error::MeshError;

/// The host and the port.
pub(crate) fn address(endpoint: &str) -> &str {
    let (_, rest) = endpoint.split_once('/').unwrap_or(("", endpoint));
    rest.split(['?', '#']).next().unwrap_or_default()
}

/// The endpoint without its settings, which can contain a private key.
pub(crate) fn without_settings(endpoint: &str) -> &str {
    endpoint.split('#').next().unwrap_or_default()
}

/// The host name or IP address. An IPv6 address keeps its brackets.
pub(super) fn host(endpoint: &str) -> &str {
    let address = address(endpoint);
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// The endpoints by which others can connect to `listener`, without its settings, which can contain
/// a private key. A wildcard stands for the IPv4 addresses of the machine, without loopback if
/// there are others. The result is empty if the system chooses the port.
pub(super) fn public_forms(listener: &str) -> Vec<String> {
    let listener = without_settings(listener);
    if address(listener).ends_with(":0") {
        return Vec::new();
    }
    let wildcard @ ("0.0.0.0" | "[::]") = host(listener) else {
        return vec![listener.to_owned()];
    };
    let networks = pnet_datalink::interfaces()
        .into_iter()
        .flat_map(|interface| interface.ips);
    let mut addresses: Vec<_> = networks
        .map(|network| network.ip())
        .filter(IpAddr::is_ipv4)
        .collect();
    if !addresses.iter().all(IpAddr::is_loopback) {
        addresses.retain(|address| !address.is_loopback());
    }
    addresses
        .iter()
        .map(|address| listener.replacen(wildcard, &address.to_string(), 1))
        .collect()
}

/// Rejects an endpoint that can never carry a link. Zenoh would try to connect to it forever,
/// without an error.
pub(super) fn check(endpoint: &str) -> Result<(), MeshError> {
    let host = host(endpoint);
    let reason = if !endpoint.contains('/') {
        "the protocol is missing; write quic/HOST:PORT or tcp/HOST:PORT"
    } else if endpoint.starts_with("tls/") {
        "tls/ is not supported; use quic/, which encrypts with TLS over UDP"
    } else if endpoint.starts_with("quic/") && host.starts_with('[') && host != "[::]" {
        // Zenoh takes the address with its brackets for the name that the certificate must have.
        "quic/ cannot verify an IPv6 address; use a host name that resolves to it"
    } else {
        return Ok(());
    };
    Err(MeshError::Endpoint {
        endpoint: without_settings(endpoint).to_owned(),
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
    fn public_forms_have_no_wildcard_and_no_settings() {
        assert_eq!(public_forms("quic/a:1#key=private"), ["quic/a:1"]);
        assert!(public_forms("tcp/a:0").is_empty());
        let forms = public_forms("tcp/0.0.0.0:1");
        assert!(!forms.is_empty() && forms.iter().all(|form| host(form) != "0.0.0.0"));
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
