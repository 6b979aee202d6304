//! Frames: all messages that waited for the same route, in one publication.

use bytes::Bytes;
use prost::Message as _;

use crate::transport::key_expressions::RouterId;
use oprc_types::id::NodeId;

/// Size of the messages in one frame. A single message may be larger.
pub(crate) const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// The version of the frame format. The messages have versions of their own.
const VERSION: u32 = 1;

#[derive(Clone, PartialEq, prost::Message)]
struct Frame {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// The sending host; 0 if the process is not a host.
    #[prost(uint64, tag = "2")]
    node: u64,
    /// In the order of sending.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    messages: Vec<Bytes>,
    /// Hash of the key expression that the frame was published to.
    #[prost(fixed64, tag = "4")]
    key_hash: u64,
    /// The router that forwarded the frame; 0 for none.
    #[prost(fixed64, tag = "5")]
    router: u64,
}

/// The sender of a frame, and its route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameSender {
    /// The host; 0 if the process is not a host.
    pub(crate) node: NodeId,
    /// The router that forwarded the frame, if any. The reply takes the same route.
    pub(crate) router: Option<RouterId>,
}

/// The sender of frames that cannot be decoded.
const UNKNOWN_SENDER: FrameSender = FrameSender {
    node: NodeId(0),
    router: None,
};

/// Identifies a key expression in a frame.
fn key_hash(key: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key.as_bytes())
}

/// Encodes messages as a frame for `key`.
pub(crate) fn pack(sender: FrameSender, key: &str, messages: Vec<Bytes>) -> Vec<u8> {
    let frame = Frame {
        version: VERSION,
        node: sender.node.0,
        messages,
        key_hash: key_hash(key),
        router: sender.router.map_or(0, |router| router.0),
    };
    frame.encode_to_vec()
}

/// The content of a received frame.
#[derive(Debug, PartialEq)]
pub(crate) struct ReceivedFrame {
    pub(crate) sender: FrameSender,
    pub(crate) messages: Vec<Bytes>,
}

/// Decodes a frame from `key`. An invalid frame is logged and has no messages.
///
/// The key must be the one that the frame was published to. Both ends of a Zenoh link replace keys
/// by numbers, and after a reconnection they have been seen to disagree. A vote that reached
/// another host would count twice.
pub(crate) fn unpack(key: &str, payload: &[u8]) -> ReceivedFrame {
    match Frame::decode(payload) {
        Ok(frame) if frame.version <= VERSION && frame.key_hash == key_hash(key) => {
            let router = (frame.router != 0).then_some(RouterId(frame.router));
            let sender = FrameSender {
                node: NodeId(frame.node),
                router,
            };
            return ReceivedFrame {
                sender,
                messages: frame.messages,
            };
        }
        Ok(frame) if frame.version <= VERSION => {
            tracing::warn!(key, from = %NodeId(frame.node), "dropped a frame that was sent to another key");
        }
        Ok(frame) => tracing::warn!(frame.version, "dropped a frame of a newer version"),
        Err(error) => tracing::warn!(%error, bytes = payload.len(), "dropped a malformed frame"),
    }
    ReceivedFrame {
        sender: UNKNOWN_SENDER,
        messages: Vec::new(),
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
            let messages: Vec<Bytes> = messages.into_iter().map(Bytes::from).collect();
            let router = (router != 0).then_some(RouterId(router));
            let sender = FrameSender { node: NodeId(from), router };
            let packed = pack(sender, "a/key", messages.clone());
            let empty = ReceivedFrame { sender: UNKNOWN_SENDER, messages: Vec::new() };
            prop_assert_eq!(unpack("another/key", &packed), empty);
            prop_assert_eq!(unpack("a/key", &packed), ReceivedFrame { sender, messages });
        }
    }

    #[test]
    fn malformed_and_newer_frames_have_no_messages() {
        let messages = vec![Bytes::from_static(b"x")];
        let newer = Frame {
            version: VERSION + 1,
            node: 1,
            messages,
            key_hash: key_hash("key"),
            router: 0,
        };
        for payload in [vec![0xff; 64], Vec::new(), newer.encode_to_vec()] {
            assert_eq!(unpack("key", &payload).messages, Vec::<Bytes>::new());
        }
    }
}
