//! Rejects the trailers of HTTP/2 requests, which no handler uses.
//!
//! h2 keeps trailers until their stream ends, also if the body was dropped, and flow control does not count them. With HPACK,
//! 2 KiB of a client become 140 KiB on each stream. h2 has no setting for this.
//!
//! The filter cannot remove trailers, because they change the HPACK table. So it clears their `END_STREAM` flag. h2 then decodes
//! them, drops them as malformed (RFC 9113, section 8.1) and resets the stream. The other streams of the connection continue; behind
//! a proxy, they belong to other clients.

use std::io;

/// A frame header has a length (3 bytes), a type, flags and a stream id (4 bytes); see RFC 9113, section 4.1.
const HEADER_BYTES: usize = 9;
const FLAGS_OFFSET: usize = 4;
const HEADERS: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// Receivers ignore the highest bit of a stream id.
const STREAM_ID_MASK: u32 = u32::MAX >> 1;

/// Follows the frames that a client sends after its preface. It reads only their headers.
#[derive(Default)]
pub(super) struct TrailerFilter {
    header: [u8; HEADER_BYTES],
    /// Bytes of `header` that have arrived.
    header_bytes: usize,
    /// Bytes of the current payload that have not arrived.
    payload_bytes: usize,
    /// Clients open streams in ascending order, so `HEADERS` with this or a lower id are trailers.
    last_stream: u32,
}

impl TrailerFilter {
    /// Filters the next bytes of the connection in place. Returns the number of trailers that it has rejected.
    ///
    /// # Errors
    /// The flags of trailers were in an earlier read than the end of their stream id. The caller must close the connection.
    pub(super) fn filter(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut position = 0;
        let mut rejected = 0;
        loop {
            let skipped = self.payload_bytes.min(bytes.len() - position);
            self.payload_bytes -= skipped;
            position += skipped;
            let taken = (HEADER_BYTES - self.header_bytes).min(bytes.len() - position);
            self.header[self.header_bytes..][..taken].copy_from_slice(&bytes[position..][..taken]);
            self.header_bytes += taken;
            position += taken;
            if self.header_bytes < HEADER_BYTES {
                return Ok(rejected);
            }
            if self.begin_frame() {
                let flags = position.checked_sub(HEADER_BYTES - FLAGS_OFFSET);
                let flags = flags.ok_or_else(|| io::Error::other("a request has trailers"))?;
                bytes[flags] &= !END_STREAM;
                rejected += 1;
            }
        }
    }

    /// Takes the complete header. Returns whether the frame begins trailers that can contain a field.
    fn begin_frame(&mut self) -> bool {
        let [high, middle, low, kind, flags, stream @ ..] = self.header;
        self.header_bytes = 0;
        self.payload_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
        if kind != HEADERS {
            return false;
        }
        let stream = u32::from_be_bytes(stream) & STREAM_ID_MASK;
        if stream > self.last_stream {
            self.last_stream = stream;
            return false;
        }
        self.payload_bytes > 0 || flags & END_HEADERS == 0
    }
}

#[cfg(test)]
mod fuzz_tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Type, flags, stream id, its reserved bit, and payload.
    type Frame = (u8, u8, u32, bool, Vec<u8>);

    fn frame() -> impl Strategy<Value = Frame> {
        let kind = prop_oneof![Just(HEADERS), 0..12_u8];
        let payload = prop_oneof![Just(Vec::new()), vec(any::<u8>(), 0..300)];
        (kind, any::<u8>(), 1..9_u32, any::<bool>(), payload)
    }

    proptest! {
        #[test]
        fn only_trailers_change_however_the_bytes_arrive(frames in vec(frame(), 0..12), read_bytes in 1..400_usize) {
            let mut bytes = Vec::new();
            let mut expected = Vec::new();
            let mut opened = Vec::new();
            let mut has_split_trailers = false;
            for (kind, flags, stream, reserved, payload) in frames {
                let start = bytes.len();
                bytes.extend(&(payload.len() as u32).to_be_bytes()[1..]);
                bytes.extend([kind, flags]);
                bytes.extend((stream | (u32::from(reserved) << 31)).to_be_bytes());
                bytes.extend(&payload);
                expected.extend(&bytes[start..]);
                if kind == HEADERS {
                    let is_empty = payload.is_empty() && flags & END_HEADERS != 0;
                    if !is_empty && opened.iter().any(|&earlier| earlier >= stream) {
                        expected[start + 4] = flags & !END_STREAM;
                        has_split_trailers |= (start + 4) / read_bytes != (start + 8) / read_bytes;
                    }
                    opened.push(stream);
                }
            }
            let mut filter = TrailerFilter::default();
            let result = bytes.chunks_mut(read_bytes).try_for_each(|read| filter.filter(read).map(drop));
            prop_assert_eq!(result.is_err(), has_split_trailers);
            if result.is_ok() {
                prop_assert_eq!(bytes, expected);
            }
        }
    }
}
