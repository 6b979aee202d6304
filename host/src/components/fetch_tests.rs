//! Fetches of components between hosts in one process.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::tests::support::{compiler_in_this_process, upload};
use futures::future::{BoxFuture, join_all};
use oprc_mesh::OperationHandler;
use oprc_mesh::testing::LocalNetwork;
use oprc_types::error::Execution;
use oprc_types::limits::COMPONENT_CHUNK_BYTES;
use oprc_types::wire::{Answer, Op};
use oprc_wasm::{Runtime, RuntimeConfig};
use tempfile::TempDir;

use super::*;

/// Serves the chunks of a host's components.
struct ChunkServer {
    fetcher: ComponentFetcher,
    requests: AtomicUsize,
    /// Replace the data of every chunk by zeros.
    corrupt: bool,
}

impl OperationHandler for ChunkServer {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        async move {
            let Op::ReadChunk(read) = op else {
                panic!("{op:?}")
            };
            self.requests.fetch_add(1, Ordering::Relaxed);
            let mut chunk = self.fetcher.read_chunk(read).await?;
            if self.corrupt {
                chunk.data = vec![0; chunk.data.len()].into();
            }
            Ok(Answer::ChunkRead(chunk))
        }
        .boxed()
    }
}

struct Host {
    server: Arc<ChunkServer>,
    runtime: Runtime,
    _dir: TempDir,
}

impl Host {
    fn new(network: &LocalNetwork, id: u64, corrupt: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = RuntimeConfig::new(dir.path(), compiler_in_this_process());
        // a runtime reserves address space for each turn
        let runtime = Runtime::new(&RuntimeConfig {
            turns_max: 1,
            ..config
        })
        .unwrap();
        let peers = network.join(NodeId(id));
        let components = runtime.components().clone();
        let tasks = TaskTracker::new();
        let fetcher = ComponentFetcher::new(
            NodeId(id),
            peers.clone(),
            components,
            tasks,
            CancellationToken::new(),
        );
        let server = Arc::new(ChunkServer {
            fetcher,
            requests: AtomicUsize::new(0),
            corrupt,
        });
        peers.serve(server.clone());
        Self {
            server,
            runtime,
            _dir: dir,
        }
    }

    async fn fetch(&self, digest: Digest, from: Option<u64>) -> Result<(), Problem> {
        self.server.fetcher.fetch(digest, from.map(NodeId)).await
    }

    fn stores(&self, digest: &Digest) -> bool {
        self.runtime.components().contains(digest)
    }
}

fn component() -> Vec<u8> {
    // two full chunks and a short one
    (0..2 * COMPONENT_CHUNK_BYTES + 7)
        .map(|n| (n % 251) as u8)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_share_one_fetch_and_dead_hosts_are_skipped() {
    let network = LocalNetwork::new(1);
    let one = Host::new(&network, 1, false);
    let two = Host::new(&network, 2, false);
    let three = Host::new(&network, 3, false);
    let digest = upload(&one.runtime, &component()).await.unwrap();
    // concurrent requests cause one fetch, from the named host
    let fetched = join_all((0..20).map(|_| two.fetch(digest, Some(1)))).await;
    assert!(fetched.into_iter().all(|fetched| fetched.is_ok()));
    assert!(two.stores(&digest));
    assert_eq!(one.server.requests.load(Ordering::Relaxed), 3);
    assert_eq!(two.runtime.components().read(&digest).unwrap(), component());
    // without a named host, and after the first one left
    network.leave(NodeId(1));
    three.fetch(digest, None).await.unwrap();
    assert!(three.stores(&digest));
    // a stored component needs no other host
    network.leave(NodeId(2));
    three.fetch(digest, Some(2)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_continues_after_its_caller_was_dropped() {
    let network = LocalNetwork::new(2);
    let one = Host::new(&network, 1, false);
    let two = Host::new(&network, 2, false);
    let digest = upload(&one.runtime, &component()).await.unwrap();
    assert!(two.fetch(digest, None).now_or_never().is_none());
    while !two.stores(&digest) {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn component_with_a_wrong_digest_is_not_stored() {
    let network = LocalNetwork::new(3);
    let corrupt = Host::new(&network, 1, true);
    let two = Host::new(&network, 2, false);
    let digest = upload(&corrupt.runtime, &component()).await.unwrap();
    let problem = two.fetch(digest, Some(1)).await.unwrap_err();
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Unavailable, Execution::NotRun)
    );
    assert!(!two.stores(&digest));
    // after the corrupt host, the fetch tries a correct one
    let correct = Host::new(&network, 3, false);
    upload(&correct.runtime, &component()).await.unwrap();
    two.fetch(digest, Some(1)).await.unwrap();
    assert!(two.stores(&digest));
    let unknown = two
        .fetch(Digest::of(b"never uploaded"), None)
        .await
        .unwrap_err();
    assert_eq!(unknown.kind(), Code::Unavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_are_read_at_any_offset() {
    let network = LocalNetwork::new(4);
    let one = Host::new(&network, 1, false);
    let bytes = component();
    let digest = upload(&one.runtime, &bytes).await.unwrap();
    let read = |offset| ReadChunk {
        digest: Bytes::copy_from_slice(digest.as_bytes()),
        offset,
    };
    let end = bytes.len() as u64;
    for (offset, length) in [
        (0, COMPONENT_CHUNK_BYTES),
        (end - 3, 3),
        (end, 0),
        (u64::MAX, 0),
    ] {
        let chunk = one.server.fetcher.read_chunk(read(offset)).await.unwrap();
        assert_eq!((chunk.size, chunk.data.len()), (end, length), "at {offset}");
    }
    let absent = ReadChunk {
        digest: Bytes::copy_from_slice(Digest::of(b"x").as_bytes()),
        offset: 0,
    };
    assert_eq!(
        one.server
            .fetcher
            .read_chunk(absent)
            .await
            .unwrap_err()
            .kind(),
        Code::NotFound
    );
}
