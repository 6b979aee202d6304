//! Helpers for the tests of the mesh: hosts that record datagrams, connections that can fail, and
//! waits for conditions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use oprc_mesh::{DatagramReceiver, Mesh, MeshConfig, OperationHandler, PeerNetwork, Priority};
use oprc_types::error::Problem;
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, CatalogRead, NodeStatus, Op, ReadStatus};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{RwLock, RwLockWriteGuard};
use tokio::time::Instant;

/// Waits until no other test uses Zenoh. A test with real sessions keeps the guard to its end.
///
/// All sessions of a process share Zenoh's threads, so a test that stalls a link could stall those
/// of other tests.
pub(crate) async fn exclusive_zenoh() -> tokio::sync::MutexGuard<'static, ()> {
    static ZENOH: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    ZENOH.lock().await
}

/// The datagrams that a host received, in the order of arrival.
#[derive(Default)]
pub(crate) struct Datagrams(Mutex<Vec<Datagram>>);

struct Datagram {
    from: NodeId,
    priority: Priority,
    bytes: Bytes,
}

impl DatagramReceiver for Datagrams {
    fn receive(&self, from: NodeId, priority: Priority, bytes: Bytes) {
        self.0.lock().push(Datagram {
            from,
            priority,
            bytes,
        });
    }
}

impl Datagrams {
    /// The datagrams of a host with this priority.
    pub(crate) fn of(&self, from: NodeId, priority: Priority) -> Vec<Bytes> {
        let datagrams = self.0.lock();
        let matching = datagrams
            .iter()
            .filter(|datagram| datagram.from == from && datagram.priority == priority);
        matching.map(|datagram| datagram.bytes.clone()).collect()
    }

    /// The priorities of all datagrams.
    pub(crate) fn priorities(&self) -> Vec<Priority> {
        self.0
            .lock()
            .iter()
            .map(|datagram| datagram.priority)
            .collect()
    }

    /// The size of all datagrams.
    pub(crate) fn bytes(&self) -> usize {
        self.0
            .lock()
            .iter()
            .map(|datagram| datagram.bytes.len())
            .sum()
    }
}

/// Answers reads of its status with its name. It has no catalog, and never answers other
/// operations.
pub(crate) struct NamedHost(pub(crate) String);

impl OperationHandler for NamedHost {
    fn handle(&self, op: Op, _deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        Box::pin(async move {
            match op {
                Op::ReadStatus(_) => Ok(Answer::Status(NodeStatus {
                    version: self.0.clone(),
                    ..Default::default()
                })),
                Op::ReadCatalog(_) => Ok(Answer::Catalog(CatalogRead::default())),
                _ => std::future::pending().await,
            }
        })
    }
}

/// A TCP proxy that counts bytes, and whose connections can become silent or stall.
pub(crate) struct TcpProxy {
    /// The endpoint to connect to.
    pub(crate) endpoint: String,
    traffic: Arc<Traffic>,
    connections: Arc<Mutex<Vec<Arc<SilentDirections>>>>,
}

/// What all connections of a proxy share.
#[derive(Default)]
struct Traffic {
    forwarded: AtomicUsize,
    /// No data passes while a writer holds it.
    gate: RwLock<()>,
}

/// The directions in which a connection drops all data, without closing.
#[derive(Default)]
struct SilentDirections {
    to_server: AtomicBool,
    to_client: AtomicBool,
}

impl SilentDirections {
    /// Closes a direction after `forwarding`, unless the connection is silent.
    async fn hide_close(self: Arc<Self>, forwarding: impl Future<Output = OwnedWriteHalf>) {
        let _open = forwarding.await;
        if self.to_server.load(Ordering::SeqCst) || self.to_client.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
    }
}

impl TcpProxy {
    pub(crate) async fn to(endpoint: &str) -> Self {
        let target = endpoint.strip_prefix("tcp/").unwrap().to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("tcp/{}", listener.local_addr().unwrap());
        let traffic = Arc::<Traffic>::default();
        let connections = Arc::<Mutex<Vec<Arc<SilentDirections>>>>::default();
        let proxy = Self {
            endpoint,
            traffic: traffic.clone(),
            connections: connections.clone(),
        };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let Ok(server) = TcpStream::connect(&target).await else {
                    continue;
                };
                let (from_client, to_client) = client.into_split();
                let (from_server, to_server) = server.into_split();
                let silent = Arc::<SilentDirections>::default();
                connections.lock().push(silent.clone());
                let directions = silent.clone();
                let is_silent = move || directions.to_server.load(Ordering::SeqCst);
                let there = forward(from_client, to_server, traffic.clone(), is_silent);
                tokio::spawn(silent.clone().hide_close(there));
                let directions = silent.clone();
                let is_silent = move || directions.to_client.load(Ordering::SeqCst);
                let back = forward(from_server, to_client, traffic.clone(), is_silent);
                tokio::spawn(silent.hide_close(back));
            }
        });
        proxy
    }

    /// Number of forwarded bytes in both directions.
    pub(crate) fn bytes(&self) -> usize {
        self.traffic.forwarded.load(Ordering::SeqCst)
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.lock().len()
    }

    /// Stops reading, as a frozen process does, until the guard is dropped.
    pub(crate) async fn freeze(&self) -> RwLockWriteGuard<'_, ()> {
        self.traffic.gate.write().await
    }

    /// Drops all further data from clients on the existing connections.
    pub(crate) fn silence_to_server(&self) {
        self.connections
            .lock()
            .iter()
            .for_each(|silent| silent.to_server.store(true, Ordering::SeqCst));
    }

    /// Drops all further data to clients on the existing connections.
    pub(crate) fn silence_to_client(&self) {
        self.connections
            .lock()
            .iter()
            .for_each(|silent| silent.to_client.store(true, Ordering::SeqCst));
    }
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    traffic: Arc<Traffic>,
    is_silent: impl Fn() -> bool,
) -> OwnedWriteHalf {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        drop(traffic.gate.read().await);
        if is_silent() {
            continue;
        }
        if to.write_all(&buffer[..count]).await.is_err() {
            break;
        }
        traffic.forwarded.fetch_add(count, Ordering::SeqCst);
    }
    to
}

pub(crate) fn soon(ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(ms)
}

/// An endpoint below the ephemeral ports, so that no other socket gets its port before the test
/// listens.
pub(crate) fn free_endpoint() -> String {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let next = |_| {
        let offset = std::process::id() % 40 * 200 + TAKEN.fetch_add(1, Ordering::Relaxed);
        format!("127.0.0.1:{}", 2_000 + offset)
    };
    let is_free = |address: &String| {
        std::net::TcpListener::bind(address).is_ok() && std::net::UdpSocket::bind(address).is_ok()
    };
    format!("tcp/{}", (0..1_000).map(next).find(is_free).unwrap())
}

/// A host whose name is its id, and the datagrams that it receives.
pub(crate) async fn host(node: NodeId, config: MeshConfig) -> (Mesh, Arc<Datagrams>) {
    let mesh = Mesh::open(MeshConfig {
        node: Some(node),
        ..config
    })
    .await
    .unwrap();
    let datagrams = Arc::<Datagrams>::default();
    mesh.receive_datagrams(datagrams.clone()).await.unwrap();
    mesh.serve(Arc::new(NamedHost(node.to_string())))
        .await
        .unwrap();
    (mesh, datagrams)
}

/// Waits up to a minute until `condition` holds.
pub(crate) async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !condition() {
        assert!(Instant::now() < deadline, "did not happen: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Waits until `peers` sees `node` alive, or no longer alive.
pub(crate) async fn until_alive(peers: &dyn PeerNetwork, node: NodeId, alive: bool) {
    let mut nodes = peers.watch_live_nodes();
    let wait = nodes.wait_for(|nodes| nodes.contains(&node) == alive);
    tokio::time::timeout(Duration::from_mins(1), wait)
        .await
        .expect("liveliness")
        .unwrap();
}

/// Reads the name of `node`.
pub(crate) async fn name_of(peers: &dyn PeerNetwork, node: NodeId) -> Result<String, Problem> {
    match peers
        .call(node, Op::ReadStatus(ReadStatus {}), soon(30_000))
        .await?
    {
        Answer::Status(status) => Ok(status.version),
        other => panic!("{other:?}"),
    }
}

/// Sends datagrams until one arrives, because connecting takes a moment.
pub(crate) async fn until_received(
    from: NodeId,
    peers: &dyn PeerNetwork,
    to: NodeId,
    datagrams: &Datagrams,
    priority: Priority,
) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while datagrams.of(from, priority).is_empty() {
        assert!(
            Instant::now() < deadline,
            "no datagram of {from} reaches {to}"
        );
        peers
            .send_datagram(to, priority, Bytes::from_static(b"hello"))
            .unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
