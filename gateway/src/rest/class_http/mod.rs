//! `/classes/{class}/http/...`: requests that a class handles with its own HTTP handler
//! (`wasi:http/incoming-handler`).

mod confinement;
mod guard;
mod headers;
pub(crate) mod redirects;
mod response;
pub(crate) mod serve;
mod upload;
