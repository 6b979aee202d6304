//! Random and damaged frames are rejected without a panic.

use bytes::Bytes;
use oprc_types::id::NodeId;
use proptest::prelude::*;

use super::{FrameSender, pack, unpack};

proptest! {
    #[test]
    fn random_bytes_are_read_without_panic(payload: Vec<u8>) {
        let _ = unpack("a/key", &payload);
    }

    #[test]
    fn damaged_frame_is_read_without_panic(
        messages: Vec<Vec<u8>>, position: prop::sample::Index, byte: u8, end: prop::sample::Index,
    ) {
        let sender = FrameSender { node: NodeId(7), router: None };
        let mut payload = pack(sender, "a/key", messages.into_iter().map(Bytes::from).collect());
        let position = position.index(payload.len());
        payload[position] = byte;
        let _ = unpack("a/key", &payload);
        payload.truncate(end.index(payload.len()));
        let _ = unpack("a/key", &payload);
    }
}
