//! Counts the messages that held turns send to teams beyond twice their storage quota. Pure.
//!
//! The quota of another team must not refuse the end of a held turn, because the effects of the turn stand. A sender could repeat
//! such turns without a limit. So a leader counts their messages as the sender's overdraft, and refuses turns before their effects.
//!
//! | overdraft at one receiver | refused |
//! | --- | --- |
//! | more than half of the host's part of a quota | new holds of the classes that have sent to this receiver |
//! | more than this part | new holds of all classes of the sender, and ends with large messages for this receiver |
//!
//! The first limit normally keeps a sender from the second. The second stops a sender that uses further classes, or begins many
//! turns before it ends one.
//!
//! Each leader counts only in its memory, so the hosts divide one quota equally. A restart renews the part of that host.
//!
//! No limit depends on the total usage of the receiver. The receiver or a third team could reach it, and keep turns from ending.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::access::Team;

/// Beyond this part of the limit, the classes that have added to an overdraft begin no holds.
const SENDING_CLASSES_DIVISOR: u64 = 2;

/// Has one overdraft at each receiver.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sender {
    /// All classes of a team.
    Team(Team),
    /// A class without a team.
    Class(u64),
}

/// What one sender has sent to one full team.
#[derive(Default)]
pub(super) struct Overdraft {
    bytes: u64,
    /// The classes that have sent the messages.
    classes: BTreeSet<u64>,
}

/// The overdrafts, by sender and then by receiving team.
#[derive(Default)]
pub(super) struct Overdrafts {
    by_sender: BTreeMap<Sender, BTreeMap<Team, Overdraft>>,
    /// The hosts of the cluster; 0 before the first measurement.
    pub(super) host_count: u64,
}

impl Overdraft {
    /// Whether the sender has reached the second limit.
    pub(super) fn is_used_up(&self, bytes_max: u64) -> bool {
        self.bytes > bytes_max
    }

    /// Whether a class of the sender may begin no hold.
    pub(super) fn stops_holds(&self, class: u64, bytes_max: u64) -> bool {
        let stops_senders = self.bytes > bytes_max / SENDING_CLASSES_DIVISOR;
        self.is_used_up(bytes_max) || (stops_senders && self.classes.contains(&class))
    }
}

impl Overdrafts {
    /// This host's part of a quota, which is the second limit.
    pub(super) fn bytes_max(&self, quota_bytes: Option<u64>) -> u64 {
        quota_bytes.map_or(u64::MAX, |bytes| bytes / self.host_count.max(1))
    }

    pub(super) fn add(&mut self, sender: Sender, class: u64, receiver: Team, bytes: u64) {
        let by_receiver = self.by_sender.entry(sender).or_default();
        let overdraft = by_receiver.entry(receiver).or_default();
        overdraft.bytes += bytes;
        overdraft.classes.insert(class);
    }

    pub(super) fn get(&self, sender: Sender, receiver: Team) -> Option<&Overdraft> {
        self.by_sender.get(&sender)?.get(&receiver)
    }

    /// The overdrafts of a sender, with their receivers.
    pub(super) fn of(&self, sender: Sender) -> impl Iterator<Item = (&Team, &Overdraft)> {
        self.by_sender.get(&sender).into_iter().flatten()
    }

    /// Lowers each overdraft to what its receiver stores beyond twice its quota, so that consumed messages no longer count.
    pub(super) fn limit_to(&mut self, excess_bytes: impl Fn(Team) -> u64) {
        self.by_sender.retain(|_, by_receiver| {
            by_receiver.retain(|receiver, overdraft| {
                overdraft.bytes = overdraft.bytes.min(excess_bytes(*receiver));
                overdraft.bytes > 0
            });
            !by_receiver.is_empty()
        });
    }
}
