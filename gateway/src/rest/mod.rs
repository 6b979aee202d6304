//! The REST handlers of calls and objects, which translate to [`crate::operations`].

pub(crate) mod calls;
pub(crate) mod class_http;
pub(crate) mod console;
pub(crate) mod objects;
pub(crate) mod probes;
pub(crate) mod wit;
