//! The REST handlers of calls and objects. The gRPC services and the Zenoh API call the same
//! functions.

pub(crate) mod calls;
pub(crate) mod class_http;
pub(crate) mod console;
pub(crate) mod objects;
pub(crate) mod probes;
