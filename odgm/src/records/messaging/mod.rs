//! What the log and the state contain about messages.

mod commands;
mod expiry;
mod jobs;
mod message;
mod state;

pub use self::commands::*;
pub use self::expiry::*;
pub use self::jobs::*;
pub use self::message::*;
pub use self::state::*;
