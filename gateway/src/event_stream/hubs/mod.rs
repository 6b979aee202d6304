//! Distributes events to many subscribers. Each event is encoded once, and all subscribers that want it share
//! the bytes. Each subscriber has a bounded queue, so that a slow one cannot delay the others. Each caller
//! has a share of the memory, so that its slow subscribers end only its own streams. It also has a pacer, so
//! that its streams and filters do not keep other tasks from running. This folder does no I/O;
//! [`crate::event_stream`] supplies the events.

mod filter;
#[cfg(test)]
mod filter_tests;
mod hub;
mod message_pacer;
mod pacer;
#[cfg(test)]
mod pacer_tests;
mod queue_memory;
mod registry;
mod replay_pacer;
mod shared_text;
#[cfg(test)]
mod slow_subscriber_tests;
mod sse;
mod subscriber_queue;
#[cfg(test)]
mod tests;

pub(crate) use self::filter::{ChangedKeys, ObjectScope, SubscriptionFilter};
pub(crate) use self::hub::{EventContent, Hub, HubKey};
pub(crate) use self::message_pacer::MessagePacer;
pub(crate) use self::queue_memory::MemoryCharge;
pub(crate) use self::registry::{HubLease, HubRegistry};
pub(crate) use self::shared_text::BlockList;
#[cfg(test)]
pub(crate) use self::sse::write_event;
pub(crate) use self::sse::{
    Block, Gap, StreamEnd, event_block, heartbeat_interval, opening, write_gap,
};
pub(crate) use self::subscriber_queue::{EventBody, SubscriberQueue};
