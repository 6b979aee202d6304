//! Converts openraft's requests and replies to and from the messages between hosts.

use std::ops::Range;

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::log_codec;
use super::rpc_messages::{Append, Appended, Ballot, Transfer, Transferred, Voted};
use super::types::{LogId, TypeConfig};
use crate::error::OdgmError;
use crate::storage::log_keys::LOG_INDEX_END;

/// `seen`, `unconfirmed_ms` and `majority_is_full` are left to the caller.
pub(super) fn append(request: &AppendEntriesRequest<TypeConfig>) -> Append {
    Append {
        vote: log_codec::vote_record(&request.vote),
        prev: request.prev_log_id.as_ref().map(log_codec::log_id_record),
        committed: request.leader_commit.as_ref().map(log_codec::log_id_record),
        first: request
            .entries
            .first()
            .map_or(0, |entry| entry.log_id.index),
        entries: request
            .entries
            .iter()
            .map(|entry| Bytes::from(log_codec::encode_entry(entry).bytes))
            .collect(),
        seen: None,
        unconfirmed_ms: None,
        majority_is_full: false,
    }
}

/// # Errors
/// The entries do not follow `prev`, or this build cannot decode one. It must not be skipped.
pub(super) fn append_request(
    append: Append,
) -> Result<AppendEntriesRequest<TypeConfig>, OdgmError> {
    let entries = entry_indexes(&append)?.zip(append.entries);
    Ok(AppendEntriesRequest {
        vote: log_codec::vote(append.vote),
        prev_log_id: append.prev.map(log_codec::log_id),
        entries: entries
            .map(|(index, bytes)| log_codec::decode_entry(index, &bytes))
            .collect::<Result<_, _>>()?,
        leader_commit: append.committed.map(log_codec::log_id),
    })
}

/// The indexes of the entries in a request.
///
/// # Errors
/// They do not follow `prev`, or belong to other records of the log. openraft would append such entries, and the log
/// would have a gap.
fn entry_indexes(append: &Append) -> Result<Range<u64>, OdgmError> {
    let Append { first, entries, .. } = append;
    if entries.is_empty() {
        return Ok(0..0);
    }
    let next = append
        .prev
        .map_or(Some(0), |prev| prev.index.checked_add(1));
    let end = first
        .checked_add(entries.len() as u64)
        .filter(|end| *end <= LOG_INDEX_END);
    match end {
        Some(end) if next == Some(*first) => Ok(*first..end),
        _ => Err(OdgmError::corrupt(
            format!("log entry {first}"),
            "it does not follow the entry before it",
        )),
    }
}

/// The hint of a conflict is not sent. Without it, the leader finds the last common entry by binary search.
pub(super) fn appended(result: &AppendResult<TypeConfig>) -> Appended {
    match result {
        Ok(_) => Appended {
            all: true,
            ..Appended::default()
        },
        Err(AppendError::Conflict { .. }) => Appended {
            conflict: true,
            ..Appended::default()
        },
        Err(AppendError::HigherVote(vote)) => Appended {
            higher: Some(log_codec::vote_record(vote)),
            ..Appended::default()
        },
    }
}

/// The result of the request whose entries follow `prev` and end with `last`. `None` if the reply does not fit such a request.
pub(super) fn append_result(
    appended: &Appended,
    prev: Option<LogId>,
    last: Option<LogId>,
) -> Option<AppendResult<TypeConfig>> {
    if let Some(vote) = appended.higher {
        Some(Err(AppendError::HigherVote(log_codec::vote(vote))))
    } else if appended.conflict {
        prev.map(|log_id| Err(AppendError::Conflict { log_id, hint: None }))
    } else {
        appended.all.then_some(Ok(last))
    }
}

pub(super) fn ballot(request: &VoteRequest<TypeConfig>) -> Ballot {
    Ballot {
        vote: log_codec::vote_record(&request.vote),
        last: request.last_log_id.as_ref().map(log_codec::log_id_record),
        transfer_from: request
            .leadership_transfer_from
            .as_ref()
            .map(log_codec::vote_record),
    }
}

pub(super) fn vote_request(ballot: &Ballot) -> VoteRequest<TypeConfig> {
    VoteRequest {
        vote: log_codec::vote(ballot.vote),
        last_log_id: ballot.last.map(log_codec::log_id),
        leadership_transfer_from: ballot.transfer_from.map(log_codec::vote),
    }
}

pub(super) fn voted(response: &VoteResponse<TypeConfig>) -> Voted {
    Voted {
        vote: log_codec::vote_record(&response.vote),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_codec::log_id_record),
    }
}

pub(super) fn vote_response(voted: &Voted) -> VoteResponse<TypeConfig> {
    VoteResponse::new(
        log_codec::vote(voted.vote),
        voted.last.map(log_codec::log_id),
        voted.granted,
    )
}

pub(super) fn transfer(request: &TransferLeaderRequest<TypeConfig>) -> Transfer {
    Transfer {
        from: log_codec::vote_record(request.from_leader()),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_codec::log_id_record),
    }
}

pub(super) fn transfer_request(transfer: &Transfer) -> TransferLeaderRequest<TypeConfig> {
    TransferLeaderRequest::new(
        log_codec::vote(transfer.from),
        transfer.to,
        transfer.last.map(log_codec::log_id),
    )
}

pub(super) fn transferred(response: &TransferLeaderResponse<TypeConfig>) -> Transferred {
    match response {
        Ok(()) => Transferred {
            accepted: true,
            ..Transferred::default()
        },
        Err(TransferLeaderError::VoteChanged { actual, .. }) => Transferred {
            vote: Some(log_codec::vote_record(actual)),
            ..Transferred::default()
        },
        Err(TransferLeaderError::LogNotFlushed { actual, .. }) => Transferred {
            last: actual.as_ref().map(log_codec::log_id_record),
            ..Transferred::default()
        },
    }
}

pub(super) fn transfer_response(
    request: &TransferLeaderRequest<TypeConfig>,
    answer: &Transferred,
) -> TransferLeaderResponse<TypeConfig> {
    if answer.accepted {
        return Ok(());
    }
    Err(match answer.vote {
        Some(actual) => TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: log_codec::vote(actual),
        },
        None => TransferLeaderError::LogNotFlushed {
            expected: request.last_log_id().copied(),
            actual: answer.last.map(log_codec::log_id),
        },
    })
}
