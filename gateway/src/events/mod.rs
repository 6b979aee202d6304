//! Streams of events. [`subscribe`] opens a [`Subscription`] to the commits of one object, or of
//! all objects of a class. It is a stream of [`Item`]s, which [`handlers`] send as Server-Sent
//! Events, and which WebSockets and gRPC encode in their own ways.
//!
//! Each class with subscribers has a [`hub`]. For each partition that has subscribers, one task
//! reads the events from the partition's leader ([`partition_reader`]), and the hub passes them to
//! the bounded [`queue`] of each subscriber. The events come from the partition's log, so a new
//! leader or a lost connection delays them but loses none. A subscriber that resumes after an
//! earlier event first gets the missed events from the same log ([`replay`]), and then joins the
//! hub. A new subscriber of an object first gets the [`earlier_output`] of its running tasks.
//!
//! A [`Watch`] gets no events, and only learns that one has touched what a live method has read.

mod earlier_output;
mod filter;
pub(crate) mod handlers;
mod hub;
#[cfg(test)]
mod hub_tests;
mod item;
mod partition_reader;
mod queue;
mod read_ahead;
mod registry;
mod replay;
mod schema;
mod subscribe;
mod subscription_request;
mod watch;
mod watchers;

#[cfg(test)]
pub(crate) use self::item::Gap;
pub(crate) use self::item::{Commit, GapReason, Item, StreamEnd, Subscription};
pub(crate) use self::partition_reader::heartbeat_interval;
pub(crate) use self::registry::Hubs;
pub(crate) use self::subscribe::subscribe;
pub(crate) use self::subscription_request::SubscriptionRequest;
pub(crate) use self::watch::{Period, Watch};
