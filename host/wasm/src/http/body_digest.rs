//! The digest of a request's body, without the parts that differ between attempts only by chance:
//! the boundary of a multipart body (RFC 2046), UUIDs that the run has generated, and its readings
//! of the clock.
//!
//! Giving all attempts the same random numbers would also make these bodies equal. But attempts can
//! take different paths, and would then use one nonce or id for different things.

use std::borrow::Cow;

use hyper::header::{CONTENT_TYPE, HeaderMap};
use regex::bytes::Regex;
use sha2::{Digest as _, Sha256};

use crate::journal::{ClockReadings, GeneratedUuids};

/// The longest boundary that RFC 2046 allows.
const BOUNDARY_BYTES_MAX: usize = 70;

/// Returns what begins each delimiter line, if the body is a multipart one.
pub(super) fn multipart_delimiter(headers: &HeaderMap) -> Option<String> {
    let mut parts = headers.get(CONTENT_TYPE)?.to_str().ok()?.split(';');
    let (kind, _) = parts.next()?.split_once('/')?;
    let (_, value) = parts
        .filter_map(|parameter| parameter.split_once('='))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("boundary"))?;
    let boundary = value.trim().trim_matches('"');
    (kind.eq_ignore_ascii_case("multipart") && boundary.len() <= BOUNDARY_BYTES_MAX)
        .then(|| format!("--{boundary}"))
}

/// Masks the readings of the clock in a part of a request.
pub(super) fn without_readings<'t>(
    text: &'t [u8],
    readings: Option<&ClockReadings>,
) -> Cow<'t, [u8]> {
    readings.map_or(Cow::Borrowed(text), |readings| readings.mask(text))
}

/// Hashes the pieces between the delimiters and the generated UUIDs, each with its length.
pub(super) fn body_digest(
    body: &[u8],
    delimiter: Option<&str>,
    uuids: &GeneratedUuids,
    readings: Option<&ClockReadings>,
) -> [u8; 32] {
    let mut hash = Sha256::new();
    let mut add_piece = |piece: &[u8]| {
        let piece = without_readings(piece, readings);
        hash.update((piece.len() as u64).to_le_bytes());
        hash.update(piece);
    };
    let mut add_part = |part: &[u8]| {
        let mut start = 0;
        for uuid in uuids.find_in(part) {
            add_piece(&part[start..uuid.start]);
            start = uuid.end;
        }
        add_piece(&part[start..]);
    };

    // A short literal always compiles.
    match delimiter.and_then(|text| Regex::new(&regex::escape(text)).ok()) {
        Some(delimiter) => delimiter.split(body).for_each(add_part),
        None => add_part(body),
    }
    hash.finalize().into()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use uuid::Builder;

    use super::*;

    #[test]
    fn multipart_bodies_differ_by_their_parts_and_not_by_their_boundary() {
        let digest = |parameter: &str, boundary: &str, name: &str| {
            let media_type = format!("multipart/form-data; {parameter}");
            let headers = HeaderMap::from_iter([(CONTENT_TYPE, media_type.parse().unwrap())]);
            let body = format!("--{boundary}\r\n\r\n{name}\r\n--{boundary}--\r\n");
            let delimiter = multipart_delimiter(&headers);
            body_digest(
                body.as_bytes(),
                delimiter.as_deref(),
                &GeneratedUuids::default(),
                None,
            )
        };
        let first = digest("boundary=a1", "a1", "ann");
        assert_eq!(first, digest("Boundary=\"(b+2\"; x=y", "(b+2", "ann"));
        assert_ne!(first, digest("boundary=a1", "a1", "bob"));
    }

    #[test]
    fn only_uuids_that_the_run_has_generated_are_left_out() {
        let uuids = GeneratedUuids::default();
        uuids.add([1; 16]);
        uuids.add([0xab; 16]);
        let digest = |random: u8, name: &str| {
            let uuid = Builder::from_random_bytes([random; 16]).into_uuid();
            let body = format!("id={uuid}&name={name}&again={:X}", uuid.simple());
            body_digest(body.as_bytes(), None, &uuids, None)
        };
        assert_eq!(digest(1, "ann"), digest(0xab, "ann"));
        assert_ne!(digest(1, "ann"), digest(0xab, "bob"));
        assert_ne!(digest(3, "ann"), digest(4, "ann"));
    }

    #[test]
    fn digest_of_parts_and_uuids_never_changes() {
        let uuids = GeneratedUuids::default();
        uuids.add([1; 16]);
        let body = b"--b id=01010101-0101-4101-8101-010101010101;--b--";
        let digest = body_digest(body, Some("--b"), &uuids, None);
        assert_eq!(
            format!("{:x}", bytes::Bytes::copy_from_slice(&digest)),
            "f2c603e89ecd131924de482763ab80e1f3ffc07433770fb62d2a862e2ed0e457"
        );
    }
}
