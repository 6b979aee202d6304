//! The frames of a stream that the receiver has not acknowledged, and how many may be in flight.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::transport::frame::{Acknowledgement, FRAME_BYTES_MAX, Probe};
use crate::transport::zenoh_config::QUEUE_BATCHES;

/// A batch of Zenoh has 48 to 64 KiB, depending on the link.
const FRAMES_PER_BATCH: usize = 3;
/// Leaves out the batch that Zenoh is writing, and one for probes and the last frame.
pub(super) const WINDOW_BYTES_MAX: usize = (QUEUE_BATCHES - 2) * FRAMES_PER_BATCH * FRAME_BYTES_MAX;
const WINDOW_BYTES_MIN: usize = 2 * FRAME_BYTES_MAX;
/// Probes in one window. With several, the link stays busy while an acknowledgement travels.
const PROBES_PER_WINDOW: usize = 4;
/// The window shrinks while frames spend more than this in buffers, as in LEDBAT (RFC 6817). A TCP
/// link has one buffer for all priorities, so heartbeats would wait there just as long.
const QUEUEING_DELAY_US_MAX: u64 = 100_000;

/// The sender of a go-back-N protocol. All times are microseconds on the caller's clock.
pub(super) struct SendWindow {
    /// Encoded frames, the oldest first.
    frames: VecDeque<Bytes>,
    /// The sequence number of the first of them.
    oldest: u64,
    /// How many of them are in flight. The others were lost, and wait to be repeated.
    in_flight: usize,
    in_flight_bytes: usize,
    /// The limit of `in_flight_bytes`. The last frame may exceed it.
    size: usize,
    bytes_since_probe: usize,
    /// The round trip when no frames wait in buffers.
    base_delay_us: u64,
    /// When the delay last made the window smaller.
    last_shrink_us: u64,
    /// The time of the last loss. Probes from before it report the same loss again.
    last_loss_us: u64,
}

impl Default for SendWindow {
    fn default() -> Self {
        Self {
            frames: VecDeque::new(),
            oldest: 0,
            in_flight: 0,
            in_flight_bytes: 0,
            size: WINDOW_BYTES_MAX,
            bytes_since_probe: 0,
            base_delay_us: u64::MAX,
            last_shrink_us: 0,
            last_loss_us: 0,
        }
    }
}

impl SendWindow {
    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        self.in_flight_bytes < self.size
    }

    pub(super) fn has_lost_frames(&self) -> bool {
        self.in_flight < self.frames.len()
    }

    pub(super) fn needs_probe(&self) -> bool {
        self.bytes_since_probe >= self.size / PROBES_PER_WINDOW
    }

    /// The sequence number of the frame that is sent next.
    pub(super) fn next_sequence(&self) -> u64 {
        self.oldest + self.in_flight as u64
    }

    /// Returns the frame to send: the first lost one, or else the one that `encode` makes for a
    /// sequence number.
    pub(super) fn next_frame(&mut self, encode: impl FnOnce(u64) -> Bytes) -> Bytes {
        if !self.has_lost_frames() {
            self.frames.push_back(encode(self.next_sequence()));
        }

        let frame = self.frames[self.in_flight].clone();
        self.in_flight += 1;
        self.in_flight_bytes += frame.len();
        self.bytes_since_probe += frame.len();
        frame
    }

    /// Returns a probe for the frames in flight.
    pub(super) fn probe(&mut self, reply_to: u64, now_us: u64) -> Probe {
        self.bytes_since_probe = 0;
        Probe {
            reply_to,
            oldest: self.oldest,
            sent_us: now_us,
        }
    }

    /// Releases the frames that have arrived. Returns the number of those that must be repeated.
    pub(super) fn acknowledge(&mut self, answer: &Acknowledgement, now_us: u64) -> usize {
        let released = self.release_before(answer.expected);
        if !answer.has_gap {
            self.resize(released, answer.probe_sent_us, now_us);
            return 0;
        }
        if answer.probe_sent_us <= self.last_loss_us || answer.expected != self.oldest {
            return 0;
        }

        self.last_loss_us = now_us;
        self.size = WINDOW_BYTES_MIN.max(self.size / 2);
        self.in_flight_bytes = 0;
        std::mem::take(&mut self.in_flight)
    }

    /// Gives up all frames. The next probe makes the receiver skip them.
    pub(super) fn clear(&mut self) {
        self.release_before(u64::MAX);
    }

    /// Returns the size of the released frames.
    fn release_before(&mut self, sequence: u64) -> usize {
        let mut released = 0;
        while self.oldest < sequence
            && let Some(frame) = self.frames.pop_front()
        {
            self.oldest += 1;
            released += frame.len();
            if self.in_flight > 0 {
                self.in_flight -= 1;
                self.in_flight_bytes -= frame.len();
            }
        }
        released
    }

    /// In each round trip, the window loses a half or gains an eighth.
    fn resize(&mut self, released: usize, probe_sent_us: u64, now_us: u64) {
        // The smallest window fills no buffer, so a delay that remains with it is that of the path.
        let is_smallest = self.size == WINDOW_BYTES_MIN && probe_sent_us > self.last_shrink_us;
        let delay_us = now_us.saturating_sub(probe_sent_us);
        if delay_us < self.base_delay_us || is_smallest {
            self.base_delay_us = delay_us;
        }

        if delay_us - self.base_delay_us <= QUEUEING_DELAY_US_MAX {
            self.size = WINDOW_BYTES_MAX.min(self.size + released / 8);
        } else if self.size > WINDOW_BYTES_MIN {
            self.size = WINDOW_BYTES_MIN.max(self.size.saturating_sub(released / 2));
            self.last_shrink_us = now_us;
        }
    }
}
