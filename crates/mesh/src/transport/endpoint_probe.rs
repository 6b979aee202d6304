//! Finds out whether something listens at an endpoint, without beginning a handshake.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::time::timeout;

use super::endpoint::address;

/// How long a probe waits for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a probe repeats its UDP packet, which the network may lose.
const REPEAT_INTERVAL: Duration = Duration::from_millis(500);

/// Succeeds if something listens at `endpoint`.
///
/// # Errors
/// `NotFound` if the name has no address, `ConnectionRefused` if the port is closed, `TimedOut`
/// without an answer, or another error of the network.
pub(crate) async fn probe(endpoint: &str) -> io::Result<()> {
    let answer = async {
        let targets: Vec<_> = lookup_host(address(endpoint))
            .await
            .map_err(|error| io::Error::new(io::ErrorKind::NotFound, error))?
            .collect();
        if endpoint.starts_with("quic/") {
            // Zenoh uses only the first address, too.
            probe_quic(*targets.first().ok_or(io::ErrorKind::NotFound)?).await
        } else {
            TcpStream::connect(targets.as_slice()).await.map(drop)
        }
    };
    timeout(ANSWER_TIMEOUT, answer).await?
}

/// The index of the endpoint that answers first, if any does.
pub(super) async fn first_to_answer(endpoints: &[String]) -> Option<usize> {
    let mut probes = FuturesUnordered::new();
    for (index, endpoint) in endpoints.iter().enumerate() {
        probes.push(async move { probe(endpoint).await.map(|()| index) });
    }
    while let Some(result) = probes.next().await {
        if let Ok(index) = result {
            return Some(index);
        }
    }
    None
}

/// Sends a packet of a reserved QUIC version. A listener answers with the versions that it knows,
/// and begins no handshake (RFC 9000, sections 6 and 15).
async fn probe_quic(target: SocketAddr) -> io::Result<()> {
    /// A long header, the version, and the length of a connection id. Zeros follow.
    const HEADER: [u8; 6] = [0xc0, 0x1a, 0x2a, 0x3a, 0x4a, 8];
    /// A listener ignores shorter first packets.
    const PACKET_BYTES: usize = 1_200;

    let any = if target.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(target).await?;

    let mut packet = HEADER.to_vec();
    packet.resize(PACKET_BYTES, 0);
    loop {
        socket.send(&packet).await?;
        if let Ok(answer) = timeout(REPEAT_INTERVAL, socket.recv(&mut packet)).await {
            return answer.map(drop);
        }
    }
}
