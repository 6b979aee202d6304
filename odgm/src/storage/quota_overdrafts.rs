//! Counts the messages that held turns send to teams whose storage quota is used up. Pure.
//!
//! A small end of a held turn is never refused, because its object would stay held. Its sender could repeat that without a limit.
//! So a leader counts these messages, and refuses to begin further held turns of a sender that has sent too much.

use std::collections::BTreeMap;

use oprc_types::access::Team;

/// The bytes of messages, by sending team and then by receiving team.
#[derive(Default)]
pub(super) struct Overdrafts(BTreeMap<Team, BTreeMap<Team, u64>>);

impl Overdrafts {
    pub(super) fn add(&mut self, sender: Team, receiver: Team, bytes: u64) {
        let sent = self.0.entry(sender).or_default();
        *sent.entry(receiver).or_default() += bytes;
    }

    /// A team to which `sender` has sent more than `bytes_max`.
    pub(super) fn receiver_above(&self, sender: Team, bytes_max: u64) -> Option<Team> {
        let mut sent = self.0.get(&sender)?.iter();
        sent.find_map(|(receiver, bytes)| (*bytes > bytes_max).then_some(*receiver))
    }

    /// Forgets what was sent to the teams that have space again.
    pub(super) fn retain_receivers(&mut self, is_exceeded: impl Fn(Team) -> bool) {
        self.0.retain(|_, sent| {
            sent.retain(|receiver, _| is_exceeded(*receiver));
            !sent.is_empty()
        });
    }
}
