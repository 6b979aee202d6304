//! Non-public networks that a manifest allows.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;

use super::ip_classification::{canonical, is_cloud_metadata};

/// Shortest prefix of an IPv4 network. Shorter ones would allow large parts of the Internet.
const BITS_V4_MIN: u8 = 8;
/// Shortest prefix of an IPv6 network: all unique local addresses are `fc00::/7`.
const BITS_V6_MIN: u8 = 7;

/// An IP network in CIDR notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network(IpNet);

impl Network {
    /// Parses `10.0.0.0/8`. An address without a prefix length is a network of one address.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parts = text.splitn(2, '/');
        let address = parts.next().unwrap_or_default();
        let address: IpAddr = address
            .parse()
            .map_err(|_| "it is not an IP address".to_owned())?;
        if canonical(address) != address {
            return Err(format!(
                "write it as the IPv4 address {}",
                canonical(address)
            ));
        }
        let single = IpNet::from(address);
        let bits_min = if address.is_ipv4() {
            BITS_V4_MIN
        } else {
            BITS_V6_MIN
        };
        let network = match parts.next() {
            None => single,
            Some(bits) => bits
                .parse()
                .ok()
                .filter(|bits| *bits >= bits_min)
                .and_then(|bits| IpNet::new(address, bits).ok())
                .ok_or_else(|| {
                    format!(
                        "the prefix length may be {bits_min} to {}",
                        single.max_prefix_len()
                    )
                })?,
        };
        if network.network() != address {
            return Err(format!(
                "the first address of this network is {}",
                network.network()
            ));
        }
        Ok(Self(network))
    }

    /// Whether the network consists of this address only.
    fn is_single_address(self, address: IpAddr) -> bool {
        self.0 == IpNet::from(address)
    }

    /// Whether the address is in the network.
    pub fn contains(self, address: IpAddr) -> bool {
        self.0.contains(&address)
    }

    /// Whether the network allows the address. The metadata service of a cloud needs a network of
    /// its single address.
    pub(super) fn allows(self, address: IpAddr) -> bool {
        self.is_single_address(address) || (self.contains(address) && !is_cloud_metadata(address))
    }

    /// Whether the network allows all addresses that `other` allows.
    pub(super) fn covers(self, other: Self) -> bool {
        let first = other.0.network();
        if other.is_single_address(first) {
            self.allows(first)
        } else {
            self.0.contains(&other.0)
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_contains_addresses_with_its_prefix() {
        for (network, inside, outside) in [
            ("10.0.0.0/8", ["10.0.0.0", "10.255.255.255"], "11.0.0.0"),
            (
                "192.168.4.0/22",
                ["192.168.4.0", "192.168.7.255"],
                "192.168.8.0",
            ),
            ("127.0.0.1", ["127.0.0.1", "127.0.0.1"], "127.0.0.2"),
            ("fc00::/7", ["fc00::", "fdff::1"], "fe00::"),
            ("::1/128", ["::1", "::1"], "::2"),
        ] {
            let network = Network::parse(network).unwrap();
            assert!(
                inside
                    .iter()
                    .all(|address| network.contains(address.parse().unwrap())),
                "{network}"
            );
            assert!(!network.contains(outside.parse().unwrap()), "{network}");
            assert_eq!(Network::parse(&network.to_string()), Ok(network));
        }
    }

    #[test]
    fn invalid_networks_are_rejected_with_a_reason() {
        for (text, why) in [
            ("0.0.0.0/0", "8 to 32"),
            ("10.0.0.0/7", "8 to 32"),
            ("10.0.0.0/33", "8 to 32"),
            ("::/0", "7 to 128"),
            ("10.0.0.0/", "8 to 32"),
            ("10.1.0.0/8", "first address of this network is 10.0.0.0"),
            ("::ffff:10.0.0.0/104", "IPv4 address 10.0.0.0"),
            ("db.internal", "not an IP address"),
            ("", "not an IP address"),
        ] {
            let error = Network::parse(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
