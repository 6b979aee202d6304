//! Requests for classes and objects, as they come over the mesh: checked here, then run by
//! [`crate::executor`] or read from a snapshot.

pub(crate) mod activity;
pub(crate) mod administration;
mod assets;
pub(crate) mod async_calls;
pub(crate) mod cancel_call;
mod checks;
pub(crate) mod class_http;
pub(crate) mod export_objects;
pub(crate) mod find_output;
pub(crate) mod invoke;
pub(crate) mod query_objects;
pub(crate) mod read_object;
pub(crate) mod response_streams;
pub(crate) mod try_messages;
pub(crate) mod try_upgrade;
pub(crate) mod try_workflows;
mod unique_probes;
pub(crate) mod uploads;
pub(crate) mod work;
pub(crate) mod write_object;
