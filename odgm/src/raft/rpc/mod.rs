//! The messages between the replicas of a group and between hosts, the client that sends them, and
//! what a host learns about its peers from them.

mod append_flow_control;
mod client;
pub(crate) mod entry_parts;
mod health_reports;
mod host_heartbeats;
mod messages;
mod peer_states;
mod rollback_detector;
pub(crate) mod rpc_conversion;

pub(crate) use self::append_flow_control::{AppendFlowControl, HostWindow};
pub(crate) use self::client::{Destination, HELD_BACK, PendingRequest, RpcClient};
pub(crate) use self::entry_parts::PartBuffer;
pub(crate) use self::health_reports::{Candidacy, HealthReport, HealthReports};
pub(crate) use self::host_heartbeats::HostHeartbeats;
pub(crate) use self::messages::{
    Append, Appended, Ballot, Body, Chunk, DISK_FULL, GroupMessage, Pair, Sleep, Stored,
    UNKNOWN_REQUEST,
};
#[cfg(test)]
pub(crate) use self::messages::{AppendParts, EntryPart, Transfer, Voted};
pub(crate) use self::peer_states::{PeerStates, is_majority};
pub(crate) use self::rollback_detector::RollbackDetector;
#[cfg(test)]
pub(crate) use self::rpc_conversion::{
    append_request, append_result, transfer_request, vote_request, vote_response,
};
