//! Destinations that a key permits for the classes that it deploys.

use std::fmt;

use super::ip_classification::is_public;
use super::network::Network;
use super::origin::{Host, HostPattern, Origin};
use super::policy::LOCALHOST;

/// The text of [`EgressScope::Public`].
const PUBLIC: &str = "public";

/// Destinations that a key permits for the classes that it deploys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EgressScope {
    /// All.
    All,
    /// Public addresses, and names that lead to them.
    Public,
    /// An origin, or all below a name.
    Origin(Origin),
    /// A non-public network.
    Network(Network),
}

impl EgressScope {
    /// Parses `public`, an origin or a network. Without a text, it is all destinations. `None` for
    /// any other text.
    pub fn parse(text: Option<&str>) -> Option<Self> {
        match text {
            None => Some(Self::All),
            Some(PUBLIC) => Some(Self::Public),
            Some(origin) if origin.contains("://") => Origin::parse(origin).ok().map(Self::Origin),
            Some(network) => Network::parse(network).ok().map(Self::Network),
        }
    }

    /// Whether a manifest may allow this origin.
    pub fn covers_origin(&self, origin: &Origin) -> bool {
        match self {
            Self::All => true,
            Self::Public => match &origin.hosts {
                HostPattern::Exact(Host::Address(address)) => is_public(*address),
                HostPattern::Exact(Host::Name(name)) => name != LOCALHOST,
                // any name that leads to a non-public address needs a network as well
                HostPattern::Subdomains(_) => true,
            },
            Self::Origin(own) => own.covers(origin),
            Self::Network(network) => {
                matches!(&origin.hosts, HostPattern::Exact(Host::Address(address)) if network.allows(*address))
            }
        }
    }

    /// Whether a manifest may allow this network.
    pub fn covers_network(&self, other: Network) -> bool {
        match self {
            Self::All => true,
            Self::Network(network) => network.covers(other),
            Self::Public | Self::Origin(_) => false,
        }
    }
}

impl fmt::Display for EgressScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => Ok(()),
            Self::Public => f.write_str(PUBLIC),
            Self::Origin(origin) => origin.fmt(f),
            Self::Network(network) => network.fmt(f),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn scope_covers_only_its_destinations() {
        for (scope, origin, expected) in [
            ("public", "https://api.example.com", true),
            ("public", "https://*.example.com", true),
            ("public", "http://1.1.1.1", true),
            ("public", "http://localhost:8080", false),
            ("public", "http://127.0.0.1:8080", false),
            ("public", "http://169.254.169.254", false),
            ("public", "http://10.0.0.1", false),
            ("10.0.0.0/8", "http://10.0.0.1:81", true),
            ("10.0.0.0/8", "http://11.0.0.1", false),
            ("10.0.0.0/8", "http://db.internal", false),
            ("100.64.0.0/10", "http://100.100.100.200", false),
            ("100.100.100.200", "http://100.100.100.200", true),
            ("https://api.example.com", "https://api.example.com", true),
            ("https://api.example.com", "http://api.example.com", false),
            (
                "https://api.example.com",
                "https://api.example.com:8443",
                false,
            ),
            ("https://api.example.com", "https://*.example.com", false),
            ("https://*.example.com", "https://api.example.com", true),
            ("https://*.example.com", "https://*.example.com", true),
            ("https://*.example.com", "https://*.eu.example.com", true),
            ("https://*.eu.example.com", "https://*.example.com", false),
            ("https://*.example.com", "https://example.com", false),
            ("https://*.example.com", "https://*.badexample.com", false),
        ] {
            let covers = EgressScope::parse(Some(scope))
                .unwrap()
                .covers_origin(&Origin::parse(origin).unwrap());
            assert_eq!(covers, expected, "{scope} {origin}");
        }
    }

    #[test]
    fn scope_covers_networks_within_its_own() {
        let network = |text| Network::parse(text).unwrap();
        let scope = EgressScope::parse(Some("10.0.0.0/8")).unwrap();
        assert!(
            scope.covers_network(network("10.0.0.0/8"))
                && scope.covers_network(network("10.2.0.0/16"))
        );
        assert!(
            !scope.covers_network(network("11.0.0.0/8"))
                && !scope.covers_network(network("fc00::/7"))
        );
        let private = EgressScope::Network(network("fc00::/7"));
        assert!(private.covers_network(network("fd00:ec2::253")));
        assert!(!private.covers_network(network("fd00:ec2::254")));
        assert!(!EgressScope::Public.covers_network(network("10.0.0.0/8")));
        assert!(EgressScope::All.covers_network(network("10.0.0.0/8")));
    }
}
