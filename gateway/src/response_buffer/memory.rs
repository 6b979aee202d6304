//! The memory of unsent responses over all connections: its limit, the share of each caller, and which responses
//! are aborted if it runs short.
//!
//! A caller with a name may hold a multiple of what is free below the ceiling, as in
//! [`crate::admission::CallerPool`]. Alone, it can start calls until it reaches the limit, and its responses can
//! use three quarters of the ceiling. The rest remains for other callers.
//!
//! With authentication, all clients without valid credentials are one caller with the empty name and a small share.
//!
//! Above half of the limit, the callers divide that half by max-min fairness. Only a caller that holds more than its
//! part loses slow responses. The parts add up to the half, so any number of callers can keep no more in slow responses.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::pending_responses::{AbortCounters, PendingResponses};
use crate::fair_share;
use crate::subject_shares::free_for;

/// Slow responses are aborted once more than 1/2 of the limit is in use.
const PRESSURE_DIVISOR: usize = 2;
/// Responses to requests that were admitted before the limit was reached may use up to twice the limit.
/// Beyond that, only small responses are accepted.
const CEILING_FACTOR: usize = 2;
/// How many times the free memory the responses of one caller may use.
const FREE_FACTOR: usize = 3;
/// Clients without valid credentials may use 1/8 of the limit. Alone, they cause no aborts of slow responses.
const UNAUTHENTICATED_DIVISOR: usize = 8;
/// The responses of each caller may use this much, however little is free.
pub(super) const SHARE_BYTES_MIN: usize = 256 * 1024;
/// Minimum time between two searches for slow responses.
const RELIEF_INTERVAL_MS: u64 = 100;

/// Memory that unsent responses use.
pub(crate) struct BufferMemory {
    start: Instant,
    /// Milliseconds by which a test has advanced the clock.
    #[cfg(test)]
    pub(super) advanced_ms: AtomicUsize,
    bytes: AtomicUsize,
    bytes_max: usize,
    /// The bytes of each caller that has a share and unsent responses.
    pub(super) by_caller: Mutex<HashMap<Arc<str>, usize>>,
    registry: Mutex<Registry>,
    pub(crate) aborted: AbortCounters,
}

/// Who pays for the memory of response bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemoryOwner {
    /// The response.
    Response,
    /// Something else: the bytes are static, or counted elsewhere. The response pays only for its stream and task.
    Other,
}

/// There is no memory for another response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BufferFull {
    #[error("responses that clients have not read use all memory of the response buffer")]
    AllInUse,
    #[error(
        "responses that clients have not read use this caller's fair share of the response buffer"
    )]
    ShareInUse,
}

/// When a piece of a response is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PieceKind {
    /// Beyond the share of its caller.
    Small,
    /// Beyond the share of its caller, or beyond the ceiling.
    Large,
}

#[derive(Default)]
struct Registry {
    connections: Vec<Weak<PendingResponses>>,
    /// Time of the next permitted search.
    next_search_ms: u64,
}

/// The responses of one caller that are not aborted.
#[derive(Default)]
struct CallerResponses {
    /// Includes responses that are not slow, or too new to tell.
    held_bytes: usize,
    slow: Vec<SlowResponse>,
}

/// A candidate for being aborted.
struct SlowResponse {
    remaining_ms: u64,
    memory_bytes: usize,
    connection: Arc<PendingResponses>,
    key: usize,
}

impl Registry {
    /// The responses of all connections, grouped by their caller.
    fn responses_by_caller(&self, now_ms: u64) -> Vec<CallerResponses> {
        let mut callers: HashMap<Option<Arc<str>>, CallerResponses> = HashMap::new();
        for connection in self.connections.iter().filter_map(Weak::upgrade) {
            connection.for_each_abortable(|key, response| {
                let caller = callers.entry(response.caller.clone()).or_default();
                caller.held_bytes += response.memory_bytes;
                if let Some(remaining_ms) = response.slow_ms(now_ms) {
                    caller.slow.push(SlowResponse {
                        remaining_ms,
                        memory_bytes: response.memory_bytes,
                        connection: connection.clone(),
                        key,
                    });
                }
            });
        }
        callers.into_values().collect()
    }
}

impl BufferMemory {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            start: Instant::now(),
            #[cfg(test)]
            advanced_ms: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            bytes_max,
            by_caller: Mutex::default(),
            registry: Mutex::default(),
            aborted: AbortCounters::default(),
        })
    }

    /// Bytes in use.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Checks that there is memory for the response to a new request of `caller`, which is empty for anonymous
    /// callers. Administrative requests may use more.
    ///
    /// # Errors
    /// [`BufferFull`]
    pub(crate) fn admit(&self, caller: &str, is_admin: bool) -> Result<(), BufferFull> {
        if !self.is_full() {
            return Ok(());
        }
        if self.is_at_ceiling() || (caller.is_empty() && !is_admin) {
            return Err(BufferFull::AllInUse);
        }
        let held_bytes = self.by_caller.lock().get(caller).copied().unwrap_or(0);
        let factor = if is_admin { FREE_FACTOR } else { 1 };
        if held_bytes >= self.free_bytes(caller).saturating_mul(factor) {
            return Err(BufferFull::ShareInUse);
        }
        Ok(())
    }

    /// Returns whether the limit is reached; if so, aborts slow responses.
    pub(super) fn is_full(&self) -> bool {
        let is_full = self.bytes() >= self.bytes_max;
        if is_full {
            self.relieve();
        }
        is_full
    }

    /// Returns whether even responses to admitted requests are rejected, unless they are small.
    pub(super) fn is_at_ceiling(&self) -> bool {
        self.bytes() >= self.ceiling_bytes()
    }

    fn ceiling_bytes(&self) -> usize {
        self.bytes_max.saturating_mul(CEILING_FACTOR)
    }

    /// What remains below the ceiling for `caller`.
    fn free_bytes(&self, caller: &str) -> usize {
        let ceiling = self.ceiling_bytes();
        free_for(caller, ceiling.saturating_sub(self.bytes()), ceiling)
    }

    /// What the responses of `caller` may use now.
    fn share_bytes(&self, caller: &str) -> usize {
        let mut share_bytes = self.free_bytes(caller).saturating_mul(FREE_FACTOR);
        if caller.is_empty() {
            share_bytes = share_bytes.min(self.bytes_max / UNAUTHENTICATED_DIVISOR);
        }
        share_bytes.max(SHARE_BYTES_MIN)
    }

    /// Milliseconds since start.
    pub(super) fn now_ms(&self) -> u64 {
        let now_ms = self.start.elapsed().as_millis() as u64;
        #[cfg(test)]
        let now_ms = now_ms + self.advanced_ms.load(Ordering::Relaxed) as u64;
        now_ms
    }

    /// Includes a connection in the search for slow responses, until it is dropped.
    pub(super) fn register(&self, connection: &Arc<PendingResponses>) {
        let connections = &mut self.registry.lock().connections;
        if connections.len() == connections.capacity() {
            connections.retain(|connection| connection.strong_count() > 0);
            connections.reserve(connections.len().max(16)); // doubling keeps such scans rare
        }
        connections.push(Arc::downgrade(connection));
    }

    /// Counts `bytes` as in use, and for `caller`.
    ///
    /// # Errors
    /// [`BufferFull`] if a piece of this kind does not fit.
    pub(super) fn add(
        &self,
        bytes: usize,
        kind: PieceKind,
        caller: Option<&Arc<str>>,
    ) -> Result<(), BufferFull> {
        if bytes == 0 {
            return Ok(());
        }
        let total = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let held_bytes = caller.map_or(0, |caller| {
            let mut by_caller = self.by_caller.lock();
            let held_bytes = by_caller.entry(caller.clone()).or_default();
            *held_bytes += bytes;
            *held_bytes
        });
        let full = if kind == PieceKind::Large && total > self.ceiling_bytes() {
            BufferFull::AllInUse
        } else if caller.is_some_and(|caller| held_bytes > self.share_bytes(caller)) {
            BufferFull::ShareInUse
        } else {
            return Ok(());
        };
        self.subtract(bytes, caller);
        self.relieve();
        Err(full)
    }

    pub(super) fn subtract(&self, bytes: usize, caller: Option<&Arc<str>>) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        let Some(caller) = caller else { return };
        let mut by_caller = self.by_caller.lock();
        if let Some(held_bytes) = by_caller.get_mut(caller) {
            *held_bytes -= bytes;
            if *held_bytes == 0 {
                by_caller.remove(caller);
            }
        }
    }

    /// Aborts slow responses while memory is short, but only of callers above their fair share. The caller that holds
    /// the most goes first, and of its responses the one with the longest remaining time.
    pub(super) fn relieve(&self) {
        let target_bytes = self.bytes_max / PRESSURE_DIVISOR;
        if self.bytes() <= target_bytes {
            return;
        }
        let now_ms = self.now_ms();
        let Some(mut registry) = self
            .registry
            .try_lock()
            .filter(|registry| now_ms >= registry.next_search_ms)
        else {
            return; // another task is searching, or has just done so
        };
        registry.next_search_ms = now_ms + RELIEF_INTERVAL_MS;
        let mut callers = registry.responses_by_caller(now_ms);
        drop(registry);
        let mut demands: Vec<usize> = callers.iter().map(|caller| caller.held_bytes).collect();
        let mut total_bytes: usize = demands.iter().sum();
        // not the target divided by the callers: many callers with one small response each would make that tiny
        let fair_bytes = fair_share::max_share(target_bytes, &mut demands);
        callers.sort_unstable_by_key(|caller| Reverse(caller.held_bytes));
        for mut caller in callers {
            caller.slow.sort_unstable_by_key(|response| {
                Reverse((response.remaining_ms, response.memory_bytes))
            });
            for response in caller.slow {
                if total_bytes <= target_bytes || caller.held_bytes <= fair_bytes {
                    break;
                }
                response
                    .connection
                    .abort_slow(response.key, now_ms, &self.aborted);
                caller.held_bytes -= response.memory_bytes;
                total_bytes -= response.memory_bytes;
            }
        }
    }
}
