//! A connection between a client and one life of an object, whichever WebSocket carries it. The
//! gateway holds it, so the object needs no instance between two messages.
//!
//! [`open`] checks the client, subscribes to the object's events, and starts the task of [`calls`].
//! That task has the object admit the connection, runs the client's messages in order, and closes
//! it at the end. [`delivery`] follows the events, whose [`notices`] have the object's messages,
//! and say where the connection begins and ends.

mod calls;
mod delivery;
mod notices;
mod opening;

pub(super) use self::calls::{Handled, Inbox, Input, channel};
pub(super) use self::delivery::Outputs;
pub(super) use self::notices::{Data, End, Output};
pub(super) use self::opening::open;
