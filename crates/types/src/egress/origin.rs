//! Origins in manifests: scheme, host and port (RFC 6454). An address for sockets is an origin
//! with the scheme [`Scheme::Tcp`].

use std::fmt;
use std::net::IpAddr;

use super::ip_classification::canonical;

/// Longest DNS name.
const NAME_BYTES_MAX: usize = 253;
/// Longest part of a DNS name between dots.
const LABEL_BYTES_MAX: usize = 63;

/// The protocol of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scheme {
    /// Without TLS.
    Http,
    /// With TLS.
    Https,
    /// Whatever a guest speaks on a socket.
    Tcp,
}

impl Scheme {
    /// The port if the URL has none.
    const fn default_port(self) -> Option<u16> {
        match self {
            Self::Http => Some(80),
            Self::Https => Some(443),
            Self::Tcp => None,
        }
    }

    /// Returns the given port, or the default one. Fails if there is neither.
    pub(super) fn port(self, given: Option<u16>) -> Result<u16, &'static str> {
        given
            .or(self.default_port())
            .ok_or("the port is missing, as in db.example.com:5432")
    }

    /// The name in a URL.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Tcp => "tcp",
        }
    }
}

/// The host of a URL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// A DNS name in lower case.
    Name(String),
    /// An IP address.
    Address(IpAddr),
}

impl Host {
    /// Parses the host of a URL: a name, an IPv4 address, or an IPv6 address in brackets.
    ///
    /// # Errors
    /// What is wrong, in words. Numbers that some resolvers accept as addresses (`127.1`, `0x7f.1`)
    /// are errors.
    pub fn parse(text: &str) -> Result<Self, String> {
        if let Some(inner) = text.strip_prefix('[') {
            let inner = inner.strip_suffix(']').ok_or("a bracket is not closed")?;
            let address: std::net::Ipv6Addr = inner
                .parse()
                .map_err(|_| "the text in brackets is not an IPv6 address")?;
            return Ok(Self::Address(canonical(address.into())));
        }
        if let Ok(address) = text.parse::<std::net::Ipv4Addr>() {
            return Ok(Self::Address(address.into()));
        }
        let name = text.to_ascii_lowercase();
        check_name(&name)?;
        Ok(Self::Name(name))
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => f.write_str(name),
            Self::Address(IpAddr::V4(v4)) => write!(f, "{v4}"),
            Self::Address(IpAddr::V6(v6)) => write!(f, "[{v6}]"),
        }
    }
}

fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(format!("a name has 1 to {NAME_BYTES_MAX} characters"));
    }
    let is_valid = |label: &str| {
        let bytes = label.as_bytes();
        let inner =
            |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(byte);
        (1..=LABEL_BYTES_MAX).contains(&bytes.len())
            && bytes.iter().all(inner)
            && !bytes.starts_with(b"-")
            && !bytes.ends_with(b"-")
    };
    if !name.split('.').all(is_valid) {
        return Err(
            "a name has parts of 1 to 63 letters, digits, `-` and `_`, separated by dots"
                .to_owned(),
        );
    }
    let last = name.rsplit('.').next().unwrap_or_default();
    let is_hex = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    if last.strip_prefix("0x").is_some_and(is_hex) || last.bytes().all(|byte| byte.is_ascii_digit())
    {
        return Err("it ends in a number, but is not an IPv4 address with four parts".to_owned());
    }
    Ok(())
}

/// The hosts that an origin matches.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HostPattern {
    Exact(Host),
    /// All names below this one, but not the name itself.
    Subdomains(String),
}

/// A destination that a class may connect to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub(crate) scheme: Scheme,
    pub(super) hosts: HostPattern,
    pub(super) port: u16,
}

impl Origin {
    /// Parses `https://api.example.com`, `http://127.0.0.1:9000` or `https://*.example.com`.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text
            .split_once("://")
            .ok_or("an origin starts with https:// or http://")?;
        let scheme = match scheme.to_ascii_lowercase().as_str() {
            "http" => Scheme::Http,
            "https" => Scheme::Https,
            _ => return Err("an origin starts with https:// or http://".to_owned()),
        };
        if let Some(at) = rest.find(['/', '?', '#', '\\']) {
            return Err(format!(
                "an origin ends with its host or port: leave out {:?}",
                &rest[at..]
            ));
        }
        if rest.contains('@') {
            return Err("an origin has no user or password".to_owned());
        }
        Self::from_authority(scheme, rest)
    }

    /// Parses `db.example.com:5432`, `[::1]:6379` or `*.example.com:5432`.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn parse_tcp(text: &str) -> Result<Self, String> {
        if text.contains(['/', '@']) {
            return Err("give only the host and the port, as in db.example.com:5432".to_owned());
        }
        Self::from_authority(Scheme::Tcp, text)
    }

    fn from_authority(scheme: Scheme, authority: &str) -> Result<Self, String> {
        let (host, port) = split_port(authority)?;
        let hosts = match host.strip_prefix("*.") {
            Some(parent) => HostPattern::Subdomains(parse_wildcard_parent(parent)?),
            None if host.contains('*') => {
                return Err(
                    "a star must be the whole first part of a name, as in *.example.com".to_owned(),
                );
            }
            None => HostPattern::Exact(Host::parse(host)?),
        };
        Ok(Self {
            scheme,
            hosts,
            port: scheme.port(port)?,
        })
    }

    /// Whether a request to this destination is allowed.
    pub(super) fn matches(&self, scheme: Scheme, host: &Host, port: u16) -> bool {
        self.scheme == scheme
            && self.port == port
            && match (&self.hosts, host) {
                (HostPattern::Exact(one), host) => one == host,
                (HostPattern::Subdomains(parent), Host::Name(name)) => is_below(name, parent),
                (HostPattern::Subdomains(_), Host::Address(_)) => false,
            }
    }

    /// Whether this origin matches every destination that `other` matches.
    pub(super) fn covers(&self, other: &Self) -> bool {
        match &other.hosts {
            HostPattern::Exact(host) => self.matches(other.scheme, host, other.port),
            HostPattern::Subdomains(parent) => {
                let covers_names = matches!(&self.hosts,
                    HostPattern::Subdomains(own) if own == parent || is_below(parent, own));
                self.scheme == other.scheme && self.port == other.port && covers_names
            }
        }
    }
}

/// Whether a DNS name is below `parent`.
fn is_below(name: &str, parent: &str) -> bool {
    name.strip_suffix(parent)
        .is_some_and(|rest| rest.len() > 1 && rest.ends_with('.'))
}

/// Parses the name after `*.`. It needs at least two parts, because `*.com` has no single owner.
fn parse_wildcard_parent(parent: &str) -> Result<String, String> {
    match Host::parse(parent)? {
        Host::Name(name) if name.contains('.') => Ok(name),
        _ => Err("the name after a star needs at least two parts, as in *.example.com".to_owned()),
    }
}

/// Splits host and port. An IPv6 address is in brackets because of its colons.
pub(super) fn split_port(text: &str) -> Result<(&str, Option<u16>), String> {
    if text.starts_with('[') && !text.contains(']') {
        return Err("a bracket is not closed".to_owned());
    }
    let after_bracket = text.rfind(']').map_or(0, |index| index + 1);
    let Some(colon) = text[after_bracket..]
        .find(':')
        .map(|index| after_bracket + index)
    else {
        return Ok((text, None));
    };
    let host = &text[..colon];
    let port = &text[colon + 1..];
    let is_number = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    let port = port.parse().ok().filter(|port| is_number && *port != 0);
    Ok((
        host,
        Some(port.ok_or("a port is a number from 1 to 65535")?),
    ))
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.scheme != Scheme::Tcp {
            write!(f, "{}://", self.scheme.as_str())?;
        }
        match &self.hosts {
            HostPattern::Exact(host) => write!(f, "{host}")?,
            HostPattern::Subdomains(parent) => write!(f, "*.{parent}")?,
        }
        if Some(self.port) == self.scheme.default_port() {
            Ok(())
        } else {
            write!(f, ":{}", self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_have_one_canonical_form() {
        for (text, canonical) in [
            ("https://api.example.com", "https://api.example.com"),
            ("HTTPS://API.Example.com:443", "https://api.example.com"),
            ("http://api.example.com:443", "http://api.example.com:443"),
            ("http://127.0.0.1:9000", "http://127.0.0.1:9000"),
            ("http://[::1]:80", "http://[::1]"),
            ("http://[::ffff:10.0.0.1]", "http://10.0.0.1"),
            ("http://localhost:80", "http://localhost"),
            ("https://*.Example.com", "https://*.example.com"),
            (
                "https://my_service.default.svc.cluster.local",
                "https://my_service.default.svc.cluster.local",
            ),
        ] {
            let origin = Origin::parse(text).unwrap();
            assert_eq!(origin.to_string(), canonical);
            assert_eq!(Origin::parse(canonical), Ok(origin));
        }
    }

    #[test]
    fn invalid_origins_are_rejected_with_a_reason() {
        for (text, why) in [
            ("api.example.com", "starts with https://"),
            ("ftp://example.com", "starts with https://"),
            ("https://example.com/", "leave out \"/\""),
            ("https://example.com/v1", "leave out \"/v1\""),
            ("https://example.com?x", "leave out"),
            ("https://user@example.com", "no user"),
            ("https://", "1 to 253"),
            ("https://example.com:0", "1 to 65535"),
            ("https://example.com:65536", "1 to 65535"),
            ("https://example.com:+1", "1 to 65535"),
            ("https://example.com:", "1 to 65535"),
            ("https://example.com.", "parts of 1 to 63"),
            ("https://-a.com", "parts of 1 to 63"),
            ("https://bücher.example", "parts of 1 to 63"),
            ("https://a b.example", "parts of 1 to 63"),
            ("https://*", "star"),
            ("https://*.com", "at least two parts"),
            ("https://*.10.0.0.1", "at least two parts"),
            ("https://a.*.example.com", "star"),
            ("https://2130706433", "ends in a number"),
            ("https://127.1", "ends in a number"),
            ("https://0x7f.0x1", "ends in a number"),
            ("https://0177.0.0.01", "ends in a number"),
            ("https://[::1", "not closed"),
            ("https://[fe80::1%eth0]", "not an IPv6 address"),
            ("https://[1.2.3.4]", "not an IPv6 address"),
        ] {
            let error = Origin::parse(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn origin_matches_scheme_host_and_port() {
        let matches = |origin: &str, scheme, host: &str, port| {
            Origin::parse(origin)
                .unwrap()
                .matches(scheme, &Host::parse(host).unwrap(), port)
        };
        assert!(matches(
            "https://api.example.com",
            Scheme::Https,
            "API.example.COM",
            443
        ));
        assert!(!matches(
            "https://api.example.com",
            Scheme::Http,
            "api.example.com",
            443
        ));
        assert!(!matches(
            "https://api.example.com",
            Scheme::Https,
            "api.example.com",
            8443
        ));
        assert!(!matches(
            "https://api.example.com",
            Scheme::Https,
            "example.com",
            443
        ));
        assert!(matches(
            "https://*.example.com",
            Scheme::Https,
            "a.b.example.com",
            443
        ));
        for other in [
            "example.com",
            "badexample.com",
            "a.example.com.evil.org",
            "10.0.0.1",
        ] {
            assert!(
                !matches("https://*.example.com", Scheme::Https, other, 443),
                "{other}"
            );
        }
        assert!(matches(
            "http://[::ffff:127.0.0.1]:90",
            Scheme::Http,
            "127.0.0.1",
            90
        ));
        assert!(
            !matches("http://localhost", Scheme::Http, "127.0.0.1", 80),
            "addresses and names differ"
        );
    }
}
