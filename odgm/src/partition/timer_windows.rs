//! Back pressure on the timers that teams fire into the outboxes of a partition.
//!
//! [`super::send_limits`] counts a timer when it is set. But a team can set timers slowly, and let all become due together. So
//! they count again when they enter an outbox, in windows of their own. With the same windows, a burst of timers would make the
//! team's calls fail.
//!
//! One full window stops all timers of the team in the partition, because the timers of a sender keep their order. The state is
//! only in the leader's memory.

use std::collections::HashMap;

use oprc_types::access::Team;
use parking_lot::Mutex;

use super::send_limits::{MESSAGE_BYTES_MIN, Window};
use crate::error::OdgmError;
use crate::storage::{GroupState, TimerLoad};

/// The windows of one partition, by team and receiving partition.
#[derive(Default)]
pub(crate) struct TimerWindows(Mutex<HashMap<Team, HashMap<u64, Window>>>);

impl TimerWindows {
    /// Whether the team may fire further timers. Begins the windows that it needs for that.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn has_room(&self, state: &GroupState, team: Team) -> Result<bool, OdgmError> {
        for (to_group, window) in self.0.lock().entry(team).or_default() {
            if !window.renew(|| state.outbox(*to_group))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Counts a timer that is about to fire. The window for the own partition is always renewed, because its outbox is empty.
    pub(crate) fn charge(&self, team: Team, timer: TimerLoad) {
        let mut teams = self.0.lock();
        let windows = teams.entry(team).or_default();
        windows.entry(timer.to_group).or_default().bytes += timer.bytes.max(MESSAGE_BYTES_MIN);
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;
    use crate::partition::send_limits::WINDOW_BYTES;
    use crate::state_machine::messaging::{
        MessageCommand, MessageOperation, OutgoingMessage, TrimOutbox, apply_command, send,
    };
    use crate::testing::{TestDataDir, message_entry};

    #[test]
    fn third_window_of_timers_begins_when_the_first_has_left_the_outbox() {
        let dir = TestDataDir::new();
        let state = dir.group(1);
        let to_group = 2;
        let message = OutgoingMessage {
            to_group,
            ..OutgoingMessage::default()
        };
        message_entry(&state, 1, 1, |entry| send(entry, 1, &message).unwrap());
        let team = |pattern| ClassSettings::of_team(pattern).team().unwrap();
        let red = team("Red*");
        let windows = TimerWindows::default();
        for bytes in [WINDOW_BYTES, WINDOW_BYTES - MESSAGE_BYTES_MIN, 0] {
            assert!(windows.has_room(&state, red).unwrap());
            windows.charge(red, TimerLoad { to_group, bytes });
        }
        assert!(!windows.has_room(&state, red).unwrap());
        assert!(windows.has_room(&state, team("Blue*")).unwrap());
        let trim = MessageCommand {
            term: 1,
            now_ms: 1,
            operation: Some(MessageOperation::TrimOutbox(TrimOutbox {
                to_group,
                through: 1,
            })),
        };
        message_entry(&state, 2, 1, |entry| {
            apply_command(entry, &trim, 1).unwrap();
        });
        assert!(windows.has_room(&state, red).unwrap());
    }
}
