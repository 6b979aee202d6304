//! Fetches components from other hosts, and serves chunks of this host's components to them.
//!
//! The component store verifies the digest, so any host can be the source.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{self, BoxFuture};
use oprc_mesh::PeerNetwork;
use oprc_mesh::cluster_client::Attempts;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{Digest, NodeId};
use oprc_types::wire::{ChunkRead, PutChunk, ReadChunk};
use oprc_wasm::ComponentStore;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Concurrent fetches. Further ones wait.
const CONCURRENT_FETCHES: usize = 4;
/// Concurrent reads for other processes. Further ones wait.
const CONCURRENT_READS: usize = 8;
/// The timeout for one chunk.
const CHUNK_TIMEOUT_MS: u64 = 10_000;
/// The timeout for a component, from all hosts together. Those of the chunks usually end earlier.
const FETCH_TIMEOUT: Duration = Duration::from_hours(1);

/// Fetches components that this host does not store. Clones share the fetches in progress.
#[derive(Clone)]
pub(crate) struct ComponentFetcher(Arc<Shared>);

struct Shared {
    own_id: NodeId,
    peers: Arc<dyn PeerNetwork>,
    components: ComponentStore,
    /// The fetches in progress. Concurrent requests for one component share its fetch, so there is
    /// at most one for each component of the catalog or of a deployment.
    fetches: Mutex<HashMap<Digest, FetchResult>>,
    fetch_permits: Semaphore,
    read_permits: Semaphore,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// The result of a fetch, for any number of callers.
type FetchResult = future::Shared<BoxFuture<'static, Result<(), Problem>>>;

impl ComponentFetcher {
    /// Creates a fetcher. Each fetch is a task of `tasks` and runs until `stop`, also if its
    /// callers are dropped.
    pub(crate) fn new(
        own_id: NodeId,
        peers: Arc<dyn PeerNetwork>,
        components: ComponentStore,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self(Arc::new(Shared {
            own_id,
            peers,
            components,
            fetches: Mutex::default(),
            fetch_permits: Semaphore::new(CONCURRENT_FETCHES),
            read_permits: Semaphore::new(CONCURRENT_READS),
            tasks,
            stop,
        }))
    }

    /// Fetches the component if this host does not store it. Prefers `from` to the other live
    /// hosts.
    ///
    /// # Errors
    /// `unavailable` if no live host provides the component.
    pub(crate) async fn fetch(&self, digest: Digest, from: Option<NodeId>) -> Result<(), Problem> {
        if self.0.components.renew(&digest) {
            return Ok(());
        }
        self.start_or_join(digest, from).await
    }

    /// Runs a read of a stored component. If the file is missing or damaged, fetches it and reads
    /// again.
    ///
    /// # Errors
    /// Those of `read` and of [`Self::fetch`].
    pub(crate) async fn read_or_fetch<T, F: Future<Output = Result<T, Problem>>>(
        &self,
        digest: Digest,
        read: impl Fn() -> F,
    ) -> Result<T, Problem> {
        match read().await {
            Err(problem) if problem.kind() == Code::NotFound => {
                self.fetch(digest, None).await?;
                read().await
            }
            result => result,
        }
    }

    /// Returns the fetch of the component in progress, or starts one.
    fn start_or_join(&self, digest: Digest, from: Option<NodeId>) -> FetchResult {
        let mut fetches = self.0.fetches.lock();
        if let Some(result) = fetches.get(&digest) {
            return result.clone();
        }

        let shared = self.0.clone();
        let task = self.0.tasks.spawn(async move {
            let fetch = shared.fetch(digest, from);
            let result = shared.stop.run_until_cancelled(fetch).await;
            shared.fetches.lock().remove(&digest);
            result
        });
        let stopping = || unavailable("the host is stopping");
        let result = async move { task.await.ok().flatten().ok_or_else(stopping)? }.boxed();
        fetches.entry(digest).or_insert(result.shared()).clone()
    }

    /// Reads a chunk of a component for another host.
    ///
    /// # Errors
    /// `not-found` if this host does not store the component, `internal` if the disk fails.
    pub(crate) async fn read_chunk(&self, read: ReadChunk) -> Result<ChunkRead, Problem> {
        let digest = Digest::from_bytes(&read.digest)?;
        let _permit = self.0.read_permits.acquire().await; // never closed
        self.0.components.read_chunk(digest, read.offset).await
    }
}

impl Shared {
    async fn fetch(&self, digest: Digest, from: Option<NodeId>) -> Result<(), Problem> {
        let _permit = self.fetch_permits.acquire().await; // never closed
        let live_nodes = self.peers.watch_live_nodes().borrow().clone();
        let others = live_nodes
            .into_iter()
            .filter(|node| Some(*node) != from && *node != self.own_id);
        let hosts = from.into_iter().chain(others).collect();
        let deadline = Instant::now() + FETCH_TIMEOUT;
        let ask = |node, until| self.fetch_from(node, digest, until);
        let fetched = Attempts::new(&*self.peers).first_success(hosts, deadline, ask);
        fetched.await.map_err(|problem| {
            unavailable(&format!(
                "cannot fetch component {digest} from any host; {problem}"
            ))
        })
    }

    /// Uploads the chunks of another host to this host's store, which verifies the digest after the
    /// last one.
    async fn fetch_from(
        &self,
        node: NodeId,
        digest: Digest,
        until: Instant,
    ) -> Result<(), Problem> {
        let bytes = Bytes::copy_from_slice(digest.as_bytes());
        let mut offset = 0;
        loop {
            let deadline = until.min(Instant::now() + Duration::from_millis(CHUNK_TIMEOUT_MS));
            let read = ReadChunk {
                digest: bytes.clone(),
                offset,
            };
            let ChunkRead { size, data } = self.peers.request(node, read, deadline).await?;
            let length = data.len() as u64;
            let chunk = PutChunk {
                digest: bytes.clone(),
                size,
                offset,
                data,
                upload: "fetch".to_owned(),
            };
            if self.components.put_fetched(chunk).await?.complete {
                tracing::info!(%digest, host = %node, "fetched a component");
                return Ok(());
            }
            offset += length;
        }
    }
}

fn unavailable(detail: &str) -> Problem {
    Problem::not_run(Code::Unavailable, detail)
}

#[cfg(test)]
#[path = "fetch_tests.rs"]
mod tests;
