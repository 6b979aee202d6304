//! Delivers the events of this host's partitions: as pages of the event log for gateways
//! ([`read_events`]), and as publications on the mesh ([`publish`]).
//!
//! Both read the event log that the commits write, and get a notification for new events. So there
//! is no queue for each reader, and readers do not slow down commits.

mod publish;
mod read;
mod values;

pub(crate) use publish::publish;
pub(crate) use read::read_events;
