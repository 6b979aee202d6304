//! The interfaces that guests may import, except for HTTP.

pub(crate) mod bindings;
pub(crate) mod calls;
pub(crate) mod config;
pub(crate) mod keyvalue;
pub(crate) mod linkers;
pub(crate) mod logging;
pub(crate) mod messages;
pub(crate) mod odgm;
pub(crate) mod spin;
pub(crate) mod wasi_p3;
