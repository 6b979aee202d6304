//! An HTTP client of a gateway's REST interface. It knows paths, credentials and problem documents, but no
//! commands.

mod credentials;
mod http_client;
mod server_wait;
mod sse;
mod upload;

pub(crate) use credentials::credentials;
pub(crate) use http_client::{Client, JSON, LEADER, OCTETS, Response, StreamEnd, api_url};
pub(crate) use sse::Event;
pub(crate) use upload::Upload;
