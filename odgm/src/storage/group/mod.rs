//! The state of one Raft group or partition: its keys in the state database, and what follows them
//! in memory.
//!
//! An entry stages its changes of indexes and caches. They are published, and listeners are
//! notified, only when the entry is stored.

mod event_notify;
mod lock_index;
mod message_notify;
mod pack_index;
mod partition_states;
mod replica_state;

pub use self::event_notify::EventWaiter;
pub(crate) use self::lock_index::lock_id;
pub(crate) use self::message_notify::Wakeups;
pub(crate) use self::pack_index::WindowId;
pub(crate) use self::partition_states::{PartitionStates, put_generation};
pub(crate) use self::replica_state::{FIRST_GENERATION, ReplicaState, StateView};
