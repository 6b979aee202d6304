//! The commands that are not servers, with a folder for each group. A file has the flags of a
//! command, its requests, and the text that it makes of the responses. The responses are the types
//! of [`oprc_gateway::documents`].

pub(crate) mod backup;
pub(crate) mod class;
pub(crate) mod cluster;
pub(crate) mod deploy;
pub(crate) mod dev;
pub(crate) mod key;
pub(crate) mod new;
pub(crate) mod objects;
mod project_classes;
mod selection;
pub(crate) mod test_server;
pub(crate) mod update_sdk;
pub(crate) mod work;
