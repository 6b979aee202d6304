//! The guide, the examples and the ways to install work as the pages say.

pub(crate) mod documented_commands;
mod examples;
pub(crate) mod guide_commands;
mod installed_rocksdb;
mod old_programs;
mod one_machine;
mod site;
