//! Request bodies: read completely within limits of size, time and memory, or chunk by chunk.

use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use http_body_util::BodyExt;
use oprc_pool::Reservation;
use oprc_types::error::{Code, Execution};
use oprc_types::limits::KIB;
use tokio::time::{Instant, timeout_at};

use crate::context::Context;
use crate::error::{ApiError, Result};

/// The first bytes of a body do not count in the memory for bodies. The limits on requests bound
/// them.
pub(crate) const UNCOUNTED_BYTES: usize = 64 * KIB;

/// Returns the next chunk of a body, or `None` at its end. A cancelled read loses nothing.
///
/// # Errors
/// `deadline` if no data arrives before `deadline`; `invalid` if the client aborts.
pub(crate) async fn next_chunk(body: &mut Body, deadline: Instant) -> Result<Option<Bytes>> {
    while let Some(frame) = timeout_at(deadline, body.frame())
        .await
        .map_err(|_| timed_out())?
    {
        if let Ok(data) = frame.map_err(|error| aborted(&error))?.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// Reads a whole body, within the deadline of the request and the gateway's timeout for bodies.
/// Keep the reservation of its memory as long as the bytes are in use.
///
/// # Errors
/// `payload-too-large` beyond `bytes_max` or the caller's own limit, at once if the request
/// declares its size; `overloaded` without free memory; those of [`next_chunk`].
pub(crate) async fn read_to_end(
    context: &Context,
    mut body: Body,
    bytes_max: usize,
) -> Result<(Bytes, Option<Reservation>)> {
    let bytes_max = context.caller.body_bytes_max(bytes_max);
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large(bytes_max));
    }
    let timeout = Duration::from_millis(context.state.config.body_ms);
    let deadline = context.deadline.at.min(Instant::now() + timeout);
    // Memory is reserved for received bytes, not for declared ones: a client that sends nothing
    // occupies nothing.
    let mut bytes = Vec::new();
    let mut memory = None;
    let mut reserved = UNCOUNTED_BYTES;
    while let Some(chunk) = next_chunk(&mut body, deadline).await? {
        let length = bytes.len() + chunk.len();
        if length > bytes_max {
            return Err(too_large(bytes_max));
        }
        while length > reserved {
            let limits = &context.state.limits;
            match &mut memory {
                Some(memory) => limits.body_memory.grow(memory, reserved / KIB)?,
                None => memory = Some(limits.admit_body(&context.caller, reserved)?),
            }
            reserved *= 2;
            // The buffer would otherwise double from the size of a chunk, beyond the reservation.
            bytes.reserve_exact(reserved - bytes.len());
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok((bytes.into(), memory))
}

pub(crate) fn too_large(bytes_max: usize) -> ApiError {
    ApiError::new(
        Code::PayloadTooLarge,
        format!("the body is larger than {bytes_max} bytes"),
    )
    .execution(Execution::NotRun)
}

pub(crate) fn timed_out() -> ApiError {
    ApiError::new(Code::Deadline, "the body did not arrive in time")
        .hint("send the body faster, or allow more time with X-Request-Timeout-Ms")
        .execution(Execution::NotRun)
}

pub(crate) fn aborted(error: &axum::Error) -> ApiError {
    ApiError::invalid(format!("the body is incomplete: {error}")).execution(Execution::NotRun)
}
