//! The destinations that a manifest allows.

use std::net::IpAddr;

use super::ip_classification::{canonical, is_public};
use super::network::Network;
use super::origin::{Host, Origin, Scheme, split_port};
use crate::limits::{HTTP_ORIGINS_MAX, NETWORKS_MAX, TCP_ADDRESSES_MAX};

/// The only name that always means this machine (RFC 6761).
pub(super) const LOCALHOST: &str = "localhost";

/// The destinations that a manifest allows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EgressPolicy {
    origins: Vec<Origin>,
    tcp: Vec<Origin>,
    networks: Vec<Network>,
}

/// The destination of a request or a socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    /// Its scheme.
    pub scheme: Scheme,
    /// Its host.
    pub host: Host,
    /// Its port, also if it is the default one.
    pub port: u16,
}

impl Destination {
    /// Parses the authority of a URL, which is the part between `//` and the path.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn parse(scheme: Scheme, authority: &str) -> Result<Self, String> {
        if authority.contains('@') {
            return Err("a URL has a user or password".to_owned());
        }
        let (host, port) = split_port(authority)?;
        Ok(Self {
            scheme,
            host: Host::parse(host)?,
            port: scheme.port(port)?,
        })
    }
}

impl EgressPolicy {
    /// Parses the origins and networks of a manifest.
    ///
    /// # Errors
    /// What is wrong, in words, with the entry and what is allowed.
    pub fn parse(origins: &[String], networks: &[String]) -> Result<Self, String> {
        let origins = parse_list(
            "http",
            "an origin",
            origins,
            HTTP_ORIGINS_MAX,
            Origin::parse,
        )?;
        let networks = parse_list(
            "networks",
            "a network",
            networks,
            NETWORKS_MAX,
            Network::parse,
        )?;
        Ok(Self {
            origins,
            tcp: Vec::new(),
            networks,
        })
    }

    /// Sets the addresses for sockets. Fails like [`Self::parse`].
    pub fn with_tcp(self, addresses: &[String]) -> Result<Self, String> {
        let tcp = parse_list(
            "tcp",
            "an address",
            addresses,
            TCP_ADDRESSES_MAX,
            Origin::parse_tcp,
        )?;
        Ok(Self { tcp, ..self })
    }

    /// The origins of HTTP requests and of sockets.
    pub fn allowed_origins(&self) -> impl Iterator<Item = &Origin> {
        self.origins.iter().chain(&self.tcp)
    }

    /// The networks, sorted.
    pub fn allowed_networks(&self) -> &[Network] {
        &self.networks
    }

    /// The origins in canonical form, sorted and without duplicates.
    pub fn origins(&self) -> Vec<String> {
        self.origins.iter().map(ToString::to_string).collect()
    }

    /// The addresses for sockets in canonical form, sorted and without duplicates.
    pub fn tcp_addresses(&self) -> Vec<String> {
        self.tcp.iter().map(ToString::to_string).collect()
    }

    /// The networks in canonical form, sorted and without duplicates.
    pub fn networks(&self) -> Vec<String> {
        self.networks.iter().map(ToString::to_string).collect()
    }

    /// Whether an allowed origin matches the destination.
    pub fn allows(&self, to: &Destination) -> bool {
        self.allowed_origins()
            .any(|origin| origin.matches(to.scheme, &to.host, to.port))
    }

    /// Whether sockets may connect to some port of `host`. A guest can look up no other name,
    /// because a lookup carries data to the name's owner.
    pub fn allows_lookup(&self, host: &Host) -> bool {
        self.tcp
            .iter()
            .any(|origin| origin.matches(Scheme::Tcp, host, origin.port))
    }

    /// Whether a request to `host`, whose origin is allowed, may connect to `address`.
    ///
    /// An address in an origin allows exactly that address, and `localhost` allows this machine.
    /// Any other name allows public addresses and those of allowed networks. Metadata services of
    /// clouds are allowed only by a network of that single address.
    pub fn allows_address(&self, host: &Host, address: IpAddr) -> bool {
        let address = canonical(address);
        match host {
            Host::Address(named) => *named == address,
            Host::Name(name) if name == LOCALHOST => address.is_loopback(),
            Host::Name(_) => {
                is_public(address) || self.networks.iter().any(|network| network.allows(address))
            }
        }
    }
}

/// Parses up to `max` texts. The result is sorted and has no duplicates.
fn parse_list<T: Ord>(
    key: &str,
    what: &str,
    texts: &[String],
    max: usize,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    if texts.len() > max {
        return Err(format!(
            "allow.{key} lists {}; {max} are allowed",
            texts.len()
        ));
    }
    let parsed = texts.iter().map(|text| {
        parse(text).map_err(|why| format!("{text:?} in allow.{key} is not {what}: {why}"))
    });
    let mut parsed = parsed.collect::<Result<Vec<_>, _>>()?;
    parsed.sort();
    parsed.dedup();
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn egress(origins: &[&str], networks: &[&str]) -> EgressPolicy {
        let owned = |texts: &[&str]| {
            texts
                .iter()
                .map(|&text| text.to_owned())
                .collect::<Vec<_>>()
        };
        EgressPolicy::parse(&owned(origins), &owned(networks)).unwrap()
    }

    fn to(authority: &str) -> Destination {
        Destination::parse(Scheme::Http, authority).unwrap()
    }

    fn reaches(egress: &EgressPolicy, host: &str, address: &str) -> bool {
        egress.allows_address(&Host::parse(host).unwrap(), address.parse().unwrap())
    }

    #[test]
    fn nothing_is_allowed_by_default() {
        let none = EgressPolicy::default();
        for authority in ["example.com", "localhost", "127.0.0.1:80", "[::1]"] {
            assert!(!none.allows(&to(authority)), "{authority}");
        }
    }

    #[test]
    fn sockets_and_requests_have_separate_lists() {
        let tcp = ["*.DB.example.com:5432".to_owned()];
        let egress = egress(&["http://example.com"], &[]).with_tcp(&tcp).unwrap();
        let socket = |authority| Destination::parse(Scheme::Tcp, authority).unwrap();

        assert_eq!(egress.tcp_addresses(), ["*.db.example.com:5432"]);
        assert!(egress.allows(&socket("eu.db.example.com:5432")));
        assert!(!egress.allows(&socket("eu.db.example.com:5433")));
        assert!(!egress.allows(&socket("example.com:80")));
        assert!(!egress.allows(&to("eu.db.example.com:5432")));
        assert!(egress.allows_lookup(&to("eu.db.example.com").host));
        assert!(!egress.allows_lookup(&to("example.com").host));
    }

    #[test]
    fn address_for_sockets_is_a_host_and_a_port() {
        for text in ["db", "postgres://db:5432", "user@db:5432"] {
            let error = EgressPolicy::default()
                .with_tcp(&[text.to_owned()])
                .unwrap_err();
            assert!(error.contains("as in db.example.com:5432"), "{error}");
        }
    }

    #[test]
    fn dns_name_reaches_only_public_addresses() {
        let egress = egress(&["http://example.com"], &[]);
        assert!(egress.allows(&to("example.com")) && !egress.allows(&to("example.com:81")));
        assert!(reaches(&egress, "example.com", "93.184.215.14"));
        for inside in [
            "127.0.0.1",
            "10.0.0.1",
            "169.254.169.254",
            "::1",
            "::ffff:10.0.0.1",
            "fd00:ec2::254",
        ] {
            assert!(!reaches(&egress, "example.com", inside), "{inside}");
        }
    }

    #[test]
    fn address_in_origin_allows_only_itself() {
        let egress = egress(
            &[
                "http://10.0.0.1",
                "http://localhost:90",
                "http://169.254.169.254",
            ],
            &[],
        );
        assert!(egress.allows(&to("10.0.0.1")) && egress.allows(&to("[::ffff:10.0.0.1]")));
        assert!(
            reaches(&egress, "10.0.0.1", "10.0.0.1") && !reaches(&egress, "10.0.0.1", "10.0.0.2")
        );
        assert!(egress.allows(&to("LocalHost:90")) && !egress.allows(&to("127.0.0.1:90")));
        assert!(reaches(&egress, "localhost", "127.0.0.1") && reaches(&egress, "localhost", "::1"));
        assert!(
            !reaches(&egress, "localhost", "10.0.0.1") && !reaches(&egress, "localhost", "8.8.8.8")
        );
        assert!(reaches(&egress, "169.254.169.254", "169.254.169.254"));
    }

    #[test]
    fn network_allows_its_addresses_except_cloud_metadata() {
        let wide = egress(&["http://db.internal"], &["10.0.0.0/8", "169.254.0.0/16"]);
        assert!(
            reaches(&wide, "db.internal", "10.1.2.3")
                && reaches(&wide, "db.internal", "::ffff:10.1.2.3")
        );
        assert!(
            !reaches(&wide, "db.internal", "192.168.0.1")
                && !reaches(&wide, "db.internal", "169.254.169.254")
        );
        let exact = egress(&["http://meta.internal"], &["169.254.169.254/32"]);
        assert!(reaches(&exact, "meta.internal", "169.254.169.254"));
        assert!(
            !exact.allows(&to("169.254.169.254")),
            "a network does not allow an origin"
        );
    }

    #[test]
    fn malformed_authorities_are_rejected() {
        for authority in [
            "user@example.com",
            "2130706433",
            "0x7f000001",
            "127.1",
            "example.com.",
            "a:b:c",
            "",
            "[::1",
        ] {
            assert!(
                Destination::parse(Scheme::Http, authority).is_err(),
                "{authority}"
            );
        }
    }

    #[test]
    fn too_many_origins_or_networks_are_rejected() {
        let origins = |count: usize| {
            (0..count)
                .map(|n| format!("https://h{n}.example.com"))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            EgressPolicy::parse(&origins(HTTP_ORIGINS_MAX), &[])
                .unwrap()
                .origins()
                .len(),
            HTTP_ORIGINS_MAX
        );
        let error = EgressPolicy::parse(&origins(HTTP_ORIGINS_MAX + 1), &[]).unwrap_err();
        assert!(
            error.contains("allow.http lists 65; 64 are allowed"),
            "{error}"
        );
        let networks = |count: usize| {
            (0..count)
                .map(|n| format!("10.0.{n}.0/24"))
                .collect::<Vec<_>>()
        };
        assert!(EgressPolicy::parse(&[], &networks(NETWORKS_MAX)).is_ok());
        assert!(EgressPolicy::parse(&[], &networks(NETWORKS_MAX + 1)).is_err());
    }

    proptest! {
        /// Without networks, a name other than `localhost` reaches exactly the public addresses.
        #[test]
        fn dns_name_reaches_exactly_public_addresses(bits: u128, v4: u32) {
            let egress = egress(&["http://*.example.com"], &[]);
            let host = Host::parse("a.example.com").unwrap();
            let v4 = std::net::Ipv4Addr::from_bits(v4);
            for address in [IpAddr::from(std::net::Ipv6Addr::from_bits(bits)), v4.into(), v4.to_ipv6_mapped().into()] {
                prop_assert_eq!(egress.allows_address(&host, address), is_public(address));
            }
        }
    }
}
