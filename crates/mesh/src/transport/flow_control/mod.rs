//! Flow control, so that a slow or frozen peer delays only the messages to itself.
//!
//! A thread that waits for room in Zenoh holds a lock, and can stall all links of the process: see
//! `docs/internals/upstream.md`. So messages wait in a [queue](send_queue) of their route instead,
//! and Zenoh gets only a [window](send_window) of frames that fits into its own queue.
//!
//! The numbered frames of a route are a *stream*. From time to time the sender adds a *probe*, and
//! the [receiver](receiver) answers with the number of the frame that it expects. That opens the
//! window. A link keeps the order, so the answer also proves a loss: if many streams share a link,
//! as those through a router do, Zenoh drops what does not fit, and the sender repeats it.
//!
//! A message arrives at most once. Frames are repeated only for a receiver that has seen their
//! predecessors, so a restarted process gets none that its last run may have had. Streams through
//! a router begin with a probe, so that their first frames can be repeated too.

mod receiver;
mod send_queue;
mod send_window;
mod sender;
#[cfg(test)]
mod stream_tests;

pub(crate) use self::receiver::Receiver;
#[cfg(test)]
pub(crate) use self::send_queue::SMALL_MESSAGE_BYTES;
pub(crate) use self::sender::{QueueLoad, SendFrame, Sender};
