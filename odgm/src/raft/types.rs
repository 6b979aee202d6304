//! The types that openraft is instantiated with, and those that callers of a group use.

use std::fmt;
use std::sync::Arc;

use openraft::impls::{
    BoxedErrorSource, EmptyNode, Entry, EntryPayload, InlineBatch, Vote, leader_id_std,
};
use openraft::raft::responder::Responder;
use openraft::type_config::alias::{
    CommittedLeaderIdOf, EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf,
};
use openraft::{ChangeMembers, OptionalSend, RaftTypeConfig};
use oprc_types::error::Problem;

use crate::catalog::CatalogReply;
use crate::commit::CommitReply;
use crate::messaging::apply::MessageReply;
use crate::storage::records::{CatalogChange, SharedEntry, SharedOperation, VerifyReplicas};

/// The content of a log entry. Clones share it, because the entry cache, openraft and the state machine hold
/// an entry at the same time.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Command {
    /// Changes no state, and only advances the log.
    Noop,
    /// A change of the catalog; only in group 0.
    Catalog(Arc<CatalogChange>),
    /// A step of the verification of the replicas.
    Verify(Arc<VerifyReplicas>),
    /// A change of the partitions that share the log; never in group 0.
    Shared(Arc<SharedEntry>),
}

impl From<SharedOperation> for Command {
    fn from(operation: SharedOperation) -> Self {
        Self::Shared(Arc::new(SharedEntry {
            operation: Some(operation),
        }))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Noop => f.write_str("an empty entry"),
            Self::Catalog(_) => f.write_str("a catalog change"),
            Self::Verify(_) => f.write_str("a step of a verification"),
            Self::Shared(_) => f.write_str("an entry of a shared log"),
        }
    }
}

/// The result of applying an entry.
#[derive(Debug, Clone)]
pub(crate) enum Reply {
    /// For Raft's own entries, purges, changes of indexes and verifications.
    None,
    /// One for each commit, in order.
    Commits(Vec<CommitReply>),
    Catalog(Result<CatalogReply, Problem>),
    Messages(MessageReply),
}

/// Callback for the outcome of a proposed entry. It is called once when the entry is applied or rejected. If
/// the group stops, it is dropped without a call, and the outcome is unknown.
pub(crate) struct Completion<T>(Box<dyn FnOnce(T) + Send>);

impl<T> Completion<T> {
    pub(crate) fn new(call: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(call))
    }
}

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for Completion<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// Why a proposed entry has no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProposalError {
    /// This replica does not lead. The entry was not appended.
    NotLeader { leader: Option<u64> },
    /// The entry was appended, and then this replica lost the leadership. The next leader may still apply the
    /// entry.
    Discarded { leader: Option<u64> },
    /// This replica leads, but no majority has confirmed it. The entry was not appended.
    NoQuorum,
    /// The group stopped before the entry was appended.
    Stopped,
}

/// Why `Group::confirm_leadership` has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadError {
    NotLeader { leader: Option<u64> },
    NoQuorum,
    Stopped,
}

/// This crate's instance of openraft.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Command;
    type R = Reply;
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, u64>;
    type Vote = Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = ChangeMembers<u64, EmptyNode>;
    type Payload = EntryPayload<Command, Membership>;
    type Entry = Entry<CommittedLeaderIdOf<Self>, Self::Payload>;
    #[allow(
        deprecated,
        reason = "the runtime's own crate would be one more dependency for the same type"
    )]
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = Completion<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

pub(crate) type LogId = LogIdOf<TypeConfig>;
pub(crate) type RaftEntry = EntryOf<TypeConfig>;
pub(crate) type RaftVote = VoteOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
pub(crate) type StoredMembership = StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = SnapshotMetaOf<TypeConfig>;
