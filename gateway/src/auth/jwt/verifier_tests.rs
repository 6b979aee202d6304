//! Accepted and rejected tokens.

#![allow(clippy::unwrap_used)]

use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Algorithm, EncodingKey, get_current_timestamp};
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use serde_json::{Value, json};

use super::jwks::KeySet;
use super::test_issuer::{TestIssuer, claims, config, encode, key_set};
use super::verifier::{TOKEN_BYTES_MAX, verify_uncached};
use super::*;

/// The rejection with the reason that `jsonwebtoken` has for it.
fn invalid(kind: ErrorKind) -> JwtRejection {
    Error::from(kind).into()
}

fn is_invalid(rejection: &JwtRejection) -> bool {
    matches!(rejection, JwtRejection::Invalid(_))
}

pub(super) fn set(issuers: &[&TestIssuer]) -> KeySet {
    KeySet::parse(key_set(issuers).to_string().as_bytes()).unwrap()
}

pub(super) fn test_config() -> JwtConfig {
    config("http://localhost:1".parse().unwrap())
}

/// Verifies a token with the default claims and these changes; `null` removes a claim.
fn verify_with(changes: &[(&str, Value)]) -> Result<VerifiedToken, JwtRejection> {
    let issuer = TestIssuer::new("a", Algorithm::ES256);
    let mut claims = claims();
    for (name, value) in changes {
        match value {
            Value::Null => drop(claims.as_object_mut().unwrap().remove(*name)),
            value => claims[*name] = value.clone(),
        }
    }
    verify_uncached(&issuer.sign(&claims), &set(&[&issuer]), &test_config())
}

#[test]
fn every_asymmetric_algorithm_is_accepted() {
    use Algorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
    for algorithm in [
        RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA,
    ] {
        let issuer = TestIssuer::new("a", algorithm);
        let token = issuer.sign(&claims());
        let verified = verify_uncached(&token, &set(&[&issuer]), &test_config()).unwrap();
        assert_eq!(verified.caller(), "jwt:alice");
        let counter = ClassName::parse("Counter").unwrap();
        let may = |action, class| verified.scopes().allow(action, class);
        assert!(may(Action::Read, Some(&counter)) && may(Action::Write, None));
        assert!(!may(Action::Read, None) && !may(Action::Deploy, Some(&counter)));
        // another key with the same key id; all RSA issuers share one key
        if !matches!(algorithm.family(), jsonwebtoken::AlgorithmFamily::Rsa) {
            let other = TestIssuer::new("a", algorithm);
            let result = verify_uncached(&other.sign(&claims()), &set(&[&issuer]), &test_config());
            assert_eq!(
                result.unwrap_err(),
                invalid(ErrorKind::InvalidSignature),
                "{algorithm:?}"
            );
        }
    }
}

#[test]
fn both_spellings_of_google_are_the_same_issuer() {
    const URL: &str = "https://accounts.google.com";
    const HOST: &str = "accounts.google.com";
    const OTHER: &str = "https://issuer.example";
    let signer = TestIssuer::new("a", Algorithm::ES256);
    let caller = |issuers: &[&str], named: &str| {
        let verifier = |(index, issuer): (usize, &&str)| {
            let config = JwtConfig {
                issuer: (*issuer).to_owned(),
                user_prefix: format!("{index}#"),
                ..test_config()
            };
            let verifier = JwtVerifier::new(config).unwrap();
            verifier.keys.replace(set(&[&signer]));
            std::sync::Arc::new(verifier)
        };
        let verifiers: Vec<_> = issuers.iter().enumerate().map(verifier).collect();
        let mut claims = claims();
        claims["iss"] = named.into();
        let token = signer.sign(&claims);
        let verifier = JwtVerifier::named_by(&verifiers, &token).unwrap_or(&verifiers[0]);
        let result = verifier.verify(&token);
        assert_eq!(verifier.is_addressed_here(&token), result.is_ok());
        result.map(|token| token.caller().to_owned())
    };

    for named in [URL, HOST] {
        assert_eq!(caller(&[URL], named).unwrap(), "jwt:0#alice");
        assert_eq!(caller(&[HOST], named).unwrap(), "jwt:0#alice");
        assert_eq!(caller(&[OTHER, URL], named).unwrap(), "jwt:1#alice");
        assert_eq!(caller(&[OTHER], named), Err(JwtRejection::Issuer));
    }
    assert_eq!(caller(&[URL, HOST], URL).unwrap(), "jwt:0#alice");
    assert_eq!(caller(&[URL, HOST], HOST).unwrap(), "jwt:1#alice");
    assert_eq!(
        caller(&[OTHER], "issuer.example"),
        Err(JwtRejection::Issuer)
    );
    assert_eq!(
        caller(&[URL], "http://accounts.google.com"),
        Err(JwtRejection::Issuer)
    );
}

#[test]
fn unsigned_and_symmetric_tokens_are_rejected() {
    let rsa = TestIssuer::new("a", Algorithm::RS256);
    let ec = TestIssuer::new("b", Algorithm::ES256);
    let keys = set(&[&rsa, &ec]);
    let rejection = |token: &str| verify_uncached(token, &keys, &test_config()).unwrap_err();
    let unsigned = |alg: &str| {
        let header = json!({ "alg": alg, "kid": "a" }).to_string();
        format!("{}.{}.", encode(&header), encode(&claims().to_string()))
    };
    for none in ["none", "None", "NONE", ""] {
        assert!(is_invalid(&rejection(&unsigned(none))), "{none}");
        assert!(is_invalid(&rejection(&format!("{}AAAA", unsigned(none)))));
    }
    // the public key used as a symmetric secret
    let public = rsa.jwk();
    let n = base64::Engine::decode(&URL_SAFE_NO_PAD, public["n"].as_str().unwrap()).unwrap();
    for secret in [
        n,
        public["n"].as_str().unwrap().into(),
        public.to_string().into_bytes(),
    ] {
        for algorithm in [Algorithm::HS256, Algorithm::HS384, Algorithm::HS512] {
            let forger = TestIssuer {
                kid: "a",
                algorithm,
                secret: EncodingKey::from_secret(&secret).unwrap(),
            };
            assert_eq!(
                rejection(&forger.sign(&claims())),
                JwtRejection::SharedSecret
            );
        }
    }
    // an algorithm that the key does not support, for another or the same type of key
    for (issuer, alg) in [
        (&rsa, "ES256"),
        (&rsa, "EdDSA"),
        (&ec, "RS256"),
        (&ec, "ES384"),
        (&rsa, "PS256"),
    ] {
        let header = json!({ "alg": alg, "kid": issuer.kid });
        assert_eq!(
            rejection(&issuer.sign_with_header(&header, &claims())),
            JwtRejection::UnknownKey,
            "{alg}"
        );
    }
    assert!(is_invalid(&rejection(&ec.sign_with_header(
        &json!({ "alg": "ES512", "kid": "b" }),
        &claims()
    ))));
}

#[test]
fn unsupported_headers_are_rejected() {
    let issuer = TestIssuer::new("a", Algorithm::ES256);
    let keys = set(&[&issuer]);
    let with = |header: Value| {
        verify_uncached(
            &issuer.sign_with_header(&header, &claims()),
            &keys,
            &test_config(),
        )
        .map(drop)
    };
    for accepted in [
        json!({ "alg": "ES256", "kid": "a" }),
        json!({ "alg": "ES256", "kid": "a", "typ": "at+jwt", "jku": "https://elsewhere.example" }),
        json!({ "alg": "ES256", "kid": "a", "typ": "application/at+JWT", "x5c": ["AA"] }),
    ] {
        assert_eq!(with(accepted.clone()), Ok(()), "{accepted}");
    }
    for (rejected, reason) in [
        (
            json!({ "alg": "ES256", "kid": "a", "crit": ["exp"] }),
            JwtRejection::Kind,
        ),
        (
            json!({ "alg": "ES256", "kid": "a", "crit": [] }),
            JwtRejection::Kind,
        ),
        (
            json!({ "alg": "ES256", "kid": "a", "b64": false, "crit": ["b64"] }),
            JwtRejection::Kind,
        ),
        (
            json!({ "alg": "ES256", "kid": "a", "zip": "DEF" }),
            JwtRejection::Kind,
        ),
        (
            json!({ "alg": "ES256", "kid": "a", "enc": "A128GCM" }),
            JwtRejection::Kind,
        ),
        (
            json!({ "alg": "ES256", "kid": "a", "typ": "logout+jwt" }),
            JwtRejection::Kind,
        ),
        (
            json!({ "alg": "ES256", "kid": "a", "typ": "dpop+jwt" }),
            JwtRejection::Kind,
        ),
        (
            json!({ "alg": "ES256", "kid": "b" }),
            JwtRejection::UnknownKey,
        ),
        // the key inside the token is ignored
        (
            json!({ "alg": "ES256", "kid": "b", "jwk": TestIssuer::new("b", Algorithm::ES256).jwk() }),
            JwtRejection::UnknownKey,
        ),
    ] {
        assert_eq!(with(rejected.clone()), Err(reason), "{rejected}");
    }
    for malformed in [
        json!({ "kid": "a" }),
        json!({ "alg": ["ES256"], "kid": "a" }),
        json!({ "alg": "ES256", "kid": 7 }),
        json!(["ES256"]),
    ] {
        assert!(
            is_invalid(&with(malformed.clone()).unwrap_err()),
            "{malformed}"
        );
    }
}

#[test]
fn forged_parts_are_rejected() {
    let issuer = TestIssuer::new("a", Algorithm::ES256);
    let keys = set(&[&issuer]);
    let rejection = |token: &str| verify_uncached(token, &keys, &test_config()).unwrap_err();
    let twice = format!(
        "{}.{}.AAAA",
        encode(r#"{"alg":"none","alg":"ES256","kid":"a"}"#),
        encode("{}")
    );
    assert!(is_invalid(&rejection(&twice)));
    let token = issuer.sign(&claims());
    let [header, payload, signature] = token.split('.').collect::<Vec<_>>()[..] else {
        panic!("{token}")
    };
    let other_payload = encode(&claims().to_string().replace("alice", "mallory"));
    for forged in [
        format!("{header}.{other_payload}.{signature}"),
        format!("{header}.{payload}.{}", encode("x")),
        format!("{header}.{payload}.{}", &signature[..signature.len() - 2]),
        format!("{header}.{payload}.{signature}.{signature}"),
        format!("{header}.{payload}"),
        format!("{header}.{payload}.{signature}="),
        format!(" {token}"),
        format!("{token}\n"),
        format!("{payload}.{payload}.{signature}"),
        "..".into(),
        "a.b.c".into(),
        String::new(),
    ] {
        assert!(is_invalid(&rejection(&forged)), "{forged}");
    }
    for payload in [json!("text"), json!([claims()]), Value::Null] {
        assert!(is_invalid(&rejection(&issuer.sign(&payload))), "{payload}");
    }
}

#[test]
fn invalid_claims_are_rejected() {
    let now = get_current_timestamp();
    let audience = |json: &str| Some(JwtRejection::Audience(json.into()));
    let missing = |claim: &str| Some(invalid(ErrorKind::MissingRequiredClaim(claim.into())));
    for (name, value, expected) in [
        ("iss", Value::Null, missing("iss")),
        (
            "iss",
            json!("https://issuer.example/"),
            Some(invalid(ErrorKind::InvalidIssuer)),
        ),
        ("aud", Value::Null, audience("null")),
        ("aud", json!("oprc"), None),
        ("aud", json!("OPRC"), audience("\"OPRC\"")),
        ("aud", json!([]), audience("[]")),
        ("exp", Value::Null, missing("exp")),
        ("exp", json!(4_000_000_000.5), None),
        ("exp", json!(now - 31), Some(JwtRejection::Expired)),
        ("exp", json!(0), Some(JwtRejection::Expired)),
        ("nbf", Value::Null, None),
        ("nbf", json!(now + 30), None),
        (
            "nbf",
            json!(now + 3_600),
            Some(invalid(ErrorKind::ImmatureSignature)),
        ),
        ("sub", Value::Null, Some(JwtRejection::Subject)),
        ("sub", json!(""), Some(JwtRejection::Subject)),
        ("sub", json!(7), Some(JwtRejection::Subject)),
        ("sub", json!("x".repeat(255)), None),
        ("sub", json!("x".repeat(256)), Some(JwtRejection::Subject)),
    ] {
        assert_eq!(
            verify_with(&[(name, value.clone())]).err(),
            expected,
            "{name}: {value}"
        );
    }
    for (name, malformed) in [
        ("aud", json!({ "oprc": 1 })),
        ("exp", json!("4000000000")),
        ("exp", json!(-1)),
        ("nbf", json!(1e300)),
        ("nbf", json!("soon")),
    ] {
        assert!(
            verify_with(&[(name, malformed.clone())]).is_err(),
            "{name}: {malformed}"
        );
    }
}

/// `serde_json` parses a string under this key as JSON, with a new limit on the depth. Anyone can
/// send a header.
#[test]
fn most_deeply_nested_header_does_not_overflow_the_stack() {
    let token = |nested: &str| {
        format!(
            "{}.e30.AA",
            encode(&format!(r#"{{"alg":"ES256","x":{nested}"#))
        )
    };
    let mut nested = String::new();
    loop {
        let escaped = nested.replace('\\', "\\u005c").replace('"', "\\u0022");
        let deeper = format!(
            r#"{}{{"$serde_json::private::RawValue":"{escaped}"}}"#,
            "[".repeat(120)
        );
        if token(&deeper).len() > TOKEN_BYTES_MAX {
            break;
        }
        nested = deeper;
    }
    let closed = format!("{nested}{}}}", "]".repeat(120));
    let verified = verify_uncached(&token(&closed), &set(&[]), &test_config());
    assert_eq!(verified.unwrap_err(), JwtRejection::TooLong);
}

#[test]
fn caller_name_is_encoded() {
    let caller = |sub: &str| {
        verify_with(&[("sub", sub.into())])
            .unwrap()
            .caller()
            .to_owned()
    };
    assert_eq!(caller("auth0|5f7c8"), "jwt:auth0|5f7c8");
    assert_eq!(caller("a b%20\n"), "jwt:a%20b%2520%0A");
    assert_eq!(caller("zoë"), "jwt:zo%C3%AB");
}

#[test]
fn scopes_come_from_the_configured_claim() {
    let issuer = TestIssuer::new("a", Algorithm::ES256);
    let read = ClassName::parse("Counter").unwrap();
    for (claim, prefix, changes, expected) in [
        ("scope", "", json!({}), true),
        ("scope", "oprc:", json!({}), false),
        (
            "scope",
            "oprc:",
            json!({ "scope": "x oprc:read:Counter" }),
            true,
        ),
        (
            "scope",
            "",
            json!({ "scope": ["write", "read:Count*"] }),
            true,
        ),
        ("scope", "", json!({ "scope": { "read": true } }), false),
        (
            "scope",
            "",
            json!({ "scope": "Read admin:x readx read:" }),
            false,
        ),
        ("scope", "", json!({ "scope": "admin" }), true),
        (
            "realm_access.roles",
            "",
            json!({ "realm_access": { "roles": ["user", "read"] } }),
            true,
        ),
        (
            "realm_access.roles",
            "",
            json!({ "realm_access": ["read"] }),
            false,
        ),
        (
            "https://x.example/roles",
            "",
            json!({ "https://x.example/roles": ["read"] }),
            true,
        ),
        ("absent", "", json!({}), false),
    ] {
        let mut claims = claims();
        claims
            .as_object_mut()
            .unwrap()
            .extend(changes.as_object().unwrap().clone());
        let config = JwtConfig {
            scopes_claim: Some(claim.into()),
            scope_prefix: prefix.into(),
            ..test_config()
        };
        // a token without scopes is valid, but permits nothing
        let verified = verify_uncached(&issuer.sign(&claims), &set(&[&issuer]), &config).unwrap();
        assert_eq!(
            verified.scopes().allow(Action::Read, Some(&read)),
            expected,
            "{claim} {prefix} {changes}"
        );
    }
}

/// The shapes are those of Auth0, Clerk, Keycloak, Google and Supabase, and of RFC 9068.
#[test]
fn tokens_of_common_providers_are_users_without_scopes() {
    let issuer = TestIssuer::new("a", Algorithm::RS256);
    let config = JwtConfig {
        audiences: vec!["web".into(), "oprc".into()],
        scope_prefix: JwtConfig::SCOPE_PREFIX.into(),
        ..test_config()
    };

    for (mut header, mut token) in [
        (
            json!({ "typ": "JWT" }),
            json!({ "sub": "auth0|1", "aud": ["oprc", "userinfo"], "scope": "openid read admin" }),
        ),
        (
            json!({ "typ": "JWT", "cat": "cl_1", "oiat": 1 }),
            json!({ "sub": "user_2a", "aud": "oprc", "fva": [9, -1] }),
        ),
        (
            json!({ "typ": "JWT" }),
            json!({ "sub": "f:1:ann", "aud": ["account", "web"], "typ": "Bearer", "nbf": 0 }),
        ),
        (
            json!({}),
            json!({ "sub": "107691503500061507151", "aud": "web", "email_verified": true }),
        ),
        (
            json!({ "typ": "JWT" }),
            json!({ "sub": "8ccaa7af", "aud": "web", "amr": [{ "method": "password" }] }),
        ),
        (
            json!({ "typ": "at+jwt" }),
            json!({ "sub": "ann@a.example", "aud": "oprc", "scope": "" }),
        ),
    ] {
        header["alg"] = "RS256".into();
        for name in ["iss", "exp"] {
            token[name] = claims()[name].clone();
        }
        let text = issuer.sign_with_header(&header, &token);
        let verified = verify_uncached(&text, &set(&[&issuer]), &config).unwrap();

        assert_eq!(
            verified.caller().strip_prefix("jwt:"),
            token["sub"].as_str()
        );
        assert!(verified.scopes().is_empty(), "{token}");
    }
}
