//! The memory of unsent events, and the share of each caller.
//!
//! A caller may hold a multiple of the memory that is still free, as in [`crate::admission::CallerPool`]. So
//! a caller whose clients do not read reaches its own share first, and leaves memory to the others. Unlike
//! the units of a pool, bytes can be held by several callers. They count for each of them, and once in the
//! total.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use super::pacer::Pacer;
use super::replay_pacer::ReplayPacer;
use crate::subject_shares::free_for;

/// Pages that the replays of one caller read from hosts or hold in memory at the same time; further ones wait.
pub(super) const CALLER_PAGE_READS_MAX: usize = 32;
/// The same for all callers together.
pub(super) const PAGE_READS_MAX: usize = 256;
/// Small messages that the WebSockets of one caller handle before other tasks run.
pub(super) const MESSAGE_PERMITS_MAX: u32 = 64;
/// Each caller may hold this much for live events, however little is free.
pub(super) const SHARE_BYTES_MIN: usize = 16 * 1024;
/// Pages leave 1/8 of the memory to live events, which cannot wait.
const LIVE_RESERVE_DIVISOR: usize = 8;
/// Interval in which a page that waits for memory checks again.
const ROOM_POLL: Duration = Duration::from_millis(50);

/// The memory of all queues.
pub(super) struct QueueMemory {
    used_bytes: AtomicUsize,
    bytes_max: usize,
    /// By the name of the caller. All anonymous callers share the empty name.
    accounts: Mutex<HashMap<String, Weak<CallerAccount>>>,
    page_reads: Semaphore,
}

/// What the streams of one caller hold.
pub(super) struct CallerAccount {
    caller: String,
    memory: Arc<QueueMemory>,
    held_bytes: AtomicUsize,
    page_reads: Semaphore,
    /// The permits for the messages that the caller's WebSockets receive.
    pub(super) messages: Semaphore,
    pub(super) pacer: Arc<Pacer>,
    pub(super) replay_pacer: ReplayPacer,
}

/// What a caller needs memory for. As its memory grows, pages wait first. Then the streams with a backlog end,
/// and last those that had none.
#[derive(Debug, Clone, Copy)]
pub(super) enum Demand {
    /// A page that the gateway reads when the client is ready for it.
    Page,
    /// Live events for a queue that still contains earlier ones. One caller alone gets half of the memory.
    Backlog,
    /// Live events for an empty queue. One caller alone gets three quarters.
    Current,
}

/// Permits one read of a page until it is dropped.
pub(crate) struct PagePermit<'a> {
    _of_caller: SemaphorePermit<'a>,
    _of_gateway: SemaphorePermit<'a>,
}

/// Memory that a stream needs besides its queue. It counts for the caller until it is dropped.
pub(crate) struct MemoryCharge {
    account: Arc<CallerAccount>,
    bytes: usize,
}

impl MemoryCharge {
    pub(super) fn new(account: Arc<CallerAccount>) -> Self {
        Self { account, bytes: 0 }
    }

    /// Counts `bytes` instead of the previous size.
    pub(crate) fn resize(&mut self, bytes: usize) {
        let previous = std::mem::replace(&mut self.bytes, bytes);
        if bytes > previous {
            self.account.memory.add(bytes - previous);
            self.account.add(bytes - previous);
        } else {
            self.account.memory.subtract(previous - bytes);
            self.account.subtract(previous - bytes);
        }
    }

    /// Whether the caller holds no more than its largest share.
    pub(crate) fn is_within_share(&self) -> bool {
        self.account.is_within_share(Demand::Current)
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl QueueMemory {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            used_bytes: AtomicUsize::new(0),
            bytes_max,
            accounts: Mutex::default(),
            page_reads: Semaphore::new(PAGE_READS_MAX),
        })
    }

    /// The account that all streams of `caller` share.
    pub(super) fn account(self: &Arc<Self>, caller: &str) -> Arc<CallerAccount> {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get(caller).and_then(Weak::upgrade) {
            return account;
        }
        let account = Arc::new(CallerAccount {
            caller: caller.to_owned(),
            memory: self.clone(),
            held_bytes: AtomicUsize::new(0),
            page_reads: Semaphore::new(CALLER_PAGE_READS_MAX),
            messages: Semaphore::new(MESSAGE_PERMITS_MAX as usize),
            pacer: Arc::default(),
            replay_pacer: ReplayPacer::new(),
        });
        accounts.insert(caller.to_owned(), Arc::downgrade(&account));
        account
    }

    pub(super) fn add(&self, bytes: usize) {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn subtract(&self, bytes: usize) {
        self.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }
}

impl CallerAccount {
    pub(super) fn memory(&self) -> &Arc<QueueMemory> {
        &self.memory
    }

    pub(super) fn add(&self, bytes: usize) {
        self.held_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn subtract(&self, bytes: usize) {
        self.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Whether the caller holds no more than its share for `demand`.
    pub(super) fn is_within_share(&self, demand: Demand) -> bool {
        let held = self.held_bytes.load(Ordering::Relaxed);
        let bytes_max = self.memory.bytes_max;
        let free = bytes_max.saturating_sub(self.memory.used_bytes());
        let for_pages = free.saturating_sub(bytes_max / LIVE_RESERVE_DIVISOR);
        let free = free_for(&self.caller, free, bytes_max);
        match demand {
            Demand::Page => held < free.min(for_pages) / 2,
            Demand::Backlog => held <= free.max(SHARE_BYTES_MIN),
            Demand::Current => held <= free.saturating_mul(3).max(SHARE_BYTES_MIN),
        }
    }

    /// Waits until the caller has memory for another page.
    pub(super) async fn room_for_page(&self) {
        while !self.is_within_share(Demand::Page) {
            sleep(ROOM_POLL).await;
        }
    }

    /// Waits until the caller may read another page. Returns `None` if it has no memory for `patience`.
    pub(super) async fn page_permit(&self, patience: Duration) -> Option<PagePermit<'_>> {
        // the semaphores are never closed
        let of_caller = self.page_reads.acquire().await.ok()?;
        // before the gateway's permit, so that a caller without memory delays no other caller
        timeout(patience, self.room_for_page()).await.ok()?;
        let of_gateway = self.memory.page_reads.acquire().await.ok()?;
        Some(PagePermit {
            _of_caller: of_caller,
            _of_gateway: of_gateway,
        })
    }
}

impl Drop for CallerAccount {
    fn drop(&mut self) {
        let mut accounts = self.memory.accounts.lock();
        // the caller may already have a new account
        if accounts
            .get(&self.caller)
            .is_some_and(|account| account.strong_count() == 0)
        {
            accounts.remove(&self.caller);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const PATIENCE: Duration = Duration::from_mins(1);

    #[test]
    fn shares_end_at_their_limits() {
        const MEMORY: usize = 1_200_000;
        for (demand, limit) in [
            (Demand::Page, 349_999),
            (Demand::Backlog, MEMORY / 2),
            (Demand::Current, MEMORY / 4 * 3),
        ] {
            let memory = QueueMemory::new(MEMORY);
            let account = memory.account("key:a");
            let hold = |bytes| {
                memory.add(bytes);
                account.add(bytes);
                account.is_within_share(demand)
            };
            assert!(
                hold(limit - 1) && memory.account("key:b").is_within_share(demand),
                "{demand:?}"
            );
            assert!(hold(1) && !hold(1), "{demand:?}");
        }
    }

    #[test]
    fn subjects_leave_memory_to_further_subjects_and_to_keys() {
        const UNITS: usize = 16_384;
        let memory = QueueMemory::new(UNITS * SHARE_BYTES_MIN);
        let fill = |caller: &str| {
            let account = memory.account(caller);
            let hold = |_: &usize| {
                memory.add(SHARE_BYTES_MIN);
                account.add(SHARE_BYTES_MIN);
                account.is_within_share(Demand::Current)
            };
            (0..UNITS).take_while(hold).count()
        };
        let subjects: Vec<_> = (0..100).map(|n| fill(&format!("jwt:{n}"))).collect();
        assert_eq!(subjects[16], 3 * UNITS / 256);
        assert!(fill("key:a") > UNITS / 12);
    }

    #[test]
    fn full_memory_leaves_each_caller_a_minimum_for_live_events() {
        let memory = QueueMemory::new(100);
        memory.add(100);
        let account = memory.account("key:a");
        assert!(!account.is_within_share(Demand::Page));
        account.add(SHARE_BYTES_MIN);
        assert!(
            account.is_within_share(Demand::Backlog) && account.is_within_share(Demand::Current)
        );
        account.add(1);
        assert!(
            !account.is_within_share(Demand::Backlog) && !account.is_within_share(Demand::Current)
        );
    }

    #[test]
    fn account_lasts_as_long_as_its_streams() {
        let memory = QueueMemory::new(100);
        let account = memory.account("key:a");
        assert!(Arc::ptr_eq(&account, &memory.account("key:a")));
        drop(account);
        assert!(memory.accounts.lock().is_empty());
    }

    /// All permits that the caller gets without waiting.
    fn take_all(account: &CallerAccount) -> Vec<PagePermit<'_>> {
        let take = || {
            tokio::task::unconstrained(account.page_permit(PATIENCE))
                .now_or_never()
                .flatten()
        };
        std::iter::from_fn(take).take(PAGE_READS_MAX + 1).collect()
    }

    #[tokio::test]
    async fn reads_of_pages_are_limited_for_each_caller_and_for_all() {
        let memory = QueueMemory::new(1_000);
        let callers = PAGE_READS_MAX / CALLER_PAGE_READS_MAX;
        let accounts: Vec<_> = (0..callers)
            .map(|n| memory.account(&format!("key:{n}")))
            .collect();
        let mut permits: Vec<_> = accounts.iter().map(|account| take_all(account)).collect();
        assert!(
            permits
                .iter()
                .all(|permits| permits.len() == CALLER_PAGE_READS_MAX)
        );
        let late = memory.account("key:late");
        assert_eq!(take_all(&late).len(), 0);
        permits[0].pop();
        assert_eq!(take_all(&late).len(), 1);
    }

    #[tokio::test]
    async fn caller_without_memory_gets_no_permit() {
        let memory = QueueMemory::new(1_000);
        let account = memory.account("key:a");
        account.add(500);
        assert!(
            account
                .page_permit(Duration::from_millis(1))
                .await
                .is_none()
        );
        account.subtract(500);
        assert!(account.page_permit(PATIENCE).await.is_some());
    }
}
