//! Connects again to the hosts in the [`AddressBook`].
//!
//! Zenoh retries only its configured endpoints, and a running session cannot be given others. It
//! connects to a discovered process once, when gossip names it. So each lost address goes through
//! these steps:
//!
//! 1. **Probe.** A temporary session connects to the address, and looks for the token of the
//!    expected host. Nothing more happens while the host is down, or another process has its
//!    address.
//! 2. **Introduce.** If this process listens, a temporary session connects to both. Its gossip
//!    makes them connect to each other, and no other link is affected.
//! 3. **Renew.** Otherwise this process replaces its session by one that has the address among its
//!    configured endpoints. That interrupts its other links, but only once for each address.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_types::catalog::NodeState;
use oprc_types::id::NodeId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::mesh_node::MeshNode;
use crate::config::MeshConfig;
use crate::error::MeshError;
use crate::transport::address_book::{ADDRESS_TOKENS, Address, AddressBook};
use crate::transport::zenoh_config;

/// The pause between two rounds of probes, and between two updates of the file.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a probe or an introduction waits. It is longer than one attempt of Zenoh to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a process with other links waits before it renews its session. Gossip, or a configured
/// endpoint that has another name for the host, restores a link within this time.
const RENEWAL_DELAY: Duration = Duration::from_secs(8);
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(50);
const CONCURRENT_PROBES_MAX: usize = 16;

struct Reconnector {
    own: Weak<MeshNode>,
    config: MeshConfig,
    /// The endpoints by which others can connect to this process.
    own_endpoints: Vec<String>,
    book: Arc<Mutex<AddressBook>>,
    /// Ends all waits. The task is not dropped, because dropping a session blocks the thread.
    shutdown: CancellationToken,
}

/// Announces the addresses of this host, and begins to record and to dial those of others.
pub(crate) async fn start(own: &Arc<MeshNode>, config: &MeshConfig) -> Result<(), MeshError> {
    let Some(session) = own.zenoh() else {
        return Ok(());
    };
    let Some(own_endpoints) = zenoh_config::public_endpoints(config)? else {
        return Ok(());
    };
    let stored = match &config.address_file {
        Some(path) => tokio::fs::read_to_string(path).await.unwrap_or_default(),
        None => String::new(),
    };
    let book = own.addresses.clone();
    *book.lock() = AddressBook::from_text(&stored);
    let own_id = own.id;
    let shared = book.clone();
    let changed = move |key: &str, is_present| {
        if let Some(address) = Address::from_key(key).filter(|address| Some(address.node) != own_id)
        {
            shared.lock().update(address, is_present);
        }
    };
    session
        .watch_tokens(ADDRESS_TOKENS, Arc::new(changed))
        .await?;
    if let Some(node) = own.id {
        for endpoint in own_endpoints.clone() {
            session
                .declare_alive(Address { node, endpoint }.key())
                .await?;
        }
    }
    let reconnector = Reconnector {
        own: Arc::downgrade(own),
        config: config.clone(),
        own_endpoints,
        book,
        shutdown: own.shutdown.clone(),
    };
    own.tasks.spawn(async move {
        tokio::join!(reconnector.dial(), reconnector.store(stored));
    });
    Ok(())
}

impl Reconnector {
    /// Waits for `time`. Returns false if the process has left the mesh.
    async fn pause(&self, time: Duration) -> bool {
        timeout(time, self.shutdown.cancelled()).await.is_err() && self.own.strong_count() > 0
    }

    /// Keeps the file up to date. It contains `stored` at first.
    async fn store(&self, mut stored: String) {
        let Some(path) = &self.config.address_file else {
            return;
        };
        let mut is_running = true;
        while is_running {
            is_running = self.pause(INTERVAL).await;
            let path = path.clone();
            let text = self.book.lock().to_text();
            if text != stored {
                let write = move || replace_file(&path, &text).map(|()| text);
                match oprc_system::spawn_blocking(write).await {
                    Ok(Ok(text)) => stored = text,
                    failed => tracing::debug!(?failed, "storing the addresses of the hosts failed"),
                }
            }
        }
    }

    async fn dial(&self) {
        // After a start, `Mesh::is_id_in_use` waits for the first round. Later, gossip gets a
        // chance first.
        let mut lost_for = Duration::ZERO;
        loop {
            let reconnect = |address: Address| async move {
                if let Err(error) = self.reconnect(&address).await {
                    tracing::debug!(?address, %error, "connecting to a known host failed");
                }
            };
            stream::iter(self.lost_addresses(lost_for).unwrap_or_default())
                .for_each_concurrent(CONCURRENT_PROBES_MAX, reconnect)
                .await;
            lost_for = INTERVAL;
            if !self.pause(INTERVAL).await {
                return;
            }
        }
    }

    /// Forgets obsolete addresses, and returns the lost ones that Zenoh does not retry itself.
    fn lost_addresses(&self, lost_for: Duration) -> Option<Vec<Address>> {
        let own = self.own.upgrade()?;
        let catalog = own.directory.catalog();
        // Without a leader, the catalog may be from before a restart, and lack the newest members.
        let may_lack_members = catalog.revision == 0 || !own.directory.has_live_leader();
        let mut book = self.book.lock();
        book.prune(|node| {
            catalog
                .node(node)
                .map_or(may_lack_members, |node| node.state() != NodeState::Removed)
        });
        let mut retried = own.zenoh()?.more_endpoints.write();
        retried.retain(|endpoint| book.has_endpoint(endpoint));
        let mut lost = book.lost_for(lost_for);
        lost.retain(|Address { endpoint, .. }| {
            !self.config.connect.contains(endpoint) && !retried.contains(endpoint)
        });
        Some(lost)
    }

    async fn reconnect(&self, address: &Address) -> zenoh::Result<()> {
        let Address { node, endpoint } = address;
        if !self.stays_lost(*node, Duration::ZERO).await || !self.probe(address).await? {
            return Ok(());
        }
        if let Some(own_endpoint) = self.own_endpoints.first() {
            let both = [own_endpoint.clone(), endpoint.clone()];
            let introducer = zenoh_config::open_temporary(&self.config, &both).await?;
            self.stays_lost(*node, CONNECT_TIMEOUT).await;
            return introducer.close().await;
        }
        let Some(own) = self.own.upgrade() else {
            return Ok(());
        };
        let Some(session) = own.zenoh() else {
            return Ok(());
        };
        let generation = session.generation();
        let is_alone = own.directory.live_nodes().is_empty();
        let delay = if is_alone { INTERVAL } else { RENEWAL_DELAY };
        if self.stays_lost(*node, delay).await && session.generation() == generation {
            tracing::info!(host = %node, endpoint, "a known host answers again: renewing the mesh session");
            session.renew_with(generation, Some(endpoint)).await;
        }
        Ok(())
    }

    /// Whether the host answers at its address.
    async fn probe(&self, address: &Address) -> zenoh::Result<bool> {
        let endpoints = std::slice::from_ref(&address.endpoint);
        let session = zenoh_config::open_temporary(&self.config, endpoints).await?;
        let tokens = session
            .liveliness()
            .declare_subscriber(address.key())
            .history(true)
            .await?;
        let answers = tokio::select! {
            token = tokens.recv_async() => token.is_ok(),
            _ = self.pause(CONNECT_TIMEOUT) => false,
        };
        session.close().await?;
        Ok(answers)
    }

    /// Waits up to `time` for a link to `node`. Returns false if there is one, or if the process
    /// has left the mesh.
    async fn stays_lost(&self, node: NodeId, time: Duration) -> bool {
        let end = Instant::now() + time;
        while !self.shutdown.is_cancelled() && !self.book.lock().linked_hosts().contains(&node) {
            if Instant::now() >= end {
                return true;
            }
            sleep(LINK_CHECK_INTERVAL).await;
        }
        false
    }
}

/// Replaces a file atomically: after a crash it has either the old or the new content.
fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = std::fs::File::create(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    std::fs::rename(temporary, path)
}
