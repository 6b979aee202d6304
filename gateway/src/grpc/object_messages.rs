//! Converts objects and fields to protobuf messages.

use oprc_types::error::Code;
use oprc_types::wire::{Field, Tag};

use super::pb;
use crate::error::{ApiError, Result};
use crate::http::etag;

/// The version of an object and its etag, which is the same as in REST.
pub(super) fn object_state(tag: Tag, history: etag::History) -> Result<pb::ObjectState> {
    let etag = etag::render(tag, history)?;
    let etag = etag
        .to_str()
        .map_err(|error| ApiError::new(Code::Internal, format!("an etag is not text: {error}")))?;
    Ok(pb::ObjectState {
        version: tag.version,
        etag: etag.to_owned(),
    })
}

/// The fields of an object.
pub(super) fn fields(fields: Vec<Field>) -> Vec<pb::Field> {
    fields
        .into_iter()
        .map(|Field { key, value }| pb::Field { key, value })
        .collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn state_has_the_etag_of_rest() {
        let state = object_state(
            Tag {
                incarnation: 5,
                version: 3,
            },
            etag::History::Original,
        )
        .unwrap();
        assert_eq!((state.version, state.etag.as_str()), (3, "\"5.3\""));
    }
}
