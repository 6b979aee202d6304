//! The events that a replay has read from a log, and that its client has not received yet.
//!
//! A client can stop reading at any time, so these events count in the gateway's memory for
//! replays. If that memory is used up, a replay keeps only [`UNCOUNTED_BYTES`] of each page, and
//! reads the rest again later. Stalled clients therefore cannot stop other replays. Only an event
//! that is larger than this must wait for memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use oprc_pool::{Pool, Reservation};
use oprc_types::id::ClassName;
use oprc_types::limits::KIB;
use oprc_types::wire::{Event, EventPage, ReadEvents};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::partition_reader::{RESPONSE_MS, read_events, retry_pause};
use crate::context::Context;
use crate::state::GatewayState;

/// This much of a replay's events does not count in the memory for replays. The limit on streams
/// bounds the sum.
const UNCOUNTED_BYTES: usize = 64 * KIB;

/// The wanted events of one page.
pub(super) struct Page {
    /// See [`EventPage::gap`].
    pub(super) gap: Option<u64>,
    /// The page has all wanted events up to this number.
    pub(super) read_up_to: u64,
    /// Encoded, because a decoded event is several times as large, and can refer to the buffer of
    /// the whole response.
    events: VecDeque<Vec<u8>>,
    /// The size of the first event, if there was no memory even for that event; otherwise 0.
    missing_bytes: usize,
}

impl Page {
    /// Keeps as many of the wanted events as `reservation` can get memory for.
    fn keep(
        page: EventPage,
        is_wanted: impl Fn(&Event) -> bool,
        reservation: &mut ReplayMemory,
    ) -> Self {
        let mut events = page.items;
        events.retain(is_wanted);
        reservation.grow_to(events.iter().map(Event::encoded_len).sum());

        let mut kept = Self {
            gap: page.gap,
            read_up_to: page.read_up_to,
            events: VecDeque::new(),
            missing_bytes: 0,
        };
        let mut bytes = 0;
        for event in events {
            bytes += event.encoded_len();
            if bytes > reservation.bytes() {
                kept.read_up_to = event.seq - 1;
                if kept.events.is_empty() {
                    kept.missing_bytes = bytes;
                }
                break;
            }
            kept.events.push_back(event.encode_to_vec());
        }
        kept
    }

    /// Takes the oldest event.
    #[expect(clippy::expect_used, reason = "`keep` has encoded the event")]
    pub(super) fn pop(&mut self) -> Option<Event> {
        let encoded = self.events.pop_front()?;
        Some(Event::decode(encoded.as_slice()).expect("it is an event"))
    }
}

/// The memory of one replay, in KiB. It stays between pages, so a replay that has waited for memory
/// does not wait again for each page. It also covers the last event while the connection buffers
/// that event.
struct ReplayMemory(Reservation);

impl ReplayMemory {
    fn bytes(&self) -> usize {
        UNCOUNTED_BYTES + self.0.units() * KIB
    }

    /// Returns whether the replay has `bytes` afterwards.
    fn grow_to(&mut self, bytes: usize) -> bool {
        let kib = bytes.saturating_sub(self.bytes()).div_ceil(KIB);
        self.0.grow(kib).is_ok()
    }

    /// Like [`Self::grow_to`], for a replay that has no events and waits if this fails. It then
    /// returns all its memory, because replays could otherwise wait for each other.
    fn grow_or_release(&mut self, bytes: usize, pool: &Pool) -> bool {
        let has_grown = self.grow_to(bytes);
        if !has_grown {
            self.0 = pool.reservation(self.0.holder().clone());
        }
        has_grown
    }
}

/// Reads the pages of one replay.
pub(super) struct ReadAhead {
    /// The task of a read shares it.
    reservation: Arc<Mutex<ReplayMemory>>,
}

impl ReadAhead {
    pub(super) fn new(Context { state, caller, .. }: &Context) -> Self {
        let reservation = ReplayMemory(state.limits.replay_memory.reservation(caller.consumer()));
        Self {
            reservation: Arc::new(reservation.into()),
        }
    }

    /// Reads a page. Returns `None` if the read has failed. If there was no memory for the first
    /// event, it waits for that memory, and returns the page without events.
    pub(super) async fn read(
        &self,
        state: &Arc<GatewayState>,
        class: &ClassName,
        read: ReadEvents,
        is_wanted: impl Fn(&Event) -> bool + Send + 'static,
    ) -> Option<Page> {
        let (gateway, class, reservation) =
            (state.clone(), class.clone(), self.reservation.clone());
        // A task, because a stalled WebSocket does not poll its subscriptions. They would keep the
        // permit, or a whole page.
        let task = state.tasks.spawn(async move {
            let permits = gateway.limits.replay_reads(read.partition);
            let _permit = permits.acquire().await.ok()?;
            let deadline = Instant::now() + Duration::from_millis(RESPONSE_MS);
            let page = read_events(&gateway, &class, &read, deadline).await;
            let page = page.inspect_err(|error| {
                tracing::debug!(partition = read.partition.0, problem = %error.problem(), "cannot replay events; trying again");
            });
            Some(Page::keep(page.ok()?, is_wanted, &mut reservation.lock()))
        });
        let page = AbortOnDropHandle::new(task).await.ok()??;

        let pool = &state.limits.replay_memory.pool;
        while !self
            .reservation
            .lock()
            .grow_or_release(page.missing_bytes, pool)
        {
            retry_pause().await;
        }
        Some(page)
    }
}

#[cfg(test)]
mod tests {
    use oprc_pool::Holder;

    use super::*;

    fn replay(pool: &Pool) -> ReplayMemory {
        ReplayMemory(pool.reservation(Holder::Trusted))
    }

    #[test]
    fn replays_that_need_more_memory_do_not_wait_for_each_other() {
        let pool = Pool::new(200);
        let mut replays = [replay(&pool), replay(&pool)];
        assert!(
            replays
                .iter_mut()
                .all(|it| it.grow_to(UNCOUNTED_BYTES + 100 * KIB))
        );
        let grown = replays
            .each_mut()
            .map(|it| it.grow_or_release(UNCOUNTED_BYTES + 150 * KIB, &pool));
        assert_eq!(grown, [false, true]);
    }

    /// Keeps a page of the events 1 to 10, each with a little more than `kib`.
    fn keep(kib: usize, reservation: &mut ReplayMemory) -> Page {
        let event = |seq| Event {
            seq,
            object: "o".repeat(kib * KIB),
            ..Event::default()
        };
        let page = EventPage {
            items: (1..=10).map(event).collect(),
            read_up_to: 12,
            ..EventPage::default()
        };
        Page::keep(page, |event| event.seq != 2, reservation)
    }

    fn numbers(mut page: Page) -> (Vec<u64>, u64) {
        let events = std::iter::from_fn(|| page.pop());
        (events.map(|event| event.seq).collect(), page.read_up_to)
    }

    #[test]
    fn replay_without_memory_keeps_the_start_of_a_page() {
        let pool = Pool::new(200);
        let (mut first, mut second) = (replay(&pool), replay(&pool));
        let whole = (vec![1, 3, 4, 5, 6, 7, 8, 9, 10], 12);
        assert_eq!(numbers(keep(20, &mut first)), whole);
        assert_eq!(numbers(keep(20, &mut second)), (vec![1, 3, 4], 4));
        assert_eq!(numbers(keep(20, &mut first)), whole);

        drop(first);
        assert_eq!(numbers(keep(20, &mut second)), whole);
    }

    #[test]
    fn large_event_is_kept_only_with_memory() {
        let pool = Pool::new(100);
        let mut reservation = replay(&pool);
        let page = keep(100, &mut reservation);
        assert!(reservation.grow_to(page.missing_bytes));
        assert_eq!(numbers(page), (vec![], 0));
        assert_eq!(numbers(keep(100, &mut reservation)), (vec![1], 2));
    }
}
