//! Finds the `RST_STREAM` frames in the bytes that an HTTP/2 client sends. h2 does not report them after a response is complete.

/// Length (3 bytes), type, flags and stream id (RFC 9113, section 4.1).
const FRAME_HEADER_BYTES: usize = 9;
const RST_STREAM: u8 = 3;

/// Follows the frames after the connection preface.
#[derive(Debug, Default)]
pub(super) struct ResetScanner {
    /// Length and type of the next frame, as far as they have arrived.
    prefix: [u8; 4],
    prefix_bytes: usize,
    /// The rest of the current frame.
    skip_bytes: usize,
}

impl ResetScanner {
    /// Returns the number of resets in the next `bytes` of the connection.
    pub(super) fn scan(&mut self, mut bytes: &[u8]) -> usize {
        let mut resets = 0;
        loop {
            let skipped = self.skip_bytes.min(bytes.len());
            self.skip_bytes -= skipped;
            let Some((byte, rest)) = bytes[skipped..].split_first() else {
                return resets;
            };
            bytes = rest;
            self.prefix[self.prefix_bytes] = *byte;
            self.prefix_bytes += 1;
            if self.prefix_bytes == self.prefix.len() {
                let [high, middle, low, kind] = self.prefix;
                let payload_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.skip_bytes = FRAME_HEADER_BYTES - self.prefix.len() + payload_bytes;
                self.prefix_bytes = 0;
                resets += usize::from(kind == RST_STREAM);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resets_are_found_in_pieces_of_any_size_but_not_in_payloads() {
        let reset: &[u8] = &[0, 0, 4, RST_STREAM, 0, 0, 0, 0, 1, 0, 0, 0, 8];
        let data_header: &[u8] = &[0, 1, 4, 0, 0, 0, 0, 0, 3];
        let empty_settings: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
        let payload = reset.repeat(20);
        let bytes = [reset, data_header, &payload, empty_settings, reset].concat();
        for size in 1..=bytes.len() {
            let mut scanner = ResetScanner::default();
            let resets: usize = bytes.chunks(size).map(|piece| scanner.scan(piece)).sum();
            assert_eq!(resets, 2, "pieces of {size} bytes");
        }
    }
}
