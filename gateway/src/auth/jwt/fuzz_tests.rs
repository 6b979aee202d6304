//! Tokens and key sets with any content and damage: only the token that the issuer signed is
//! accepted.

#![allow(clippy::unwrap_used)]

use std::sync::LazyLock;

use jsonwebtoken::Algorithm;
use proptest::prelude::*;
use proptest::sample::Index;

use super::JwtConfig;
use super::jwks::KeySet;
use super::test_issuer::{TestIssuer, claims, config, encode, key_set};
use super::verifier::verify_uncached;

/// The key set of an issuer, and a valid token.
struct SignedToken {
    key_set: String,
    token: String,
}

static TOKENS: LazyLock<Vec<SignedToken>> = LazyLock::new(|| {
    let sign = |algorithm| {
        let issuer = TestIssuer::new("a", algorithm);
        SignedToken {
            key_set: key_set(&[&issuer]).to_string(),
            token: issuer.sign(&claims()),
        }
    };
    [Algorithm::ES256, Algorithm::RS256, Algorithm::EdDSA]
        .map(sign)
        .into()
});

fn test_config() -> JwtConfig {
    config("http://localhost:1".parse().unwrap())
}

fn is_accepted(token: &str, key_set: &[u8]) -> bool {
    let keys = KeySet::parse(key_set);
    keys.is_ok_and(|keys| verify_uncached(token, &keys, &test_config()).is_ok())
}

proptest! {
    #[test]
    fn only_the_undamaged_token_is_accepted(
        algorithm: Index, position: Index, character in "[A-Za-z0-9_.-]",
    ) {
        let SignedToken { key_set, token } = algorithm.get(&TOKENS);
        prop_assert!(is_accepted(token, key_set.as_bytes()));
        let position = position.index(token.len());
        let mut damaged = token.clone();
        damaged.replace_range(position..=position, &character);
        prop_assert_eq!(is_accepted(&damaged, key_set.as_bytes()), damaged == *token);
    }

    #[test]
    fn any_text_is_rejected(header in "[ -~]{0,40}", payload in "\\PC{0,40}", signature: Vec<u8>) {
        let key_set = TOKENS[0].key_set.as_bytes();
        let signature = encode(&String::from_utf8_lossy(&signature));
        let real = encode(r#"{"alg":"ES256","kid":"a"}"#);
        for token in [
            format!("{}.{}.{signature}", encode(&header), encode(&payload)),
            format!("{real}.{}.{signature}", encode(&payload)),
            format!("{header}.{payload}.{signature}"),
        ] {
            prop_assert!(!is_accepted(&token, key_set));
        }
    }

    #[test]
    fn valid_signature_of_any_content_is_rejected(payload in "\\PC{0,40}") {
        let issuer = TestIssuer::new("a", Algorithm::ES256);
        let token = issuer.sign(&payload.into());
        prop_assert!(!is_accepted(&token, key_set(&[&issuer]).to_string().as_bytes()));
    }

    #[test]
    fn damaged_key_set_is_used_without_panic(
        algorithm: Index, changes in prop::collection::vec((any::<Index>(), any::<u8>()), 0..4),
    ) {
        let SignedToken { key_set, token } = algorithm.get(&TOKENS);
        let mut damaged = key_set.clone().into_bytes();
        for (position, byte) in changes {
            let position = position.index(damaged.len());
            damaged[position] = byte;
        }
        let _ = is_accepted(token, &damaged);
    }
}
