//! The begin of a log that an entry of another log has created (see `shared_log.rs`).
//!
//! Its first entry follows the entry that created it, so its terms and indexes are higher than all
//! that its partitions had before. Each replica has the state up to there, and no log. That is the
//! same as after an installed snapshot, except that no leader has sent a vote. So each replica
//! stores the term of that entry as its own vote: the first leader then begins a later term.

use std::sync::Arc;

use oprc_types::id::NodeId;

use crate::error::OdgmError;
use crate::records::VoteRecord;
use crate::storage::log_writer::{LogOp, LogWriter};
use crate::storage::{LogDb, ReplicaState};

/// Makes a new log ready to start on the host `node`. Returns `false` if the log is not new.
///
/// The state must be durable before the replica votes. Otherwise, after a crash, the entry that
/// created the log would be applied again, below a log that has gone on.
pub(crate) async fn prepare(
    node: NodeId,
    log: &LogDb,
    writer: &LogWriter,
    state: &Arc<ReplicaState>,
) -> Result<bool, OdgmError> {
    let group = state.space().group();
    let applied = state.applied()?;
    let Some(last) = applied.last_applied.filter(|_| applied.from_snapshot) else {
        return Ok(false);
    };
    let extent = log.extent(group)?;
    if extent.last.is_some() {
        return Ok(false);
    }
    let db = state.db().clone();
    let flushed = oprc_system::spawn_blocking(move || db.flush_through(db.sequence())).await;
    flushed.map_err(|error| OdgmError::raft("begin the log", group, error))??;
    if extent.vote.is_some() {
        return Ok(false); // A leader has sent a snapshot, or this host had a replica before.
    }
    let vote = VoteRecord {
        term: last.term,
        node: node.0,
        committed: false,
    };
    let written = writer.write(group, LogOp::Vote(vote)).await;
    written.map_err(|error| OdgmError::raft("begin the log", group, error))?;
    Ok(true)
}
