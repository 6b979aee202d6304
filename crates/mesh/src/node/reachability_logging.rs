//! Logs which hosts this process reaches, and what the cluster can still lose: one line for each
//! change.

use std::collections::BTreeSet;
use std::io;
use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::Redundancy;
use oprc_types::id::NodeId;
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::time::{sleep, timeout};

use super::mesh_node::MeshNode;
use crate::transport::endpoint::address;
use crate::transport::session::MeshSession;

/// Redundancy is logged when nothing has changed for this time. So a host that restarts quickly
/// causes no warning.
const STABLE: Duration = Duration::from_secs(5);
/// Time to connect to an endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the process leaves the mesh. `join` are the endpoints that it was configured to
/// connect to.
pub(crate) async fn run(node: Weak<MeshNode>, join: Vec<String>) {
    let Some(own) = node.upgrade() else { return };
    let mut nodes = own.directory.watch_live_nodes();
    let mut catalog = own.directory.watch_catalog();
    let own_id = own.id;
    drop(own);
    let mut reachable = BTreeSet::new();
    let mut logged = Vec::new();
    let mut is_first = true;
    let mut is_stable = false;
    let mut had_open_port = false;
    loop {
        let alive = nodes.borrow_and_update().clone();
        let others = alive
            .iter()
            .copied()
            .filter(|host| Some(*host) != own_id)
            .collect();
        log_hosts(&reachable, &others);
        reachable = others;
        tokio::select! {
            changed = nodes.changed() => {
                is_stable = false;
                if changed.is_err() { return }
            }
            changed = catalog.changed() => {
                is_stable = false;
                if changed.is_err() { return }
            }
            // Replicas stall without a change of hosts or catalog.
            () = sleep(STABLE), if is_stable => log_current_redundancy(&node, &mut logged),
            () = sleep(STABLE), if !is_stable => {
                is_stable = true;
                if std::mem::take(&mut had_open_port) {
                    check_links(&node).await;
                } else if std::mem::take(&mut is_first) || reachable.is_empty() {
                    // Zenoh tries an endpoint every four seconds, so a port that has just opened
                    // needs another round.
                    had_open_port = check_endpoints(&join).await && reachable.is_empty();
                    is_stable = !had_open_port;
                }
                log_current_redundancy(&node, &mut logged);
            }
        }
    }
}

fn log_current_redundancy(node: &Weak<MeshNode>, logged: &mut Vec<bool>) {
    if let Some(own) = node.upgrade() {
        log_redundancy(own.directory.redundancy(), logged);
    }
}

fn log_hosts(before: &BTreeSet<NodeId>, now: &BTreeSet<NodeId>) {
    for node in now.difference(before) {
        tracing::info!(%node, "a host is reachable");
    }
    for node in before.difference(now) {
        tracing::warn!(%node, "a host is unreachable");
    }
}

/// Logs the risks if there are others than before. Their numbers change often while partitions
/// move, and are no reason.
fn log_redundancy(redundancy: Redundancy, logged: &mut Vec<bool>) {
    let Redundancy {
        partitions,
        without_majority,
        without_spare,
        with_one_copy,
        ..
    } = redundancy;
    let risks = vec![without_majority > 0, without_spare > 0, with_one_copy > 0];
    if partitions == 0 || risks == *logged {
        return;
    }
    let had_risks = logged.contains(&true);
    *logged = risks;
    for warning in redundancy.warnings() {
        tracing::warn!("{warning}");
    }
    if had_risks && !logged.contains(&true) {
        tracing::info!("all partitions accept writes, also if a host is lost");
    }
}

/// Logs if this process has no link, although an endpoint has answered. Zenoh reports a refused
/// certificate only as `debug`.
async fn check_links(node: &Weak<MeshNode>) {
    let session = node
        .upgrade()
        .and_then(|own| own.zenoh().map(MeshSession::session));
    let Some(session) = session else { return };
    let has_peer = session.info().peers_zid().await.next().is_some();
    let has_router = session.info().routers_zid().await.next().is_some();
    if !has_peer && !has_router {
        tracing::warn!(
            "an endpoint of the mesh answers, but no connection succeeds: check the mesh secret, that the other side has the host \
             of --join in --mesh-listen or --mesh-name, and the certificates in --zenoh-config"
        );
    }
}

/// Logs which endpoints do not answer. Returns whether the port of any endpoint is open.
async fn check_endpoints(endpoints: &[String]) -> bool {
    let results = join_all(endpoints.iter().map(|endpoint| probe(endpoint))).await;
    for (endpoint, result) in endpoints.iter().zip(&results) {
        if let Err(error) = result {
            tracing::warn!(endpoint, %error, "an endpoint of the mesh does not answer");
        }
    }
    results.iter().any(Result::is_ok)
}

/// Succeeds if something listens at `endpoint`.
async fn probe(endpoint: &str) -> io::Result<()> {
    let answer = async {
        if endpoint.starts_with("quic/") {
            probe_quic(address(endpoint)).await
        } else {
            TcpStream::connect(address(endpoint)).await.map(drop)
        }
    };
    timeout(CONNECT_TIMEOUT, answer).await?
}

/// Sends a packet of a reserved QUIC version. A listener answers with the versions that it knows,
/// and begins no handshake (RFC 9000, sections 6 and 15).
async fn probe_quic(address: &str) -> io::Result<()> {
    /// A long header, the version, and the length of a connection id. Zeros follow.
    const HEADER: [u8; 6] = [0xc0, 0x1a, 0x2a, 0x3a, 0x4a, 8];
    /// A listener ignores shorter first packets.
    const PACKET_BYTES: usize = 1_200;
    let target = lookup_host(address).await?.next();
    let target = target.ok_or(io::ErrorKind::NotFound)?;
    let any = if target.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(target).await?;
    let mut packet = HEADER.to_vec();
    packet.resize(PACKET_BYTES, 0);
    socket.send(&packet).await?;
    socket.recv(&mut packet).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::MeshConfig;
    use crate::routing::router::Router;

    #[tokio::test(flavor = "multi_thread")]
    async fn probe_finds_a_quic_listener() {
        let config = MeshConfig::on_free_quic_port();
        let quic = &config.listen[0];
        assert!(probe(quic).await.is_err());
        let router = Router::open(&config).await.unwrap();
        probe(quic).await.unwrap();
        router.close().await;
    }

    #[test]
    fn only_other_kinds_of_risks_are_logged() {
        let mut logged = Vec::new();
        let mut changes = |without_spare, with_one_copy| {
            let before = logged.clone();
            let redundancy = Redundancy {
                partitions: 9,
                without_spare,
                with_one_copy,
                ..Redundancy::default()
            };
            log_redundancy(redundancy, &mut logged);
            before != logged
        };
        assert_eq!(
            [(0, 9), (0, 5), (1, 5), (0, 0), (0, 0)].map(|(a, b)| changes(a, b)),
            [true, false, true, true, false]
        );
        log_redundancy(Redundancy::default(), &mut logged);
        assert_eq!(logged, [false; 3], "there are no partitions yet");
    }
}
