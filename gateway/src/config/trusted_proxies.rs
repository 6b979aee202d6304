//! The address of a client, for its limits, the logs and handlers. A reverse proxy names it in
//! `X-Forwarded-For`. Clients can send this header too, so it counts only if it comes from a
//! configured proxy.

use std::net::{IpAddr, SocketAddr};

use axum::http::{HeaderMap, HeaderName};
use oprc_types::egress::Network;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
/// Maximum number of configured networks.
const NETWORKS_MAX: usize = 64;

/// Networks of the reverse proxies that stand in front of the gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies(Vec<Network>);

/// A configured network of proxies is not valid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProxyNetworkError {
    /// It is neither an address nor a network.
    #[error("{network:?} is not a network such as 10.0.0.0/8: {reason}")]
    Form {
        /// The configured text.
        network: String,
        /// What is wrong.
        reason: String,
    },
    /// There are more than [`NETWORKS_MAX`].
    #[error("{0} networks exceed the limit of {NETWORKS_MAX}")]
    Many(usize),
}

impl TrustedProxies {
    /// Parses configured networks and addresses.
    ///
    /// # Errors
    /// [`ProxyNetworkError`].
    pub fn parse(texts: &[String]) -> Result<Self, ProxyNetworkError> {
        if texts.len() > NETWORKS_MAX {
            return Err(ProxyNetworkError::Many(texts.len()));
        }
        let parse = |text: &String| {
            let network = || text.chars().take(80).collect();
            Network::parse(text).map_err(|reason| ProxyNetworkError::Form {
                network: network(),
                reason,
            })
        };
        texts.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Whether `address` is that of a proxy.
    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }

    /// Whether `peer` is a proxy, and says that its client has used TLS.
    pub(crate) fn reports_tls(&self, peer: SocketAddr, headers: &HeaderMap) -> bool {
        let scheme = headers.get(FORWARDED_PROTO);
        scheme.is_some_and(|scheme| scheme.as_bytes().starts_with(b"https"))
            && self.contains(peer.ip())
    }

    /// The address of the client that has sent a request over a connection from `peer`.
    pub(crate) fn client_ip(&self, peer: SocketAddr, headers: &HeaderMap) -> IpAddr {
        if self.0.is_empty() {
            return peer.ip();
        }
        let lists = headers.get_all(FORWARDED_FOR).iter().rev();
        // the client writes the start of a list, and must not invalidate its end with a byte that
        // is not text
        let mut named = lists.flat_map(|list| list.as_bytes().rsplit(|&byte| byte == b','));
        let mut address = peer.ip();
        // Each proxy appends the address that it has received the request from.
        while self.contains(address) {
            let Some(before) = named.next().and_then(parse_address) else {
                break;
            };
            address = before;
        }
        address
    }
}

/// Parses an address with or without a port.
fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry.trim_ascii()).ok()?;
    let address = text
        .parse()
        .or_else(|_| text.parse().map(|address: SocketAddr| address.ip()));
    address.ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;

    fn proxies(texts: &[&str]) -> Result<TrustedProxies, ProxyNetworkError> {
        TrustedProxies::parse(
            &texts
                .iter()
                .map(|&text| text.to_owned())
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn only_trusted_proxies_can_name_the_client() {
        let trusted = proxies(&["10.0.0.0/8", "::1"]).unwrap();
        let address = |trusted: &TrustedProxies, peer: &str, lists: &[&str]| {
            let pairs: Vec<_> = lists
                .iter()
                .map(|&list| ("x-forwarded-for", list))
                .collect();
            trusted
                .client_ip(peer.parse().unwrap(), &headers(&pairs))
                .to_string()
        };
        assert_eq!(
            address(&TrustedProxies::default(), "10.0.0.1:5", &["1.1.1.1"]),
            "10.0.0.1"
        );
        for (peer, lists, client) in [
            ("192.0.2.1:5", &["1.1.1.1"][..], "192.0.2.1"),
            ("10.0.0.1:5", &[], "10.0.0.1"),
            ("10.0.0.1:5", &["192.0.2.7"], "192.0.2.7"),
            ("[::1]:5", &["192.0.2.7:81"], "192.0.2.7"),
            ("10.0.0.1:5", &["[2001:db8::1]:81"], "2001:db8::1"),
            // the client has sent the first address itself
            ("10.0.0.1:5", &["1.1.1.1, 192.0.2.7, 10.0.0.2"], "192.0.2.7"),
            (
                "10.0.0.1:5",
                &["1.1.1.1", "192.0.2.7,10.0.0.2"],
                "192.0.2.7",
            ),
            ("10.0.0.1:5", &["1.1.1.1, unknown"], "10.0.0.1"),
            ("10.0.0.1:5", &["1.1.1.1, unknown, 10.0.0.2"], "10.0.0.2"),
        ] {
            assert_eq!(address(&trusted, peer, lists), client, "{peer} {lists:?}");
        }
    }

    #[test]
    fn bytes_of_the_client_do_not_hide_the_entry_of_the_proxy() {
        let list = axum::http::header::HeaderValue::from_bytes(b"\xff, 192.0.2.7").unwrap();
        let headers = HeaderMap::from_iter([(FORWARDED_FOR, list)]);
        let trusted = proxies(&["10.0.0.0/8"]).unwrap();
        let address = trusted
            .client_ip("10.0.0.1:5".parse().unwrap(), &headers)
            .to_string();
        assert_eq!(address, "192.0.2.7");
    }

    #[test]
    fn networks_are_checked_and_limited() {
        for invalid in ["", "proxy.example", "10.0.0.1/8", "0.0.0.0/0"] {
            let error = proxies(&[invalid]).unwrap_err().to_string();
            assert!(error.contains(&format!("{invalid:?}")), "{error}");
        }
        let many = vec!["10.0.0.1"; NETWORKS_MAX + 1];
        assert!(proxies(&many[1..]).is_ok());
        assert_eq!(
            proxies(&many),
            Err(ProxyNetworkError::Many(NETWORKS_MAX + 1))
        );
    }
}
