//! End users: their names, and how they are refused.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr};

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use sha2::{Digest as _, Sha256};

use super::api_key::{JWT_CALLER_PREFIX, KEY_CALLER_PREFIX};
use crate::error::{Code, Problem};

/// The method that stands for opening and keeping a connection. It is a valid method name, unlike
/// the `$connect` that `authorize` gets for it.
pub const CONNECT_METHOD: &str = "oprc.connect";
/// The header in which guests get the address of a client, as the gateway has determined it.
pub const ADDRESS_HEADER: &str = "x-forwarded-for";
/// Maximum length of a subject (`OpenID` Connect Core, section 2).
const SUBJECT_BYTES_MAX: usize = 255;
/// Characters that are encoded in caller names, because they could forge an entry in a list or a
/// log.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// Returns the name of the caller whose JWT has this subject, such as `jwt:alice`. `None` if the
/// subject is empty or too long, or if its [`user_id`] would be that of an API key.
pub fn jwt_caller(subject: &str) -> Option<String> {
    let is_valid =
        (1..=SUBJECT_BYTES_MAX).contains(&subject.len()) && !subject.starts_with(KEY_CALLER_PREFIX);
    let escaped = utf8_percent_encode(subject, ESCAPED);
    is_valid.then(|| format!("{JWT_CALLER_PREFIX}{escaped}"))
}

/// Returns the id that a class knows a caller by: the subject of its JWT, or `key:NAME`.
pub fn user_id(caller: &str) -> Cow<'_, str> {
    match caller.strip_prefix(JWT_CALLER_PREFIX) {
        Some(escaped) => percent_decode_str(escaped).decode_utf8_lossy(),
        None => Cow::Borrowed(caller),
    }
}

/// Returns the number by which the catalog knows a JWT issuer: the first 64 bits of its SHA-256.
pub fn issuer_number(issuer: &str) -> u64 {
    let digest = Sha256::digest(issuer.as_bytes());
    u64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default()) // it has 32 bytes
}

/// Returns the name under which a visitor with this address has its share of a limit. One
/// subscriber of IPv6 has at least a network of 64 bits (RFC 6177).
pub fn visitor_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("{}/64", Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
    }
}

/// The refusal of a user by a class that has no `authorize`.
pub fn admits_no_users(class: &str) -> Problem {
    let detail = format!("class {class} admits no end users, because it has no `authorize`");
    let hint = format!(
        "the owner of {class} can add `authorize`, which decides who may use an object; a service \
         needs a token with the scope call:{class}"
    );
    Problem::not_run(Code::Denied, detail).hint(hint).public()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn id_is_the_subject_as_its_issuer_wrote_it() {
        for subject in ["auth0|5f7c", "ann smith", "100%20", "Jürgen", "jwt:ann"] {
            assert_eq!(user_id(&jwt_caller(subject).unwrap()), subject);
        }
    }

    #[test]
    fn addresses_of_one_network_are_one_visitor() {
        let name = |address: &str| visitor_name(address.parse().unwrap());
        assert_eq!(name("2001:db8:0:7:1::2"), "2001:db8:0:7::/64");
        assert_eq!(name("192.0.2.1"), "192.0.2.1");
    }

    #[test]
    fn no_subject_has_the_id_of_a_key() {
        assert_eq!(user_id("key:ci"), "key:ci");
        assert_eq!(jwt_caller("key:ci"), None);
        assert_eq!(user_id(&jwt_caller("key%3Aci").unwrap()), "key%3Aci");
    }

    #[test]
    fn number_of_an_issuer_never_changes() {
        assert_eq!(issuer_number("abc"), 0xba78_16bf_8f01_cfea);
    }

    /// The ids of a caller's calls contain its name.
    #[test]
    fn name_of_a_caller_never_changes() {
        assert_eq!(jwt_caller("a|b 5%ü").unwrap(), "jwt:a|b%205%25%C3%BC");
    }
}
