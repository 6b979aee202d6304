//! Sends requests to the object grids of other hosts, where `cluster/peer_requests.rs` handles
//! them. Raft has its own messages (see [`crate::raft`]).

mod no_peers;
mod peer_client;

pub(crate) use self::no_peers::NoPeers;
pub(crate) use self::peer_client::PeerClient;
