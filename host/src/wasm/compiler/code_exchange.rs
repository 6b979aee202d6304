//! Fetches compiled code from other hosts and serves it to them, so that hosts with the same engine compile a component once.
//!
//! The code runs outside the sandbox, and every member of the mesh can pretend to be a host. So a host accepts only code that
//! is signed with its key for secrets, which gateways and Zenoh clients do not have.
//!
//! If no host has the code, the hosts choose one to compile it by Lamport's one-bit algorithm ("The mutual exclusion problem",
//! part II, JACM 33, 1986). A wrong choice costs only time: after any failure, a host compiles the component itself.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use oprc_mesh::PeerNetwork;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{Digest, NodeId};
use oprc_types::limits::COMPONENT_CHUNK_BYTES;
use oprc_types::wire::{Answer, CodeRead, CodeState, Op, ReadCode};
use parking_lot::Mutex;
use ring::hmac;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::configuration::SecretKeys;
use crate::fairness::{FairPool, Shareholder};
use crate::wasm::compiled_cache::CompiledCache;
use crate::wasm::new_code::NewCode;

/// Concurrent downloads, each into a temporary file; two of them can be of one class. Further ones wait.
const CONCURRENT_DOWNLOADS: usize = 3;
/// Concurrent reads for other hosts. Further ones wait.
const CONCURRENT_READS: usize = 4;
/// The timeout for one answer of another host.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a host asks the others while one of them compiles.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The other hosts, and the keys that tell them from other members of the mesh.
#[derive(Clone)]
pub(crate) struct CodePeers {
    pub(crate) own_id: NodeId,
    pub(crate) network: Arc<dyn PeerNetwork>,
    pub(crate) keys: SecretKeys,
}

impl fmt::Debug for CodePeers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CodePeers({})", self.own_id)
    }
}

/// Both sides of the exchange on one host.
pub(super) struct CodeExchange {
    peers: CodePeers,
    /// The key that signs the code for this host.
    key_id: u64,
    compiled: Arc<CompiledCache>,
    /// What other hosts learn about the components whose code this host lacks.
    states: Mutex<HashMap<Digest, CodeState>>,
    downloads: FairPool,
    read_permits: Arc<Semaphore>,
}

/// The search for the code of one component. Keep it until the code is stored: other hosts wait until it is dropped.
pub(super) struct CodeSearch<'e> {
    exchange: &'e CodeExchange,
    digest: Digest,
}

/// What follows from the states of the other hosts.
enum NextStep {
    Download(NodeId),
    /// Ask again later, with this state. A host that has given way claims nothing, so that it does not delay the winner.
    Wait(CodeState),
    Compile,
}

impl CodeExchange {
    /// Returns `None` if the host has no key for secrets.
    pub(super) fn new(peers: CodePeers, compiled: Arc<CompiledCache>) -> Option<Self> {
        Some(Self {
            key_id: peers.keys.first_id()?,
            peers,
            compiled,
            states: Mutex::default(),
            downloads: FairPool::new(CONCURRENT_DOWNLOADS),
            read_permits: Arc::new(Semaphore::new(CONCURRENT_READS)),
        })
    }

    /// Begins a search. A component has at most one at a time.
    pub(super) fn search(&self, digest: Digest) -> CodeSearch<'_> {
        CodeSearch {
            exchange: self,
            digest,
        }
    }

    /// Answers another host. Code for another engine or key is absent.
    ///
    /// # Errors
    /// `invalid` for the digest; `not-found` for a chunk of code that is missing or damaged.
    pub(super) async fn read(&self, read: &ReadCode) -> Result<CodeRead, Problem> {
        let digest = Digest::from_bytes(&read.digest)?;
        let key = self.peers.keys.code_key(read.key_id);
        let Some(key) = key.filter(|_| read.code_version == self.compiled.code_version()) else {
            return Ok(CodeRead::default());
        };
        let Some(offset) = read.offset else {
            // in this order, because a search ends after its code is stored
            let state = self.states.lock().get(&digest).copied();
            let stored = self.compiled.contains(&digest).then_some(CodeState::Stored);
            return Ok(CodeRead {
                state: stored.or(state).unwrap_or_default().into(),
                ..CodeRead::default()
            });
        };
        let permit = self.read_permits.clone().acquire_owned().await; // never closed
        let compiled = self.compiled.clone();
        let chunk = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            compiled.read_chunk(&digest, offset)
        });
        let chunk = chunk.await.unwrap_or_else(|error| Err(error.into()));
        let mut chunk = chunk.map_err(|error| {
            let detail = format!("the code of component {digest} cannot be read: {error}");
            Problem::new(Code::NotFound, detail)
        })?;
        chunk.set_state(CodeState::Stored);
        if offset == 0 {
            let signature = hmac::sign(key, &self.signed_text(&digest, &chunk));
            chunk.signature = Bytes::copy_from_slice(signature.as_ref());
        }
        Ok(chunk)
    }

    /// What a signature covers. So signed code cannot stand in for that of another component or engine.
    fn signed_text(&self, digest: &Digest, first: &CodeRead) -> Vec<u8> {
        let names = format!("{} {digest} {} ", self.compiled.code_version(), first.size);
        [names.as_bytes(), &first.checksum].concat()
    }
}

impl CodeSearch<'_> {
    /// Returns the compiler's output from another host, with up to `bytes_max` bytes. Waits while another host compiles it.
    /// Returns `None` if this host has to compile it, and at the latest after `patience`.
    pub(super) async fn fetch(
        &self,
        holder: &Shareholder,
        bytes_max: usize,
        patience: Duration,
    ) -> Option<NewCode> {
        let code = tokio::time::timeout(patience, self.find(holder, bytes_max)).await;
        // with code too, because it is about to be stored
        self.set_state(CodeState::Compiling);
        code.ok().flatten()
    }

    async fn find(&self, holder: &Shareholder, bytes_max: usize) -> Option<NewCode> {
        let digest = self.digest;
        let mut skipped = BTreeSet::from([self.exchange.peers.own_id]);
        let mut state = CodeState::Claimed;
        loop {
            self.set_state(state);
            match self.next_step(&skipped).await {
                NextStep::Compile if state == CodeState::Claimed => return None,
                // the others must be asked while they can see the claim
                NextStep::Compile => state = CodeState::Claimed,
                NextStep::Wait(next) => {
                    state = next;
                    self.set_state(state);
                    sleep(POLL_INTERVAL).await;
                }
                NextStep::Download(node) => {
                    let _place = self.exchange.downloads.wait(holder).await;
                    match self.download(node, bytes_max).await {
                        Ok(code) => return Some(code),
                        Err(problem) => {
                            tracing::warn!(%digest, %node, %problem, "cannot fetch compiled code");
                            skipped.insert(node);
                        }
                    }
                }
            }
        }
    }

    /// Asks the live hosts for their states. A host that does not answer has no code.
    async fn next_step(&self, skipped: &BTreeSet<NodeId>) -> NextStep {
        let CodePeers {
            own_id, network, ..
        } = &self.exchange.peers;
        let live_nodes = network.watch_live_nodes().borrow().clone();
        let mut answers = FuturesUnordered::new();
        for &node in live_nodes.difference(skipped) {
            answers.push(self.ask(node, None).map(move |answer| (node, answer)));
        }
        let mut step = NextStep::Compile;
        while let Some((node, answer)) = answers.next().await {
            match answer.map_or(CodeState::Absent, |answer| answer.state()) {
                CodeState::Absent => {}
                CodeState::Stored => return NextStep::Download(node),
                // That host gives way, unless it asked before this one's claim. Its next state shows which.
                CodeState::Claimed if node > *own_id => {
                    if matches!(step, NextStep::Compile) {
                        step = NextStep::Wait(CodeState::Claimed);
                    }
                }
                CodeState::Claimed | CodeState::Compiling => {
                    step = NextStep::Wait(CodeState::Absent);
                }
            }
        }
        step
    }

    /// Downloads the code, and checks its signature, size and checksum.
    async fn download(&self, node: NodeId, bytes_max: usize) -> Result<NewCode, Problem> {
        let exchange = self.exchange;
        let rejected = |detail: &str| Err(Problem::new(Code::Invalid, detail));
        let first = self.ask(node, Some(0)).await?;
        let text = exchange.signed_text(&self.digest, &first);
        let key = exchange.peers.keys.code_key(exchange.key_id);
        if key.is_none_or(|key| hmac::verify(key, &text, &first.signature).is_err()) {
            return rejected("the code is not signed with this host's key for secrets");
        }
        if first.size > bytes_max as u64 {
            let size = first.size;
            return rejected(&format!(
                "the code has {size} bytes; the limit is {bytes_max}"
            ));
        }
        let size = first.size as usize;
        let mut code = exchange.compiled.begin(&self.digest);
        let mut data = first.data;
        loop {
            if data.len() != COMPONENT_CHUNK_BYTES.min(size - code.size()) {
                return rejected("a chunk of the code has the wrong size");
            }
            code = code.append(data).await?;
            if code.size() == size {
                break;
            }
            data = self.ask(node, Some(code.size() as u64)).await?.data;
        }
        if code.checksum()[..] != first.checksum[..] {
            return rejected("the code has the wrong checksum");
        }
        Ok(code)
    }

    async fn ask(&self, node: NodeId, offset: Option<u64>) -> Result<CodeRead, Problem> {
        let exchange = self.exchange;
        let read = Op::ReadCode(ReadCode {
            digest: Bytes::copy_from_slice(self.digest.as_bytes()),
            code_version: exchange.compiled.code_version().to_owned(),
            key_id: exchange.key_id,
            offset,
        });
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        match exchange.peers.network.call(node, read, deadline).await? {
            Answer::CodeRead(answer) => Ok(answer),
            _ => Err(Problem::new(Code::Internal, "unexpected type of reply")),
        }
    }

    fn set_state(&self, state: CodeState) {
        self.exchange.states.lock().insert(self.digest, state);
    }
}

impl Drop for CodeSearch<'_> {
    fn drop(&mut self) {
        self.exchange.states.lock().remove(&self.digest);
    }
}

#[cfg(test)]
#[path = "code_exchange_tests.rs"]
mod tests;
