//! HTTP/2 clients that try to make the gateway keep much memory for few bytes. They write raw frames (RFC 9113, section 4.1).

use std::io;
use std::time::{Duration, Instant};

use oprc_tests::metrics::Metrics;
use oprc_tests::{Kind, Server, run};
use oprc_types::limits::KIB;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::incoming_http::{at, web};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
/// Receivers ignore frames of unknown types.
const UNKNOWN: u8 = 0xee;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const STREAMS_MAX: u32 = 256;
const CANCEL: [u8; 4] = [0, 0, 0, 8];
/// Streams that a client opens before it resets them.
const BATCH: u32 = 100;
/// Enough batches to exceed the limit of 1,024 closed streams that h2 keeps.
const BATCHES: u32 = 15;

/// A client that accepts no data of responses.
struct RawClient(BufStream<TcpStream>);

impl RawClient {
    async fn connect(server: &Server) -> Self {
        let mut socket = TcpStream::connect(server.http().address()).await.unwrap();
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        socket.write_all(preface).await.unwrap();
        let mut client = Self(BufStream::with_capacity(8 * KIB, 256 * KIB, socket));
        let window_of_zero = [0, 4, 0, 0, 0, 0];
        client.send(SETTINGS, 0, 0, &window_of_zero).await;
        client.skip_to(SETTINGS).await;
        client.send(SETTINGS, ACK, 0, &[]).await;
        client
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        let frame = [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        self.0.write_all(&frame).await.unwrap();
    }

    /// Sends the head of a request, and leaves its body open.
    async fn open(&mut self, stream: u32, method: &str, path: &str) {
        let mut block = Vec::new();
        for (name, value) in [
            (":method", method),
            (":scheme", "http"),
            (":authority", "localhost"),
            (":path", path),
            ("x-request-timeout-ms", "100000"),
            ("expect", "100-continue"), // the gateway then drops a body that it does not need
        ] {
            block.extend([0, name.len() as u8]); // a literal without indexing (RFC 7541, 6.2.2)
            block.extend(name.as_bytes());
            block.push(value.len() as u8);
            block.extend(value.as_bytes());
        }
        self.send(HEADERS, END_HEADERS, stream, &block).await;
    }

    /// Opens all streams with requests for a static document, and waits for the heads of their responses.
    async fn open_all(&mut self) {
        for stream in stream_ids() {
            self.open(stream, "GET", "/openapi.json").await;
        }
        for _ in stream_ids() {
            self.skip_to(HEADERS).await;
        }
    }

    /// Waits until the gateway has read all earlier frames.
    async fn sync(&mut self) {
        self.send(PING, 0, 0, &[0; 8]).await;
        self.skip_to(PING).await;
    }

    async fn skip_to(&mut self, kind: u8) {
        let skipped = self.try_skip_to(kind).await.unwrap();
        assert!(!skipped.contains(&RST_STREAM), "a stream was reset");
        assert!(!skipped.contains(&GOAWAY), "the connection is closing");
    }

    /// Returns the types of the frames before the next one of `kind`. Fails if the connection is closed.
    async fn try_skip_to(&mut self, kind: u8) -> io::Result<Vec<u8>> {
        self.0.flush().await?;
        let mut skipped = Vec::new();
        loop {
            let mut header = [0; 9];
            self.0.read_exact(&mut header).await?;
            let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
            let mut payload = vec![0; length as usize];
            self.0.read_exact(&mut payload).await?;
            if header[3] == kind {
                return Ok(skipped);
            }
            skipped.push(header[3]);
        }
    }

    /// Gives each stream a window of 1 GiB. The window of the connection stays at 64 KiB.
    async fn open_stream_windows(&mut self) {
        self.send(SETTINGS, 0, 0, &[0, 4, 0x40, 0, 0, 0]).await;
        self.sync().await;
    }

    async fn open_all_windows(&mut self) {
        self.send(WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]).await;
        self.open_stream_windows().await;
    }

    async fn open_batch(&mut self, batch: u32, path: &str) {
        for stream in batch_ids(batch) {
            self.open(stream, "GET", path).await;
        }
    }

    async fn reset_batch(&mut self, batch: u32) {
        for stream in batch_ids(batch) {
            self.send(RST_STREAM, 0, stream, &CANCEL).await;
        }
    }
}

fn batch_ids(batch: u32) -> impl Iterator<Item = u32> {
    (batch * BATCH..(batch + 1) * BATCH).map(|number| 2 * number + 1)
}

fn stream_ids() -> impl Iterator<Item = u32> {
    (0..STREAMS_MAX).map(|number| 2 * number + 1)
}

fn growth_mib(server: &Server, before_kib: u64) -> u64 {
    server.ingress_kib().saturating_sub(before_kib) / 1_024
}

#[test]
fn unread_body_keeps_no_read_buffers() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let class = web(
            &server,
            "[class.limits]\npayload_kib = 64\nupload_mib = 8\nwall_ms = 60000",
        )
        .await;
        let mut clients = Vec::new();
        let before_kib = server.ingress_kib();
        for _ in 0..3 {
            let mut client = RawClient::connect(&server).await;
            client.open(1, "POST", &at(&class, "/slow/50000")).await;
            // 1 MB of data, of which each frame lies in another read buffer of 8 KiB
            for _ in 0..4_000 {
                client.send(DATA, 0, 1, &[0; 256]).await;
                client.send(UNKNOWN, 0, 0, &[0; 8 * KIB]).await;
            }
            client.sync().await;
            clients.push(client);
        }
        let growth_mib = growth_mib(&server, before_kib);
        assert!(growth_mib < 30, "{growth_mib} MiB");
    });
}

/// See `vendor/h2`.
#[test]
fn hpack_table_keeps_no_decode_buffers() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        // GET http://localhost/, whose path is in Huffman code and enters the table (RFC 7541, 6.2.1)
        let pseudo_headers = b"\x82\x86\x01\x09localhost\x44\x81\x63";
        // a field `x` with 40,000 bytes of Huffman code
        let large_field = [&b"\x00\x01x\xff\xc1\xb7\x02"[..], &vec![0; 40_000]].concat();
        let mut clients = Vec::new();
        let before_kib = server.ingress_kib();
        for _ in 0..12 {
            let mut client = RawClient::connect(&server).await;
            client.open_all_windows().await;
            for stream in batch_ids(0) {
                client
                    .send(HEADERS, END_STREAM, stream, pseudo_headers)
                    .await;
                for piece in large_field.chunks(16 * KIB) {
                    client.send(CONTINUATION, 0, stream, piece).await;
                }
                client.send(CONTINUATION, END_HEADERS, stream, &[]).await;
                client.skip_to(HEADERS).await;
            }
            clients.push(client);
        }
        let growth_mib = growth_mib(&server, before_kib);
        assert!(growth_mib < 40, "{growth_mib} MiB");
    });
}

#[test]
fn trailers_of_a_dropped_body_are_not_kept() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        // a field enters the HPACK table, and each further byte repeats it
        let trailers = [&[0x40, 1, b'a', 0][..], &[0xbe; 1_900]].concat();
        let mut clients = Vec::new();
        let before_kib = server.ingress_kib();
        for _ in 0..3 {
            let mut client = RawClient::connect(&server).await;
            client.open_all().await;
            for stream in stream_ids() {
                let flags = END_HEADERS | END_STREAM;
                client.send(HEADERS, flags, stream, &trailers).await;
                if stream % 32 == 1 {
                    client.sync().await;
                }
            }
            clients.push(client);
        }
        let growth_mib = growth_mib(&server, before_kib);
        assert!(growth_mib < 50, "{growth_mib} MiB");
    });
}

#[test]
fn stalled_streams_count_with_about_their_memory() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let mut clients = Vec::new();
        let before_kib = server.ingress_kib();
        for _ in 0..64 {
            let mut client = RawClient::connect(&server).await;
            client.open_all().await;
            clients.push(client);
        }
        let growth_mib = growth_mib(&server, before_kib);
        let metrics = Metrics::of(&server.http()).await;
        let counted_mib = metrics.sum("oprc_gateway_response_buffer_bytes", &[]) >> 20;
        assert!(
            growth_mib < 2 * counted_mib,
            "{growth_mib} MiB, of which {counted_mib} count"
        );
    });
}

#[test]
fn resets_at_a_closed_window_get_goaway_and_then_close_the_connection() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let mut client = RawClient::connect(&server).await;
        client.open_stream_windows().await;
        let mut goaway_batch = None;
        for batch in 0..BATCHES {
            client.open_batch(batch, "/openapi.json").await;
            for _ in 0..BATCH {
                let Ok(skipped) = client.try_skip_to(HEADERS).await else {
                    assert!(goaway_batch >= Some(6), "GOAWAY in {goaway_batch:?}");
                    assert!(batch > 10, "closed in batch {batch}");
                    return;
                };
                if skipped.contains(&GOAWAY) {
                    goaway_batch = Some(batch);
                }
            }
            client.reset_batch(batch).await;
        }
        panic!("the connection is still open");
    });
}

#[test]
fn resets_at_a_blocked_socket_close_the_connection() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let mut client = RawClient::connect(&server).await;
        client.open_all_windows().await;
        for stream in stream_ids() {
            client.open(stream, "GET", "/openapi.json").await; // the unread responses block the socket
        }
        client.0.flush().await.unwrap();
        let deadline = Instant::now() + Duration::from_secs(30);
        // one stream is enough: the gateway cannot tell which resets leave a stream in h2
        let reset = [&[0, 0, 4, RST_STREAM, 0, 0, 0, 0, 1][..], &CANCEL].concat();
        let resets = reset.repeat(BATCH as usize);
        // h2 reads nothing while its GOAWAY waits for the socket
        while let Ok(Ok(())) = timeout(
            Duration::from_secs(1),
            client.0.get_mut().write_all(&resets),
        )
        .await
        {
            assert!(Instant::now() < deadline, "the gateway still reads");
        }
        let goaway_or_end = timeout(Duration::from_secs(20), client.try_skip_to(GOAWAY)).await;
        assert!(goaway_or_end.is_ok(), "the connection is still open");
    });
}

#[test]
fn client_that_reads_can_cancel_many_streams() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let class = web(&server, "").await;
        let events = format!("{}/events", class.path());
        let mut client = RawClient::connect(&server).await;
        client.open_all_windows().await;
        for batch in 0..BATCHES {
            client.open_batch(batch, &events).await;
            for _ in 0..BATCH {
                client.skip_to(HEADERS).await;
            }
            client.sync().await;
            client.reset_batch(batch).await;
            client.sync().await;
        }
    });
}

#[test]
fn frames_that_start_no_request_close_the_connection() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let mut client = RawClient::connect(&server).await;
        // with the two frames of the handshake, this is the initial allowance
        for _ in 0..510 {
            client.send(SETTINGS, 0, 0, &[]).await;
        }
        client.sync().await;
        for _ in 0..3_000 {
            client.send(SETTINGS, 0, 0, &[]).await;
        }
        client.send(PING, 0, 0, &[0; 8]).await;
        assert!(client.try_skip_to(PING).await.is_err());
    });
}
