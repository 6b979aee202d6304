//! Reads Server-Sent Events (HTML standard, section 9.2), with a limit on the size of an event.

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use sse_stream::SseByteStream;

/// The server sends no event that is larger.
const EVENT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// An event of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Event {
    /// Field `event`; empty for a change of an object and for a log line.
    pub(crate) name: String,
    /// Field `id`: the position to resume from after this event.
    pub(crate) id: Option<String>,
    /// Field `data`; empty for a sign of life.
    pub(crate) data: String,
}

/// Why the chunks of a stream end early.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChunkError {
    #[error(transparent)]
    Connection(#[from] reqwest::Error),
    #[error("an event is too large")]
    TooLarge,
}

/// Turns the chunks of a stream into events. [`sse_stream::Error::Body`] holds a [`ChunkError`].
pub(super) fn events(
    chunks: impl Stream<Item = reqwest::Result<Bytes>>,
) -> impl Stream<Item = Result<Event, sse_stream::Error>> {
    // The decoder has no limit, so the bytes since the last empty line are counted here.
    let (mut event_bytes, mut previous) = (0, 0);
    let chunks = chunks.map(move |chunk| {
        let chunk = chunk?;
        for &byte in chunk.iter().filter(|byte| **byte != b'\r') {
            let is_end = [previous, byte] == *b"\n\n";
            (event_bytes, previous) = (if is_end { 0 } else { event_bytes + 1 }, byte);
        }
        (event_bytes <= EVENT_BYTES_MAX)
            .then_some(chunk)
            .ok_or(ChunkError::TooLarge)
    });
    SseByteStream::new(chunks).map_ok(|block| Event {
        name: block.event.unwrap_or_default(),
        id: block.id,
        data: block.data.unwrap_or_default(),
    })
}

#[cfg(test)]
mod fuzz_tests;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const TEXT: &str = "retry: 1000\nid: A\n: watching\n\nid: B\ndata: {\"a\": 1}\n\nevent: gap\r\nid: C\r\ndata: x\r\ndata:y\r\n\r\n\n";

    /// The events of a stream that arrives in chunks of this size, and the cause of its error.
    pub(super) fn read(stream: &[u8], chunk_bytes: usize) -> Vec<Result<Event, String>> {
        let chunks = stream
            .chunks(chunk_bytes)
            .map(|chunk| Ok(Bytes::copy_from_slice(chunk)));
        let events = events(futures::stream::iter(chunks));
        let events = events.map_err(|error| crate::failure::innermost(&error).to_string());
        futures::executor::block_on(events.collect())
    }

    fn event(name: &str, id: &str, data: &str) -> Event {
        Event {
            name: name.into(),
            id: Some(id.into()),
            data: data.into(),
        }
    }

    #[test]
    fn events_do_not_depend_on_chunk_boundaries() {
        let expected = [
            event("", "A", ""),
            event("", "B", "{\"a\": 1}"),
            event("gap", "C", "x\ny"),
        ];
        for size in 1..=TEXT.len() {
            let events: Vec<_> = read(TEXT.as_bytes(), size)
                .into_iter()
                .map(Result::unwrap)
                .collect();
            assert_eq!(events, expected, "in chunks of {size}");
        }
    }

    #[test]
    fn oversized_event_is_rejected() {
        let mut stream = vec![b'x'; EVENT_BYTES_MAX];
        assert_eq!(read(&stream, EVENT_BYTES_MAX), []);
        stream.push(b'x');
        assert_eq!(
            read(&stream, EVENT_BYTES_MAX),
            [Err("an event is too large".into())]
        );
    }

    #[test]
    fn limit_applies_to_each_block_and_not_to_the_stream() {
        let comment = format!(":{}\r\n\r\n", "x".repeat(EVENT_BYTES_MAX / 2));
        let stream = comment.repeat(2) + "id: A\n\n";
        assert_eq!(read(stream.as_bytes(), 4096), [Ok(event("", "A", ""))]);
    }
}
