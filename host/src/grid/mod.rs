//! Reads committed objects without a turn, and sends operations to the leaders of partitions.
//!
//! [`object_client`] reaches an object on any host. Before a local read, [`read_consistency`]
//! confirms that the replica is new enough, and [`undecided_reads`] waits for a transaction that
//! may have changed the object.

pub(crate) mod object_client;
pub(crate) mod read_consistency;
mod undecided_reads;
