//! Reads committed objects without a turn, and sends operations to the leaders of partitions.
//!
//! [`object_client`] reaches an object on any host. Before a local read, [`read_consistency`]
//! confirms that the replica is new enough, and [`undecided_reads`] waits for a transaction that
//! may have changed the object.
//!
//! A run that reads several objects, or makes [`queries`], has one of the [`sessions`]. The leaders
//! answer such reads as [`guarded_reads`], which also see the [`running_writes`] of the session.

pub(crate) mod guarded_reads;
pub(crate) mod object_client;
pub(crate) mod queries;
pub(crate) mod read_consistency;
pub(crate) mod running_writes;
pub(crate) mod sessions;
mod undecided_reads;
