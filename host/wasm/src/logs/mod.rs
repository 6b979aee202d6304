//! The output of guests on this host, stored for `oprc logs`: the newest lines of each class.

mod guest_logs;
mod ring_buffer;

pub(crate) use guest_logs::GuestLogger;
pub use guest_logs::{GuestLogContext, GuestLogs};
pub(crate) use ring_buffer::LogSource;
