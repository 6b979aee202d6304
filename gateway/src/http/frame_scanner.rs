//! Counts frames in the bytes that an HTTP/2 client sends. h2 does not report settings, ignored headers, or resets after a response.

/// Length (3 bytes), type, flags and stream id (RFC 9113, section 4.1).
const FRAME_HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;
/// Flags of a `DATA` frame.
const END_STREAM: u8 = 0x1;
const PADDED: u8 = 0x8;
/// From this size on, a `DATA` frame has no cost: the work for it is small compared with that for its bytes.
const FREE_DATA_BYTES_MIN: usize = 1024;
/// The cost of a frame that can take h2 much time for few bytes: it decodes headers, or visits all streams.
pub(crate) const COSTLY_FRAME_COST: usize = 8;

/// What one scan has passed. A frame counts as soon as its flags are known.
#[derive(Debug, Default)]
pub(super) struct Scanned {
    pub(super) bytes: usize,
    pub(super) resets: usize,
    pub(super) headers_and_settings: u64,
    /// `DATA` frames with `END_STREAM`.
    pub(super) final_data_frames: u64,
    /// The sum of [`frame_cost`].
    pub(super) cost: usize,
}

/// Follows the frames after the connection preface.
#[derive(Debug, Default)]
pub(super) struct FrameScanner {
    /// Length, type and flags of the next frame, as far as they have arrived.
    prefix: [u8; 5],
    prefix_bytes: usize,
    /// The rest of the current frame.
    skip_bytes: usize,
}

impl FrameScanner {
    /// Scans the next `bytes` of the connection, but stops after the flags of the frame that reaches `cost_max`.
    pub(super) fn scan(&mut self, bytes: &[u8], cost_max: usize) -> Scanned {
        let mut scanned = Scanned::default();
        while scanned.cost < cost_max {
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
                let [high, middle, low, kind, flags] = self.prefix;
                let payload_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.skip_bytes = FRAME_HEADER_BYTES - self.prefix.len() + payload_bytes;
                self.prefix_bytes = 0;
                scanned.resets += usize::from(kind == RST_STREAM);
                scanned.headers_and_settings += u64::from(matches!(kind, HEADERS | SETTINGS));
                scanned.final_data_frames += u64::from(kind == DATA && flags & END_STREAM != 0);
                scanned.cost += frame_cost(kind, flags, payload_bytes);
            }
        }
        scanned
    }
}

/// Estimates the work for a frame of type `kind`.
fn frame_cost(kind: u8, flags: u8, payload_bytes: usize) -> usize {
    match kind {
        // h2's own limit on tiny frames omits final ones, and those that it ignores after GOAWAY
        DATA if payload_bytes >= FREE_DATA_BYTES_MIN && flags & PADDED == 0 => 0,
        HEADERS | CONTINUATION | SETTINGS | GOAWAY => COSTLY_FRAME_COST,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_frames_of_all_types_end_a_batch() {
        let window_update = 8;
        let unknown = 0xee;
        for (kind, frames) in [(GOAWAY, 2), (window_update, 16), (unknown, 16), (DATA, 16)] {
            let bytes = [0, 0, 0, kind, 0, 0, 0, 0, 0].repeat(20);
            let scanned = FrameScanner::default().scan(&bytes, 16);
            assert_eq!(scanned.bytes.div_ceil(FRAME_HEADER_BYTES), frames, "{kind}");
        }
    }

    fn scan_frame(kind: u8, flags: u8, payload_bytes: u16) -> Scanned {
        let [high, low] = payload_bytes.to_be_bytes();
        FrameScanner::default().scan(&[0, high, low, kind, flags, 0, 0, 0, 1], usize::MAX)
    }

    #[test]
    fn only_large_data_frames_without_padding_are_free() {
        assert_eq!(scan_frame(DATA, 0, 1_024).cost, 0);
        assert_eq!(scan_frame(DATA, 0, 1_023).cost, 1);
        assert_eq!(scan_frame(DATA, PADDED, 1_024).cost, 1);
        assert_eq!(scan_frame(DATA, END_STREAM, 0).cost, 1);
    }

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
