//! Sends and serves HTTP requests, over `wasi:http`.
//!
//! ```no_run
//! # use oprc::http::Request;
//! let response = Request::post("https://api.example.com/orders")
//!     .header("Authorization", "Bearer secret")
//!     .json(&["tea", "teapot"])
//!     .send()?;
//! let number: u64 = response.json()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The manifest must list the origin in `http` of `[class.allow]`. Redirects are not followed.
//!
//! The function with the mark `#[http]` gets the requests below `/api/v1/classes/CLASS/http`. It
//! has no object, so it reaches state by calls.
//!
//! ```
//! use oprc::Class;
//! use oprc::http::{ServerRequest, ServerResponse};
//!
//! #[oprc::class]
//! #[derive(Default)]
//! struct Poll {
//!     votes: u64,
//! }
//!
//! #[oprc::methods]
//! impl Poll {
//!     pub fn vote(&mut self) -> u64 {
//!         self.votes += 1;
//!         self.votes
//!     }
//!
//!     #[http]
//!     fn serve(request: ServerRequest) -> ServerResponse {
//!         match (&*request.method, request.path.strip_prefix("/polls/")) {
//!             ("POST", Some(id)) => ServerResponse::new(200).json(&Self::at(id).vote()),
//!             _ => ServerResponse::new(404),
//!         }
//!     }
//! }
//! ```
//!
//! With the Cargo feature `http`, the handler can also take an `http::Request<Body>` and return an
//! `http::Response`. The function `serve` then passes the request to an axum router.

mod body;
mod client;
mod handler;
mod server;
#[cfg(feature = "http")]
mod standard;

pub use wasip2::http::types::ErrorCode;

pub use self::body::{Body, Error};
#[cfg(not(target_family = "wasm"))]
pub(crate) use self::client::TestRequest;
pub use self::client::{Request, Response};
#[doc(hidden)]
pub use self::handler::{HandlerRequest, HandlerResponse, block_on};
#[doc(hidden)]
pub use self::server::{Serve, handler};
pub use self::server::{ServerRequest, ServerResponse};
#[cfg(feature = "http")]
pub use self::standard::serve;
