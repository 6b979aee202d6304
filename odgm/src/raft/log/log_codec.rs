//! Converts openraft's values to and from stored records.
//!
//! A log entry is stored as `cluster version u8, kind u8, term u64, body`. Its index is in the key.
//!
//! The version selects the rules by which a partition applies the entry. The other kinds have no
//! rules that could change, and carry the oldest one.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::impls::leader_id_std;
use openraft::vote::RaftLeaderId as _;
use oprc_types::version::ClusterVersion;
use prost::Message;

use crate::catalog::records::CatalogEntry;
use crate::error::OdgmError;
use crate::raft::types::{
    Command, HEADER_BYTES, LogId, Membership, RaftEntry, RaftVote, SharedCommand, StoredMembership,
};
use crate::records::{
    AppliedRecord, LogIdRecord, MembershipRecord, VerifyReplicas, VoteRecord, VoterSet,
};
use crate::storage::StoredEntry;

/// Capacity for an entry with a few commits.
const INITIAL_CAPACITY: usize = 1024;

const KIND_BLANK: u8 = 0;
const KIND_MEMBERSHIP: u8 = 1;
const KIND_NOOP: u8 = 2;
const KIND_CATALOG: u8 = 3;
const KIND_VERIFY: u8 = 4;
const KIND_SHARED: u8 = 5;

pub(crate) fn log_id(record: LogIdRecord) -> LogId {
    let leader = leader_id_std::LeaderId::new(record.term, 0).to_committed();
    LogId::new(leader, record.index)
}

pub(crate) fn log_id_record(id: &LogId) -> LogIdRecord {
    LogIdRecord {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub(crate) fn vote(record: VoteRecord) -> RaftVote {
    RaftVote {
        leader_id: leader_id_std::LeaderId::new(record.term, record.node),
        committed: record.committed,
    }
}

pub(crate) fn vote_record(vote: &RaftVote) -> VoteRecord {
    VoteRecord {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

fn membership(record: &MembershipRecord) -> Membership {
    let voters = record
        .voters
        .iter()
        .map(|set| set.nodes.iter().copied().collect::<BTreeSet<_>>())
        .collect();
    Membership::new_with_defaults(voters, record.nodes.iter().copied())
}

fn membership_record(membership: &Membership) -> MembershipRecord {
    let sets = membership.get_joint_config().iter();
    MembershipRecord {
        voters: sets
            .map(|set| VoterSet {
                nodes: set.iter().copied().collect(),
            })
            .collect(),
        nodes: membership.nodes().map(|(node, _)| *node).collect(),
    }
}

/// The last applied entry and the membership of a record.
pub(crate) fn applied(record: &AppliedRecord) -> (Option<LogId>, StoredMembership) {
    let members = record
        .membership
        .as_ref()
        .map(membership)
        .unwrap_or_default();
    let membership = StoredMembership::new(record.membership_log_id.map(log_id), members);
    (record.last_applied.map(log_id), membership)
}

/// A record of the last applied entry and the membership.
pub(crate) fn applied_record(last: Option<&LogId>, membership: &StoredMembership) -> AppliedRecord {
    AppliedRecord {
        last_applied: last.map(log_id_record),
        membership_log_id: membership.log_id().as_ref().map(log_id_record),
        membership: membership
            .log_id()
            .is_some()
            .then(|| membership_record(membership.membership())),
        from_snapshot: false,
    }
}

/// The stored form of an entry. For a [`SharedCommand`], all calls return the same buffer.
pub(crate) fn encode_entry(entry: &RaftEntry) -> StoredEntry {
    let LogIdRecord { term, index } = log_id_record(&entry.log_id);
    let start = |kind| (ClusterVersion::OLDEST, kind, term);
    let bytes = match &entry.payload {
        EntryPayload::Blank => encode(start(KIND_BLANK), &()),
        EntryPayload::Membership(new) => encode(start(KIND_MEMBERSHIP), &membership_record(new)),
        EntryPayload::Normal(Command::Noop) => encode(start(KIND_NOOP), &()),
        EntryPayload::Normal(Command::Catalog(change)) => encode(start(KIND_CATALOG), &**change),
        EntryPayload::Normal(Command::Verify(step)) => encode(start(KIND_VERIFY), &**step),
        EntryPayload::Normal(Command::Shared(shared)) => {
            shared.stored(|body, version| encode((version, KIND_SHARED, term), body))
        }
        EntryPayload::Normal(Command::Deferred(_)) => {
            unreachable!("only the state machine gets deferred entries")
        }
    };
    // A command is proposed again only if it was not appended, so it never gets a second term.
    debug_assert_eq!(bytes[2..HEADER_BYTES], term.to_be_bytes());
    StoredEntry { index, bytes }
}

fn encode((version, kind, term): (ClusterVersion, u8, u64), body: &impl Message) -> Bytes {
    // To grow the buffer is cheaper than to measure the body.
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.extend([version.0 as u8, kind]);
    bytes.extend(term.to_be_bytes());
    body.encode_raw(&mut bytes);
    bytes.into_boxed_slice().into()
}

/// The cluster version, the kind and the log id of a stored entry.
fn header(index: u64, bytes: &[u8]) -> Result<(u8, u8, LogId), OdgmError> {
    let truncated = || OdgmError::corrupt(format!("log entry {index}"), "it is truncated");
    let [format, kind, term @ ..] = *bytes.first_chunk::<HEADER_BYTES>().ok_or_else(truncated)?;
    let term = u64::from_be_bytes(term);
    Ok((format, kind, log_id(LogIdRecord { term, index })))
}

/// Decodes an entry, except for the body of a [`SharedCommand`], which keeps `bytes`.
///
/// # Errors
/// [`OdgmError::Corrupt`] if this build does not know the cluster version, the kind or a record.
/// Such an entry must not be skipped, because other replicas apply it.
pub(crate) fn decode_entry(index: u64, bytes: &Bytes) -> Result<RaftEntry, OdgmError> {
    let corrupt = |detail: String| OdgmError::corrupt(format!("log entry {index}"), detail);
    let (version, kind, log_id) = header(index, bytes)?;
    let version = ClusterVersion(version.into());
    if !version.is_supported() {
        return Err(corrupt(format!("it {}", version.unsupported_text())));
    }
    let body = &bytes[HEADER_BYTES..];
    let invalid = |error: prost::DecodeError| corrupt(error.to_string());
    let payload = match kind {
        KIND_BLANK => EntryPayload::Blank,
        KIND_NOOP => EntryPayload::Normal(Command::Noop),
        KIND_MEMBERSHIP => EntryPayload::Membership(membership(
            &MembershipRecord::decode(body).map_err(invalid)?,
        )),
        KIND_CATALOG => {
            // Copies: the catalog keeps secrets and digests, and each would keep the whole message
            // of its entry.
            let change = CatalogEntry::decode(body).map_err(invalid)?;
            if !change.is_known() {
                return Err(corrupt(
                    "one of its records is unknown to this build".into(),
                ));
            }
            EntryPayload::Normal(Command::Catalog(Arc::new(change)))
        }
        KIND_VERIFY => {
            let step = VerifyReplicas::decode(body).map_err(invalid)?;
            EntryPayload::Normal(Command::Verify(Arc::new(step)))
        }
        KIND_SHARED => {
            let shared = SharedCommand::from_stored(bytes.clone());
            EntryPayload::Normal(Command::Shared(Arc::new(shared)))
        }
        unknown => return Err(corrupt(format!("kind {unknown} is unknown to this build"))),
    };
    Ok(RaftEntry { log_id, payload })
}

/// The log id of a stored entry. Does not decode the body.
pub(crate) fn entry_log_id(entry: &StoredEntry) -> Result<LogId, OdgmError> {
    header(entry.index, &entry.bytes).map(|(_, _, id)| id)
}
