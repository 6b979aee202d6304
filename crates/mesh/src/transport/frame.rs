//! Frames: messages that waited for the same route, in one publication. The fields of streams are
//! explained in `flow_control`.

use bytes::Bytes;
use prost::Message as _;

use crate::transport::key_expressions::RouterId;
use oprc_types::id::NodeId;

/// Size of the messages in a frame of a stream. With all headers, the frame stays below 16 KiB.
pub(crate) const FRAME_BYTES_MAX: usize = 16_000;

/// The version of the frame format. The messages have versions of their own.
const VERSION: u32 = 2;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Frame {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// The sending host; 0 if the process is not a host.
    #[prost(uint64, tag = "2")]
    node: u64,
    /// In the order of sending.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(crate) messages: Vec<Bytes>,
    /// Hash of the key expression that the frame was published to.
    #[prost(fixed64, tag = "4")]
    key_hash: u64,
    /// The router that forwarded the frame; 0 for none.
    #[prost(fixed64, tag = "5")]
    router: u64,
    /// The random id of the stream; 0 for a frame that stands alone.
    #[prost(fixed64, tag = "6")]
    pub(crate) stream: u64,
    /// The number of the frame in its stream. A probe has that of the next frame.
    #[prost(uint64, tag = "7")]
    pub(crate) sequence: u64,
    /// The first message began in an earlier frame.
    #[prost(bool, tag = "8")]
    pub(crate) is_continuation: bool,
    /// The last message goes on in the next frame.
    #[prost(bool, tag = "9")]
    pub(crate) is_unfinished: bool,
    /// A frame with a probe has no messages.
    #[prost(message, optional, tag = "10")]
    pub(crate) probe: Option<Probe>,
}

/// Asks the receiver of a stream for an [`Acknowledgement`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Probe {
    /// The id under which the sender receives acknowledgements.
    #[prost(fixed64, tag = "1")]
    pub(crate) reply_to: u64,
    /// The first frame that the sender can still repeat.
    #[prost(uint64, tag = "2")]
    pub(crate) oldest: u64,
    /// The time on the sender's clock.
    #[prost(uint64, tag = "3")]
    pub(crate) sent_us: u64,
}

/// The answer to a [`Probe`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Acknowledgement {
    #[prost(fixed64, tag = "1")]
    pub(crate) stream: u64,
    /// The frame that the receiver needs next.
    #[prost(uint64, tag = "2")]
    pub(crate) expected: u64,
    /// That frame was sent before the probe, so it is lost.
    #[prost(bool, tag = "3")]
    pub(crate) has_gap: bool,
    /// [`Probe::sent_us`].
    #[prost(uint64, tag = "4")]
    pub(crate) probe_sent_us: u64,
}

/// The sender of a frame, and its route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameSender {
    /// The host; 0 if the process is not a host.
    pub(crate) node: NodeId,
    /// The router that forwarded the frame, if any. The reply takes the same route.
    pub(crate) router: Option<RouterId>,
}

/// Identifies a key expression in a frame.
fn key_hash(key: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key.as_bytes())
}

impl Frame {
    /// A frame for `key` without messages.
    pub(crate) fn new(sender: FrameSender, key: &str) -> Self {
        Self {
            version: VERSION,
            node: sender.node.0,
            key_hash: key_hash(key),
            router: sender.router.map_or(0, |router| router.0),
            ..Self::default()
        }
    }

    pub(crate) fn sender(&self) -> FrameSender {
        FrameSender {
            node: NodeId(self.node),
            router: (self.router != 0).then_some(RouterId(self.router)),
        }
    }

    pub(crate) fn is_of_stream(&self) -> bool {
        self.stream != 0
    }

    pub(crate) fn pack(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Decodes a frame from `key`. An invalid frame is logged.
    ///
    /// The key must be the one that the frame was published to. Both ends of a Zenoh link replace
    /// keys by numbers, and after a reconnection they have been seen to disagree. A vote that
    /// reached another host would count twice.
    pub(crate) fn unpack(key: &str, payload: &[u8]) -> Option<Self> {
        match Self::decode(payload) {
            Ok(frame) if frame.version > VERSION => {
                tracing::warn!(frame.version, "dropped a frame of a newer version");
            }
            Ok(frame) if frame.key_hash != key_hash(key) => {
                let from = NodeId(frame.node);
                tracing::warn!(key, %from, "dropped a frame that was sent to another key");
            }
            Ok(frame) => return Some(frame),
            Err(error) => {
                tracing::warn!(%error, bytes = payload.len(), "dropped a malformed frame");
            }
        }
        None
    }
}

#[cfg(test)]
mod fuzz_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn frame_survives_round_trip_on_its_own_key(from: u64, router: u64, messages: Vec<Vec<u8>>) {
            let router = (router != 0).then_some(RouterId(router));
            let sender = FrameSender { node: NodeId(from), router };
            let mut frame = Frame::new(sender, "a/key");
            frame.messages.extend(messages.into_iter().map(Bytes::from));
            prop_assert_eq!(frame.sender(), sender);
            prop_assert_eq!(Frame::unpack("another/key", &frame.pack()), None);
            prop_assert_eq!(Frame::unpack("a/key", &frame.pack()), Some(frame));
        }
    }

    #[test]
    fn malformed_and_newer_frames_are_dropped() {
        let newer = Frame {
            version: VERSION + 1,
            key_hash: key_hash("key"),
            ..Frame::default()
        };
        for payload in [vec![0xff; 64], Vec::new(), newer.encode_to_vec()] {
            assert_eq!(Frame::unpack("key", &payload), None);
        }
    }

    #[test]
    fn hash_of_a_key_never_changes() {
        assert_eq!(key_hash("a/key"), 0xc7bf_e2a1_ae18_99a7);
    }
}
