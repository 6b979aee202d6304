//! Notifications about new messages, for the tasks that deliver and run them.

use tokio::sync::Notify;

/// The background tasks that have new work after an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Wakeups {
    /// The outbox has a new message.
    pub(crate) outbox: bool,
    /// There is a new timer.
    pub(crate) timers: bool,
    /// A message became ready to run.
    pub(crate) ready: bool,
}

/// One notification for each kind of work. Each has at most one listener; a notification without a
/// listener is kept for the next one.
#[derive(Debug, Default)]
pub(crate) struct MessageNotify {
    /// The outbox has a new message.
    pub(crate) outbox: Notify,
    /// There is a new timer.
    pub(crate) timers: Notify,
    /// A message is ready to run.
    pub(crate) ready: Notify,
}

impl MessageNotify {
    /// Notifies the listeners that an applied entry has work for.
    pub(crate) fn notify(&self, wakeups: Wakeups) {
        if wakeups.outbox {
            self.outbox.notify_one();
        }
        if wakeups.timers {
            self.timers.notify_one();
        }
        if wakeups.ready {
            self.ready.notify_one();
        }
    }
}
