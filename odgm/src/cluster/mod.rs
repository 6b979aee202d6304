//! The hosts of a cluster, and which of them stores and leads each group.
//!
//! A host founds or joins a cluster in [`bootstrap`]. From then on, the catalog says what should
//! be, and tasks on each host make it so: [`placement`] decides where replicas belong, the
//! [`controller`] moves them there, and [`shared_logs`] splits Raft groups. None of these tasks
//! stores its progress, so the next leader can continue any step.
//!
//! A host gives its leaderships away ([`leadership_drain`]) before it stops, and while its
//! [`health`] is worse than that of others.

mod automatic_split;
pub(crate) mod bootstrap;
pub(crate) mod controller;
pub(crate) mod health;
pub(crate) mod leadership_drain;
pub(crate) mod load_monitor;
mod peer_requests;
pub(crate) mod placement;
pub(crate) mod shared_logs;
pub(crate) mod stall_monitor;

pub(crate) use self::peer_requests::PeerRequests;
