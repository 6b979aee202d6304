//! The verification of a group's replicas.

use oprc_types::wire::Verification;

/// Begins or ends a verification.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct VerifyReplicas {
    /// The result of the verification that ends. If it is absent, each replica computes the
    /// checksum of its state after this entry.
    #[prost(message, optional, tag = "1")]
    pub(crate) result: Option<Verification>,
    /// If the verification begins: see [`Verification::trusted`].
    #[prost(uint64, optional, tag = "2")]
    pub(crate) trusted: Option<u64>,
}

/// The last verification, as the group's state contains it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct VerificationRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) result: Verification,
    /// The index of the entry that ended it. If the group has applied nothing since, its state is
    /// the same.
    #[prost(uint64, tag = "2")]
    pub(crate) ended_at: u64,
    /// The index of the last verification that found all replicas equal; 0 if there was none.
    #[prost(uint64, tag = "3")]
    pub(crate) equal_at: u64,
}
