//! The stored outcomes of calls, and how much space they use.

use oprc_types::wire::Tag;

use crate::commit::{CommitOutcome, StoredResult};

/// The outcome of a committed call, stored under its class, object and invocation id, for retries of the
/// call.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredOutcomeRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) outcome: CommitOutcome,
    /// The object's version after the commit; none if the object does not exist then.
    #[prost(message, optional, tag = "2")]
    pub(crate) tag: Option<Tag>,
    /// The number of the [`ResultRecord`], if the result is stored apart. `outcome` has what remains when the
    /// result is dropped.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) result_number: Option<u64>,
    /// When it was stored, by the partition's clock.
    #[prost(uint64, tag = "4")]
    pub(crate) stored_ms: u64,
}

/// A result that is stored apart from its outcome, so that it can be dropped first.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ResultRecord {
    /// When it was stored, by the partition's clock.
    #[prost(fixed64, tag = "1")]
    pub(crate) stored_ms: u64,
    #[prost(oneof = "StoredResult", tags = "3, 4, 5, 6, 7")]
    pub(crate) result: Option<StoredResult>,
    /// See [`ExpiryRecord::team`].
    #[prost(fixed64, tag = "8")]
    pub(crate) team: u64,
    /// See [`ExpiryRecord::is_result_excess`].
    #[prost(bool, tag = "9")]
    pub(crate) is_excess: bool,
}

/// Names a stored outcome under the time at which it expires.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ExpiryRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) class: u64,
    #[prost(string, tag = "2")]
    pub(crate) object: String,
    #[prost(string, tag = "3")]
    pub(crate) invocation: String,
    /// The approximate size of the outcome and this record, without a result that is stored apart.
    #[prost(uint64, tag = "4")]
    pub(crate) bytes: u64,
    /// The [`OutcomeSpace`] of the id.
    #[prost(uint32, tag = "5")]
    pub(crate) id_space: u32,
    /// The [`OutcomeSpace`] of the result. 0 if it is not stored apart.
    #[prost(uint32, tag = "6")]
    pub(crate) result_space: u32,
    /// The size of a result that is stored apart.
    #[prost(uint64, tag = "7")]
    pub(crate) result_bytes: u64,
    /// The number of the team that the id and the result also count for; 0 for none.
    #[prost(fixed64, tag = "8")]
    pub(crate) team: u64,
    /// A held turn has stored the id beyond a share. It counts for its class and team, but not for the partition.
    #[prost(bool, tag = "10")]
    pub(crate) is_id_excess: bool,
    /// The same for the result.
    #[prost(bool, tag = "11")]
    pub(crate) is_result_excess: bool,
}

/// The space that all stored outcomes of a partition use, and the clock by which they expire.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RetentionRecord {
    /// The latest time that a leader has proposed, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub(crate) now_ms: u64,
    /// What the outcomes use, without [excess](ExpiryRecord::is_id_excess).
    #[prost(message, required, tag = "5")]
    pub(crate) spaces: OutcomeSpaces,
}

/// The use of each [`OutcomeSpace`], or its bound.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct OutcomeSpaces {
    #[prost(message, required, tag = "1")]
    pub(crate) short_ids: SpaceUsage,
    #[prost(message, required, tag = "2")]
    pub(crate) long_ids: SpaceUsage,
    #[prost(message, required, tag = "3")]
    pub(crate) short_results: SpaceUsage,
    #[prost(message, required, tag = "4")]
    pub(crate) long_results: SpaceUsage,
    #[prost(message, required, tag = "5")]
    pub(crate) nested_results: SpaceUsage,
}

/// How much of a space is used.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct SpaceUsage {
    /// Number of ids. For results, the number of outcomes that had one, including dropped ones.
    #[prost(uint64, tag = "1")]
    pub(crate) count: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
}

/// How much of a space one class uses.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ClassUsageRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) usage: SpaceUsage,
    /// Results up to this number are dropped or have expired.
    #[prost(uint64, tag = "2")]
    pub(crate) dropped_through: u64,
    /// No result can be dropped before this time of the partition's clock.
    #[prost(uint64, tag = "3")]
    pub(crate) kept_until_ms: u64,
}

/// Parts of stored outcomes that are bounded together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OutcomeSpace {
    /// Ids for retries within seconds or minutes: by a gateway, or by a turn that runs again.
    ShortIds = 1,
    /// Ids for retries within hours or days: under clients' keys.
    LongIds = 2,
    /// Results of the calls in [`Self::ShortIds`].
    ShortResults = 3,
    /// Results of the calls in [`Self::LongIds`].
    LongResults = 4,
    /// Results of nested calls, whatever the retention of their ids.
    NestedResults = 5,
}

/// What one class uses of a space. With the number of a team as `class`, what its classes use together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClassShare {
    pub(crate) class: u64,
    pub(crate) space: OutcomeSpace,
}

impl ClassShare {
    /// The share of a team in the same space. `None` if `team` is 0.
    pub(crate) fn of_team(self, team: u64) -> Option<Self> {
        (team != 0).then_some(Self {
            class: team,
            ..self
        })
    }

    /// This share, and that of the team unless `team` is 0.
    pub(crate) fn with_team(self, team: u64) -> impl Iterator<Item = Self> {
        [self].into_iter().chain(self.of_team(team))
    }
}

impl OutcomeSpace {
    const ALL: [Self; 5] = [
        Self::ShortIds,
        Self::LongIds,
        Self::ShortResults,
        Self::LongResults,
        Self::NestedResults,
    ];

    /// Longest retention of an id in [`Self::ShortIds`]. It is part of the log's meaning, so it never changes.
    const SHORT_MS_MAX: u64 = 30 * 60_000;

    /// The space of an id that is stored for this long.
    pub(crate) fn of_id(retention_ms: u64) -> Self {
        if retention_ms <= Self::SHORT_MS_MAX {
            Self::ShortIds
        } else {
            Self::LongIds
        }
    }

    /// The space of a result that is stored apart from its outcome.
    pub(crate) fn of_result(outcome: &CommitOutcome) -> Self {
        match Self::of_id(outcome.retention_ms) {
            _ if outcome.is_nested => Self::NestedResults,
            Self::ShortIds => Self::ShortResults,
            _ => Self::LongResults,
        }
    }

    fn parse(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|space| *space as u32 == number)
    }
}

impl ExpiryRecord {
    /// Where the id is counted. `None` if the record is damaged.
    pub(crate) fn id_share(&self) -> Option<ClassShare> {
        OutcomeSpace::parse(self.id_space).map(|space| ClassShare {
            class: self.class,
            space,
        })
    }

    /// Where the result is counted. `None` if it is not stored apart.
    pub(crate) fn result_share(&self) -> Option<ClassShare> {
        OutcomeSpace::parse(self.result_space).map(|space| ClassShare {
            class: self.class,
            space,
        })
    }
}

impl OutcomeSpaces {
    pub(crate) fn of(&self, space: OutcomeSpace) -> &SpaceUsage {
        match space {
            OutcomeSpace::ShortIds => &self.short_ids,
            OutcomeSpace::LongIds => &self.long_ids,
            OutcomeSpace::ShortResults => &self.short_results,
            OutcomeSpace::LongResults => &self.long_results,
            OutcomeSpace::NestedResults => &self.nested_results,
        }
    }

    pub(crate) fn of_mut(&mut self, space: OutcomeSpace) -> &mut SpaceUsage {
        match space {
            OutcomeSpace::ShortIds => &mut self.short_ids,
            OutcomeSpace::LongIds => &mut self.long_ids,
            OutcomeSpace::ShortResults => &mut self.short_results,
            OutcomeSpace::LongResults => &mut self.long_results,
            OutcomeSpace::NestedResults => &mut self.nested_results,
        }
    }
}

impl SpaceUsage {
    #[must_use]
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            bytes: self.bytes + other.bytes,
        }
    }

    #[must_use]
    pub(crate) fn minus(self, other: Self) -> Self {
        debug_assert!(
            self.count >= other.count && self.bytes >= other.bytes,
            "{self:?} without {other:?}"
        );
        Self {
            count: self.count.saturating_sub(other.count),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

const _: () = {
    use oprc_types::limits::{
        DEADLINE_MS_MAX, NESTED_CALL_RETENTION_MS, RETENTION_PAST_DEADLINE_MS,
    };
    assert!(NESTED_CALL_RETENTION_MS <= OutcomeSpace::SHORT_MS_MAX);
    assert!(DEADLINE_MS_MAX + RETENTION_PAST_DEADLINE_MS <= OutcomeSpace::SHORT_MS_MAX);
};
