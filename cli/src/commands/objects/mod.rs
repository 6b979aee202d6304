//! The commands that call, read, write and observe objects.

pub(crate) mod field_pages;
pub(crate) mod get;
pub(crate) mod invoke;
pub(crate) mod logs;
pub(crate) mod ls;
pub(crate) mod parts;
pub(crate) mod rm;
pub(crate) mod set;
pub(crate) mod watch;
