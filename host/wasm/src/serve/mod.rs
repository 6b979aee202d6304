//! Serves HTTP requests with a class's own handler: [`incoming_handler`] runs it, and
//! [`async_handler`] adapts that to WASI 0.3.

mod async_handler;
mod handler_streams;
mod incoming_handler;

pub use handler_streams::{ReceivedResponse, UploadBody, UploadPiece};
pub use incoming_handler::HttpRequest;
