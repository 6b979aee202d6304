//! Event streams with any content: the events do not depend on how the network divides the stream.

use proptest::prelude::*;

use super::tests::read;

fn stream() -> impl Strategy<Value = Vec<u8>> {
    let elements = [
        "data",
        "id",
        "event",
        ":",
        ": ",
        "\r",
        "\n",
        "\n\n",
        "\r\n",
        "{}",
        "é",
        "retry: 1\n",
        "data: x\n\n",
    ];
    let element =
        prop::sample::select(elements.to_vec()).prop_map(|element| element.as_bytes().to_vec());
    let piece = prop_oneof![8 => element, 1 => prop::collection::vec(any::<u8>(), 0..4)];
    prop::collection::vec(piece, 0..16).prop_map(|pieces| pieces.concat())
}

proptest! {
    #[test]
    fn any_stream_has_one_result(stream in stream(), chunk_bytes in 1..20_usize) {
        prop_assert_eq!(read(&stream, chunk_bytes), read(&stream, stream.len().max(1)));
    }
}
