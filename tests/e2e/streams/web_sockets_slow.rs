//! A WebSocket client that does not read blocks no call and no object.

use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _};
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, PATIENCE, Server, eventually, guests, run};
use serde_json::json;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use crate::streams::web_sockets::{Socket, connect};

#[test]
#[ignore = "slow"]
fn flood_of_pings_or_pongs_closes_the_socket() {
    /// The gateway's limit.
    const CONTROL_FRAMES_MAX: usize = 300;
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Room", guests::prober(), "[class.socket]").await;
        let request = Message::Ping(Bytes::new());
        let pong = Message::Pong(Bytes::new());
        let object_path = format!("{}/socket", class.object("lobby").path());
        for (path, excess) in [("/api/v1/ws", &request), (object_path.as_str(), &pong)] {
            let mut socket = connect(&class.http, path, &[]).await.unwrap();
            for _ in 0..CONTROL_FRAMES_MAX {
                socket.feed(request.clone()).await.unwrap();
            }
            socket.flush().await.unwrap();
            for _ in 0..CONTROL_FRAMES_MAX {
                let answer = timeout(PATIENCE, socket.next()).await.unwrap();
                assert_eq!(answer.unwrap().unwrap(), pong, "{path}");
            }
            socket.send(excess.clone()).await.unwrap();
            // the library can answer the last ping before it sends the close frame
            let reason = loop {
                let answer = timeout(PATIENCE, socket.next()).await.unwrap();
                match answer.unwrap().unwrap() {
                    Message::Close(reason) => break reason.unwrap(),
                    other => assert_eq!(other, pong, "{path}"),
                }
            };
            assert_eq!(u16::from(reason.code), 1008, "{path}");
        }
    });
}

#[test]
#[ignore = "slow"]
fn unread_results_keep_no_slots_of_calls() {
    const RESULTS: u64 = 48;
    const RESULT_BYTES: u64 = 512 * 1024;
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Socket", guests::prober(), "").await;
        let mut socket = Socket::open(&class.http).await;
        for number in 0..RESULTS {
            let id = number.to_string();
            let payload = json!({ "bytes": RESULT_BYTES });
            let call = json!({ "class": class.name, "object": id, "method": "letters", "payload": payload });
            socket.send(&json!({ "id": id, "call": call })).await;
        }
        eventually("all calls have ended, and their results wait", || async {
            let metrics = Metrics::of(&server.http()).await;
            let in_flight = metrics.sum("oprc_gateway_requests_in_flight", &[]);
            let ended = metrics.sum("oprc_gateway_calls_total", &[]);
            (in_flight == 0 && ended > 1).then_some(())
        })
        .await;
        for _ in 0..RESULTS {
            let reply = socket.next().await;
            assert_eq!(
                reply["result"].as_str().map(str::len),
                Some(RESULT_BYTES as usize)
            );
        }
    });
}

/// Its turns end. Otherwise it would keep all others from the object.
#[test]
#[ignore = "slow"]
fn object_is_free_while_a_client_does_not_read_its_results() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(
            &server,
            "Socket",
            guests::prober(),
            "[class.limits]\npayload_kib = 1024",
        )
        .await;
        let mut socket = Socket::open(&class.http).await;
        // more than the buffers of the connection have space for
        for number in 0..32 {
            let letters = json!({
                "class": class.name, "object": "o", "method": "letters", "payload": { "bytes": 1_000_000 },
            });
            socket
                .send(&json!({ "id": number.to_string(), "call": letters }))
                .await;
        }
        let object = class.object("o");
        // less than the time after which the gateway closes the connection
        let added = timeout(
            Duration::from_secs(15),
            object.invoke("add", json!({ "by": 1 })),
        )
        .await;
        assert_eq!(added.expect("the object is free").expect(200).json(), 1);
        assert!(socket.try_next().await.is_some(), "the socket is open");
    });
}
