//! Converts openraft's values to and from stored records.
//!
//! A log entry is stored as `format u8, kind u8, term u64, body`. Its index is in the key.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::impls::leader_id_std;
use openraft::vote::RaftLeaderId as _;
use oprc_types::catalog::MERGED_LOGS_VERSION;
use prost::Message;

use super::types::{Command, LogId, Membership, RaftEntry, RaftVote, StoredMembership};
use crate::error::OdgmError;
use crate::state_machine::messaging::MessageCommand;
use crate::storage::StoredEntry;
use crate::storage::records::{
    AppliedRecord, CatalogChange, CommitBatch, FORMAT, IndexChange, LogIdRecord, MembershipRecord,
    MergeStep, PurgeClass, SharedEntry, SharedOperation, VerifyReplicas, VoteRecord, VoterSet,
};

const ENTRY_FORMAT: u8 = FORMAT as u8;
const HEADER_BYTES: usize = 10;

/// The newest version of log entries that this build reads. Each host reports it to the catalog.
///
/// A replica that cannot read an entry halts. So a leader proposes an entry only if the version that introduced
/// it is at most [`oprc_types::catalog::CatalogView::log_version`].
///
/// | version | new entries |
/// | --- | --- |
/// | 0 | kinds 0 to 4 |
/// | 1 | kind 5: a step of the purge of a class; kind 9: commits that name a log version |
/// | 2 | kind 10: commits that take effect together |
/// | 3 | catalog commands with unconfirmed API keys, and their confirmation |
/// | 4 | kind 11: a step of the verification of replicas |
/// | 5 | no new kind, but settings of classes that limit which classes they may use |
/// | 6 | kind 12: catalog commands with a record of the audit log |
/// | 7 | kind 13: entries of logs that several partitions share |
/// | 8 | kind 14: catalog commands with limits for each caller and checks for stale deployments; kind 15: changes of indexes; kind 16 and catalog commands: merges of logs; runs of schedules; settings and suspensions of classes; keys with the scope `call`; rules for commits |
/// | 9 | kind 17: cross-partition commits; messages with [`crate::Message::restarts`]; catalog commands for which the networks of a scope include no metadata service |
/// | 10 | messages with [`crate::Message::class_number`]; the state database can have guard records, which older builds cannot read |
/// | 11 | purges that require a drained grid; commits that mark an asynchronous call as cancelled; digests of answers in journals; the setting `deterministic` of classes; held turns whose HTTP requests have salted keys |
/// | 12 | commits that drop old results even if that does not make enough room; changes of a configuration that need a valid API key; names of large timers with their size |
/// | 13 | asynchronous calls with [`crate::AsyncInvocation::team`]; the setting `needs_read` of WebSockets |
/// | 14 | the settings `allow.methods` and `allow.functions` of classes; asynchronous calls with [`crate::AsyncInvocation::is_from_outside`]; keys with the scope `metrics` |
pub const LOG_VERSION: u32 = 14;
/// The log version from which on commits to several partitions can take effect together.
pub(crate) const CROSS_PARTITION_VERSION: u32 = 9;

/// Returns the log version that this process reports and accepts: [`LOG_VERSION`].
///
/// A test lowers it with the environment variable `OPRC_TEST_LOG_VERSION`, so that the process acts as an older release. Only in
/// builds with debug assertions.
pub fn supported_log_version() -> u32 {
    static VERSION: LazyLock<u32> = LazyLock::new(|| {
        std::env::var("OPRC_TEST_LOG_VERSION")
            .ok()
            .filter(|_| cfg!(debug_assertions))
            .and_then(|version| version.parse().ok())
            .map_or(LOG_VERSION, |version| LOG_VERSION.min(version))
    });
    *VERSION
}

const KIND_BLANK: u8 = 0;
const KIND_MEMBERSHIP: u8 = 1;
const KIND_COMMITS: u8 = 2;
const KIND_CATALOG: u8 = 3;
const KIND_MESSAGES: u8 = 4;
const KIND_PURGE: u8 = 5;
/// Commits. At least one of them changes a hold.
const KIND_HOLDS: u8 = 8;
/// Commits that name a log version. It may change how they are applied, so older builds must not read them.
const KIND_VERSIONED_COMMITS: u8 = 9;
/// Commits. At least one of them has linked commits.
const KIND_LINKED_COMMITS: u8 = 10;
const KIND_VERIFY: u8 = 11;
/// A catalog command with a record of the audit log. An older build would not write the record.
const KIND_AUDITED_CATALOG: u8 = 12;
const KIND_SHARED: u8 = 13;
/// A catalog command with limits for its caller. An older build would keep other records and classes.
const KIND_LIMITED_CATALOG: u8 = 14;
const KIND_INDEXES: u8 = 15;
const KIND_MERGE: u8 = 16;
/// Commits of a shared log. Some of them take effect together with commits to other partitions.
const KIND_CROSS_PARTITION_COMMITS: u8 = 17;

pub(super) fn log_id(record: LogIdRecord) -> LogId {
    let leader = leader_id_std::LeaderId::new(record.term, 0).to_committed();
    LogId::new(leader, record.index)
}

pub(super) fn log_id_record(id: &LogId) -> LogIdRecord {
    LogIdRecord {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub(super) fn vote(record: VoteRecord) -> RaftVote {
    RaftVote {
        leader_id: leader_id_std::LeaderId::new(record.term, record.node),
        committed: record.committed,
    }
}

pub(super) fn vote_record(vote: &RaftVote) -> VoteRecord {
    VoteRecord {
        format: FORMAT,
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
pub(super) fn applied(record: &AppliedRecord) -> (Option<LogId>, StoredMembership) {
    let members = record
        .membership
        .as_ref()
        .map(membership)
        .unwrap_or_default();
    let membership = StoredMembership::new(record.membership_log_id.map(log_id), members);
    (record.last_applied.map(log_id), membership)
}

/// A record of the last applied entry and the membership.
pub(super) fn applied_record(last: Option<&LogId>, membership: &StoredMembership) -> AppliedRecord {
    AppliedRecord {
        format: FORMAT,
        last_applied: last.map(log_id_record),
        membership_log_id: membership.log_id().as_ref().map(log_id_record),
        membership: membership
            .log_id()
            .is_some()
            .then(|| membership_record(membership.membership())),
        from_snapshot: false,
    }
}

pub(super) fn encode_entry(entry: &RaftEntry) -> StoredEntry {
    let body_bytes = match &entry.payload {
        EntryPayload::Normal(Command::Commits(batch)) => batch.encoded_len(),
        EntryPayload::Normal(Command::Messages(step)) => step.encoded_len(),
        EntryPayload::Normal(Command::Shared(shared)) => shared.encoded_len(),
        _ => 64,
    };
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body_bytes);
    bytes.push(ENTRY_FORMAT);
    bytes.push(match &entry.payload {
        EntryPayload::Blank => KIND_BLANK,
        EntryPayload::Membership(_) => KIND_MEMBERSHIP,
        EntryPayload::Normal(Command::Commits(batch)) if batch.has_linked_commits() => {
            KIND_LINKED_COMMITS
        }
        EntryPayload::Normal(Command::Commits(batch)) if batch.has_holds() => KIND_HOLDS,
        EntryPayload::Normal(Command::Commits(batch)) if batch.log_version > 0 => {
            KIND_VERSIONED_COMMITS
        }
        EntryPayload::Normal(Command::Commits(_)) => KIND_COMMITS,
        EntryPayload::Normal(Command::Catalog(change)) if change.limits_callers() => {
            KIND_LIMITED_CATALOG
        }
        EntryPayload::Normal(Command::Catalog(change)) if change.audit.is_some() => {
            KIND_AUDITED_CATALOG
        }
        EntryPayload::Normal(Command::Catalog(_)) => KIND_CATALOG,
        EntryPayload::Normal(Command::Messages(_)) => KIND_MESSAGES,
        EntryPayload::Normal(Command::Purge(_)) => KIND_PURGE,
        EntryPayload::Normal(Command::Indexes(_)) => KIND_INDEXES,
        EntryPayload::Normal(Command::Verify(_)) => KIND_VERIFY,
        EntryPayload::Normal(Command::Shared(shared)) => match &shared.operation {
            Some(SharedOperation::Commits(commits)) if !commits.cross_partition.is_empty() => {
                KIND_CROSS_PARTITION_COMMITS
            }
            _ => KIND_SHARED,
        },
        EntryPayload::Normal(Command::Merge(_)) => KIND_MERGE,
    });
    bytes.extend_from_slice(&entry.log_id.leader_id.term.to_be_bytes());
    match &entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Membership(members) => {
            bytes.extend(membership_record(members).encode_to_vec());
        }
        EntryPayload::Normal(Command::Commits(batch)) => batch.encode_raw(&mut bytes),
        EntryPayload::Normal(Command::Catalog(change)) => change.encode_raw(&mut bytes),
        EntryPayload::Normal(Command::Messages(step)) => step.encode_raw(&mut bytes),
        EntryPayload::Normal(Command::Purge(purge)) => purge.encode_raw(&mut bytes),
        EntryPayload::Normal(Command::Indexes(change)) => change.encode_raw(&mut bytes),
        EntryPayload::Normal(Command::Verify(step)) => step.encode_raw(&mut bytes),
        EntryPayload::Normal(Command::Shared(shared)) => shared.encode_raw(&mut bytes),
        EntryPayload::Normal(Command::Merge(step)) => step.encode_raw(&mut bytes),
    }
    StoredEntry {
        index: entry.log_id.index,
        bytes,
    }
}

/// Decodes an entry. Field values share the buffer `bytes`.
///
/// # Errors
/// [`OdgmError::Corrupt`] if this build does not know the format, the kind, the command or the log version. Such an
/// entry must not be skipped, because other replicas apply it.
pub(super) fn decode_entry(index: u64, bytes: &Bytes) -> Result<RaftEntry, OdgmError> {
    let corrupt = |detail: String| OdgmError::corrupt(format!("log entry {index}"), detail);
    let (&[format, kind, ref term @ ..], _) = bytes
        .split_first_chunk::<HEADER_BYTES>()
        .ok_or_else(|| corrupt("it is truncated".into()))?;
    if format != ENTRY_FORMAT {
        return Err(corrupt(format!(
            "format version {format}; this build supports {ENTRY_FORMAT}"
        )));
    }
    let term = u64::from_be_bytes(*term);
    let body = bytes.slice(HEADER_BYTES..);
    let invalid = |error: prost::DecodeError| corrupt(error.to_string());
    let payload = match kind {
        KIND_BLANK => EntryPayload::Blank,
        KIND_MEMBERSHIP => EntryPayload::Membership(membership(
            &MembershipRecord::decode(body).map_err(invalid)?,
        )),
        KIND_COMMITS | KIND_HOLDS | KIND_VERSIONED_COMMITS | KIND_LINKED_COMMITS => {
            let batch = CommitBatch::decode(body).map_err(invalid)?;
            EntryPayload::Normal(Command::Commits(Arc::new(batch)))
        }
        KIND_CATALOG | KIND_AUDITED_CATALOG | KIND_LIMITED_CATALOG => {
            // Copies: the catalog keeps secrets and digests, and each would keep the whole message of its entry.
            let change = CatalogChange::decode(&body[..]).map_err(invalid)?;
            if !change.is_known() {
                return Err(corrupt(
                    "its catalog command is unknown to this build".into(),
                ));
            }
            EntryPayload::Normal(Command::Catalog(Arc::new(change)))
        }
        KIND_MESSAGES => {
            let command = MessageCommand::decode(body).map_err(invalid)?;
            if command.operation.is_none() {
                return Err(corrupt(
                    "its message command is unknown to this build".into(),
                ));
            }
            EntryPayload::Normal(Command::Messages(Arc::new(command)))
        }
        KIND_PURGE => {
            let purge = PurgeClass::decode(body).map_err(invalid)?;
            EntryPayload::Normal(Command::Purge(Arc::new(purge)))
        }
        KIND_INDEXES => {
            let change = IndexChange::decode(body).map_err(invalid)?;
            if change.operation.is_none() {
                return Err(corrupt(
                    "its change of indexes is unknown to this build".into(),
                ));
            }
            EntryPayload::Normal(Command::Indexes(Arc::new(change)))
        }
        KIND_VERIFY => {
            let step = VerifyReplicas::decode(body).map_err(invalid)?;
            EntryPayload::Normal(Command::Verify(Arc::new(step)))
        }
        KIND_MERGE => {
            let step = MergeStep::decode(body).map_err(invalid)?;
            EntryPayload::Normal(Command::Merge(Arc::new(step)))
        }
        KIND_SHARED | KIND_CROSS_PARTITION_COMMITS => {
            let shared = SharedEntry::decode(body).map_err(invalid)?;
            if shared.operation.is_none() {
                return Err(corrupt("its operation is unknown to this build".into()));
            }
            EntryPayload::Normal(Command::Shared(Arc::new(shared)))
        }
        unknown => return Err(corrupt(format!("kind {unknown} is unknown to this build"))),
    };
    let version = if let EntryPayload::Normal(command) = &payload {
        log_version(command)
    } else {
        0
    };
    let supported = supported_log_version();
    if version > supported {
        return Err(corrupt(format!(
            "log version {version}; this build supports {supported}"
        )));
    }
    Ok(RaftEntry {
        log_id: log_id(LogIdRecord { term, index }),
        payload,
    })
}

/// The newest log version that a command names; 0 if it names none. A build that does not know this version might apply
/// the command differently.
fn log_version(command: &Command) -> u32 {
    match command {
        Command::Commits(batch) => batch.log_version,
        Command::Catalog(change) => change.log_version,
        Command::Shared(shared) => match &shared.operation {
            Some(SharedOperation::Commits(commits)) => commits
                .partitions
                .iter()
                .map(|commits| commits.batch.log_version)
                .chain((!commits.cross_partition.is_empty()).then_some(CROSS_PARTITION_VERSION))
                .max()
                .unwrap_or(0),
            _ => 0,
        },
        Command::Merge(_) => MERGED_LOGS_VERSION,
        Command::Messages(_) | Command::Purge(_) | Command::Indexes(_) | Command::Verify(_) => 0,
    }
}

/// The log id of a stored entry. Does not decode the body.
pub(super) fn entry_log_id(entry: &StoredEntry) -> Result<LogId, OdgmError> {
    let truncated = || OdgmError::corrupt(format!("log entry {}", entry.index), "it is truncated");
    let (&[_, _, ref term @ ..], _) = entry
        .bytes
        .split_first_chunk::<HEADER_BYTES>()
        .ok_or_else(truncated)?;
    Ok(log_id(LogIdRecord {
        term: u64::from_be_bytes(*term),
        index: entry.index,
    }))
}
