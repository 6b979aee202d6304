//! Responses that clients have not read yet. A client may read as slowly as it likes: HTTP/2 lets it hold its
//! flow-control window closed, and a slow link drains the socket buffer slowly.
//!
//! The gateway therefore counts the memory of each response until the last reference to its bytes is gone,
//! and measures how fast the client reads. A response that is read too slowly is aborted: its HTTP/2 stream
//! is reset, or its connection is closed.

mod connection_buffer;
mod memory;
pub(crate) mod min_data_rate;
mod pending_responses;
mod progress;
mod read_speed;
#[cfg(test)]
mod tests;

pub(crate) use self::connection_buffer::{ConnectionBuffer, CountedBytes, STREAM};
pub(crate) use self::memory::{BufferFull, BufferMemory, MemoryOwner};
pub(crate) use self::progress::ResponseProgress;
