//! Which key of a set verifies a token, and when the set is loaded again.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use jsonwebtoken::{Algorithm, EncodingKey};
use serde_json::{Value, json};

use super::jwks::KeySet;
use super::test_issuer::{START_S, TestIssuer, claims, config, encode, key_set, rsa_der};
use super::verifier::{TOKEN_BYTES_MAX, verify_uncached};
use super::verifier_tests::{set, test_config};
use super::*;

#[test]
fn key_is_found_by_its_id_or_if_it_is_the_only_one() {
    let [a, b, c] = ["a", "b", "c"].map(|kid| TestIssuer::new(kid, Algorithm::ES256));
    let ed = TestIssuer::new("ed", Algorithm::EdDSA);
    let without_kid = |issuer: &TestIssuer| {
        issuer.sign_with_header(
            &json!({ "alg": format!("{:?}", issuer.algorithm) }),
            &claims(),
        )
    };
    let rejection = |token: &str, issuers: &[&TestIssuer]| {
        verify_uncached(token, &set(issuers), &test_config()).map(drop)
    };
    assert_eq!(rejection(&b.sign(&claims()), &[&a, &b, &ed]), Ok(()));
    assert_eq!(
        rejection(&c.sign(&claims()), &[&a, &b]),
        Err(JwtRejection::UnknownKey)
    );
    assert_eq!(
        rejection(&without_kid(&a), &[&a, &ed]),
        Ok(()),
        "one key supports the algorithm"
    );
    assert_eq!(
        rejection(&without_kid(&a), &[&a, &b]),
        Err(JwtRejection::UnknownKey),
        "both keys match"
    );
    assert_eq!(
        rejection(&without_kid(&a), &[&ed]),
        Err(JwtRejection::UnknownKey)
    );
    // two keys with the same id
    let again = TestIssuer::new("a", Algorithm::ES256);
    assert_eq!(
        rejection(&a.sign(&claims()), &[&a, &again]),
        Err(JwtRejection::UnknownKey)
    );
}

#[test]
fn unsupported_keys_are_ignored() {
    let good = TestIssuer::new("good", Algorithm::ES256);
    let [rsa, ed] = [
        TestIssuer::new("a", Algorithm::RS256),
        TestIssuer::new("a", Algorithm::EdDSA),
    ];
    let without = |issuer: &TestIssuer, name: &str| {
        let mut key = issuer.jwk();
        key.as_object_mut().unwrap().remove(name);
        key
    };
    let with = |issuer: &TestIssuer, name: &str, value: Value| {
        let mut key = issuer.jwk();
        key[name] = value;
        key
    };
    let weak = TestIssuer {
        secret: EncodingKey::from_rsa_der(&rsa_der(1_024)),
        ..TestIssuer::new("a", Algorithm::RS256)
    };
    for invalid in [
        TestIssuer::new("a", Algorithm::HS256).jwk(),
        weak.jwk(),
        with(&rsa, "n", json!(encode(&"x".repeat(513)))),
        with(&rsa, "use", json!("enc")),
        with(&rsa, "alg", json!("HS256")),
        with(&rsa, "alg", json!("ES256")),
        with(&rsa, "alg", json!("RSA-OAEP")),
        with(&rsa, "key_ops", json!(["encrypt"])),
        without(&rsa, "e"),
        without(&good, "y"),
        with(&good, "crv", json!("P-521")),
        with(&good, "crv", json!("P-384")),
        with(&good, "x", json!(encode(&"x".repeat(32)))),
        with(&ed, "x", json!(encode("short"))),
        with(&ed, "x", json!(encode(&"x".repeat(33)))),
        with(&ed, "crv", json!("X25519")),
        json!({ "kty": "future" }),
        json!("no key"),
    ] {
        let text = json!({ "keys": [invalid, good.jwk()] }).to_string();
        let keys = KeySet::parse(text.as_bytes()).unwrap();
        assert_eq!((keys.len(), keys.ignored()), (1, 1), "{text}");
    }
    let many = json!({ "keys": vec![good.jwk(); 70] }).to_string();
    assert_eq!(KeySet::parse(many.as_bytes()).unwrap().len(), 64);
    // a key without `alg` supports all algorithms of its type
    let any_algorithm = KeySet::parse(
        json!({ "keys": [without(&rsa, "alg")] })
            .to_string()
            .as_bytes(),
    )
    .unwrap();
    for algorithm in [Algorithm::RS256, Algorithm::PS512] {
        let token = TestIssuer::new("a", algorithm).sign(&claims());
        assert!(
            verify_uncached(&token, &any_algorithm, &test_config()).is_ok(),
            "{algorithm:?}"
        );
    }
    for invalid in ["", "[]", "{}", r#"{"keys":{}}"#, "<html>"] {
        assert!(
            KeySet::parse(invalid.as_bytes())
                .err()
                .unwrap()
                .to_string()
                .contains("keys"),
            "{invalid}"
        );
    }
    assert_eq!(KeySet::parse(br#"{"keys":[]}"#).unwrap().len(), 0);
}

#[test]
fn cached_token_is_valid_until_it_expires_or_its_key_is_revoked() {
    let [a, b] = ["a", "b"].map(|kid| TestIssuer::new(kid, Algorithm::ES256));
    let jwt = JwtVerifier::new(test_config()).unwrap();
    let token = a.sign(&claims());
    assert_eq!(jwt.verify(&token).unwrap_err(), JwtRejection::NoKeys);
    jwt.keys.replace(set(&[&a]));
    let verified = jwt.verify(&token).unwrap();
    assert!(
        Arc::ptr_eq(&verified, &jwt.verify(&token).unwrap()),
        "it is cached"
    );
    // another key in the set does not invalidate the cache
    jwt.keys.replace(set(&[&b, &a]));
    assert!(Arc::ptr_eq(&verified, &jwt.verify(&token).unwrap()));
    let expires_at_ms = (*START_S + 86_400 + 30) * 1_000;
    assert_eq!(jwt.revalidate(&verified, expires_at_ms - 1), Ok(()));
    for late in [expires_at_ms, u64::MAX] {
        assert_eq!(jwt.revalidate(&verified, late), Err(JwtRejection::Expired));
    }
    for keys in [
        set(&[&b]),
        set(&[&TestIssuer::new("a", Algorithm::ES256)]),
        set(&[]),
    ] {
        jwt.keys.replace(keys);
        assert_eq!(jwt.revalidate(&verified, 0), Err(JwtRejection::UnknownKey));
        assert!(jwt.verify(&token).is_err());
    }
    // one byte above the maximum length
    assert_eq!(
        jwt.verify(&"a".repeat(TOKEN_BYTES_MAX + 1)).unwrap_err(),
        JwtRejection::TooLong
    );
}

#[test]
fn changed_key_file_is_reloaded_unless_invalid() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys.json");
    let open = || {
        JwtVerifier::new(config(KeySource::File(path.clone()))).map_err(|error| error.to_string())
    };
    assert!(open().err().unwrap().contains("keys.json"));
    for (invalid, expected) in [("{", "JSON Web Key Set"), (r#"{"keys":[]}"#, "Ed25519")] {
        std::fs::write(&path, invalid).unwrap();
        let error = open().err().unwrap();
        assert!(
            error.contains("keys.json") && error.contains(expected),
            "{error}"
        );
    }
    let write =
        |issuer: &TestIssuer| std::fs::write(&path, key_set(&[issuer]).to_string()).unwrap();
    let [a, b] = ["a", "b"].map(|kid| TestIssuer::new(kid, Algorithm::ES256));
    write(&a);
    let jwt = open().unwrap();
    let is_accepted = |issuer: &TestIssuer| jwt.verify(&issuer.sign(&claims())).is_ok();
    assert!(is_accepted(&a) && !jwt.keys.reload_file(&path).unwrap());
    write(&b);
    assert!(jwt.keys.reload_file(&path).unwrap() && !jwt.keys.reload_file(&path).unwrap());
    assert!(is_accepted(&b) && !is_accepted(&a));
    for invalid in ["truncated", &" ".repeat(1024 * 1024 + 1)] {
        std::fs::write(&path, invalid).unwrap();
        assert!(
            jwt.keys.reload_file(&path).is_err() && is_accepted(&b),
            "the previous keys stay"
        );
    }
    std::fs::write(&path, r#"{"keys":[]}"#).unwrap();
    assert!(
        jwt.keys.reload_file(&path).unwrap() && !is_accepted(&b),
        "all keys are revoked"
    );
}
