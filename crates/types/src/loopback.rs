//! Recognises host names and addresses of this machine.

use std::net::IpAddr;

/// Whether a host of a URL or endpoint is this machine: `localhost` or a loopback address. An IPv6
/// address can be in brackets.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || address(host).is_some_and(|address| address.is_loopback())
}

/// Whether a host of a URL is an IP address, `localhost` or a name below it (RFC 6761, section
/// 6.3).
///
/// All other names belong to someone, who can let them point to any machine at any time. A web page
/// under such a name can then send requests to that machine as if it were its own server (DNS
/// rebinding).
pub fn has_fixed_address(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host);
    let top_level = name.rsplit('.').next().unwrap_or_default();
    // In a URL, a character such as `/` would end the host, and leave a name that anyone can own.
    let is_name = name.bytes().all(is_name_byte);
    (is_name && top_level.eq_ignore_ascii_case("localhost")) || address(host).is_some()
}

/// Whether a byte may occur in a host name.
pub const fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_')
}

fn address(host: &str) -> Option<IpAddr> {
    let address = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    address.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_of_this_machine_are_loopback() {
        for host in ["localhost", "127.0.0.1", "127.1.2.3", "[::1]", "::1"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in [
            "",
            "10.0.0.1",
            "0.0.0.0",
            "[::]",
            "localhost.example",
            "oprc.example",
        ] {
            assert!(!is_loopback(host), "{host}");
        }
    }

    #[test]
    fn names_that_belong_to_someone_have_no_fixed_address() {
        for host in [
            "localhost",
            "LocalHost",
            "localhost.",
            "app.localhost",
            "10.0.0.1",
            "[fe80::1]",
        ] {
            assert!(has_fixed_address(host), "{host}");
        }
        for host in [
            "",
            ".",
            "localhost.example",
            "notlocalhost",
            "evil.example/.localhost",
            "evil.example#.localhost",
            "127.0.0.1.example",
            "2130706433",
            "[::1",
        ] {
            assert!(!has_fixed_address(host), "{host}");
        }
    }
}
