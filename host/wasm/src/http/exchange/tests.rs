//! A server cannot make the host keep more memory or connections than the limits count.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{Empty, Full, StreamBody};
use hyper::body::Frame;
use oprc_pool::Pool;
use oprc_types::limits::HTTP_RESPONSE_WIRE_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::*;
use crate::limits::test_class;

/// Sends a request to a server that answers with `response` and leaves the connection open.
async fn post(body: WasiBody, response: String, slots: &Pool) -> Result<ResponseHead, Error> {
    let (client, mut server) = duplex(1024 * 1024);
    tokio::spawn(async move {
        // hyper rejects a response that arrives before the request was sent
        server.read_exact(&mut [0; 8]).await?;
        server.write_all(response.as_bytes()).await?;
        server.read_to_end(&mut Vec::new()).await
    });
    let request = Request::post("/").body(body).unwrap();
    let timeouts = Timeouts::from_options(None, Instant::now() + Duration::from_mins(1));
    let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
    let slot = slots.take(&test_class("C")).unwrap();
    exchange(client, request, timeouts, permit, slot).await
}

async fn receive(response: String) -> Result<ResponseHead, Error> {
    let body = Empty::new().map_err(|never| match never {}).boxed_unsync();
    post(body, response, &Pool::new(1)).await
}

#[tokio::test]
async fn frame_keeps_no_read_buffer_allocated() {
    let padding = " ".repeat(10_000);
    let response = format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1{padding}\r\nx");
    let (mut response, _connection) = receive(response).await.unwrap();
    let frame = response.body_mut().frame().await.unwrap().unwrap();
    let mut data = frame.into_data().unwrap().try_into_mut().unwrap();
    assert_eq!(data, "x");
    data.clear();
    assert!(!data.try_reclaim(100), "the allocation is larger");
}

#[tokio::test]
async fn header_values_keep_no_read_buffer_allocated() {
    let response = "HTTP/1.1 204 \r\na: 10\r\nb: 20\r\n\r\n";
    let (response, _connection) = receive(response.into()).await.unwrap();
    let values = ["a", "b"].map(|name| response.headers()[name].as_bytes());
    assert_eq!(values, [b"10", b"20"]);
    let distance = values[0]
        .as_ptr()
        .addr()
        .abs_diff(values[1].as_ptr().addr());
    assert_ne!(distance, "10\r\nb: ".len(), "they are slices of the head");
}

#[tokio::test]
async fn endless_interim_responses_are_rejected() {
    let interim = format!("HTTP/1.1 100 \r\na: {}\r\n\r\n", "x".repeat(30_000));
    let count = HTTP_RESPONSE_WIRE_BYTES_MAX / interim.len() + 1;
    let response = interim.repeat(count) + "HTTP/1.1 204 \r\n\r\n";
    let error = receive(response).await.err();
    assert!(
        matches!(error, Some(Error::HttpResponseBodySize(_))),
        "{error:?}"
    );
}

#[tokio::test]
async fn connection_with_an_unfinished_request_keeps_its_slot() {
    let slots = Pool::new(1);
    let endless = StreamBody::new(stream::pending::<Result<Frame<Bytes>, Error>>());
    let response = "HTTP/1.1 204 \r\n\r\n".into();
    let sent = post(endless.boxed_unsync(), response, &slots).await;
    let (response, connection) = sent.unwrap();
    drop(response);
    assert_eq!(slots.usage().in_use, 1);
    drop(connection);
    assert_eq!(slots.usage().in_use, 0);
}

#[test]
fn guest_can_shorten_timeouts_but_not_extend_them() {
    let turn_end = Instant::now() + Duration::from_hours(1);
    let limits = Timeouts::from_options(None, turn_end);
    assert_eq!(limits.connect, Duration::from_millis(HTTP_CONNECT_MS_MAX));
    let options = |timeout| RequestOptions {
        connect_timeout: Some(timeout),
        first_byte_timeout: Some(timeout),
        between_bytes_timeout: Some(timeout),
    };
    let long = Timeouts::from_options(Some(options(Duration::from_hours(2))), turn_end);
    assert_eq!(long.connect, limits.connect);
    for timeout in [limits.first_byte, limits.between_bytes, long.first_byte] {
        assert_eq!(limits.deadline(timeout), turn_end);
    }
    let short = Timeouts::from_options(Some(options(Duration::from_millis(1))), turn_end);
    assert_eq!(
        (short.connect, short.first_byte),
        (Duration::from_millis(1), Duration::from_millis(1))
    );
    assert_eq!(short.between_bytes, Duration::from_millis(1));
    let ended = Timeouts {
        turn_end: Instant::now(),
        ..limits
    };
    assert_eq!(
        ended.deadline(limits.connect),
        ended.turn_end,
        "no phase outlasts its turn"
    );
}

fn body(bytes: u64) -> WasiBody {
    let bytes = Bytes::from(vec![0; usize::try_from(bytes).unwrap()]);
    limit_request_body(
        Full::new(bytes)
            .map_err(|never| match never {})
            .boxed_unsync(),
    )
}

#[tokio::test]
async fn oversized_request_body_fails() {
    let all = body(HTTP_BODY_BYTES_MAX)
        .collect()
        .await
        .unwrap()
        .to_bytes();
    assert_eq!(all.len() as u64, HTTP_BODY_BYTES_MAX);
    assert!(matches!(
        body(HTTP_BODY_BYTES_MAX + 1).collect().await,
        Err(Error::HttpRequestBodySize(_))
    ));
}
