//! The receiving end of streams: accepts frames in order, joins pieces, and answers probes.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;

use super::send_queue::{IDLE_TICKS_MAX, TICK};
use crate::transport::frame::{Acknowledgement, Frame, Probe};
use crate::transport::key_expressions::Route;

/// How long a silent stream is remembered. Its sender has closed it by then.
const STREAM_TIMEOUT: Duration = TICK.saturating_mul(3 * IDLE_TICKS_MAX);

/// The streams that arrive at one subscription.
#[derive(Default)]
pub(crate) struct Receiver {
    streams: Mutex<HashMap<u64, IncomingStream>>,
}

impl Receiver {
    /// Returns the messages that `frame` completes. For a probe, it passes the answer to `send`.
    pub(crate) fn receive(&self, frame: Frame, send: impl FnOnce(Route, Bytes)) -> Vec<Bytes> {
        if !frame.is_of_stream() {
            return frame.messages;
        }

        let mut streams = self.streams.lock();
        if !streams.contains_key(&frame.stream) {
            streams.retain(|_, stream| stream.last_probe.elapsed() < STREAM_TIMEOUT);
        }
        let stream = streams
            .entry(frame.stream)
            .or_insert_with(|| IncomingStream::beginning_at(frame.sequence));

        let Some(probe) = &frame.probe else {
            return stream.accept(frame);
        };
        let answer = stream.answer(&frame, probe).encode_to_vec();
        drop(streams);
        send(Route::Acknowledgements(probe.reply_to), answer.into());
        Vec::new()
    }
}

struct IncomingStream {
    /// The sequence number of the next frame.
    expected: u64,
    /// The pieces of an unfinished message. Empty if its beginning is missing.
    pieces: Vec<Bytes>,
    last_probe: Instant,
}

impl IncomingStream {
    /// Earlier frames are never asked for: they may have reached the last run of this process.
    fn beginning_at(sequence: u64) -> Self {
        Self {
            expected: sequence,
            pieces: Vec::new(),
            last_probe: Instant::now(),
        }
    }

    fn answer(&mut self, frame: &Frame, probe: &Probe) -> Acknowledgement {
        if self.expected < probe.oldest {
            *self = Self::beginning_at(probe.oldest);
        }

        self.last_probe = Instant::now();
        Acknowledgement {
            stream: frame.stream,
            expected: self.expected,
            has_gap: self.expected < frame.sequence,
            probe_sent_us: probe.sent_us,
        }
    }

    fn accept(&mut self, frame: Frame) -> Vec<Bytes> {
        if frame.sequence != self.expected || frame.messages.is_empty() {
            return Vec::new();
        }
        self.expected = self.expected.wrapping_add(1);

        let mut messages = frame.messages;
        let mut pieces = std::mem::take(&mut self.pieces);
        if frame.is_continuation && pieces.is_empty() {
            messages.remove(0);
        } else if frame.is_continuation {
            pieces.push(messages[0].clone());
            if frame.is_unfinished && messages.len() == 1 {
                self.pieces = pieces;
                return Vec::new();
            }
            messages[0] = pieces.concat().into();
        }

        if frame.is_unfinished {
            self.pieces.extend(messages.pop());
        }
        messages
    }
}
