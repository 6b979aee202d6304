//! Counts frames in the bytes that an HTTP/2 client sends. h2 does not report settings, ignored headers, or resets after a response.

/// Length (3 bytes), type, flags and stream id (RFC 9113, section 4.1).
const FRAME_HEADER_BYTES: usize = 9;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const CONTINUATION: u8 = 9;

/// What one scan has passed. A frame counts as soon as its type is known.
#[derive(Debug, Default)]
pub(super) struct Scanned {
    pub(super) bytes: usize,
    pub(super) resets: usize,
    pub(super) headers_and_settings: u64,
    /// Frames that can take h2 much time for few bytes: `HEADERS`, `CONTINUATION` and `SETTINGS`.
    pub(super) costly_frames: usize,
}

/// Follows the frames after the connection preface.
#[derive(Debug, Default)]
pub(super) struct FrameScanner {
    /// Length and type of the next frame, as far as they have arrived.
    prefix: [u8; 4],
    prefix_bytes: usize,
    /// The rest of the current frame.
    skip_bytes: usize,
}

impl FrameScanner {
    /// Scans the next `bytes` of the connection, but stops after the type of costly frame number `costly_frames_max`.
    pub(super) fn scan(&mut self, bytes: &[u8], costly_frames_max: usize) -> Scanned {
        let mut scanned = Scanned::default();
        while scanned.costly_frames < costly_frames_max {
            let skipped = self.skip_bytes.min(bytes.len() - scanned.bytes);
            self.skip_bytes -= skipped;
            scanned.bytes += skipped;
            let Some(byte) = bytes.get(scanned.bytes) else {
                break;
            };
            scanned.bytes += 1;
            self.prefix[self.prefix_bytes] = *byte;
            self.prefix_bytes += 1;
            if self.prefix_bytes == self.prefix.len() {
                let [high, middle, low, kind] = self.prefix;
                let payload_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.skip_bytes = FRAME_HEADER_BYTES - self.prefix.len() + payload_bytes;
                self.prefix_bytes = 0;
                scanned.resets += usize::from(kind == RST_STREAM);
                scanned.headers_and_settings += u64::from(matches!(kind, HEADERS | SETTINGS));
                scanned.costly_frames +=
                    usize::from(matches!(kind, HEADERS | SETTINGS | CONTINUATION));
            }
        }
        scanned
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
            let mut scanner = FrameScanner::default();
            let resets: usize = bytes
                .chunks(size)
                .map(|piece| scanner.scan(piece, usize::MAX).resets)
                .sum();
            assert_eq!(resets, 2, "pieces of {size} bytes");
        }
    }
}
