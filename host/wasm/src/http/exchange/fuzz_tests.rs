//! Responses of servers with any bytes are received or rejected.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, Empty};
use hyper::Request;
use oprc_pool::Pool;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::{Timeouts, exchange};
use crate::limits::test_class;

/// Sends a request to a server that answers with `response` and then closes the connection. Returns
/// the size of the body; `None` if the response is rejected.
fn receive(response: &[u8]) -> Option<usize> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    runtime.block_on(async {
        let (client, mut server) = duplex(256);
        let serve = async move {
            // hyper rejects a response that arrives before the request was sent
            if server.read_exact(&mut [0; 8]).await.is_ok() {
                let _ = server.write_all(response).await; // the client may have closed the connection
            }
        };
        let receive = async {
            let body = Empty::new().map_err(|never| match never {}).boxed_unsync();
            let request = Request::get("/").body(body).unwrap();
            let timeouts = Timeouts::from_options(None, Instant::now() + Duration::from_mins(1));
            let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
            let slot = Pool::new(1).take(&test_class("C")).unwrap();
            let (response, _connection) = exchange(client, request, timeouts, permit, slot)
                .await
                .ok()?;
            Some(response.into_body().collect().await.ok()?.to_bytes().len())
        };
        tokio::join!(serve, receive).1
    })
}

/// Random bytes among the elements of a response.
fn response() -> impl Strategy<Value = Vec<u8>> {
    let elements = [
        "HTTP/1.1 200 OK\r\n",
        "HTTP/1.1 100 Continue\r\n\r\n",
        "HTTP/1.1 101 Switching Protocols\r\n",
        "HTTP/1.0 204 \r\n",
        "Content-Length: 5\r\n",
        "Content-Length: 18446744073709551615\r\n",
        "Transfer-Encoding: chunked\r\n",
        "Connection: close\r\n",
        "\r\n",
        "5\r\nabcde\r\n",
        "ffffffffffffffff\r\n",
        "0\r\n\r\n",
        "abcde",
    ];
    let element =
        prop::sample::select(elements.to_vec()).prop_map(|element| element.as_bytes().to_vec());
    let piece = prop_oneof![6 => element, 1 => prop::collection::vec(any::<u8>(), 0..6)];
    prop::collection::vec(piece, 0..12)
        .prop_map(|pieces| [b"HTTP/1.1 200 OK\r\n".to_vec(), pieces.concat()].concat())
}

proptest! {
    #[test]
    fn only_a_complete_response_is_received(body in prop::collection::vec(any::<u8>(), 1..600)) {
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
        let response = [head.into_bytes(), body].concat();
        prop_assert!(receive(&response).is_some());
        prop_assert_eq!(receive(&response[..response.len() - 1]), None);
    }

    #[test]
    fn body_is_at_most_as_large_as_the_response(response in response()) {
        prop_assert!(receive(&response).is_none_or(|bytes| bytes <= response.len()));
    }

    #[test]
    fn random_bytes_are_rejected_without_panic(response: Vec<u8>) {
        let _ = receive(&response);
    }
}
