//! Tests of the sources of an issuer's keys, and of failed refreshes.

#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::time::Duration;

use jsonwebtoken::Algorithm;
use reqwest::Url;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time;

use super::issuer_keys::{RETRY_WITH_KEYS, RETRY_WITHOUT_KEYS, STALENESS_MAX};
use super::jwks::{KEY_SET_BYTES_MAX, KeySet};
use super::jwks_fetcher::{JwksFetcher, keys_url};
use super::test_issuer::{TestIssuer, claims, config, key_set};
use super::{IssuerKeysError, JwtRejection, JwtVerifier, KeySource};
use crate::file_watcher::LastError;

#[test]
fn key_source_is_a_file_or_a_secure_url() {
    for file in ["keys.json", "/etc/oprc/keys.json", "./a:b"] {
        assert!(matches!(file.parse().unwrap(), KeySource::File(path) if path == Path::new(file)));
    }
    for url in [
        "https://issuer.example/keys",
        "https://10.0.0.1:8443/keys?x=y",
        "http://localhost:1/keys",
        "http://127.0.0.1:1/keys",
        "http://127.1.2.3/keys",
        "http://[::1]:1/keys",
    ] {
        assert!(
            matches!(url.parse().unwrap(), KeySource::Url(parsed) if parsed.as_str() == url),
            "{url}"
        );
    }
    for invalid in [
        "",
        "http://issuer.example/keys",
        "http://10.0.0.1/keys",
        "http://localhost.example/keys",
        "http://[::2]/keys",
        "ftp://issuer.example/keys",
        "file:///etc/keys",
        "https://",
        "https://user:password@issuer.example/keys",
    ] {
        let error = invalid.parse::<KeySource>().unwrap_err().to_string();
        assert!(
            error.contains(&format!("{invalid:?}")) && error.contains("https"),
            "{error}"
        );
    }
}

/// Starts a server that answers the first request with `response` and closes all later
/// connections. Returns its URL.
async fn serve_once(response: String) -> Url {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap())
        .parse()
        .unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            stream.read_buf(&mut request).await.unwrap();
        }
        // the client may close the connection early
        let _ = stream.write_all(response.as_bytes()).await;
        drop(stream);
        while listener.accept().await.is_ok() {}
    });
    url
}

#[tokio::test]
async fn fetcher_accepts_only_a_key_set_with_status_ok() {
    let keys = key_set(&[&TestIssuer::new("a", Algorithm::ES256)]).to_string();
    let response = |status: &str, headers: &str, body: &str| {
        format!(
            "HTTP/1.1 {status}\r\n{headers}content-length: {}\r\nconnection: close\r\n\r\n{body}",
            body.len()
        )
    };
    let fetch = async |response: String| {
        JwksFetcher::new(serve_once(response).await, None)
            .unwrap()
            .fetch()
            .await
    };
    let fetched = fetch(response("200 OK", "Cache-Control: max-age=77\r\n", &keys))
        .await
        .unwrap();
    assert_eq!(
        (fetched.keys.len(), fetched.fresh_for),
        (1, Duration::from_secs(77))
    );
    let elsewhere = serve_once(response("200 OK", "", &keys)).await;
    let chunk = "x".repeat(KEY_SET_BYTES_MAX + 1);
    let chunked = format!(
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n{chunk}\r\n0\r\n\r\n",
        chunk.len()
    );
    for (response, expected) in [
        (
            response("302 Found", &format!("location: {elsewhere}\r\n"), &keys),
            "302",
        ),
        (response("500 Oh", "", &keys), "500"),
        (response("204 No Content", "", ""), "204"),
        (response("200 OK", "", "<html>"), "JSON Web Key Set"),
        (
            response("200 OK", "", &" ".repeat(KEY_SET_BYTES_MAX + 1)),
            "more than 1048576 bytes",
        ),
        (chunked, "more than 1048576 bytes"),
        (
            "HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\n{".to_owned(),
            "http://127.0.0.1",
        ),
        ("nonsense\r\n\r\n".to_owned(), "http://127.0.0.1"),
    ] {
        let error = fetch(response).await.err().unwrap().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn keys_that_cannot_be_refreshed_are_dropped_after_a_day() {
    let issuer = TestIssuer::new("a", Algorithm::ES256);
    let jwt = JwtVerifier::new(config("http://localhost:1".parse().unwrap())).unwrap();
    let error = IssuerKeysError::Client("down".into());
    let mut last_error = LastError::default();
    assert_eq!(
        jwt.keys
            .handle_failure(&error, &mut last_error, STALENESS_MAX * 2),
        RETRY_WITHOUT_KEYS
    );
    jwt.keys
        .replace(KeySet::parse(key_set(&[&issuer]).to_string().as_bytes()).unwrap());
    let verify = || jwt.verify(&issuer.sign(&claims())).map(drop);
    assert_eq!(
        jwt.keys
            .handle_failure(&error, &mut last_error, STALENESS_MAX / 2),
        RETRY_WITH_KEYS
    );
    assert_eq!(verify(), Ok(()));
    assert_eq!(
        jwt.keys
            .handle_failure(&error, &mut last_error, STALENESS_MAX),
        RETRY_WITHOUT_KEYS
    );
    assert_eq!(verify(), Err(JwtRejection::NoKeys));
}

#[tokio::test]
async fn keys_outlast_an_outage_of_a_day_after_their_freshness_lifetime() {
    let issuer = TestIssuer::new("a", Algorithm::ES256);
    let keys = key_set(&[&issuer]);
    for fresh_for in [Duration::from_mins(10), Duration::from_hours(24)] {
        let seconds = fresh_for.as_secs();
        let response = format!("HTTP/1.1 200 OK\r\ncache-control: max-age={seconds}\r\n\r\n{keys}");
        let jwt = JwtVerifier::new(config(KeySource::Url(serve_once(response).await))).unwrap();
        let verify_after = async |wait: Duration| {
            time::pause();
            time::advance(wait).await;
            time::resume();
            jwt.keys.refresh_now().await;
            jwt.verify(&issuer.sign(&claims())).map(drop)
        };
        assert_eq!(verify_after(Duration::ZERO).await, Ok(()));

        // All further downloads fail. A failure while the keys are fresh does not start the day.
        for wait in [fresh_for / 2, fresh_for / 2, Duration::from_hours(23)] {
            assert_eq!(verify_after(wait).await, Ok(()), "{fresh_for:?}");
        }
        assert_eq!(
            verify_after(Duration::from_hours(1)).await,
            Err(JwtRejection::NoKeys)
        );
    }
}

#[test]
fn metadata_is_below_the_path_of_a_secure_issuer() {
    for (issuer, base) in [
        ("https://a.example/", "https://a.example"),
        ("https://a.example/realms/b", "https://a.example/realms/b"),
        ("http://localhost:9000", "http://localhost:9000"),
    ] {
        let Some(KeySource::Discovery { metadata, .. }) = KeySource::of_issuer(issuer) else {
            panic!("{issuer} has no metadata");
        };
        assert_eq!(
            metadata.as_str(),
            format!("{base}/.well-known/openid-configuration")
        );
    }
    for issuer in ["shop", "http://a.example"] {
        assert!(KeySource::of_issuer(issuer).is_none(), "{issuer}");
    }
}

#[test]
fn metadata_must_name_its_issuer_and_a_secure_url() {
    let found = |issuer: &str, keys: &str| {
        let metadata = serde_json::json!({ "issuer": issuer, "jwks_uri": keys });
        keys_url(metadata.to_string().as_bytes(), "https://a.example")
    };
    let keys = "https://b.example/keys";
    assert_eq!(found("https://a.example", keys).unwrap().as_str(), keys);

    let error = found("https://a.example/", keys).unwrap_err();
    assert!(error.contains("\"https://a.example/\""), "{error}");
    for keys in ["http://b.example/keys", "/etc/keys", "file:///etc/keys"] {
        assert!(found("https://a.example", keys).is_err(), "{keys}");
    }
}
