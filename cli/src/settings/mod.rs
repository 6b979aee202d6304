//! The settings that the command line does not give: they come from the environment and from the
//! settings file.

pub(crate) mod file;
mod memory;
pub(crate) mod tuning;
pub(crate) mod variables;
