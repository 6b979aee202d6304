//! The types that openraft is instantiated with, and those that callers of a group use.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use openraft::impls::{
    BoxedErrorSource, EmptyNode, Entry, EntryPayload, InlineBatch, Vote, leader_id_std,
};
use openraft::raft::responder::Responder;
use openraft::type_config::alias::{
    CommittedLeaderIdOf, EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf,
};
use openraft::{ChangeMembers, OptionalSend, RaftTypeConfig};
use oprc_types::version::ClusterVersion;
use parking_lot::Mutex;
use prost::Message as _;

use crate::catalog::records::CatalogEntry;
use crate::error::OdgmError;
use crate::records::{CommitReply, MessageReply, SharedEntry, SharedOperation, VerifyReplicas};

/// The content of a log entry. Clones share it, because the entry cache, openraft and the state
/// machine hold an entry at the same time.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Command {
    /// Changes no state, and only advances the log.
    Noop,
    /// A change of the catalog; only in group 0.
    Catalog(Arc<CatalogEntry>),
    /// A step of the verification of the replicas.
    Verify(Arc<VerifyReplicas>),
    /// A change of the partitions that share the log; never in group 0.
    Shared(Arc<SharedCommand>),
    /// Stands for a committed entry that is still in the log, until [`read_deferred`] replaces it.
    /// It is never stored or sent.
    Deferred(DeferredEntries),
}

/// Reads entries of a log on demand, in order. Each [`Command::Deferred`] that stands for one of
/// these entries has a clone, and the clones share their position.
#[derive(Clone)]
pub(crate) struct DeferredEntries(Arc<Mutex<dyn Iterator<Item = io::Result<RaftEntry>> + Send>>);

impl DeferredEntries {
    pub(super) fn new(
        entries: impl Iterator<Item = io::Result<RaftEntry>> + Send + 'static,
    ) -> Self {
        Self(Arc::new(Mutex::new(entries)))
    }
}

impl fmt::Debug for DeferredEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DeferredEntries")
    }
}

impl PartialEq for DeferredEntries {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Returns the entry that a [`Command::Deferred`] stands for, and any other entry unchanged.
/// Deferred entries must be read once each, in the order of the log.
///
/// # Errors
/// The log cannot be read, or lacks the entry.
pub(super) fn read_deferred(entry: RaftEntry) -> io::Result<RaftEntry> {
    let EntryPayload::Normal(Command::Deferred(entries)) = &entry.payload else {
        return Ok(entry);
    };
    let read = entries.0.lock().next().transpose()?;
    read.filter(|read| read.log_id == entry.log_id)
        .ok_or_else(|| io::Error::other(format!("the log lacks entry {}", entry.log_id)))
}

/// Size of the header of a stored entry (see `log_codec.rs`).
pub(super) const HEADER_BYTES: usize = 10;

/// A [`SharedEntry`] that is encoded once: the logs of all replicas and the requests between them
/// have the same bytes.
#[derive(Debug)]
pub(crate) struct SharedCommand(Mutex<Forms>);

/// The forms that a [`SharedCommand`] has. One that this host proposes passes them in this order.
#[derive(Debug)]
enum Forms {
    /// It has no stored form yet, because the header of that has the term.
    Proposed(Arc<SharedEntry>, ClusterVersion),
    /// The leader keeps what it has built, to apply it without decoding.
    Appended(Arc<SharedEntry>, Bytes),
    /// It is applied, or came from the leader or from the disk.
    Stored(Bytes),
}

impl SharedCommand {
    /// The command with this stored form, which includes the header.
    pub(super) fn from_stored(bytes: Bytes) -> Self {
        Self(Mutex::new(Forms::Stored(bytes)))
    }

    /// Gives a command that this host has proposed the version whose rules apply it. That happens
    /// when it is appended, so that the versions in a log never decrease.
    pub(super) fn stamp(&self, active: ClusterVersion) {
        if let Forms::Proposed(_, version) = &mut *self.0.lock() {
            *version = active;
        }
    }

    /// The stored form. `encode` makes it if there is none yet.
    pub(super) fn stored(
        &self,
        encode: impl FnOnce(&SharedEntry, ClusterVersion) -> Bytes,
    ) -> Bytes {
        let mut forms = self.0.lock();
        match &*forms {
            Forms::Appended(_, bytes) | Forms::Stored(bytes) => bytes.clone(),
            Forms::Proposed(entry, version) => {
                let bytes = encode(entry, *version);
                *forms = Forms::Appended(entry.clone(), bytes.clone());
                bytes
            }
        }
    }

    /// Whether the stored form exists, and has at most this many bytes.
    pub(super) fn fits_into(&self, bytes_max: usize) -> bool {
        match &*self.0.lock() {
            Forms::Appended(_, bytes) | Forms::Stored(bytes) => bytes.len() <= bytes_max,
            Forms::Proposed(..) => false,
        }
    }

    /// The content. Afterwards an appended command keeps only its stored form, which is several
    /// times smaller. Decoded field values share the buffer of that form.
    ///
    /// # Errors
    /// [`OdgmError::Corrupt`] if it is damaged, or this build does not know the operation.
    pub(super) fn decoded(&self) -> Result<Arc<SharedEntry>, OdgmError> {
        let mut forms = self.0.lock();
        let body = match &*forms {
            Forms::Proposed(entry, _) => return Ok(entry.clone()),
            Forms::Appended(entry, bytes) => {
                let entry = entry.clone();
                *forms = Forms::Stored(bytes.clone());
                return Ok(entry);
            }
            Forms::Stored(bytes) => bytes.slice(HEADER_BYTES..),
        };
        drop(forms);

        let detail = match SharedEntry::decode(body) {
            Ok(entry) if entry.is_known() => return Ok(Arc::new(entry)),
            Ok(_) => "its operation is unknown to this build".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(OdgmError::corrupt("a log entry", detail))
    }
}

impl PartialEq for SharedCommand {
    fn eq(&self, other: &Self) -> bool {
        self.decoded().ok() == other.decoded().ok()
    }
}

impl From<SharedOperation> for Command {
    fn from(operation: SharedOperation) -> Self {
        let operation = Some(operation);
        let proposed = Forms::Proposed(Arc::new(SharedEntry { operation }), ClusterVersion::OLDEST);
        Self::Shared(Arc::new(SharedCommand(Mutex::new(proposed))))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command")
    }
}

/// The result of applying an entry.
#[derive(Debug, Clone)]
pub(crate) enum Reply {
    /// For Raft's own entries, purges, verifications, and changes of indexes and of the catalog.
    None,
    Commits(Replies),
    /// A change of the catalog was decided for another position in the log, and has had no effect.
    Displaced,
}

/// One reply for each commit and each message command of an entry, partition after partition.
#[derive(Debug, Clone, Default)]
pub(crate) struct Replies {
    pub(crate) commits: Vec<CommitReply>,
    pub(crate) commands: Vec<MessageReply>,
}

/// Callback for the outcome of a proposed entry. It is called once when the entry is applied or
/// rejected. If the group stops, it is dropped without a call, and the outcome is unknown.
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

/// Why a proposed entry has no reply, or why the leadership was not confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProposalError {
    /// This replica does not lead. The entry was not appended.
    NotLeader { leader: Option<u64> },
    /// The entry was appended, and then this replica lost the leadership. The next leader may still
    /// apply the entry.
    Discarded { leader: Option<u64> },
    /// This replica leads, but no majority has confirmed it. The entry was not appended.
    NoQuorum,
    /// The group stopped before the entry was appended.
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
