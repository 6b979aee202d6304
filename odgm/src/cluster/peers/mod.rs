//! Requests between the object grids of different hosts. Raft has its own messages (see [`crate::raft`]).

pub(crate) mod no_peers;
pub(crate) mod peer_client;
pub(crate) mod peer_requests;
