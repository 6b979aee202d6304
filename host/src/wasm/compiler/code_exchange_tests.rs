//! Exchanges between hosts in one process. The code is arbitrary bytes.

#![allow(clippy::unwrap_used)]

use futures::future::{BoxFuture, join_all};
use oprc_mesh::OperationHandler;
use oprc_mesh::testing::LocalNetwork;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use wasmtime::Engine;

use super::*;
use crate::wasm::memory_footprint::Footprint;

const CODE_BYTES: usize = COMPONENT_CHUNK_BYTES + 100;
const PATIENCE: Duration = Duration::from_mins(2);

/// Changes the requests and the answers of a host.
#[derive(Clone, Copy)]
struct Forgery {
    request: fn(&mut ReadCode),
    answer: fn(&mut CodeRead),
}

const HONEST: Forgery = Forgery {
    request: |_| {},
    answer: |_| {},
};

struct Host {
    exchange: CodeExchange,
    forgery: Forgery,
    _dir: TempDir,
}

impl OperationHandler for Host {
    fn handle(&self, op: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        async move {
            let Op::ReadCode(mut read) = op else {
                panic!("{op:?}")
            };
            tokio::task::yield_now().await; // so that the requests of several hosts overlap
            (self.forgery.request)(&mut read);
            let mut answer = self.exchange.read(&read).await?;
            (self.forgery.answer)(&mut answer);
            Ok(Answer::CodeRead(answer))
        }
        .boxed()
    }
}

impl Host {
    fn new(network: &LocalNetwork, id: u64, forgery: Forgery) -> Arc<Self> {
        let dir = tempfile::tempdir().unwrap();
        let compiled = CompiledCache::open(dir.path(), &Engine::default(), u64::MAX).unwrap();
        let network = network.join(NodeId(id));
        let peers = CodePeers {
            own_id: NodeId(id),
            network: network.clone(),
            keys: keys(),
        };
        let host = Arc::new(Self {
            exchange: CodeExchange::new(peers, Arc::new(compiled)).unwrap(),
            forgery,
            _dir: dir,
        });
        network.serve(host.clone());
        host
    }

    fn store(&self, digest: &Digest) {
        let footprint = Footprint::from_end(&code()).unwrap();
        let compiled = &self.exchange.compiled;
        let mut new_code = compiled.begin(digest);
        new_code.write(&code()).unwrap();
        compiled.put(digest, new_code, footprint).unwrap();
    }

    /// Gets the code as the compiler does. Returns whether it came from another host.
    async fn fetch_or_compile(&self, bytes_max: usize) -> bool {
        let search = self.exchange.search(digest());
        let holder = Shareholder::class("C");
        let fetched = search.fetch(&holder, bytes_max, PATIENCE).await;
        match &fetched {
            Some(fetched) => assert!(fetched.content() == code()),
            None => sleep(POLL_INTERVAL).await,
        }
        self.store(&digest());
        fetched.is_some()
    }
}

/// Two keys for secrets. Hosts request code that is signed with the first key.
fn keys() -> SecretKeys {
    SecretKeys::parse(&format!("{}\n{}", "a".repeat(64), "b".repeat(64))).unwrap()
}

fn digest() -> Digest {
    Digest::of(b"component")
}

fn code() -> Vec<u8> {
    vec![0; CODE_BYTES]
}

/// Whether a host accepts the code of one that has it.
async fn is_fetched(forgery: Forgery, bytes_max: usize) -> bool {
    let network = LocalNetwork::new(1);
    let source = Host::new(&network, 1, forgery);
    source.store(&digest());
    source.store(&Digest::of(b"other"));
    let host = Host::new(&network, 2, HONEST);
    host.fetch_or_compile(bytes_max).await
}

#[tokio::test]
async fn one_of_several_hosts_compiles() {
    for ids in [[1, 2, 3], [3, 2, 1]] {
        let network = LocalNetwork::new(1);
        let hosts = ids.map(|id| Host::new(&network, id, HONEST));
        let fetched = join_all(hosts.iter().map(|host| host.fetch_or_compile(CODE_BYTES))).await;
        assert_eq!(fetched.iter().filter(|fetched| !**fetched).count(), 1);
    }
}

#[tokio::test]
async fn host_does_not_wait_for_an_endless_compilation() {
    let network = LocalNetwork::new(1);
    let [busy, host] = [1, 2].map(|id| Host::new(&network, id, HONEST));
    let compilation = busy.exchange.search(digest());
    compilation.set_state(CodeState::Compiling);
    let search = host.exchange.search(digest());
    let holder = Shareholder::class("C");
    let fetched = search.fetch(&holder, CODE_BYTES, POLL_INTERVAL).await;
    assert!(fetched.is_none());
}

#[tokio::test]
async fn code_past_its_limit_is_rejected() {
    assert!(is_fetched(HONEST, CODE_BYTES).await);
    assert!(!is_fetched(HONEST, CODE_BYTES - 1).await);
}

#[tokio::test]
async fn forged_code_is_rejected() {
    let answers: [fn(&mut CodeRead); 3] = [
        |answer| answer.data = vec![1; answer.data.len()].into(),
        |answer| answer.data.clear(),
        |answer| {
            answer.data = vec![1; answer.data.len()].into();
            answer.checksum = Sha256::digest(vec![1; CODE_BYTES]).to_vec().into();
        },
    ];
    for (case, answer) in answers.into_iter().enumerate() {
        let forgery = Forgery { answer, ..HONEST };
        assert!(!is_fetched(forgery, CODE_BYTES).await, "{case}");
    }
}

#[tokio::test]
async fn code_for_another_component_engine_or_key_is_rejected() {
    let requests: [fn(&mut ReadCode); 3] = [
        |read| read.digest = Bytes::copy_from_slice(Digest::of(b"other").as_bytes()),
        |read| read.code_version.push('0'),
        |read| {
            read.key_id = SecretKeys::parse(&"b".repeat(64))
                .unwrap()
                .first_id()
                .unwrap();
        },
    ];
    for (case, request) in requests.into_iter().enumerate() {
        let forgery = Forgery { request, ..HONEST };
        assert!(!is_fetched(forgery, CODE_BYTES).await, "{case}");
    }
}
