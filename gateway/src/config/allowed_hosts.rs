//! Host names by which clients may address a gateway that requires no credentials.

use oprc_types::loopback::{has_fixed_address, is_name_byte};

/// Maximum of configured names.
const HOSTS_MAX: usize = 64;
/// Longest name in DNS (RFC 1035, section 2.3.4).
const NAME_BYTES_MAX: usize = 253;

/// Names that clients may use in addition to IP addresses and `localhost`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllowedHosts(Vec<String>);

/// Why a list of host names is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HostNameError {
    /// A text is not a host name.
    #[error("{0:?} is not a host name: use a name such as oprc.example, without scheme and port")]
    Form(String),
    /// There are more than [`HOSTS_MAX`].
    #[error("{0} host names exceed the limit of {HOSTS_MAX}")]
    Many(usize),
}

impl AllowedHosts {
    /// Parses configured names.
    ///
    /// # Errors
    /// [`HostNameError`].
    pub fn parse(texts: &[String]) -> Result<Self, HostNameError> {
        if texts.len() > HOSTS_MAX {
            return Err(HostNameError::Many(texts.len()));
        }
        texts
            .iter()
            .map(|text| parse_name(text))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Whether clients may address the gateway by this host. `host` has no port.
    pub(crate) fn contains(&self, host: &str) -> bool {
        has_fixed_address(host)
            || self
                .0
                .iter()
                .any(|allowed| allowed.eq_ignore_ascii_case(host))
    }
}

fn parse_name(text: &str) -> Result<String, HostNameError> {
    if (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_name_byte) {
        return Ok(text.to_owned());
    }
    Err(HostNameError::Form(text.chars().take(80).collect()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse(texts: &[&str]) -> Result<AllowedHosts, HostNameError> {
        AllowedHosts::parse(
            &texts
                .iter()
                .map(|&text| text.to_owned())
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn only_configured_names_and_fixed_addresses_are_allowed() {
        let none = AllowedHosts::default();
        let some = parse(&["oprc.example", "my_gateway"]).unwrap();
        for (host, by_default, configured) in [
            ("localhost", true, true),
            ("127.0.0.1", true, true),
            ("[::1]", true, true),
            ("oprc.example", false, true),
            ("OPRC.Example", false, true),
            ("my_gateway", false, true),
            ("a.oprc.example", false, false),
            ("evil.example/.localhost", false, false),
            ("", false, false),
        ] {
            assert_eq!(
                (none.contains(host), some.contains(host)),
                (by_default, configured),
                "{host}"
            );
        }
    }

    #[test]
    fn names_are_checked_and_limited() {
        for invalid in [
            "",
            "*",
            "http://a.example",
            "a.example:80",
            "a b",
            "ä.example",
            &"a".repeat(254),
        ] {
            assert!(
                matches!(parse(&[invalid]), Err(HostNameError::Form(_))),
                "{invalid}"
            );
        }
        assert!(parse(&[&"a".repeat(253)]).is_ok());
        let many = vec!["a.example"; HOSTS_MAX + 1];
        assert!(parse(&many[1..]).is_ok());
        assert_eq!(parse(&many), Err(HostNameError::Many(HOSTS_MAX + 1)));
    }
}
