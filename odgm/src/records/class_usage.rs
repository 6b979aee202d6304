//! What each class stores in a partition. `apply` keeps these counters, so they are part of the
//! replicated state.
//!
//! `apply` only counts. The leader compares the counters with the limits of the class before it
//! proposes a commit (`partition/admission.rs`). Events and durable turns have fixed bounds of
//! their own and do not count; neither do index rows.

/// What a class stores, or a change of that. Sizes are before compression.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ClassUsage {
    /// The sum of [`super::Head::bytes`] of its objects.
    #[prost(int64, tag = "1")]
    pub(crate) object_bytes: i64,
    /// Its messages, wherever they are: in outboxes, in delivery queues, as timers or as dead
    /// letters.
    #[prost(int64, tag = "2")]
    pub(crate) message_bytes: i64,
    /// Its stored outcomes, except for small ones that expire soon.
    #[prost(int64, tag = "3")]
    pub(crate) outcome_bytes: i64,
    /// Number of its messages and asynchronous calls in outboxes and delivery queues.
    #[prost(int64, tag = "4")]
    pub(crate) backlog: i64,
    /// Number of its outcomes under the keys of clients.
    #[prost(int64, tag = "5")]
    pub(crate) outcomes: i64,
}

impl ClassUsage {
    pub(crate) fn of_objects(object_bytes: i64) -> Self {
        Self {
            object_bytes,
            ..Self::default()
        }
    }

    /// All bytes that count for the storage quota.
    pub(crate) fn bytes(self) -> u64 {
        (self.object_bytes + self.message_bytes + self.outcome_bytes)
            .max(0)
            .unsigned_abs()
    }

    pub(crate) fn is_zero(self) -> bool {
        self == Self::default()
    }

    #[must_use]
    pub(crate) fn plus(self, other: Self) -> Self {
        self.combine(other, i64::saturating_add)
    }

    #[must_use]
    pub(crate) fn negated(self) -> Self {
        Self::default().combine(self, i64::saturating_sub)
    }

    fn combine(self, other: Self, operator: fn(i64, i64) -> i64) -> Self {
        Self {
            object_bytes: operator(self.object_bytes, other.object_bytes),
            message_bytes: operator(self.message_bytes, other.message_bytes),
            outcome_bytes: operator(self.outcome_bytes, other.outcome_bytes),
            backlog: operator(self.backlog, other.backlog),
            outcomes: operator(self.outcomes, other.outcomes),
        }
    }
}
