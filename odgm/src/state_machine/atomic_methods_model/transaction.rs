//! What hosts keep in memory of transactions: runs of atomic methods, and the branches that they
//! have locked.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::wire::Tag;

/// A transaction. Each run of a call is another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct TransactionId {
    /// The number of the client's call. A lower one is older.
    pub(super) call: u8,
    pub(super) run: u8,
}

/// One of the two hosts that can lead a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Host {
    pub(super) partition: usize,
    pub(super) number: usize,
}

/// Identifies a branch on a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct BranchKey {
    pub(super) host: Host,
    pub(super) transaction: TransactionId,
}

/// An account as its leader found it, and its change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct LockedAccount {
    pub(super) account: usize,
    pub(super) term: u64,
    pub(super) tag: Tag,
    pub(super) balance: i32,
    pub(super) change: i32,
}

/// The accounts that a transaction has locked on a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Branch {
    pub(super) accounts: Vec<LockedAccount>,
    pub(super) is_prepared: bool,
    /// The run is lost, but its request to prepare the branch may still arrive.
    pub(super) has_late_request: bool,
}

/// A run of an atomic method.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Run {
    pub(super) host: Host,
    pub(super) payer: LockedAccount,
    /// Number of calls so far.
    pub(super) calls: usize,
    /// The host that keeps the branch of each partition.
    pub(super) branches: BTreeMap<usize, Host>,
    pub(super) phase: Phase,
    pub(super) has_failed: bool,
    /// Whether the method would have succeeded alone when its last call had ended.
    pub(super) succeeds_alone: bool,
    /// The partitions whose branches are prepared.
    pub(super) prepared: BTreeSet<usize>,
    pub(super) loss: Loss,
}

/// How far a run is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    Calling,
    Preparing,
    /// The method's commit is proposed, and not decided.
    Proposed,
}

/// What a proposed commit has lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Loss {
    Nothing,
    Client,
    /// The host that has proposed it, which no longer lists the transaction.
    Host,
}

impl Run {
    pub(super) fn new(host: Host, payer: LockedAccount) -> Self {
        Self {
            host,
            payer,
            calls: 0,
            branches: BTreeMap::new(),
            phase: Phase::Calling,
            has_failed: false,
            succeeds_alone: false,
            prepared: BTreeSet::new(),
            loss: Loss::Nothing,
        }
    }

    /// The partitions of the run's branches, without the one that coordinates the transaction.
    pub(super) fn other_partitions(&self) -> impl Iterator<Item = usize> {
        self.branches
            .keys()
            .copied()
            .filter(move |partition| *partition != self.host.partition)
    }

    /// Those whose branches are not prepared.
    pub(super) fn unprepared(&self) -> impl Iterator<Item = usize> {
        self.other_partitions()
            .filter(move |partition| !self.prepared.contains(partition))
    }
}
