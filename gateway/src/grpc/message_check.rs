//! Bounds the decoding of a request, which its size alone does not: an empty element of a list has
//! two bytes in a message but takes about fifty in memory, and tonic decodes any number of further
//! messages.

use std::cmp::Ordering;

use axum::body::to_bytes;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use oprc_types::error::{Code, Execution};
use oprc_types::limits::WRITE_KEYS;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use crate::error::{ApiError, Result};

/// Fields of a message: as many as one write may change, and the other members of its request.
/// Nested messages have no lists.
const FIELDS_MAX: usize = WRITE_KEYS.cap as usize + 16;

/// The layer before the services whose request is one message. The outer layers have read the body
/// within its limit.
pub(super) async fn check_message(request: Request, next: Next) -> Result<Response> {
    let (parts, body) = request.into_parts();
    let body = to_bytes(body, usize::MAX).await;
    let body = body.map_err(|error| ApiError::invalid(error.to_string()))?;
    check_body(&body)?;
    Ok(next.run(Request::from_parts(parts, body.into())).await)
}

/// Checks the body of a request that is one message.
///
/// # Errors
/// `invalid`, `payload-too-large`.
pub(super) fn check_body(body: &[u8]) -> Result<()> {
    check(body).map_err(|error| error.execution(Execution::NotRun))
}

/// A message follows a byte for its compression and four for its length. tonic rejects a compressed
/// or incomplete one.
fn check(body: &[u8]) -> Result<()> {
    let Some(([0, length @ ..], mut message)) = body.split_first_chunk::<5>() else {
        return Ok(());
    };
    match message.len().cmp(&(u32::from_be_bytes(*length) as usize)) {
        Ordering::Less => return Ok(()),
        Ordering::Greater => {
            return Err(ApiError::invalid("the request has bytes after its message"));
        }
        Ordering::Equal => {}
    }
    for _ in 0..=FIELDS_MAX {
        if message.is_empty() {
            return Ok(());
        }
        decode_key(&mut message)
            .and_then(|(number, form)| {
                skip_field(form, number, &mut message, DecodeContext::default())
            })
            .map_err(|_| ApiError::invalid("the message is not valid proto3"))?;
    }
    let detail = format!("the message has more than {FIELDS_MAX} fields");
    Err(ApiError::new(Code::PayloadTooLarge, detail))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn check_framed(message: &[u8]) -> Result<(), Code> {
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        check(&[&[0], &length[..], message].concat()).map_err(|error| error.problem().kind())
    }

    #[test]
    fn fields_are_limited_and_damage_is_rejected() {
        let element = [3 << 3 | 2, 0];
        assert_eq!(check_framed(&element.repeat(FIELDS_MAX)), Ok(()));
        assert_eq!(
            check_framed(&element.repeat(FIELDS_MAX + 1)),
            Err(Code::PayloadTooLarge)
        );
        assert_eq!(check_framed(&[0xff]), Err(Code::Invalid));
    }

    #[test]
    fn incomplete_or_compressed_message_is_left_to_the_decoder() {
        for body in [
            &[][..],
            &[0, 0],
            &[0, 0, 0, 0, 9, 0x1a, 8, 1],
            &[1, 0, 0, 0, 1, 0xff],
        ] {
            assert!(check(body).is_ok(), "{body:?}");
        }
    }
}
