//! The messages that wait in a send queue beyond its next frame: a backlog for each [`Owner`], and in it one for each caller.
//!
//! Owners fill the frames in rotation, and so do the callers of one owner. Further callers give an owner no further frames.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::time::Instant;

use bytes::Bytes;

use crate::transport::frame::FRAME_BYTES_MAX;
use crate::transport::owner::Owner;

/// The client that waits for a reply. Other messages have the default.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Recipient {
    /// See [`oprc_types::wire::Request::caller`].
    pub(crate) caller: u64,
    /// The end of the wait. A backlog drops the message after it.
    pub(crate) deadline: Option<Instant>,
}

/// The number and size of some messages.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Amount {
    pub(super) messages: usize,
    pub(super) bytes: usize,
}

impl Amount {
    /// The amount of the messages in `self` and `other`, if each counts half.
    pub(super) fn midpoint(self, other: Self) -> Self {
        Self {
            messages: self.messages.midpoint(other.messages),
            bytes: self.bytes.midpoint(other.bytes),
        }
    }

    fn count(&mut self, message: &Bytes) {
        self.messages += 1;
        self.bytes += message.len();
    }
}

/// A frame that is being filled.
pub(super) struct NextFrame {
    pub(super) messages: Vec<Bytes>,
    /// Size of these messages.
    bytes: usize,
    /// These messages, and those that were dropped after their deadline.
    pub(super) removed: Amount,
}

impl NextFrame {
    pub(super) fn beginning_with(messages: Vec<Bytes>) -> Self {
        let bytes = messages.iter().map(Bytes::len).sum();
        let removed = Amount {
            messages: messages.len(),
            bytes,
        };
        Self {
            messages,
            bytes,
            removed,
        }
    }

    /// Takes messages from the front of `waiting` while they fit.
    fn take(&mut self, waiting: &mut VecDeque<WaitingMessage>, now: Instant) {
        while let Some(next) = waiting.front() {
            let is_late = next.deadline.is_some_and(|deadline| deadline < now);
            let bytes = self.bytes + next.message.len();
            if !is_late && !self.messages.is_empty() && bytes > FRAME_BYTES_MAX {
                return;
            }
            self.removed.count(&next.message);
            let taken = waiting.pop_front();
            if !is_late {
                self.bytes = bytes;
                self.messages.extend(taken.map(|taken| taken.message));
            }
        }
    }
}

struct WaitingMessage {
    message: Bytes,
    deadline: Option<Instant>,
}

/// The backlogs of one send queue.
#[derive(Default)]
pub(super) struct Backlogs(Rotation<Owner, Rotation<u64, VecDeque<WaitingMessage>>>);

impl Backlogs {
    pub(super) fn is_empty(&self) -> bool {
        self.0.order.is_empty()
    }

    /// What waits for `owner`. The messages of its other callers count half.
    pub(super) fn used_by(&self, owner: Owner, caller: u64) -> Amount {
        let Some(of_owner) = self.0.backlogs.get(&owner) else {
            return Amount::default();
        };
        let of_caller = of_owner.content.backlogs.get(&caller);
        let own = of_caller.map_or_else(Amount::default, |backlog| backlog.amount);
        own.midpoint(of_owner.amount)
    }

    pub(super) fn add(&mut self, owner: Owner, recipient: Recipient, message: Bytes) {
        let Recipient { caller, deadline } = recipient;
        let waiting = self.0.count(owner, &message).count(caller, &message);
        waiting.push_back(WaitingMessage { message, deadline });
    }

    /// Moves messages into `frame` until it is full. Drops those whose deadline is before `now`.
    pub(super) fn fill(&mut self, frame: &mut NextFrame, now: Instant) {
        self.0.fill(frame, |callers, frame| {
            callers.fill(frame, |waiting, frame| frame.take(waiting, now));
        });
    }
}

/// Backlogs that fill frames in rotation. None of them is empty.
struct Rotation<K, C> {
    backlogs: HashMap<K, Backlog<C>>,
    /// The keys of the backlogs, in the order in which they send.
    order: VecDeque<K>,
}

#[derive(Default)]
struct Backlog<C> {
    content: C,
    amount: Amount,
}

impl<K, C> Default for Rotation<K, C> {
    fn default() -> Self {
        Self {
            backlogs: HashMap::new(),
            order: VecDeque::new(),
        }
    }
}

impl<K: Copy + Eq + Hash, C: Default> Rotation<K, C> {
    /// Counts a message in the backlog of `key`, and returns the content to which it must be added.
    fn count(&mut self, key: K, message: &Bytes) -> &mut C {
        let backlog = self.backlogs.entry(key).or_default();
        if backlog.amount.messages == 0 {
            self.order.push_back(key);
        }
        backlog.amount.count(message);
        &mut backlog.content
    }

    /// Calls `take` for one backlog after the other, until it leaves messages in one.
    fn fill(&mut self, frame: &mut NextFrame, take: impl Fn(&mut C, &mut NextFrame)) {
        while let Some(&key) = self.order.front()
            && let Some(backlog) = self.backlogs.get_mut(&key)
        {
            let begins_frame = frame.messages.is_empty();
            let before = frame.removed;
            take(&mut backlog.content, frame);
            backlog.amount.messages -= frame.removed.messages - before.messages;
            backlog.amount.bytes -= frame.removed.bytes - before.bytes;
            if backlog.amount.messages > 0 {
                // A backlog that got only the rest of a frame begins the next one. Otherwise its large message might never fit.
                self.order.rotate_left(usize::from(begins_frame));
                break;
            }
            self.backlogs.remove(&key);
            self.order.pop_front();
        }
    }
}
