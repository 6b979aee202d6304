//! Streams of events: [`subscribe`] opens a stream of the commits of one object, or of all objects of a
//! class.
//!
//! Each class with subscribers has one hub ([`hubs`]), which distributes events to them. For each partition
//! that has subscribers, one task reads the events from the partition's leader ([`partition_reader`]). The
//! events come from the partition's log, so a new leader or a lost connection delays them but loses none.
//!
//! A subscriber that resumes after an earlier event first gets the missed events from the same log
//! ([`replay`]), and then joins the hub.
//!
//! [`live_query_changes`] converts such a stream to the changes of a query's result.

pub(crate) mod hubs;
pub(crate) mod live_query_changes;
mod partition_reader;
mod replay;
mod subscribe;
mod subscriber;
mod subscription_request;

pub(crate) use self::subscribe::subscribe;
pub(crate) use self::subscription_request::{SubscriptionRequest, invalid_event_id};
