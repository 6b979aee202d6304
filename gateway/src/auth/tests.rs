//! Tests of an authenticator that accepts JWTs besides API keys.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use jsonwebtoken::Algorithm;
use oprc_types::access::{Action, Token};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::manifest::Manifest;
use oprc_types::rate_limits::RateLimits;
use serde_json::{Value, json};

use super::jwt::test_issuer::{TestIssuer, claims, config, key_set};
use super::{Access, Authenticator, Caller, KeySource, Permission, Visitor};
use crate::error::ApiError;
use crate::testing::headers;

fn root() -> Token {
    Token::new(1, [1; 32])
}

/// A catalog without keys.
fn view() -> CatalogView {
    CatalogView {
        revision: 1,
        ..CatalogView::default()
    }
}

/// An authenticator that accepts the tokens of `issuer`, and the folder with the issuer's keys.
fn with_issuer(issuer: &TestIssuer) -> (Authenticator, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys.json");
    std::fs::write(&path, key_set(&[issuer]).to_string()).unwrap();
    let jwt = vec![config(KeySource::File(path))];
    (
        Authenticator::new(Access::Keys {
            root: Some(root().hash()),
            jwt,
        })
        .unwrap(),
        folder,
    )
}

async fn authenticate(
    authenticator: &Authenticator,
    token: &str,
    view: &CatalogView,
) -> Result<Caller, ApiError> {
    let headers = headers(&[("authorization", &format!("Bearer {token}"))]);
    authenticator.authenticate(&headers, view).await
}

/// Code and detail of the rejection of a token.
async fn error(authenticator: &Authenticator, token: &str) -> (Code, String) {
    let error = authenticate(authenticator, token, &view())
        .await
        .unwrap_err();
    (error.problem().kind(), error.problem().detail.clone())
}

/// Claims that are valid now, with `changes`.
fn valid_claims(changes: &[(&str, Value)]) -> Value {
    let mut claims = claims();
    let seconds = now_ms() / 1_000;
    claims["exp"] = (seconds + 3_600).into();
    claims["nbf"] = seconds.into();
    for (name, value) in changes {
        claims[*name] = value.clone();
    }
    claims
}

/// A catalog in which the class `Web` has the public path `/`.
fn public_view() -> CatalogView {
    let manifest = Manifest::parse("class.http.public = ['/']").unwrap();
    let mut open = view();
    open.classes.put(Arc::new(Class {
        name: "Web".into(),
        settings: manifest.settings,
        ..Class::default()
    }));
    open
}

/// The caller of that path.
async fn visit(authenticator: &Authenticator, credentials: &str) -> Result<Caller, ApiError> {
    let open = public_view();
    let headers = headers(&[("authorization", credentials)]);
    let caller = authenticator.authenticate_for_handler(&headers, &open, true);
    let visitor = || Caller::of_visitor(Visitor::new(None, RateLimits::default()));
    let mut caller = caller.await?.unwrap_or_else(visitor);
    caller.admit_to_path(&open, &ClassName::parse("Web").unwrap(), "/")?;
    Ok(caller)
}

#[tokio::test]
async fn jwt_for_another_service_makes_a_visitor_while_the_path_is_public() {
    let issuer = TestIssuer::new("a", Algorithm::EdDSA);
    let (authenticator, _folder) = with_issuer(&issuer);
    for claim in ["iss", "aud"] {
        let token = issuer.sign(&valid_claims(&[(claim, json!("other"))]));
        let visitor = visit(&authenticator, &format!("Bearer {token}"))
            .await
            .unwrap();
        assert!(visitor.visitor().is_some() && !visitor.is_authenticated());
        assert!(authenticator.revalidate(&visitor, &public_view()).is_ok());
        assert!(authenticator.revalidate(&visitor, &view()).is_err());
    }
}

#[tokio::test]
async fn request_of_a_user_is_valid_while_its_path_is_public() {
    let issuer = TestIssuer::new("a", Algorithm::EdDSA);
    let (authenticator, _folder) = with_issuer(&issuer);
    let token = issuer.sign(&valid_claims(&[("scope", json!("openid"))]));
    let mut user = visit(&authenticator, &format!("Bearer {token}"))
        .await
        .unwrap();
    let class = "Web".parse().unwrap();
    assert!(user.admit_to_path(&view(), &class, "/").is_err());
    user.admit_to_path(&public_view(), &class, "/").unwrap();
    assert!(authenticator.revalidate(&user, &public_view()).is_ok());
    assert!(authenticator.revalidate(&user, &view()).is_err());
}

#[tokio::test]
async fn jwt_for_the_gateway_never_makes_a_visitor() {
    let issuer = TestIssuer::new("a", Algorithm::EdDSA);
    let (authenticator, _folder) = with_issuer(&issuer);
    let valid = issuer.sign(&valid_claims(&[]));
    let caller = visit(&authenticator, &format!("Bearer {valid}")).await;
    assert_eq!(caller.unwrap().name(), "jwt:alice");

    let early = issuer.sign(&valid_claims(&[("nbf", json!(now_ms() / 1_000 + 600))]));
    let with_next_key = TestIssuer::new("a", Algorithm::ES256).sign(&valid_claims(&[]));
    for (scheme, token) in [
        ("Token", valid),
        ("Bearer", early),
        ("Bearer", with_next_key),
    ] {
        let caller = visit(&authenticator, &format!("{scheme} {token}")).await;
        assert_eq!(caller.unwrap_err().problem().kind(), Code::Unauthenticated);
    }
}

#[tokio::test]
async fn handler_is_unavailable_to_visitors_until_the_catalog_is_loaded() {
    let (authenticator, _folder) = with_issuer(&TestIssuer::new("a", Algorithm::EdDSA));
    let headers = headers(&[]);
    let (unloaded, loaded) = (CatalogView::default(), view());
    let caller = |view| authenticator.authenticate_for_handler(&headers, view, false);
    let error = caller(&unloaded).await.unwrap_err();
    assert_eq!(error.problem().kind(), Code::Unavailable);
    assert!(caller(&loaded).await.unwrap().is_none());
}

#[tokio::test]
async fn jwt_is_accepted_besides_api_keys() {
    let issuer = TestIssuer::new("a", Algorithm::EdDSA);
    let (authenticator, _folder) = with_issuer(&issuer);
    let view = view();
    let caller = authenticate(&authenticator, &issuer.sign(&valid_claims(&[])), &view)
        .await
        .unwrap();
    assert_eq!(caller.name(), "jwt:alice");
    assert!(caller.is_authenticated() && authenticator.revalidate(&caller, &view).is_ok());
    let error = caller
        .check(Permission::Everywhere(Action::Admin))
        .unwrap_err();
    assert_eq!(error.problem().kind(), Code::Denied);
    assert!(
        error.problem().detail.contains("the token") && error.problem().detail.ends_with("admin")
    );
    // only the catalog tells whether the issuer is the recorded one
    let token = issuer.sign(&valid_claims(&[]));
    assert!(
        authenticate(&authenticator, &token, &CatalogView::default())
            .await
            .is_err_and(|error| error.problem().kind() == Code::Unavailable)
    );
    let operator = authenticate(&authenticator, root().reveal(), &view)
        .await
        .unwrap();
    assert_eq!(operator.name(), "key:root");
    let token = issuer.sign(&valid_claims(&[("scope", json!("openid"))]));
    let without_scopes = authenticate(&authenticator, &token, &view).await.unwrap();
    let class = "Board".parse().unwrap();
    assert!(without_scopes.is_user(&class) && !without_scopes.can_see(&class));
}

#[tokio::test]
async fn every_invalid_jwt_gets_the_same_response() {
    let issuer = TestIssuer::new("a", Algorithm::ES256);
    let (authenticator, _folder) = with_issuer(&issuer);
    let stranger = TestIssuer::new("a", Algorithm::ES256);
    let valid = issuer.sign(&valid_claims(&[]));
    let expected = error(&authenticator, &stranger.sign(&valid_claims(&[]))).await;
    assert_eq!(expected.0, Code::Unauthenticated);
    for invalid in [
        issuer.sign(&valid_claims(&[("exp", json!(1))])),
        issuer.sign(&valid_claims(&[("iss", json!("x"))])),
        issuer.sign(&valid_claims(&[("aud", json!("x"))])),
        TestIssuer::new("b", Algorithm::ES256).sign(&valid_claims(&[])),
        format!("{valid}AAAA"),
        issuer.sign(&valid_claims(&[("sub", json!("key:root"))])),
        "a.b.c".to_owned(),
    ] {
        assert_eq!(error(&authenticator, &invalid).await, expected, "{invalid}");
    }
    let keys_only = Authenticator::new(Access::Keys {
        root: None,
        jwt: Vec::new(),
    })
    .unwrap();
    assert!(
        error(&keys_only, &valid).await.1.contains("malformed"),
        "JWTs are not accepted"
    );
    let url = config("http://localhost:1".parse().unwrap());
    let without_keys = Authenticator::new(Access::Keys {
        root: None,
        jwt: vec![url],
    })
    .unwrap();
    assert_eq!(error(&without_keys, &valid).await.0, Code::Unavailable);
}
