//! The kinds of values that the arguments of several commands have.

pub(crate) mod address;
pub(crate) mod class_pattern;
pub(crate) mod consistency;
pub(crate) mod duration;
pub(crate) mod input_file;
pub(crate) mod past_time;
pub(crate) mod secret;
