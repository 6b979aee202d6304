//! The address of a client, for the logs and for shares of clients without a key. A reverse proxy names it in `X-Forwarded-For`.
//! Clients can send this header too, so it counts only if it comes from a configured proxy.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use hyper::header::{HeaderMap, HeaderName};
use oprc_types::egress::Network;
use tokio::net::TcpStream;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Maximum number of configured networks.
const NETWORKS_MAX: usize = 64;

/// The two ends of a client's connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionEnds {
    pub(crate) client: SocketAddr,
    pub(crate) gateway: SocketAddr,
}

impl ConnectionEnds {
    /// Reads the ends of an open connection.
    ///
    /// # Errors
    /// The client has closed the connection.
    pub(crate) fn of(stream: &TcpStream) -> io::Result<Self> {
        // a socket for IPv6 shows IPv4 addresses in another form
        let canonical =
            |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        Ok(Self {
            client: canonical(stream.peer_addr()?),
            gateway: canonical(stream.local_addr()?),
        })
    }
}

/// Where a request comes from. It tells clients apart before they are authenticated. The default stands for all Zenoh clients.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ClientSource {
    pub(crate) address: Option<IpAddr>,
    /// The other end of the connection, which can be a proxy.
    pub(crate) connection: Option<SocketAddr>,
}

impl ClientSource {
    /// The source of a connection from `peer`.
    pub(crate) fn of_peer(peer: SocketAddr) -> Self {
        Self {
            address: Some(peer.ip()),
            connection: Some(peer),
        }
    }

    /// The address that has one share. For IPv6 it is the /64 prefix, because one machine can use all of its addresses.
    pub(crate) fn network(self) -> Option<IpAddr> {
        self.address.map(|address| match address.to_canonical() {
            IpAddr::V4(v4) => IpAddr::V4(v4),
            IpAddr::V6(v6) => IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & (u128::MAX << 64))),
        })
    }
}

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

    /// The address of the client that has sent a request over a connection from `peer`. With its port, unless a proxy has
    /// named it.
    pub(crate) fn client_address(&self, peer: SocketAddr, headers: &HeaderMap) -> String {
        let address = self.behind_proxies(peer, headers);
        if address == peer.ip() {
            peer.to_string()
        } else {
            address.to_string()
        }
    }

    /// The address of the client that has sent a request, without a port.
    pub(crate) fn client_ip(&self, ends: &ConnectionEnds, headers: &HeaderMap) -> IpAddr {
        self.behind_proxies(ends.client, headers)
    }

    /// The address of the client that has sent a request, and its connection.
    pub(crate) fn source(&self, ends: &ConnectionEnds, headers: &HeaderMap) -> ClientSource {
        ClientSource {
            address: Some(self.client_ip(ends, headers)),
            connection: Some(ends.client),
        }
    }

    fn behind_proxies(&self, peer: SocketAddr, headers: &HeaderMap) -> IpAddr {
        if self.0.is_empty() {
            return peer.ip();
        }
        let lists = headers.get_all(FORWARDED_FOR).iter().rev();
        // the client writes the start of a list, and must not invalidate its end with a byte that is not text
        let mut named = lists.flat_map(|list| list.as_bytes().rsplit(|&byte| byte == b','));
        let mut address = peer.ip();
        // Each proxy appends the address that it has received the request from.
        while self.0.iter().any(|network| network.contains(address)) {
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
            trusted.client_address(peer.parse().unwrap(), &headers(&pairs))
        };
        assert_eq!(
            address(&TrustedProxies::default(), "10.0.0.1:5", &["1.1.1.1"]),
            "10.0.0.1:5"
        );
        for (peer, lists, client) in [
            ("192.0.2.1:5", &["1.1.1.1"][..], "192.0.2.1:5"),
            ("10.0.0.1:5", &[], "10.0.0.1:5"),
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
            ("10.0.0.1:5", &["1.1.1.1, unknown"], "10.0.0.1:5"),
            ("10.0.0.1:5", &["1.1.1.1, unknown, 10.0.0.2"], "10.0.0.2"),
        ] {
            assert_eq!(address(&trusted, peer, lists), client, "{peer} {lists:?}");
        }
    }

    #[test]
    fn bytes_of_the_client_do_not_hide_the_entry_of_the_proxy() {
        let list = hyper::header::HeaderValue::from_bytes(b"\xff, 192.0.2.7").unwrap();
        let headers = HeaderMap::from_iter([(FORWARDED_FOR, list)]);
        let trusted = proxies(&["10.0.0.0/8"]).unwrap();
        let address = trusted.client_address("10.0.0.1:5".parse().unwrap(), &headers);
        assert_eq!(address, "192.0.2.7");
    }

    #[test]
    fn addresses_of_one_ipv6_prefix_have_one_share() {
        let network = |peer: &str| ClientSource::of_peer(peer.parse().unwrap()).network();
        assert_eq!(network("[1:2:3:4::1]:5"), network("[1:2:3:4:ffff::]:6"));
        assert_ne!(network("[1:2:3:4::1]:5"), network("[1:2:3:5::1]:5"));
        assert_eq!(network("[::ffff:192.0.2.1]:5"), network("192.0.2.1:6"));
        assert_ne!(network("192.0.2.1:5"), network("192.0.2.2:5"));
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
