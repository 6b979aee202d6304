//! What the log and the state of the catalog contain. The tags of fields never change.

mod audit;
mod commands;
mod state;

pub(crate) use self::audit::*;
pub(crate) use self::commands::*;
pub(crate) use self::state::*;
