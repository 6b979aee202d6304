//! Checks that the receivers of a turn's messages and triggers accept them.
//!
//! A refused message fails its turn. But another team can change its `callers` at any time, and must not be able to fail a turn
//! whose effects stand. Such a turn commits without the refused messages, and its own class gets a dead letter. If the receiver
//! got the dead letters, a sender that it does not accept could fill its storage quota.
//!
//! Another team must not prevent an expiry either, or the other triggers of a failed method. These also leave out messages for a team
//! beyond its quota.

use std::collections::BTreeSet;

use oprc_types::access::Team;
use oprc_types::catalog::{Class, ClassAccess, ClassUse};
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;

use super::foreign_waits::foreign_cause;
use super::problems::purged;
use super::snapshot::TurnSnapshot;
use crate::wasm::GuestMessage;

/// The check of all messages of one commit. By default, each refused message is an error.
#[derive(Default)]
pub(super) struct ReceiverCheck {
    drops: Drops,
    first_refusal: Option<Problem>,
    dropped: usize,
    /// The names of the timers among the dropped messages.
    dropped_timers: Vec<FieldKey>,
}

/// Which messages for other teams a commit leaves out.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Drops {
    #[default]
    Nothing,
    Denied,
    DeniedOrBeyondQuota,
}

impl ReceiverCheck {
    /// The check for a turn that may have had effects outside its object.
    pub(super) fn new(has_effects: bool) -> Self {
        let drops = if has_effects {
            Drops::Denied
        } else {
            Drops::Nothing
        };
        Self {
            drops,
            ..Self::default()
        }
    }

    /// The check for triggers of what happens anyway: an expiry, or the failure of a method.
    pub(super) fn lenient() -> Self {
        Self {
            drops: Drops::DeniedOrBeyondQuota,
            ..Self::default()
        }
    }

    /// Returns the messages that an object of `class` sends. Those that another team refuses are left out, if this check allows it.
    ///
    /// # Errors
    /// `denied` for any other message that the class may not send; `conflict` if its name has the next class by now.
    pub(super) fn accepted(
        &mut self,
        class: &Class,
        snapshot: &TurnSnapshot,
        messages: Vec<GuestMessage>,
    ) -> Result<Vec<GuestMessage>, Problem> {
        let unlimited = ClassAccess::default();
        let access = class.settings.access.as_ref().unwrap_or(&unlimited);
        let catalog = snapshot.location.catalog();
        let mut accepted = Vec::with_capacity(messages.len());
        for sent in messages {
            // Access rules go by names, so the turn would pass for the next owner of its name.
            let named = catalog.class(snapshot.class.as_str());
            if sent.class != snapshot.class && named.is_some_and(|named| named.id != class.id) {
                return Err(purged());
            }
            let from = &snapshot.class;
            let object = sent.object.as_ref();
            let allowed = catalog.check_use(from, access, &sent.class, ClassUse::Call);
            let public = catalog.check_public_for(from, access, &sent.class, object, &sent.method);
            let Err(denied) = allowed.and(public) else {
                match self.quota_refusal(class, snapshot, &sent) {
                    Some(refusal) => self.leave_out(sent, refusal),
                    None => accepted.push(sent),
                }
                continue;
            };
            access.check_use(snapshot.class.as_str(), sent.class.as_str(), ClassUse::Call)?;
            let receiver = catalog.class(sent.class.as_str());
            let mut versions = receiver.into_iter().flat_map(Class::variants);
            let is_of_other_team =
                versions.any(|version| version.settings.team() != class.settings.team());
            if self.drops == Drops::Nothing || !is_of_other_team {
                return Err(denied);
            }
            self.leave_out(sent, denied);
        }
        Ok(accepted)
    }

    fn quota_refusal(
        &self,
        class: &Class,
        snapshot: &TurnSnapshot,
        sent: &GuestMessage,
    ) -> Option<Problem> {
        if self.drops != Drops::DeniedOrBeyondQuota {
            return None;
        }
        let location = &snapshot.location;
        let receiver = sent.class.as_str();
        let checked = location
            .partition
            .check_receiver_quota(location.class, receiver);
        checked
            .err()
            .filter(|problem| is_quota_of_other_team(class.settings.team(), problem))
    }

    fn leave_out(&mut self, sent: GuestMessage, refusal: Problem) {
        self.first_refusal.get_or_insert(refusal);
        self.dropped += 1;
        self.dropped_timers.extend(sent.key);
    }

    /// Adds the timers that dropped messages would have replaced to `cancels`. The guest expects that they never fire.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(super) fn cancel_replaced_timers(
        &self,
        snapshot: &TurnSnapshot,
        cancels: &mut Vec<String>,
    ) -> Result<(), Problem> {
        if self.dropped_timers.is_empty() {
            return Ok(());
        }
        let mut replaced: BTreeSet<_> = self.dropped_timers.iter().map(FieldKey::as_str).collect();
        for cancelled in &*cancels {
            replaced.remove(cancelled.as_str());
        }
        for name in replaced {
            if snapshot.has_timer(name)? {
                cancels.push(name.to_owned());
            }
        }
        Ok(())
    }

    /// Why the first message was dropped.
    pub(super) fn first_refusal(&self) -> Option<&Problem> {
        self.first_refusal.as_ref()
    }

    /// The problem for the sender's dead letter. `None` if no message was dropped.
    pub(super) fn into_problem(self) -> Option<Problem> {
        let refusal = self.first_refusal?;
        let detail = format!(
            "the outcome of the call stands, but the host has dropped {} of its messages: {}",
            self.dropped, refusal.detail
        );
        // The code tells a partition without space that the turn was not released, so that it keeps the other messages.
        Some(Problem::new(Code::Denied, detail).hint(refusal.hint))
    }
}

/// Whether a `disk-full` for the commit of a class of `team` can be due to another team. A class without a team has no quota.
pub(crate) fn is_quota_of_other_team(team: Option<Team>, problem: &Problem) -> bool {
    foreign_cause(problem).is_some() || team.is_none()
}
