//! A mesh within one process, for tests. Links can be cut in one or both directions, and a seed
//! determines which messages are lost or late. [`ForeignClient`] is a Zenoh client for a real mesh.
//!
//! ```
//! # use oprc_mesh::testing::{Faults, LocalNetwork};
//! # use oprc_types::id::NodeId;
//! # tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
//! let network = LocalNetwork::new(7); // print the seed
//! let one = network.join(NodeId(1)); // an `Arc<LocalPeers>`, which implements `PeerNetwork`
//! let two = network.join(NodeId(2));
//! // one.receive_datagrams(..); one.serve(..);
//! network.set_faults(Faults { lost_per_mille: 20, delay_max_ms: 5, ..Faults::default() });
//! network.cut(NodeId(1), NodeId(2)); // one direction; `isolate` cuts all links of a node in both
//! network.heal();
//! network.leave(NodeId(2)); // like a killed process; `join` starts a new one
//! # });
//! ```

mod foreign_client;
mod local_network;
mod local_peers;
mod network_state;

pub use foreign_client::{ForeignClient, ForeignQuery, ForeignReply, LinkOptions};
pub use local_network::LocalNetwork;
pub use local_peers::LocalPeers;
pub use network_state::Faults;
