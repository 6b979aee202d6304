//! The output of guests on this host, stored for `oprc logs`: the newest lines of each class.

mod guest_logger;
mod guest_logs;
mod log_line;
mod process_log_budget;
mod ring_buffer;

pub use guest_logger::GuestLogContext;
pub(crate) use guest_logger::GuestLogger;
pub use guest_logs::GuestLogs;
pub(crate) use log_line::LogSource;
