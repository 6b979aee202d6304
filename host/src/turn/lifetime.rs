//! When an object of a class with `expire_after_hours` is deleted.
//!
//! The object's timer records since when the object is idle. The time of the deletion is that time
//! plus the deployed setting, whatever the setting was when the timer was set. The idle time begins
//! up to an hour after the last writing call, so that most calls need no new timer.

use oprc_odgm::{IdleTime, Message};

use super::object_location::ObjectLocation;

const HOUR_MS: u64 = 3_600_000;
/// A commit is applied at most this long after its turn has computed the time of a timer, unless
/// the cluster has a fault.
const COMMIT_DELAY_MS_MAX: u64 = 5_000;

/// The deployed lifetime of an object. All times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lifetime {
    duration_ms: u64,
    /// Since when the class has had a lifetime; 0 if that is unknown.
    since_ms: u64,
    /// Whether timers record their [`IdleTime`]. Otherwise they keep their due time.
    is_recorded: bool,
}

impl Lifetime {
    /// `None` if the object does not expire.
    pub(crate) fn of(location: &ObjectLocation) -> Option<Self> {
        (location.expire_after_hours > 0).then(|| Self {
            duration_ms: u64::from(location.expire_after_hours) * HOUR_MS,
            since_ms: location.lifetime_since_ms,
            is_recorded: location.has_value_expiry,
        })
    }

    /// The idle time after a writing call at `now_ms`.
    pub(crate) fn after_call(self, now_ms: u64) -> IdleTime {
        self.idle_since(now_ms + HOUR_MS)
    }

    /// The idle time of an object that is to be deleted at `due_ms`.
    pub(crate) fn ending_at(self, due_ms: u64) -> IdleTime {
        self.idle_since(due_ms.saturating_sub(self.duration_ms))
    }

    /// The idle time of an object that has no timer, because it is older than the setting.
    pub(crate) fn without_timer(self, now_ms: u64) -> IdleTime {
        let is_start_known = self.since_ms > 0;
        self.after_call(if is_start_known {
            self.since_ms
        } else {
            now_ms
        })
    }

    /// The idle time of an object whose timer has this message, and was set to `due_ms`.
    pub(crate) fn of_timer(self, message: &Message, due_ms: u64) -> IdleTime {
        let recorded = message.idle_time();
        let idle = recorded.unwrap_or_else(|| self.of_old_timer(message.sent_ms, due_ms));
        if idle.lifetime_since_ms < self.since_ms {
            // The class has had no lifetime for a while, in which calls did not renew the timer.
            return self.idle_since(idle.since_ms.max(self.since_ms + HOUR_MS));
        }
        idle
    }

    /// When an object with this idle time is deleted.
    pub(crate) fn due_ms(self, idle: IdleTime) -> u64 {
        idle.since_ms.saturating_add(self.duration_ms)
    }

    /// A timer of cluster version 31 or 32 keeps its time, unless a write has set it under a
    /// shorter lifetime. Such a timer is due a whole number of hours after its commit, in contrast
    /// to one whose time an import has named.
    fn of_old_timer(self, sent_ms: u64, due_ms: u64) -> IdleTime {
        let delay_ms = due_ms.saturating_sub(sent_ms);
        let is_of_write = delay_ms > HOUR_MS + COMMIT_DELAY_MS_MAX
            && delay_ms.saturating_add(COMMIT_DELAY_MS_MAX) % HOUR_MS <= COMMIT_DELAY_MS_MAX;
        let was_shorter = self.is_recorded && is_of_write && delay_ms <= self.duration_ms;

        IdleTime {
            since_ms: if was_shorter {
                sent_ms + HOUR_MS
            } else {
                due_ms.saturating_sub(self.duration_ms)
            },
            lifetime_since_ms: 0,
        }
    }

    fn idle_since(self, since_ms: u64) -> IdleTime {
        IdleTime {
            since_ms,
            lifetime_since_ms: self.since_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    const NOW_MS: u64 = 100_000 * HOUR_MS + 17;

    fn lifetime(hours: u64, since_ms: u64) -> Lifetime {
        Lifetime {
            duration_ms: hours * HOUR_MS,
            since_ms,
            is_recorded: true,
        }
    }

    fn due_ms(lifetime: Lifetime, idle: IdleTime) -> u64 {
        let message = Message {
            payload: idle.encode_to_vec().into(),
            ..Message::default()
        };
        lifetime.due_ms(lifetime.of_timer(&message, 0))
    }

    #[test]
    fn deletion_follows_a_raised_or_lowered_setting() {
        let idle = lifetime(24, 5).after_call(NOW_MS);
        for hours in [1, 24, 720] {
            let expected_ms = NOW_MS + (hours + 1) * HOUR_MS;
            assert_eq!(due_ms(lifetime(hours, 5), idle), expected_ms);
        }
    }

    #[test]
    fn lifetime_that_was_interrupted_counts_from_its_new_start() {
        let idle = lifetime(24, 5).after_call(NOW_MS);
        let again = lifetime(24, NOW_MS + 10 * HOUR_MS);
        assert_eq!(due_ms(again, idle), NOW_MS + 35 * HOUR_MS);
    }

    #[test]
    fn requested_time_is_kept_in_a_new_class() {
        let new = lifetime(720, NOW_MS);
        assert_eq!(due_ms(new, new.ending_at(NOW_MS + 7)), NOW_MS + 7);
    }

    #[test]
    fn old_timer_keeps_its_time_unless_the_setting_was_raised() {
        let message = Message {
            sent_ms: NOW_MS + 3,
            ..Message::default()
        };
        let due = |hours, set_to_ms| {
            let lifetime = lifetime(hours, 0);
            lifetime.due_ms(lifetime.of_timer(&message, set_to_ms))
        };
        let of_write_ms = NOW_MS + 25 * HOUR_MS;
        assert_eq!(due(24, of_write_ms), of_write_ms);
        assert_eq!(due(1, of_write_ms), of_write_ms);
        assert_eq!(due(25, of_write_ms), NOW_MS + 3 + 26 * HOUR_MS);

        let of_import_ms = NOW_MS + 5 * HOUR_MS / 2;
        assert_eq!(due(24, of_import_ms), of_import_ms);
    }
}
