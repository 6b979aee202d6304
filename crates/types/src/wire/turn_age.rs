//! The order in which turns and transactions win their conflicts.

/// When a turn began. An earlier one is older.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct TurnAge {
    /// By the clock of its host, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub begun_ms: u64,
    /// Distinguishes turns that began at the same time.
    #[prost(fixed64, tag = "2")]
    pub number: u64,
}
