//! What a host reports with the result or the failure of a live method. [`crate::dependencies`] has
//! the rules.

/// What one run has read, including its nested calls, and its `authorize` if that was asked.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadSet {
    /// A commit that touches none of these cannot change the outcome.
    #[prost(message, repeated, tag = "1")]
    pub dependencies: Vec<Dependency>,
    /// The incarnation of the run's own object; 0 if there is none.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The version of that object.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The run has read the time of day, so its outcome can change without a commit.
    #[prost(bool, tag = "4")]
    pub has_clock: bool,
    /// The time from a read until its field expires, in milliseconds; the shortest one of the run.
    /// No commit marks that moment. `Feature::ExpiringReads`.
    #[prost(uint64, optional, tag = "5")]
    pub expires_in_ms: Option<u64>,
    /// The reads within the session of the caller. `Feature::ReadSessions`.
    #[prost(message, repeated, tag = "6")]
    pub session_reads: Vec<SessionRead>,
}

/// Some of the commits in one class.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct Dependency {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Which commits.
    #[prost(enumeration = "DependencyKind", tag = "2")]
    pub kind: i32,
    /// The object or the field that the kind refers to.
    #[prost(string, tag = "3")]
    pub subject: String,
    /// The normalised value, or the lower bound of a range.
    #[prost(string, tag = "4")]
    pub term: String,
    /// The upper bound of a range. Empty if it has none.
    #[prost(string, tag = "5")]
    pub end: String,
}

/// The commits that a [`Dependency`] stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum DependencyKind {
    /// All that any other kind stands for.
    Class = 0,
    /// Those that change the object with this id.
    Object = 1,
    /// Those that change the connections of that object.
    Connections = 2,
    /// Those of any object that then has a value in the field with this path, or in its list.
    Value = 3,
    /// Those that write or delete the field with this key in an existing object. For the empty key,
    /// those that can do so to any field without naming it.
    LostValue = 4,
    /// Those that create or delete the object with this id, or change one of its fields with a key
    /// from `term` to before `end`.
    Fields = 5,
    /// Those of any object that then has a value from `term` to `end` in the field with this path.
    /// The bounds are written like the value of a field.
    Values = 6,
    /// Those of any object that a search for `term` in the field with this path then finds. `end`
    /// has the search as it was typed, for an index with rules. `Feature::WordSearch`.
    Words = 7,
    /// Those of any object that has a value in the field with this path, or in its list, before or
    /// after the commit. `term` is the hash of the value, in hexadecimal: see
    /// [`crate::wire::LostValues`]. `Feature::QueryOperators`.
    HeldValue = 8,
}

/// A read that a leader remembers for its session. `Feature::ReadSessions`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SessionRead {
    /// A partition of the group that has answered.
    #[prost(message, required, tag = "1")]
    pub partition: crate::id::PartitionId,
    /// See [`crate::wire::ReadSession::read`]. 0 if the read has had no answer.
    #[prost(fixed64, tag = "2")]
    pub read: u64,
}
