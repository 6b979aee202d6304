//! Fires due timers through the log.
//!
//! The rate is limited, so that timers that became due during an outage do not overload their receivers.

use std::collections::VecDeque;
use std::time::Duration;

use oprc_types::limits::KIB;

use super::overdue_timers::{OverdueTimers, TIMERS_PER_ENTRY};
use crate::catalog::SharedCatalog;
use crate::clock::Sleeper;
use crate::error::OdgmError;
use crate::failpoint::failpoint;
use crate::partition::handle::Partition;
use crate::state_machine::messaging::{FireListedTimers, FireTimers, MessageOperation, ReadyKey};
use crate::storage::GroupState;

/// The log version from which on an entry can list the timers to fire.
const LISTED_TIMERS_VERSION: u32 = 8;
/// Pause after a full entry. With [`TIMERS_PER_ENTRY`], each partition fires about 5,000 timers per second for each team.
const FULL_ENTRY_PAUSE: Duration = Duration::from_millis(50);
/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Longest sleep before the clock is read again, because it may be corrected meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// A larger timer that is not due is read only once.
const SMALL_TIMER_BYTES_MAX: usize = 16 * KIB;
/// The large timers that are remembered. Together they have at least the size of the largest possible one.
const LARGE_TIMERS_MAX: usize = 1_024;

/// What is known about the timers of a partition between two searches.
#[derive(Default)]
struct TimerSearch {
    /// No timer is due before this time: see [`next_search_ms`].
    from_ms: u64,
    /// The times of large timers that were found, the earliest first. Searches end there, because each new timer of any class causes
    /// one.
    large_ms: VecDeque<u64>,
}

impl TimerSearch {
    /// The time of the first timer. If that is after `now_ms`, the timer may have been cancelled.
    fn next_due_ms(&mut self, state: &GroupState, now_ms: u64) -> Result<Option<u64>, OdgmError> {
        self.large_ms.retain(|large_ms| *large_ms > now_ms);
        let large_ms = self.large_ms.front().copied();
        let end = large_ms.map_or(ReadyKey::END, ReadyKey::first_at);
        let Some(first) = state.first_timer_in(ReadyKey::first_at(self.from_ms)..end)? else {
            return Ok(large_ms);
        };
        if first.bytes > SMALL_TIMER_BYTES_MAX {
            self.large_ms.truncate(LARGE_TIMERS_MAX - 1);
            self.large_ms.push_front(first.key.at_ms);
        }
        Ok(Some(first.key.at_ms))
    }
}

/// Fires the timers of a partition until the future is dropped. Run it only while this host leads the partition.
pub(crate) async fn fire_timers(partition: &Partition, catalog: &SharedCatalog) {
    let mut search = TimerSearch::default();
    let mut sleeper = Sleeper::default();
    loop {
        let pause = match fire_due(partition, catalog, &mut search).await {
            Ok(pause) => pause,
            Err(error) => {
                tracing::warn!(group = partition.group(), %error, "cannot read the timers");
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

/// Fires due timers. Returns the time until the next attempt; `None` if there is no timer. A new timer may
/// shorten it.
async fn fire_due(
    partition: &Partition,
    catalog: &SharedCatalog,
    search: &mut TimerSearch,
) -> Result<Option<Duration>, OdgmError> {
    let now = partition.now_ms();
    let Some(due_ms) = search.next_due_ms(partition.state(), now)? else {
        return Ok(None);
    };
    if due_ms > now {
        return Ok(Some(Duration::from_millis(due_ms - now).min(SLEEP_MAX)));
    }
    failpoint("before-tick");
    let from_ms = &mut search.from_ms;
    let fire = MessageOperation::FireTimers(FireTimers {
        from_ms: *from_ms,
        limit: TIMERS_PER_ENTRY,
    });
    match partition.change_messages(fire).await {
        Ok(fired) => {
            failpoint("after-tick");
            *from_ms = next_search_ms(partition.state(), *from_ms, due_ms)?;
            if fired >= u64::from(TIMERS_PER_ENTRY) {
                tokio::time::sleep(FULL_ENTRY_PAUSE).await;
            }
            if catalog.teams().is_empty() || catalog.view().log_version() < LISTED_TIMERS_VERSION {
                return Ok(Some(Duration::ZERO));
            }
            fire_overdue(partition, catalog, from_ms).await.map(Some)
        }
        Err(problem) => {
            tracing::debug!(group = partition.group(), %problem, "timers are delayed");
            Ok(Some(RETRY_PAUSE))
        }
    }
}

/// Fires the timers that one entry could not take, in rounds of the teams. Returns the time until the next attempt.
async fn fire_overdue(
    partition: &Partition,
    catalog: &SharedCatalog,
    from_ms: &mut u64,
) -> Result<Duration, OdgmError> {
    let mut overdue = OverdueTimers::new(*from_ms);
    while let Some(round) = overdue
        .next_round(partition.state(), &catalog.teams())
        .await?
    {
        for timers in round.entries {
            let fire = MessageOperation::FireListedTimers(FireListedTimers { timers });
            if let Err(problem) = partition.change_messages(fire).await {
                tracing::debug!(group = partition.group(), %problem, "timers are delayed");
                return Ok(RETRY_PAUSE);
            }
        }
        if round.is_limited {
            tokio::time::sleep(FULL_ENTRY_PAUSE).await;
        }
    }
    *from_ms = overdue.fired_until_ms();
    Ok(Duration::ZERO)
}

/// Returns a time before which no timer is due, and none ever will be. An entry has fired timers from `from_ms` on, because the
/// first one was due at `due_ms`.
///
/// New timers are due at the partition's clock or later, and that has passed `due_ms`. But an entry that was pending when
/// `due_ms` was read may have set earlier ones, and more than one entry fires.
fn next_search_ms(state: &GroupState, from_ms: u64, due_ms: u64) -> Result<u64, OdgmError> {
    let first = state.first_timer_in(ReadyKey::first_at(from_ms)..ReadyKey::first_at(due_ms))?;
    Ok(first.map_or(due_ms, |first| first.key.at_ms))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::state_machine::messaging::{
        Message, MessageCommand, OutgoingMessage, apply_command, send,
    };
    use crate::testing::{TestDataDir, message_entry};

    #[test]
    fn timers_of_an_entry_that_was_pending_are_fired_although_they_need_two_entries() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let set_timers = |index, now_ms, due: &[u64]| {
            message_entry(&group, index, now_ms, |messages| {
                for due_ms in due {
                    let message = Message {
                        class: "R".into(),
                        object: "r".into(),
                        ..Message::default()
                    };
                    let timer = OutgoingMessage {
                        message,
                        to_group: 1,
                        due_ms: *due_ms,
                        key: None,
                    };
                    send(messages, 1, &timer).unwrap();
                }
            });
        };
        let fire_one = |index, from_ms| {
            let operation = Some(MessageOperation::FireTimers(FireTimers {
                from_ms,
                limit: 1,
            }));
            let command = MessageCommand {
                term: 1,
                now_ms: 200,
                operation,
            };
            message_entry(&group, index, 200, |messages| {
                apply_command(messages, &command, 1).unwrap();
            });
        };
        set_timers(1, 100, &[150]);
        let due_ms = group.first_timer(0).unwrap().unwrap();
        set_timers(2, 140, &[141, 142]);
        fire_one(3, 0);
        let from_ms = next_search_ms(&group, 0, due_ms).unwrap();
        assert_eq!(from_ms, 142);
        fire_one(4, from_ms);
        assert_eq!(
            next_search_ms(&group, from_ms, 142).unwrap(),
            142,
            "later timers may have the same time"
        );
        assert_eq!(group.first_timer(142).unwrap(), Some(150));
    }

    #[test]
    fn large_timer_is_read_once_until_it_is_due() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let set_timer = |index, due_ms, bytes| {
            let mut timer = OutgoingMessage {
                to_group: 1,
                due_ms,
                key: Some("only".into()),
                ..OutgoingMessage::default()
            };
            timer.message.payload = vec![0; bytes].into();
            message_entry(&group, index, 100, |messages| {
                send(messages, 1, &timer).unwrap();
            });
        };
        let mut search = TimerSearch::default();
        let mut next = |now_ms| search.next_due_ms(&group, now_ms).unwrap();
        set_timer(1, 500, SMALL_TIMER_BYTES_MAX);
        assert_eq!(next(100), Some(500));
        set_timer(2, 300, SMALL_TIMER_BYTES_MAX);
        assert_eq!(next(100), Some(300));
        set_timer(3, 200, 0);
        assert_eq!(next(100), Some(200));
        set_timer(4, 900, 0);
        assert_eq!(next(299), Some(300));
        assert_eq!(next(499), Some(500), "the search ends at the large timer");
        assert_eq!(next(500), Some(900));
    }
}
