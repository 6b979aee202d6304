//! Logs which hosts this process reaches, and what the cluster can still lose: one line for each change.

use std::collections::BTreeSet;
use std::io;
use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::Redundancy;
use oprc_types::id::NodeId;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::mesh_node::MeshNode;
use crate::transport::session::MeshSession;

/// Redundancy is logged when nothing has changed for this time. So a host that restarts quickly causes no warning.
const STABLE: Duration = Duration::from_secs(5);
/// Time to connect to an endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the process leaves the mesh. `join` are the endpoints that it was configured to connect to.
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
                    // Zenoh tries an endpoint every four seconds, so a port that has just opened needs another round.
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

/// Logs the risks if there are others than before. Their numbers change often while partitions move, and are no reason.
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

/// Logs if this process has no link, although an endpoint has answered. Zenoh reports a refused certificate only as `debug`.
async fn check_links(node: &Weak<MeshNode>) {
    let session = node
        .upgrade()
        .and_then(|own| own.session.as_ref().map(MeshSession::session));
    let Some(session) = session else { return };
    let has_peer = session.info().peers_zid().await.next().is_some();
    let has_router = session.info().routers_zid().await.next().is_some();
    if !has_peer && !has_router {
        tracing::warn!(
            "an endpoint of the mesh answers, but no connection succeeds: check the mesh secret, tcp/ or tls/ in --join, \
             and the certificates in --zenoh-config"
        );
    }
}

/// Logs which endpoints do not answer. Returns whether the port of any endpoint is open.
async fn check_endpoints(endpoints: &[String]) -> bool {
    let connect = |endpoint: &String| {
        let address = tcp_address(endpoint).map(str::to_owned);
        async move {
            let Some(address) = address else {
                return Ok(false);
            };
            let connecting = timeout(CONNECT_TIMEOUT, TcpStream::connect(address));
            connecting
                .await
                .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
                .map(|_| true)
        }
    };
    let mut has_open_port = false;
    for (endpoint, result) in endpoints
        .iter()
        .zip(join_all(endpoints.iter().map(connect)).await)
    {
        match result {
            Ok(is_open) => has_open_port |= is_open,
            Err(error) => {
                tracing::warn!(endpoint, %error, "an endpoint of the mesh does not answer");
            }
        }
    }
    has_open_port
}

/// The address in a Zenoh endpoint such as `tcp/10.0.0.1:7447?prio=1`; `None` for other protocols.
fn tcp_address(endpoint: &str) -> Option<&str> {
    let (protocol, address) = endpoint.split_once('/')?;
    ["tcp", "tls"]
        .contains(&protocol)
        .then(|| address.split(['?', '#']).next().unwrap_or(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_taken_from_endpoints_over_tcp() {
        assert_eq!(tcp_address("tcp/10.0.0.1:7447"), Some("10.0.0.1:7447"));
        assert_eq!(tcp_address("tls/[::1]:1?a=b#c"), Some("[::1]:1"));
        assert_eq!(tcp_address("quic/10.0.0.1:7447"), None);
        assert_eq!(tcp_address("10.0.0.1:7447"), None);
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
