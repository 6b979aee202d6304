//! Converts openraft's requests and replies to and from the messages between hosts.

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};

use super::messages::{Append, Appended, Ballot, Transfer, Voted};
use crate::error::OdgmError;
use crate::raft::log::log_codec;
use crate::raft::types::{LogId, TypeConfig};
use crate::storage::log_keys::LOG_INDEX_END;

/// `seen`, `unconfirmed_ms` and `majority_is_full` are left to the caller.
pub(crate) fn append(request: &AppendEntriesRequest<TypeConfig>) -> Append {
    Append {
        vote: log_codec::vote_record(&request.vote),
        prev: request.prev_log_id.as_ref().map(log_codec::log_id_record),
        committed: request.leader_commit.as_ref().map(log_codec::log_id_record),
        entries: request
            .entries
            .iter()
            .map(|entry| log_codec::encode_entry(entry).bytes)
            .collect(),
        ..Append::default()
    }
}

/// # Errors
/// This build cannot decode an entry. It must not be skipped.
pub(crate) fn append_request(
    append: Append,
) -> Result<AppendEntriesRequest<TypeConfig>, OdgmError> {
    let entries = (append.first()..LOG_INDEX_END).zip(append.entries);
    Ok(AppendEntriesRequest {
        vote: log_codec::vote(append.vote),
        prev_log_id: append.prev.map(log_codec::log_id),
        entries: entries
            .map(|(index, bytes)| log_codec::decode_entry(index, &bytes))
            .collect::<Result<_, _>>()?,
        leader_commit: append.committed.map(log_codec::log_id),
    })
}

/// The hint of a conflict is not sent. Without it, the leader finds the last common entry by binary
/// search.
pub(crate) fn appended(result: &AppendResult<TypeConfig>) -> Appended {
    let mut appended = Appended::default();
    match result {
        Ok(_) => appended.all = true,
        Err(AppendError::Conflict { .. }) => appended.conflict = true,
        Err(AppendError::HigherVote(vote)) => appended.higher = Some(log_codec::vote_record(vote)),
    }
    appended
}

/// The result of the request whose entries follow `prev` and end with `last`. `None` if the reply
/// does not fit such a request.
pub(crate) fn append_result(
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

pub(crate) fn ballot(request: &VoteRequest<TypeConfig>) -> Ballot {
    Ballot {
        vote: log_codec::vote_record(&request.vote),
        last: request.last_log_id.as_ref().map(log_codec::log_id_record),
        transfer_from: request
            .leadership_transfer_from
            .as_ref()
            .map(log_codec::vote_record),
    }
}

pub(crate) fn vote_request(ballot: &Ballot) -> VoteRequest<TypeConfig> {
    VoteRequest {
        vote: log_codec::vote(ballot.vote),
        last_log_id: ballot.last.map(log_codec::log_id),
        leadership_transfer_from: ballot.transfer_from.map(log_codec::vote),
    }
}

pub(crate) fn voted(response: &VoteResponse<TypeConfig>) -> Voted {
    Voted {
        vote: log_codec::vote_record(&response.vote),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_codec::log_id_record),
    }
}

pub(crate) fn vote_response(voted: &Voted) -> VoteResponse<TypeConfig> {
    VoteResponse::new(
        log_codec::vote(voted.vote),
        voted.last.map(log_codec::log_id),
        voted.granted,
    )
}

pub(crate) fn transfer(request: &TransferLeaderRequest<TypeConfig>) -> Transfer {
    Transfer {
        from: log_codec::vote_record(request.from_leader()),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_codec::log_id_record),
    }
}

pub(crate) fn transfer_request(transfer: &Transfer) -> TransferLeaderRequest<TypeConfig> {
    TransferLeaderRequest::new(
        log_codec::vote(transfer.from),
        transfer.to,
        transfer.last.map(log_codec::log_id),
    )
}
