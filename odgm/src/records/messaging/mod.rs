//! What the log and the state contain about messages.

mod commands;
mod connection;
mod expiry;
mod jobs;
mod journal_index;
mod message;
mod state;

pub use self::commands::*;
pub use self::connection::*;
pub use self::expiry::*;
pub use self::jobs::*;
pub(crate) use self::journal_index::JournalIndex;
pub use self::message::*;
pub use self::state::*;
