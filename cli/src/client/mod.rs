//! An HTTP client of a gateway's REST interface. It knows paths, credentials and problem documents,
//! but no commands.

mod class_suggestion;
mod credentials;
pub(crate) mod crypto_provider;
mod flags;
mod http_client;
pub(crate) mod own_key;
mod remote;
mod request;
mod server_health;
mod server_wait;
mod sse;
mod upload;
mod walk;

pub(crate) use class_suggestion::{class_names, with_suggestion};
pub(crate) use flags::{ClientArgs, DEFAULT_SERVER};
pub(crate) use http_client::{Client, Response, parse_json};
pub(crate) use remote::{Remote, RemoteGroup};
pub(crate) use request::{JSON, OCTETS, Request, follow_events, retried};
pub(crate) use sse::Event;
pub(crate) use upload::Upload;
pub(crate) use walk::{ClassProgress, RETRY_TIME as STEP_RETRY_TIME, Walk, WalkItem, is_passing};
