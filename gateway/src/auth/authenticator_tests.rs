//! Accepted and rejected API keys, and missing scopes.

#![allow(clippy::unwrap_used)]
use super::*;
use crate::auth::jwt::test_issuer::encode;
use crate::testing::headers;
use futures::FutureExt as _;
use oprc_types::error::Code;

fn token(id: u64) -> Token {
    Token::new(id, [id as u8; 32])
}

fn view(revision: u64, keys: Vec<ApiKey>) -> CatalogView {
    CatalogView {
        revision,
        keys,
        ..CatalogView::default()
    }
}

fn key(name: &str, scopes: &[&str], tokens: Vec<TokenHash>, expires_at_ms: u64) -> ApiKey {
    let scopes = scopes.iter().map(|&scope| scope.to_owned()).collect();
    ApiKey {
        name: name.to_owned(),
        scopes,
        tokens,
        expires_at_ms,
        ..ApiKey::default()
    }
}

fn with_root_key() -> Authenticator {
    Authenticator::new(Access::Keys {
        root: Some(token(1).hash()),
        jwt: Vec::new(),
    })
    .unwrap()
}

#[test]
fn key_is_valid_until_it_expires_or_is_revoked() {
    let authenticator = with_root_key();
    let rotated = TokenHash {
        valid_until_ms: 500,
        ..token(2).hash()
    };
    let with_key = view(
        1,
        vec![key("ci", &["read"], vec![token(3).hash(), rotated], 900)],
    );
    let is_valid =
        |id, view: &CatalogView, now_ms| authenticator.find_key(&token(id), view, now_ms).is_some();
    for (id, now_ms, expected) in [
        (1, 0, true),
        (1, 5_000, true),
        (2, 499, true),
        (2, 500, false),
        (3, 899, true),
        (3, 900, false),
    ] {
        assert_eq!(
            is_valid(id, &with_key, now_ms),
            expected,
            "{id} at {now_ms}"
        );
    }
    assert!(!is_valid(4, &with_key, 0));
    // the same id with another secret
    assert!(
        authenticator
            .find_key(&Token::new(3, [9; 32]), &with_key, 0)
            .is_none()
    );
    assert!(!is_valid(3, &view(2, Vec::new()), 0), "revoked");
    let without_root_key = Authenticator::new(Access::Keys {
        root: None,
        jwt: Vec::new(),
    })
    .unwrap();
    assert!(without_root_key.find_key(&token(1), &with_key, 0).is_none());
}

#[test]
fn unconfirmed_key_is_rejected_with_the_reason() {
    let authenticator = with_root_key();
    let unconfirmed = TokenHash {
        is_unconfirmed: true,
        ..token(3).hash()
    };
    let view = view(1, vec![key("ci", &["admin"], vec![unconfirmed], 0)]);
    let detail = |token: &Token| {
        let error = authenticator
            .authenticate_token(Some(token.reveal()), &view)
            .unwrap_err();
        assert_eq!(error.problem().kind(), Code::Unauthenticated);
        error.problem().detail.clone()
    };
    assert!(detail(&token(3)).contains("key:ci") && detail(&token(3)).contains("confirm"));
    assert!(
        !detail(&Token::new(3, [9; 32])).contains("ci"),
        "the same id with another secret"
    );
}

/// Without JWTs, authentication never waits.
fn authenticate(
    authenticator: &Authenticator,
    pairs: &[(&'static str, &str)],
    revision: u64,
) -> Result<Caller, ApiError> {
    authenticator
        .authenticate(&headers(pairs), &view(revision, Vec::new()))
        .now_or_never()
        .unwrap()
}

#[test]
fn only_one_valid_bearer_token_is_accepted() {
    let authenticator = with_root_key();
    let root = token(1).reveal().to_owned();
    let result = |pairs: &[(&'static str, &str)]| authenticate(&authenticator, pairs, 1);
    let caller = result(&[("authorization", &format!("bearer {root}"))]).unwrap();
    assert_eq!(caller.name(), "key:root");
    // before the catalog is loaded, any key may be valid
    let unknown = format!("Bearer {}", token(2).reveal());
    let early = authenticate(&authenticator, &[("authorization", &unknown)], 0);
    assert_eq!(early.unwrap_err().problem().kind(), Code::Unavailable);
    let valid = format!("Bearer {root}");
    for invalid in [
        &[][..],
        &[("authorization", "Bearer x")],
        &[("authorization", &root)],
        &[("authorization", &format!("Basic {root}"))],
        &[("authorization", &valid), ("authorization", &valid)],
        &[("authorization", &unknown)],
    ] {
        let error = result(invalid).unwrap_err();
        assert_eq!(error.problem().kind(), Code::Unauthenticated, "{invalid:?}");
        assert!(!error.problem().detail.contains(token(2).reveal()));
    }
    let anonymous = authenticate(&Authenticator::new(Access::Open).unwrap(), &[], 1).unwrap();
    assert_eq!(anonymous.name(), "");
    assert!(
        anonymous
            .check(Permission::Everywhere(Action::Admin))
            .is_ok()
    );
}

#[test]
fn missing_scope_is_named() {
    let authenticator = with_root_key();
    let scopes = &["read:Pay*", "write:Counter"];
    let view = view(1, vec![key("ci", scopes, vec![token(3).hash()], 0)]);
    let caller = authenticator.find_key(&token(3), &view, 0).unwrap();
    let class = |name: &str| ClassName::parse(name).unwrap();
    let payment = class("Payment");
    let counter = class("Counter");
    assert!(
        caller
            .check(Permission::InClass(Action::Read, &payment))
            .is_ok()
    );
    assert!(caller.check(Permission::AnyInClass(&counter)).is_ok());
    for (permission, missing) in [
        (Permission::InClass(Action::Read, &counter), "read:Counter"),
        (
            Permission::InClass(Action::Deploy, &payment),
            "deploy:Payment",
        ),
        (Permission::AnyInClass(&class("Other")), "read:Other"),
        (Permission::Everywhere(Action::Admin), "admin"),
    ] {
        let error = caller.check(permission).unwrap_err();
        assert_eq!(error.problem().kind(), Code::Denied);
        assert!(
            error.problem().detail.ends_with(missing),
            "{}",
            error.problem().detail
        );
    }
    assert_eq!(caller.name(), "key:ci");
}

#[tokio::test]
async fn waiting_stream_keeps_no_catalog() {
    let authenticator = with_root_key();
    let ci = key("ci", &["read:Counter"], vec![token(3).hash()], 0);
    let catalog = Arc::new(view(1, vec![ci]));
    let caller = authenticator.find_key(&token(3), &catalog, 0).unwrap();
    let directory = Directory::default();
    directory.update_catalog(catalog.clone());
    let class = ClassName::parse("Counter").unwrap();
    let lost = authenticator.permission_lost(|| caller.clone(), Action::Read, &class, &directory);
    let mut lost = std::pin::pin!(lost);
    assert!(lost.as_mut().now_or_never().is_none());
    directory.update_catalog(Arc::new(view(2, Vec::new())));
    assert_eq!(Arc::strong_count(&catalog), 1);
}

fn unsecured(claims: &str) -> String {
    format!("{}.{}.", encode(r#"{"alg":"none"}"#), encode(claims))
}

fn bearer(authenticator: &Authenticator, token: &str) -> Result<Caller, ApiError> {
    authenticate(
        authenticator,
        &[("authorization", &format!("Bearer {token}"))],
        1,
    )
}

#[test]
fn made_up_users_exist_only_in_development_without_keys() {
    let limits = Some(RateLimits::default());
    let open = || Authenticator::new(Access::Open).unwrap();
    let development = open().with_made_up_users(limits);
    assert!(authenticate(&development, &[], 1).unwrap().is_admin());

    for token in ["dev.ann".to_owned(), unsecured(r#"{"sub":"ann"}"#)] {
        let ann = bearer(&development, &token).unwrap();
        assert_eq!(ann.name(), "jwt:ann");
        assert!(ann.is_end_user(None));
        assert!(development.revalidate(&ann, &view(1, Vec::new())).is_ok());

        for other in [open(), with_root_key().with_made_up_users(limits)] {
            let error = bearer(&other, &token).unwrap_err();
            assert_eq!(error.problem().kind(), Code::Unauthenticated);
        }
    }

    for mistaken in [
        "ann",
        "dev.",
        &unsecured("{}"),
        &unsecured(r#"{"sub":"ann","exp":1}"#),
    ] {
        assert!(bearer(&development, mistaken).is_err(), "{mistaken}");
    }
}
