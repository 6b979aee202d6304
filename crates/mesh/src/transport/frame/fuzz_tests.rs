//! Random and damaged frames are rejected without a panic.

use bytes::Bytes;
use oprc_types::id::NodeId;
use proptest::prelude::*;

use super::{Frame, FrameSender};

proptest! {
    #[test]
    fn random_bytes_are_read_without_panic(payload: Vec<u8>) {
        let _ = Frame::unpack("a/key", &payload);
    }

    #[test]
    fn damaged_frame_is_read_without_panic(
        messages: Vec<Vec<u8>>, position: prop::sample::Index, byte: u8, end: prop::sample::Index,
    ) {
        let sender = FrameSender { node: NodeId(7), router: None };
        let mut frame = Frame::new(sender, "a/key");
        frame.messages.extend(messages.into_iter().map(Bytes::from));
        let mut payload = frame.pack().to_vec();
        let position = position.index(payload.len());
        payload[position] = byte;
        let _ = Frame::unpack("a/key", &payload);
        payload.truncate(end.index(payload.len()));
        let _ = Frame::unpack("a/key", &payload);
    }
}
