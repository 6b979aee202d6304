//! The messages that wait for one route.
//!
//! All that wait leave in one frame, so the cost of a message falls as load increases. No message
//! waits for others to arrive. One that does not fit into a frame is sent in pieces.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_types::id::NodeId;
use oprc_types::limits::MIB;

use super::send_window::SendWindow;
use crate::transport::frame::{Acknowledgement, FRAME_BYTES_MAX, Frame, FrameSender};
use crate::transport::key_expressions::Route;

/// The interval of [`SendQueue::tick`]. Timeouts count ticks, so that a pause of this process does
/// not look like one of its peers.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// Ticks without an acknowledgement, after which the messages are given up. By then the peer counts
/// as lost, and the calls to it have failed.
pub(super) const SILENT_TICKS_MAX: u32 = 50;
/// Messages from the last of these ticks are kept. They may be for a peer that has just returned,
/// and has had no time to answer a probe.
const RECENT_TICKS: u32 = 10;
/// Ticks for which an empty queue stays open.
pub(super) const IDLE_TICKS_MAX: u32 = 600;

/// Messages in one queue.
pub(super) const MESSAGES_MAX: usize = 16_384;
/// Size of these messages. A single message may be larger.
pub(super) const BYTES_MAX: usize = 64 * MIB;
/// Only their number limits messages of up to this size. So an error can replace a reply that does
/// not fit.
pub(crate) const SMALL_MESSAGE_BYTES: usize = 256;
/// The tag and the length of a message in a frame.
const MESSAGE_HEADER_BYTES: usize = 3;

/// Turns the messages of a route into frames.
pub(super) struct SendQueue {
    pub(super) route: Arc<Route>,
    /// What all frames have in common.
    empty_frame: Frame,
    backlog: Backlog,
    /// Stays empty unless the route is a [stream](Route::is_stream).
    window: SendWindow,
    is_probe_due: bool,
    /// Only probes are sent until the receiver knows the stream, and would notice a loss.
    is_opening: bool,
    silent_ticks: u32,
    /// During the [`RECENT_TICKS`], the number of older messages in the backlog. Only probes are
    /// sent then, so that the window has no recent message.
    expiring: Option<usize>,
    idle_ticks: u32,
}

impl SendQueue {
    /// `node` is the host in this process. `stream` is a random number other than 0.
    pub(super) fn new(node: NodeId, route: Route, stream: u64) -> Self {
        let mut empty_frame = match &route {
            Route::Forwarded(forwarded) => {
                let sender = FrameSender {
                    node: forwarded.sender,
                    router: Some(forwarded.router),
                };
                Frame::new(sender, &forwarded.destination.key())
            }
            _ => Frame::new(FrameSender { node, router: None }, &route.key()),
        };
        if route.is_stream() {
            empty_frame.stream = stream;
        }

        // The link of a router can be full, and its first frames can overtake the declaration of
        // their key. A direct link has neither problem, so it saves the round trip.
        let is_relayed = route.is_relayed() && route.is_stream();
        Self {
            route: Arc::new(route),
            empty_frame,
            backlog: Backlog::default(),
            window: SendWindow::default(),
            is_probe_due: is_relayed,
            is_opening: is_relayed,
            silent_ticks: 0,
            expiring: None,
            idle_ticks: 0,
        }
    }

    /// The number of unsent messages.
    pub(super) fn messages(&self) -> usize {
        self.backlog.messages.len()
    }

    /// Their size.
    pub(super) fn bytes(&self) -> usize {
        self.backlog.bytes
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.messages() > 0 || self.window.has_lost_frames()
    }

    /// Whether the queue was empty for long enough to be closed.
    pub(super) fn is_idle(&self) -> bool {
        self.idle_ticks >= IDLE_TICKS_MAX
    }

    /// Adds a message. Returns `false` if the queue is at its limits.
    pub(super) fn push(&mut self, message: Bytes) -> bool {
        let bytes = self.bytes() + message.len();
        let is_too_large =
            message.len() > SMALL_MESSAGE_BYTES && self.bytes() > 0 && bytes > BYTES_MAX;
        if is_too_large || self.messages() >= MESSAGES_MAX {
            return false;
        }

        self.idle_ticks = 0;
        self.backlog.bytes = bytes;
        self.backlog.messages.push_back(message);
        true
    }

    /// Whether [`Self::next_frame`] has a frame.
    pub(super) fn is_ready(&self) -> bool {
        let may_send = self.window.has_room() && !self.is_opening && self.expiring.is_none();
        self.needs_probe() || (self.has_unsent() && may_send)
    }

    fn needs_probe(&self) -> bool {
        self.is_probe_due || self.window.needs_probe()
    }

    /// The next encoded frame. A probe asks for an answer to the process `reply_to`.
    pub(super) fn next_frame(&mut self, reply_to: u64, now_us: u64) -> Option<Bytes> {
        if !self.is_ready() {
            return None;
        }

        let mut frame = self.empty_frame.clone();
        if self.needs_probe() {
            self.is_probe_due = false;
            frame.sequence = self.window.next_sequence();
            frame.probe = Some(self.window.probe(reply_to, now_us));
            return Some(frame.pack());
        }
        if !frame.is_of_stream() {
            return Some(self.backlog.fill(frame).pack());
        }

        Some(self.window.next_frame(|sequence| {
            frame.sequence = sequence;
            self.backlog.fill(frame).pack()
        }))
    }

    /// Takes the answer to a probe. Returns the number of frames that must be repeated.
    pub(super) fn acknowledge(&mut self, answer: &Acknowledgement, now_us: u64) -> usize {
        self.silent_ticks = 0;
        self.expiring = None;
        self.is_opening = false;
        self.window.acknowledge(answer, now_us)
    }

    /// Asks for the frames in flight again, or gives them up. Call it every [`TICK`].
    pub(super) fn tick(&mut self) {
        let waits_to_open = self.is_opening && self.has_unsent();
        if self.window.is_empty() && !waits_to_open {
            self.idle_ticks += 1;
        } else if self.silent_ticks < SILENT_TICKS_MAX {
            self.silent_ticks += 1;
            self.is_probe_due = true;
            if self.silent_ticks == SILENT_TICKS_MAX - RECENT_TICKS {
                self.expiring = Some(self.messages());
            }
        } else if let Some(count) = self.expiring {
            tracing::debug!(key = self.route.key(), "gave up messages to a silent peer");
            self.give_up(count);
        }
    }

    /// Gives up all messages. Those in flight may still arrive, but are not repeated.
    pub(super) fn clear(&mut self) {
        self.give_up(self.messages());
    }

    /// Gives up the window, and the first `count` messages of the backlog.
    fn give_up(&mut self, count: usize) {
        self.silent_ticks = 0;
        self.expiring = None;
        self.window.clear();
        for message in self.backlog.messages.drain(..count) {
            self.backlog.bytes -= message.len();
            self.backlog.is_begun = false;
        }
    }
}

/// Messages that are in no frame yet.
#[derive(Default)]
struct Backlog {
    /// The oldest first.
    messages: VecDeque<Bytes>,
    /// Size of these messages.
    bytes: usize,
    /// The beginning of the first message is in an earlier frame.
    is_begun: bool,
}

impl Backlog {
    /// Moves messages into `frame` until it is full. Only a stream can carry a message in pieces.
    fn fill(&mut self, mut frame: Frame) -> Frame {
        frame.is_continuation = self.is_begun;
        let mut room = FRAME_BYTES_MAX;
        while room > 0
            && let Some(mut piece) = self.messages.pop_front()
        {
            self.is_begun = frame.is_of_stream() && piece.len() > room;
            if self.is_begun {
                self.messages.push_front(piece.split_off(room));
            }

            room = room.saturating_sub(MESSAGE_HEADER_BYTES + piece.len());
            self.bytes -= piece.len();
            frame.messages.push(piece);
        }

        frame.is_unfinished = self.is_begun;
        frame
    }
}
