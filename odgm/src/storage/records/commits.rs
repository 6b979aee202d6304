//! Commits in a partition's log.

use bytes::Bytes;
use oprc_types::id::ObjectId;
use oprc_types::wire::{Emitted, FieldWrite, Tag};
use prost::Message as _;

use crate::commit::{Change, Commit, CommitOutcome};
use crate::error::OdgmError;
use crate::state_machine::holds::HoldChange;
use crate::state_machine::messaging::{
    MessageEffects, OutgoingMessage, ReleasedCall, SettleMessage,
};

/// A larger commit needs space on the disk, although it adds no values: it may have a large result.
const DELETION_BYTES_MAX: usize = 64 * 1024;
/// The end of a held turn needs space on the disk if it adds more values, messages and events than this.
const HOLD_END_BYTES_MAX: usize = 4 * 1024;

/// The commits of one Raft entry. Each of them is accepted or rejected on its own.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommitBatch {
    #[prost(message, repeated, tag = "1")]
    pub(crate) commits: Vec<CommitRecord>,
    /// The proposing leader's clock, in milliseconds since the Unix epoch. Replicas take the time from the
    /// log alone.
    #[prost(uint64, tag = "2")]
    pub(crate) now_ms: u64,
    /// The newest log version that every host read when the entry was proposed. It decides how the entry is
    /// applied where builds differ.
    #[prost(uint32, tag = "3")]
    pub(crate) log_version: u32,
}

/// One [`Commit`] in the log.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CommitRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) class: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) revision: u64,
    #[prost(string, tag = "4")]
    pub(crate) object: String,
    #[prost(message, required, tag = "5")]
    pub(crate) base: Tag,
    #[prost(enumeration = "Change", tag = "6")]
    pub(crate) change: i32,
    #[prost(message, repeated, tag = "7")]
    pub(crate) writes: Vec<FieldWrite>,
    #[prost(string, tag = "8")]
    pub(crate) invocation: String,
    #[prost(message, optional, tag = "9")]
    pub(crate) outcome: Option<CommitOutcome>,
    /// Messages to send. This field and the next two are the commit's [`crate::MessageEffects`].
    #[prost(message, repeated, tag = "12")]
    pub(crate) sends: Vec<OutgoingMessage>,
    /// Names of timers to cancel.
    #[prost(string, repeated, tag = "13")]
    pub(crate) cancels: Vec<String>,
    /// The message that the turn has processed.
    #[prost(message, optional, tag = "14")]
    pub(crate) settle: Option<SettleMessage>,
    #[prost(message, repeated, tag = "16")]
    pub(crate) emitted: Vec<Emitted>,
    /// The turn neither read nor changed the object, so `base` is not compared with the object's version.
    #[prost(bool, tag = "17")]
    pub(crate) ignores_version: bool,
    /// Entries with such a commit are of another kind, so that older builds stop instead of skipping it.
    #[prost(oneof = "HoldChange", tags = "20, 21, 22, 23")]
    pub(crate) hold: Option<HoldChange>,
    /// See [`Commit::linked`]. Entries with such a commit are of another kind, too.
    #[prost(message, repeated, tag = "24")]
    pub(crate) linked: Vec<CommitRecord>,
    /// See [`MessageEffects::released`]. From log version 8 on.
    #[prost(message, optional, boxed, tag = "25")]
    pub(crate) released: Option<Box<ReleasedCall>>,
    /// The number of the team that `outcome` and a new hold count for; 0 for none. From log version 8 on.
    #[prost(fixed64, tag = "26")]
    pub(crate) team: u64,
}

impl CommitBatch {
    /// Whether a commit changes a hold. Builds that do not know holds must not read such a batch.
    pub(crate) fn has_holds(&self) -> bool {
        self.commits.iter().any(|commit| commit.hold.is_some())
    }

    /// Whether a commit has linked ones. Builds that do not know them must not read such a batch.
    pub(crate) fn has_linked_commits(&self) -> bool {
        self.commits.iter().any(|commit| !commit.linked.is_empty())
    }
}

impl CommitRecord {
    /// Positions in the entry that the commit takes; see [`crate::commit::ENTRY_COMMITS_MAX`].
    pub(crate) fn positions(&self) -> usize {
        1 + self.linked.len()
    }

    /// Whether the commit needs space on the disk. Deletions do not, and neither does the end of a held turn that adds
    /// little or releases the turn. Otherwise objects would remain held on a full disk.
    pub(crate) fn needs_space(&self) -> bool {
        let has_values = self.writes.iter().any(|write| write.value.is_some());
        // The triggers of an object may send messages when it is deleted.
        let deletes_object = self.change == Change::Delete as i32 && self.base != Tag::default();
        let has_messages = !self.sends.is_empty() && !deletes_object;
        let adds_data = has_values || has_messages || !self.emitted.is_empty();
        match &self.hold {
            Some(HoldChange::End(_)) => {
                !self.releases_turn() && self.added_bytes() > HOLD_END_BYTES_MAX
            }
            Some(HoldChange::Begin(_)) => true,
            _ => {
                adds_data
                    || self.bytes() > DELETION_BYTES_MAX
                    || self.linked.iter().any(Self::needs_space)
            }
        }
    }

    /// Whether the host gives up a held turn. The commit then has none of the turn's own changes.
    fn releases_turn(&self) -> bool {
        let settle = self.settle.as_ref();
        self.released.is_some() || settle.is_some_and(|settle| settle.effects.is_some())
    }

    /// The size of the fields that the commit sets, and of its messages and events.
    fn added_bytes(&self) -> usize {
        let values = self.writes.iter().filter(|write| write.value.is_some());
        values.map(write_bytes).sum::<usize>()
            + self.emitted.iter().map(event_bytes).sum::<usize>()
            + self.sends.iter().map(OutgoingMessage::bytes).sum::<usize>()
    }

    /// Removes what only hosts with log version 8 store of a released turn.
    pub(crate) fn omit_released_turn(&mut self) {
        self.released = None;
        if let Some(settle) = &mut self.settle {
            settle.effects = None;
        }
    }

    /// Sets the team of this commit and the linked ones, if they use a share. `team_of` maps the number of a class to that
    /// of its team, or to 0.
    pub(crate) fn set_teams(&mut self, team_of: &impl Fn(u64) -> u64) {
        if self.outcome.is_some() || matches!(self.hold, Some(HoldChange::Begin(_))) {
            self.team = team_of(self.class);
        }
        for linked in &mut self.linked {
            linked.set_teams(team_of);
        }
    }

    /// The linked commits, and then this one.
    pub(crate) fn with_linked(&self) -> impl Iterator<Item = &Self> {
        self.linked.iter().chain([self])
    }

    /// The messages and timers of this commit and the linked ones.
    pub(crate) fn sent_messages(&self) -> impl Iterator<Item = &OutgoingMessage> {
        self.with_linked().flat_map(|commit| &commit.sends)
    }

    /// The commits, among this and the linked ones, that may cancel or send all timers of their objects.
    pub(crate) fn ending_timers(&self) -> impl Iterator<Item = &Self> {
        self.with_linked().filter(|commit| {
            commit.change == Change::Delete as i32
                || matches!(commit.hold, Some(HoldChange::End(_)))
        })
    }

    /// The approximate size in the log.
    pub(crate) fn bytes(&self) -> usize {
        let outcome = self.outcome.as_ref().map_or(0, prost::Message::encoded_len);
        let effects = self
            .settle
            .as_ref()
            .and_then(|settle| settle.effects.as_ref());
        self.writes.iter().map(write_bytes).sum::<usize>()
            + self.emitted.iter().map(event_bytes).sum::<usize>()
            + self.sends.iter().map(OutgoingMessage::bytes).sum::<usize>()
            + self.hold.as_ref().map_or(0, HoldChange::bytes)
            + self.linked.iter().map(Self::bytes).sum::<usize>()
            + self
                .released
                .as_deref()
                .map_or(0, prost::Message::encoded_len)
            + effects.map_or(0, prost::Message::encoded_len)
            + self.object.len()
            + self.invocation.len()
            + outcome
            + 32
    }
}

fn write_bytes(write: &FieldWrite) -> usize {
    write.key.len() + write.value.as_ref().map_or(0, Bytes::len) + 8
}

fn event_bytes(event: &Emitted) -> usize {
    event.topic.len() + event.payload.len() + 8
}

impl From<Commit> for CommitRecord {
    fn from(commit: Commit) -> Self {
        Self {
            term: commit.term,
            class: commit.class,
            revision: commit.revision,
            object: commit.object.as_str().to_owned(),
            base: commit.base,
            change: commit.change as i32,
            writes: commit.writes,
            invocation: commit.invocation,
            outcome: commit.outcome,
            ignores_version: false,
            emitted: commit.emitted,
            sends: commit.messages.sends,
            cancels: commit.messages.cancels,
            settle: commit.messages.settle.map(SettleMessage::shortened),
            hold: commit.hold,
            linked: commit.linked.into_iter().map(Self::from).collect(),
            released: commit.messages.released,
            team: 0,
        }
    }
}

impl Commit {
    /// The stored form of a commit that is to take effect later; see [`Self::from_bytes`].
    pub fn into_bytes(self) -> Bytes {
        CommitRecord::from(self).encode_to_vec().into()
    }

    /// Reads the form of [`Self::into_bytes`].
    ///
    /// # Errors
    /// [`OdgmError::Corrupt`] if this build cannot read it.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, OdgmError> {
        let corrupt = |error: String| OdgmError::corrupt("a stored commit", error);
        let record =
            CommitRecord::decode(bytes.clone()).map_err(|error| corrupt(error.to_string()))?;
        let change = Change::try_from(record.change).map_err(|error| corrupt(error.to_string()))?;
        Ok(Self {
            term: record.term,
            class: record.class,
            revision: record.revision,
            object: ObjectId::parse(&record.object).map_err(|error| corrupt(error.to_string()))?,
            base: record.base,
            change,
            writes: record.writes,
            invocation: record.invocation,
            outcome: record.outcome,
            emitted: record.emitted,
            messages: MessageEffects {
                sends: record.sends,
                cancels: record.cancels,
                settle: record.settle,
                released: record.released,
            },
            hold: record.hold,
            linked: Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_end_with_their_object_and_with_a_hold() {
        let delete = CommitRecord {
            change: Change::Delete as i32,
            ..CommitRecord::default()
        };
        let end = CommitRecord {
            hold: Some(HoldChange::End(1)),
            ..CommitRecord::default()
        };
        let linked = vec![CommitRecord::default(), delete, end];
        let commit = CommitRecord {
            linked: linked.clone(),
            ..CommitRecord::default()
        };
        assert_eq!(
            commit.ending_timers().collect::<Vec<_>>(),
            [&linked[1], &linked[2]]
        );
    }

    #[test]
    fn only_deletions_need_no_space() {
        let write = |value: Option<Bytes>| CommitRecord {
            writes: vec![FieldWrite {
                key: "k".into(),
                value,
            }],
            ..CommitRecord::default()
        };
        assert!(!write(None).needs_space() && write(Some(Bytes::new())).needs_space());
        let linked = CommitRecord {
            linked: vec![write(Some(Bytes::new()))],
            ..CommitRecord::default()
        };
        assert!(linked.needs_space());
        let named = |bytes: usize| CommitRecord {
            invocation: "x".repeat(bytes),
            ..CommitRecord::default()
        };
        let sending = |base| CommitRecord {
            change: Change::Delete as i32,
            base,
            sends: vec![OutgoingMessage::default()],
            ..CommitRecord::default()
        };
        assert!(
            !sending(Tag {
                incarnation: 1,
                version: 1
            })
            .needs_space()
        );
        assert!(
            sending(Tag::default()).needs_space(),
            "the object does not exist"
        );
        let overhead = named(0).bytes();
        assert!(!named(DELETION_BYTES_MAX - overhead).needs_space());
        assert!(named(DELETION_BYTES_MAX - overhead + 1).needs_space());
        let end = CommitRecord {
            hold: Some(HoldChange::End(1)),
            ..write(Some(Bytes::new()))
        };
        assert!(!end.needs_space());
    }

    /// Ends of a hold that add this many bytes: as a value, as a message and as an event.
    fn ends_adding(bytes: usize) -> [CommitRecord; 3] {
        let filler = |overhead: usize| Bytes::from(vec![0; bytes - overhead]);
        let mut ends = [(); 3].map(|()| CommitRecord {
            hold: Some(HoldChange::End(1)),
            // A deletion adds nothing.
            writes: vec![FieldWrite::default()],
            ..CommitRecord::default()
        });
        ends[0].writes.push(FieldWrite {
            key: "k".into(),
            value: Some(filler(9)),
        });
        let mut sent = OutgoingMessage::default();
        sent.message.payload = filler(sent.bytes());
        ends[1].sends.push(sent);
        ends[2].emitted.push(Emitted {
            payload: filler(8),
            ..Emitted::default()
        });
        ends
    }

    #[test]
    fn large_end_of_a_hold_needs_space() {
        let needs_space = |bytes| ends_adding(bytes).map(|end| end.needs_space());
        assert_eq!(needs_space(HOLD_END_BYTES_MAX), [false; 3]);
        assert_eq!(needs_space(HOLD_END_BYTES_MAX + 1), [true; 3]);
    }

    #[test]
    fn release_of_a_held_turn_needs_no_space_for_its_triggers() {
        let [_, sending, _] = ends_adding(HOLD_END_BYTES_MAX + 1);
        let of_call = CommitRecord {
            released: Some(Box::default()),
            ..sending.clone()
        };
        assert!(!of_call.needs_space());
        let of_message = |effects| CommitRecord {
            settle: Some(SettleMessage {
                effects,
                ..SettleMessage::default()
            }),
            ..sending.clone()
        };
        assert!(!of_message(Some(ReleasedCall::default().effects)).needs_space());
        assert!(of_message(None).needs_space());
    }
}
