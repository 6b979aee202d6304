//! Consistency of reads.

/// What a read is guaranteed to see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Consistency {
    /// Everything that was acknowledged before the read. The leader's lease guarantees that there
    /// is no other leader.
    Lease = 0,
    /// The same without relying on clocks: the leader contacts a quorum.
    Linearizable = 1,
    /// An earlier state, from any replica.
    Stale = 2,
}
