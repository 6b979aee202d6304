//! Random and damaged multipart bodies are read without a panic. The result does not depend on how the network
//! divides the body.

#![allow(clippy::unwrap_used)]

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::Write as _;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use oprc_types::error::Code;
use proptest::prelude::*;
use tokio::io::{AsyncWriteExt as _, duplex};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::{MultipartReader, SLICE_BYTES, UNPARSED_BYTES_MAX, has_long_boundary};
use crate::http::api_error::ApiError;
use crate::http::client_address::ClientSource;
use crate::http::request::body::BodyDiscarder;
use crate::http::request::body::RequestBody;
use crate::http::request::incoming_body::IncomingBody;

const HEAD: &str = "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\
    Content-Type: multipart/form-data; boundary=xyz\r\n\r\n";

#[derive(Debug, Clone, PartialEq, Eq)]
struct ReceivedPart {
    name: String,
    content: Vec<u8>,
}

/// Sends `body` over HTTP in chunks of `chunk_bytes`, and returns its parts.
fn receive(body: &[u8], chunk_bytes: usize) -> Result<Vec<ReceivedPart>, Code> {
    let mut request = HEAD.as_bytes().to_vec();
    for chunk in body.chunks(chunk_bytes) {
        write!(request, "{:x}\r\n", chunk.len()).unwrap();
        request.extend_from_slice(chunk);
        request.extend_from_slice(b"\r\n");
    }
    request.extend_from_slice(b"0\r\n\r\n");
    let received = RefCell::new(None);
    let service = service_fn(async |request| {
        let parts = read_parts(request).await;
        received.replace(Some(parts));
        Ok::<_, Infallible>(Response::new(String::new()))
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    runtime.block_on(async {
        let (mut client, server) = duplex(request.len());
        client.write_all(&request).await.unwrap();
        // an unread rest of the body is an error of the connection
        let _ = http1::Builder::new()
            .serve_connection(TokioIo::new(server), service)
            .await;
    });
    received.take().unwrap().map_err(|error| {
        assert_ne!(
            error.problem().kind(),
            Code::Deadline,
            "the reader waits although the body is complete"
        );
        error.problem().kind()
    })
}

async fn read_parts(request: Request<Incoming>) -> Result<Vec<ReceivedPart>, ApiError> {
    let (head, body) = request.into_parts();
    let discarder = BodyDiscarder::new(TaskTracker::new(), 1);
    let source = ClientSource::default();
    let body = RequestBody::new(IncomingBody::Http1(body), &head, source, &discarder, 0);
    let deadline = Instant::now() + Duration::from_secs(10);
    let mut reader = MultipartReader::new(&head.headers, body, deadline).await?;
    let mut parts = Vec::new();
    while let Some(mut part) = reader.next_part().await? {
        let mut content = Vec::new();
        while let Some(chunk) = part.next_chunk().await? {
            content.extend_from_slice(&chunk);
        }
        parts.push(ReceivedPart {
            name: part.name().to_owned(),
            content,
        });
    }
    Ok(parts)
}

fn encode(parts: &[ReceivedPart]) -> Vec<u8> {
    let mut body = Vec::new();
    for part in parts {
        write!(
            body,
            "--xyz\r\nContent-Disposition: form-data; name=\"{}\"\r\n\r\n",
            part.name
        )
        .unwrap();
        body.extend_from_slice(&part.content);
        body.extend_from_slice(b"\r\n");
    }
    body.extend_from_slice(b"--xyz--\r\n");
    body
}

/// Parts whose content resembles a boundary. The boundary itself cannot occur, because there is no `z`.
fn parts() -> impl Strategy<Value = Vec<ReceivedPart>> {
    let piece = prop::sample::select(&["\r\n--xy", "\r\n--", "\r\n", "\r", "-", "a", "\0"][..]);
    let content =
        prop::collection::vec(piece, 0..8).prop_map(|pieces| pieces.concat().into_bytes());
    let part = ("[a-z]{1,5}", content).prop_map(|(name, content)| ReceivedPart { name, content });
    prop::collection::vec(part, 0..4)
}

/// Random bytes among the elements of a multipart body.
fn random_body() -> impl Strategy<Value = Vec<u8>> {
    let elements = [
        "--xyz",
        "--",
        "\r\n",
        "\r\n\r\n",
        "Content-Disposition: form-data; name=\"a\"",
        ": ",
        "\"",
    ];
    let element =
        prop::sample::select(elements.to_vec()).prop_map(|element| element.as_bytes().to_vec());
    let piece = prop_oneof![4 => element, 1 => prop::collection::vec(any::<u8>(), 0..6)];
    prop::collection::vec(piece, 0..16).prop_map(|pieces| pieces.concat())
}

#[test]
fn preamble_and_part_headers_are_limited_but_content_is_not() {
    let part = |name_bytes, content_bytes| ReceivedPart {
        name: "n".repeat(name_bytes),
        content: vec![b'a'; content_bytes],
    };
    let long = UNPARSED_BYTES_MAX + SLICE_BYTES;
    for chunk_bytes in [100, 100_000] {
        let parts = vec![part(1, 0), part(1, 1), part(3_000, 5 * long), part(1, 1)];
        let with_preamble = |bytes| [vec![b'-'; bytes], encode(&parts)].concat();
        assert_eq!(receive(&with_preamble(500), chunk_bytes), Ok(parts.clone()));
        for body in [with_preamble(long), encode(&[part(long, 1)])] {
            assert_eq!(receive(&body, chunk_bytes), Err(Code::Invalid));
        }
    }
}

#[test]
fn long_boundary_is_found_in_each_notation() {
    for (start, end) in [
        ("Boundary=a", ""),
        ("boundary=a", "; charset=utf-8"),
        ("boundary=\";", "\""),
        ("boundary=\"\"", "\""),
        ("x=\"; boundary=a;\"; boundary=a", ""),
    ] {
        for (rest_bytes, is_long) in [(69, false), (70, true)] {
            let text = format!(
                "multipart/form-data; {start}{}{end}",
                "a".repeat(rest_bytes)
            );
            assert_eq!(has_long_boundary(text.as_bytes()), is_long, "{text}");
        }
    }
}

proptest! {
    #[test]
    fn parts_are_received_unchanged(parts in parts(), chunk_bytes in 1_usize..80) {
        prop_assert_eq!(receive(&encode(&parts), chunk_bytes), Ok(parts));
    }

    #[test]
    fn damaged_body_has_one_result(
        parts in parts(), position: prop::sample::Index, byte: u8, end: prop::sample::Index,
        chunk_bytes in 1_usize..80,
    ) {
        let mut body = encode(&parts);
        let position = position.index(body.len());
        body[position] = byte;
        prop_assert_eq!(receive(&body, chunk_bytes), receive(&body, body.len()));
        body.truncate(end.index(body.len()) + 1);
        prop_assert_eq!(receive(&body, chunk_bytes), receive(&body, body.len()));
    }

    #[test]
    fn random_body_has_one_result(body in random_body(), chunk_bytes in 1_usize..80) {
        prop_assert_eq!(receive(&body, chunk_bytes), receive(&body, body.len().max(1)));
    }
}
