//! Fires due timers through the log.
//!
//! The rate is limited, so that timers that became due during an outage do not overload their
//! receivers.

use std::sync::Arc;
use std::time::Duration;

use oprc_telemetry::failpoint::failpoint;

use crate::clock::Sleeper;
use crate::error::OdgmError;
use crate::messaging::Messages;
use crate::partition::handle::Partition;
use crate::records::{FireTimers, MessageOperation, ReadyKey};
use crate::storage::ReplicaState;

/// The most timers that one entry fires.
const TIMERS_PER_ENTRY: usize = 256;
/// Pause for each timer of a full entry. So each partition fires about 5,000 timers per second.
const PAUSE_PER_TIMER: Duration = Duration::from_micros(200);
/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Longest sleep before the clock is read again, because it may be corrected meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// A search covers at least this much of the future.
const LOOKAHEAD_MIN_MS: u64 = 20;
/// From this lookahead on, a search covers all timers. So a partition without timers stops
/// searching.
const LOOKAHEAD_MAX_MS: u64 = 30_000;

/// What is known about the timers of a partition between two searches.
///
/// Each new or fired timer causes a search, and many deleted timers or a large one can be in its
/// way. So a search looks ahead only for twice the time since the last one. Between two searches
/// that reach the same key, a third of the time until that key has therefore passed. No key is read
/// more than about 20 times in its last 30 s, however often timers are set.
#[derive(Default)]
struct TimerSearch {
    /// No timer is due before this time, and none ever will be.
    from_ms: u64,
    /// The time of the last search.
    searched_ms: u64,
}

impl TimerSearch {
    /// The time of the first timer, or a time after `now_ms` that no timer is before. `None` if
    /// there is no timer.
    async fn next_due_ms(
        &mut self,
        state: &Arc<ReplicaState>,
        now_ms: u64,
    ) -> Result<Option<u64>, OdgmError> {
        let lookahead_ms = (2 * now_ms.saturating_sub(self.searched_ms)).max(LOOKAHEAD_MIN_MS);
        self.searched_ms = now_ms;
        let end_ms = (lookahead_ms < LOOKAHEAD_MAX_MS).then_some(now_ms + lookahead_ms);
        // Before the search: the timers of entries that it misses are due at this clock or later.
        let clock_ms = Messages(state).clock_ms()?;
        let start = ReadyKey::first_at(self.from_ms);
        let end = end_ms.map_or(ReadyKey::END, ReadyKey::first_at);
        let first = state
            .run_search(move |state| Messages(state).first_timer(start..end))
            .await?;
        let next_ms = first.map(|timer| timer.at_ms).or(end_ms);
        self.from_ms = next_ms.map_or(clock_ms, |next_ms| next_ms.min(clock_ms));
        Ok(next_ms)
    }
}

/// Fires the timers of a partition until the future is dropped. Run it only while this host leads
/// the partition.
pub(crate) async fn fire_timers(partition: &Partition) {
    let mut search = TimerSearch::default();
    let mut sleeper = Sleeper::default();
    loop {
        let pause = match fire_due(partition, &mut search).await {
            Ok(pause) => pause,
            Err(error) => {
                tracing::warn!(partition = partition.id().0, %error, "cannot read the timers");
                Some(RETRY_PAUSE)
            }
        };
        let new_timer = partition.state().message_notify().timers.notified();
        match pause {
            Some(pause) => tokio::select! {
                () = sleeper.sleep(pause) => {}
                () = new_timer => {}
            },
            None => new_timer.await,
        }
    }
}

/// Fires due timers. Returns the time until the next attempt; `None` if there is no timer. A new
/// timer may shorten it.
async fn fire_due(
    partition: &Partition,
    search: &mut TimerSearch,
) -> Result<Option<Duration>, OdgmError> {
    let now = partition.now_ms();
    let Some(due_ms) = search.next_due_ms(partition.state(), now).await? else {
        return Ok(None);
    };
    if due_ms > now {
        return Ok(Some(Duration::from_millis(due_ms - now).min(SLEEP_MAX)));
    }
    // The limit of an entry counts as its work, so it is no higher than needed.
    let timers_max = TIMERS_PER_ENTRY.min(partition.messages_per_step());
    let due = ReadyKey::first_at(due_ms)..ReadyKey::first_at(now + 1);
    let count = move |state: &ReplicaState| Messages(state).count_timers(due.clone(), timers_max);
    let limit = partition.state().run_search(count).await?.max(1) as u32;
    failpoint("before-tick");
    let fire = MessageOperation::FireTimers(FireTimers {
        from_ms: search.from_ms,
        limit,
    });
    match partition.change_messages(fire).await {
        Ok(fired) => {
            failpoint("after-tick");
            if fired >= timers_max as u64 {
                tokio::time::sleep(PAUSE_PER_TIMER * limit).await;
            }
            Ok(Some(Duration::ZERO))
        }
        Err(problem) => {
            tracing::debug!(partition = partition.id().0, %problem, "timers are delayed");
            Ok(Some(RETRY_PAUSE))
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::{ClassId, PartitionId};

    use super::*;
    use crate::messaging::{apply_command, cancel_timer, send};
    use crate::records::{Message, MessageCommand, OutgoingMessage};
    use crate::storage::bytes_read;
    use crate::testing::{TestDataDir, message_entry};

    #[tokio::test]
    async fn timers_of_an_entry_that_was_pending_are_fired_although_they_need_two_entries() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let set_timers = |index, now_ms, due: &[u64]| {
            message_entry(&state, index, now_ms, |messages| {
                for due_ms in due {
                    let message = Message {
                        class: "R".into(),
                        object: "r".into(),
                        ..Message::default()
                    };
                    let timer = OutgoingMessage {
                        message,
                        to_partition: PartitionId(1),
                        due_ms: *due_ms,
                        key: None,
                    };
                    send(messages, ClassId(1), &timer).unwrap();
                }
            });
        };
        let fire_one = |index, from_ms| {
            let operation = Some(MessageOperation::FireTimers(FireTimers {
                from_ms,
                limit: 1,
            }));
            let command = MessageCommand { term: 1, operation };
            message_entry(&state, index, 200, |messages| {
                apply_command(messages, &command, 1).unwrap();
            });
        };
        set_timers(1, 100, &[150]);
        let mut search = TimerSearch::default();
        assert_eq!(search.next_due_ms(&state, 200).await.unwrap(), Some(150));
        set_timers(2, 140, &[141, 142]);
        for (index, next_ms) in [(3, 142), (4, 150)] {
            fire_one(index, search.from_ms);
            let found = search.next_due_ms(&state, 200).await.unwrap();
            assert_eq!(found, Some(next_ms));
        }
    }

    /// Sets a timer `count` times at the time 100. Each replaces the one before.
    fn replace_timer(state: &ReplicaState, index: u64, due_ms: u64, count: usize) {
        let timer = OutgoingMessage {
            to_partition: PartitionId(1),
            due_ms,
            key: Some("only".into()),
            ..OutgoingMessage::default()
        };
        message_entry(state, index, 100, |messages| {
            for _ in 0..count {
                send(messages, ClassId(1), &timer).unwrap();
            }
        });
    }

    #[tokio::test]
    async fn frequent_searches_do_not_step_over_deleted_timers_in_the_future() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        replace_timer(&state, 1, 1_000, 100);
        let mut search = TimerSearch {
            from_ms: 0,
            searched_ms: 900,
        };
        let before = bytes_read();
        for now_ms in 900..=1_000 - LOOKAHEAD_MIN_MS {
            let next_ms = search.next_due_ms(&state, now_ms).await.unwrap();
            assert_eq!(next_ms, Some(now_ms + LOOKAHEAD_MIN_MS));
        }
        assert_eq!(bytes_read(), before);
        let next_ms = search.next_due_ms(&state, 1_001 - LOOKAHEAD_MIN_MS).await;
        assert_eq!(next_ms.unwrap(), Some(1_000));
        assert!(bytes_read() > before);
    }

    #[tokio::test]
    async fn searches_pass_deleted_timers_in_the_past_once_and_end_without_timers() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        replace_timer(&state, 1, 150, 100);
        message_entry(&state, 2, 200, |messages| {
            messages.now_ms().unwrap();
            assert!(cancel_timer(messages, ClassId(1), "", "only").unwrap());
        });
        let mut search = TimerSearch::default();
        let mut next_ms = search.next_due_ms(&state, 200).await.unwrap();
        let before = bytes_read();
        while let Some(now_ms) = next_ms {
            assert!(now_ms < 3 * LOOKAHEAD_MAX_MS);
            next_ms = search.next_due_ms(&state, now_ms).await.unwrap();
        }
        assert_eq!(bytes_read(), before);
    }

    #[tokio::test]
    async fn long_search_leaves_the_thread_of_the_runtime() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        replace_timer(&state, 1, 150, 20_000);
        let before = bytes_read();
        let mut search = TimerSearch::default();
        assert_eq!(search.next_due_ms(&state, 200).await.unwrap(), Some(150));
        let by_this_thread = bytes_read() - before;
        assert_eq!(
            Messages(&state)
                .first_timer(ReadyKey::first_at(0)..ReadyKey::END)
                .unwrap()
                .map(|key| key.at_ms),
            Some(150)
        );
        let by_whole_search = bytes_read() - before - by_this_thread;
        assert!(by_this_thread < by_whole_search / 2);
    }
}
