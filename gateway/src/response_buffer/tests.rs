//! Tests of the response buffer: what counts as memory, and which responses are aborted.

#![allow(clippy::unwrap_used)]
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Buf as _, Bytes};
use futures::future::{AbortHandle, Abortable, Aborted};
use oprc_types::limits::KIB;

use super::connection_buffer::{
    HEADER_OVERHEAD_BYTES, PIECE_OVERHEAD_BYTES, RESERVE_BYTES, RESPONSE_OVERHEAD_BYTES,
    SMALL_RESPONSE_BYTES, UNCOUNTED_HEADERS_BYTES,
};
use super::memory::{PieceKind, SHARE_BYTES_MIN};
use super::*;
use crate::testing::headers;

/// After this time, an aborted response whose connection writes nothing closes the connection.
const QUIET_MS: usize = 2_000;

fn response(bytes: usize) -> Bytes {
    Bytes::from(vec![7; bytes])
}

fn add(buffer: &Arc<ConnectionBuffer>, bytes: usize) -> CountedBytes {
    buffer
        .add(response(bytes), MemoryOwner::Response, None, None)
        .unwrap()
}

fn advance_clock(memory: &BufferMemory, ms: usize) {
    memory.advanced_ms.fetch_add(ms, Ordering::Relaxed);
}

/// The task of an HTTP/2 stream, which holds a piece until it is aborted.
struct StreamTask(AbortHandle, Abortable<std::future::Pending<CountedBytes>>);

impl StreamTask {
    fn new() -> Self {
        let (handle, registration) = AbortHandle::new_pair();
        Self(handle, Abortable::new(std::future::pending(), registration))
    }

    fn is_aborted(&mut self) -> bool {
        let polled = futures::FutureExt::now_or_never(&mut self.1);
        matches!(polled, Some(Err(Aborted)))
    }
}

#[test]
fn response_counts_until_its_last_byte_is_dropped() {
    let memory = BufferMemory::new(1_000 * KIB);
    let buffer = ConnectionBuffer::new(&memory);
    let mut first = add(&buffer, 100 * KIB);
    assert!(first.split_last().is_none(), "there is no stream");
    drop(first);
    assert_eq!(memory.bytes(), 0);
    let mut first = add(&buffer, 100 * KIB);
    let last = STREAM
        .sync_scope(StreamTask::new().0, || first.split_last())
        .unwrap();
    assert_eq!((first.remaining(), last.remaining()), (100 * KIB - 1, 1));
    first.advance(60 * KIB);
    assert_eq!(first.chunk().len(), 40 * KIB - 1);
    drop(first);
    assert!(!buffer.is_empty());
    assert_eq!(
        memory.bytes(),
        100 * KIB + RESPONSE_OVERHEAD_BYTES,
        "the allocation is still there"
    );
    drop(last);
    assert!(buffer.is_empty());
    assert_eq!(memory.bytes(), 0);
}

#[test]
fn bytes_with_another_owner_count_only_for_their_stream() {
    let memory = BufferMemory::new(1_000 * KIB);
    let buffer = ConnectionBuffer::new(&memory);
    let shared = buffer
        .add(response(10), MemoryOwner::Other, None, None)
        .unwrap();
    assert!(!buffer.is_empty(), "it is pending");
    let next = buffer.add(response(10), MemoryOwner::Other, None, shared.progress());
    assert_eq!(memory.bytes(), RESPONSE_OVERHEAD_BYTES);
    drop((shared, next));
    assert!(buffer.is_empty());
}

/// Pieces that wait behind each other are one response: the client reads it, even if not its last piece yet.
#[test]
fn later_piece_extends_a_pending_response() {
    let memory = BufferMemory::new(1_000 * KIB);
    let buffer = ConnectionBuffer::new(&memory);
    let mut first = add(&buffer, 100 * KIB);
    let progress = first.progress().unwrap().clone();
    let second = buffer
        .add(response(10), MemoryOwner::Response, None, Some(&progress))
        .unwrap();
    assert_eq!(
        memory.bytes(),
        100 * KIB + 10 + RESPONSE_OVERHEAD_BYTES + PIECE_OVERHEAD_BYTES
    );
    assert_eq!(
        (
            buffer.pending.responses.lock().len(),
            progress.unsent_bytes()
        ),
        (1, 100 * 1024 + 10)
    );
    for _ in 0..4 {
        first.advance(10 * KIB);
        advance_clock(&memory, 30_000);
        buffer.abort_stuck(0, 100);
    }
    assert_eq!(memory.aborted.stuck.get(), 0);
    drop(first);
    assert_eq!(
        (progress.sent_bytes(), progress.unsent_bytes()),
        (40 * 1024, 10)
    );
    assert_eq!(
        memory.bytes(),
        10 + PIECE_OVERHEAD_BYTES,
        "each piece frees its own memory"
    );
    advance_clock(&memory, 30_000);
    buffer.abort_stuck(0, 100);
    assert_eq!(memory.aborted.stuck.get(), 1);
    drop(second);
    assert_eq!((buffer.is_empty(), memory.bytes()), (true, 0));
    // nothing of the first response is pending any more
    let third = buffer
        .add(response(10), MemoryOwner::Response, None, Some(&progress))
        .unwrap();
    assert!(!Arc::ptr_eq(third.progress().unwrap(), &progress));
    assert_eq!(memory.bytes(), 10 + PIECE_OVERHEAD_BYTES);
}

#[test]
fn large_response_beyond_the_ceiling_is_rejected() {
    let memory = BufferMemory::new(100 * KIB);
    let buffers = [
        ConnectionBuffer::new(&memory),
        ConnectionBuffer::new(&memory),
    ];
    let first = add(&buffers[0], 100 * KIB - RESPONSE_OVERHEAD_BYTES - 1);
    assert!(!memory.is_full());
    let _more = add(&buffers[1], 1);
    assert!(memory.is_full() && !memory.is_at_ceiling());
    // responses to admitted requests still fit
    let last = add(
        &buffers[1],
        200 * KIB - memory.bytes() - RESPONSE_OVERHEAD_BYTES,
    );
    assert!(memory.is_at_ceiling());
    let rejected = buffers[0].add(
        response(SMALL_RESPONSE_BYTES + 1),
        MemoryOwner::Response,
        None,
        None,
    );
    assert_eq!(rejected.err(), Some(BufferFull::AllInUse));
    assert_eq!(
        (memory.bytes(), memory.aborted.no_memory.get()),
        (200 * KIB, 1)
    );
    // without authentication there are no shares, so small ones always fit
    drop(add(&buffers[0], SMALL_RESPONSE_BYTES));
    drop((first, last));
    assert!(!memory.is_full() && buffers[0].is_empty());
}

#[tokio::test]
async fn only_responses_below_the_min_data_rate_are_aborted() {
    let memory = BufferMemory::new(usize::MAX);
    let buffer = ConnectionBuffer::new(&memory);
    let mut stream = StreamTask::new();
    let unread = STREAM.sync_scope(stream.0.clone(), || add(&buffer, 10));
    let mut read = add(&buffer, 100 * KIB);
    advance_clock(&memory, 20_000);
    buffer.abort_stuck(0, 100);
    assert!(!stream.is_aborted());
    read.advance(3_000 + 100);
    advance_clock(&memory, 10_000);
    buffer.abort_stuck(0, 100);
    assert!(stream.is_aborted());
    drop(unread);
    let mut must_close = Box::pin(buffer.must_close());
    advance_clock(&memory, QUIET_MS);
    buffer.abort_stuck(0, 100);
    assert!(
        futures::poll!(&mut must_close).is_pending(),
        "the client reads the other response"
    );
    advance_clock(&memory, 30_000);
    buffer.abort_stuck(0, 100);
    assert!(
        futures::poll!(&mut must_close).is_ready(),
        "the client has stopped reading it"
    );
    assert_eq!(memory.aborted.stuck.get(), 2);
}

/// Once the task of a stream has handed over all bytes, aborting it has no effect.
#[tokio::test]
async fn aborted_response_that_remains_closes_its_connection() {
    // whether the connection writes something else each second, and after how many seconds it must close
    for (writes, expected_s) in [(false, 2), (true, 10)] {
        let memory = BufferMemory::new(usize::MAX);
        let buffer = ConnectionBuffer::new(&memory);
        let _remains = STREAM.sync_scope(StreamTask::new().0, || add(&buffer, 10));
        advance_clock(&memory, 30_000);
        buffer.abort_stuck(7, 100);
        buffer.abort_stuck(7, 100);
        let mut must_close = Box::pin(buffer.must_close());
        let mut elapsed_s = 0;
        while futures::poll!(&mut must_close).is_pending() {
            elapsed_s += 1;
            assert!(elapsed_s < 60, "the connection stays open");
            advance_clock(&memory, 1_000);
            buffer.abort_stuck(if writes { 7 + elapsed_s } else { 7 }, 100);
        }
        assert_eq!(elapsed_s, expected_s);
    }
}

#[test]
fn slowest_responses_are_aborted_until_half_of_the_memory_is_free() {
    let memory = BufferMemory::new(1_000 * KIB);
    let start = |kib: usize| {
        let buffer = ConnectionBuffer::new(&memory);
        let task = StreamTask::new();
        let piece = STREAM.sync_scope(task.0.clone(), || add(&buffer, kib * KIB));
        (task, piece)
    };
    let mut responses = [start(190), start(300), start(160), start(460)];
    let aborted = |responses: &mut [(StreamTask, CountedBytes); 4]| {
        assert!(memory.is_full());
        responses.each_mut().map(|(task, _)| task.is_aborted())
    };
    advance_clock(&memory, 1_000);
    assert_eq!(
        aborted(&mut responses),
        [false; 4],
        "the measurement is too short"
    );
    responses[0].1.advance(130 * KIB);
    responses[1].1.advance(60 * KIB);
    advance_clock(&memory, 2_000);
    // of those that are not read at all, the largest first
    assert_eq!(aborted(&mut responses), [false, false, true, true]);
    advance_clock(&memory, 1_000);
    // their memory is not free yet, but will be: no other response is aborted instead
    assert_eq!(aborted(&mut responses), [false, false, true, true]);
    assert_eq!(memory.aborted.slow.get(), 2);
}

/// A new response of `caller` that occupies `memory_bytes`.
fn add_as(
    buffer: &Arc<ConnectionBuffer>,
    caller: &str,
    memory_bytes: usize,
) -> Result<CountedBytes, BufferFull> {
    let bytes = response(memory_bytes - RESPONSE_OVERHEAD_BYTES);
    buffer.add(bytes, MemoryOwner::Response, Some(&caller.into()), None)
}

/// A new response of `caller` on a connection of its own. Its client reads nothing.
fn stalled(
    memory: &Arc<BufferMemory>,
    caller: &str,
    memory_bytes: usize,
) -> (StreamTask, CountedBytes) {
    let buffer = ConnectionBuffer::new(memory);
    let task = StreamTask::new();
    let piece = STREAM.sync_scope(task.0.clone(), || add_as(&buffer, caller, memory_bytes));
    (task, piece.unwrap())
}

#[test]
fn new_responses_of_one_caller_abort_no_slow_response_within_its_fair_share() {
    // the small callers leave 400 KiB of the 500 KiB to the other two
    for (slow_bytes, is_aborted) in [(200 * KIB, false), (200 * KIB + 1, true)] {
        let memory = BufferMemory::new(1_000 * KIB);
        let mut slow = stalled(&memory, "key:slow", slow_bytes);
        let _small: Vec<_> = (0..20)
            .map(|n| stalled(&memory, &format!("key:{n}"), 5 * KIB))
            .collect();
        advance_clock(&memory, 3_000);
        let _new = stalled(&memory, "key:new", 900 * KIB);
        memory.relieve();
        assert_eq!(slow.0.is_aborted(), is_aborted);
        assert_eq!(memory.aborted.slow.get(), u64::from(is_aborted));
    }
}

#[test]
fn caller_loses_slow_responses_only_down_to_its_fair_share() {
    let memory = BufferMemory::new(1_000 * KIB);
    let _slow = [(); 4].map(|()| stalled(&memory, "key:slow", 100 * KIB));
    advance_clock(&memory, 3_000);
    let _new = stalled(&memory, "key:new", 900 * KIB);
    for _ in 0..2 {
        memory.relieve();
        assert_eq!(memory.aborted.slow.get(), 2);
        advance_clock(&memory, 500);
    }
}

#[test]
fn caller_that_holds_the_most_loses_its_slow_responses_first() {
    let memory = BufferMemory::new(1_000 * KIB);
    let mut smaller = stalled(&memory, "key:a", 300 * KIB);
    let _larger = [(); 2].map(|()| stalled(&memory, "key:b", 200 * KIB));
    advance_clock(&memory, 3_000);
    memory.relieve();
    assert!(!smaller.0.is_aborted());
    assert_eq!(memory.aborted.slow.get(), 1);
}

#[test]
fn many_callers_with_one_stalled_response_each_keep_half_of_the_memory() {
    let memory = BufferMemory::new(1_000 * KIB);
    let mut responses: Vec<_> = (0..200)
        .map(|n| stalled(&memory, &format!("jwt:{n}"), 5 * KIB))
        .collect();
    responses.extend((0..20).map(|_| stalled(&memory, "", 5 * KIB)));
    advance_clock(&memory, 3_000);
    assert!(memory.is_full());
    responses.retain_mut(|(task, _)| !task.is_aborted());
    assert_eq!(memory.bytes(), 500 * KIB);
}

#[test]
fn unread_responses_reject_only_requests_of_their_caller() {
    let memory = BufferMemory::new(1_000 * KIB);
    let buffer = ConnectionBuffer::new(&memory);
    let almost = add_as(&buffer, "key:a", 1_000 * KIB - 1).unwrap();
    assert_eq!(memory.admit("key:a", false), Ok(()));
    drop(almost);
    let first = add_as(&buffer, "key:a", 1_000 * KIB).unwrap();
    assert_eq!(memory.admit("key:a", false), Err(BufferFull::ShareInUse));
    assert_eq!(memory.admit("key:a", true), Ok(()));
    // responses to admitted requests fit up to three quarters of the ceiling
    let rejected = add_as(&buffer, "key:a", 500 * KIB + 1);
    assert_eq!(rejected.err(), Some(BufferFull::ShareInUse));
    let mut second = add_as(&buffer, "key:a", 500 * KIB).unwrap();
    let last_byte = STREAM.sync_scope(StreamTask::new().0, || second.split_last());
    drop(second);
    assert_eq!(memory.admit("key:a", true), Err(BufferFull::ShareInUse));
    assert_eq!(memory.admit("key:b", false), Ok(()));
    assert!(add_as(&buffer, "key:b", 300 * KIB).is_ok());
    drop((first, last_byte));
    assert_eq!((memory.bytes(), memory.by_caller.lock().len()), (0, 0));
}

#[test]
fn small_pieces_of_a_stream_end_at_the_share_of_its_caller() {
    let memory = BufferMemory::new(1_000 * KIB);
    let buffer = ConnectionBuffer::new(&memory);
    let _all = add(&buffer, 2_000 * KIB - RESPONSE_OVERHEAD_BYTES);
    assert_eq!(memory.admit("key:a", true), Err(BufferFull::AllInUse));
    let first = add_as(&buffer, "key:a", SHARE_BYTES_MIN / 4).unwrap();
    let further = |memory_bytes: usize| {
        let bytes = response(memory_bytes - PIECE_OVERHEAD_BYTES);
        buffer.add(
            bytes,
            MemoryOwner::Response,
            Some(&"key:a".into()),
            first.progress(),
        )
    };
    let _pieces = [(); 2].map(|()| further(SHARE_BYTES_MIN / 4).unwrap());
    let _reserved = further(SHARE_BYTES_MIN / 4 + 1).unwrap();
    assert_eq!(
        further(SHARE_BYTES_MIN / 4 + 1).err(),
        Some(BufferFull::ShareInUse)
    );
    let _last = further(SHARE_BYTES_MIN / 4).unwrap();
    assert_eq!(memory.bytes(), 2_000 * KIB + SHARE_BYTES_MIN);
}

#[test]
fn unread_errors_end_at_the_share_of_their_caller() {
    const ERROR_BYTES: usize = 4 * KIB;
    for (caller, share_bytes) in [("", 500 * KIB), ("key:a", 6_000 * KIB)] {
        let memory = BufferMemory::new(4_000 * KIB);
        // each on its own connection, until they would fill the buffer up to its ceiling
        let error = |_| add_as(&ConnectionBuffer::new(&memory), caller, ERROR_BYTES).unwrap();
        let errors: Vec<_> = (0..8_000 * KIB / ERROR_BYTES).map(error).collect();
        assert_eq!(memory.bytes(), share_bytes, "{caller:?}");
        assert_eq!(memory.admit("key:b", false), Ok(()));
        assert!(add_as(&ConnectionBuffer::new(&memory), "key:b", 1_000 * KIB).is_ok());
        drop(errors);
        assert_eq!((memory.bytes(), memory.by_caller.lock().len()), (0, 0));
    }
}

#[test]
fn small_responses_beyond_the_share_end_at_the_reserve_of_their_connection() {
    let memory = BufferMemory::new(8 * SHARE_BYTES_MIN);
    let buffer = ConnectionBuffer::new(&memory);
    let _share = add_as(&buffer, "", SHARE_BYTES_MIN).unwrap();
    let mut first = add_as(&buffer, "", RESERVE_BYTES / 2).unwrap();
    let last_byte = STREAM.sync_scope(StreamTask::new().0, || first.split_last());
    drop(first);
    let rejected = add_as(&buffer, "", RESERVE_BYTES / 2 + 1);
    assert_eq!(rejected.err(), Some(BufferFull::ShareInUse));
    let second = add_as(&buffer, "", RESERVE_BYTES / 2).unwrap();
    assert_eq!(
        (memory.bytes(), memory.aborted.no_memory.get()),
        (SHARE_BYTES_MIN, 1)
    );
    drop((last_byte, second));
    assert!(add_as(&buffer, "", RESERVE_BYTES).is_ok());
}

#[test]
fn large_headers_count_until_they_are_dropped() {
    let memory = BufferMemory::new(1_000 * KIB);
    let buffer = ConnectionBuffer::new(&memory);
    let add = |bytes: usize| {
        let value = "v".repeat(bytes - "a".len() - HEADER_OVERHEAD_BYTES);
        let mut given = headers(&[("a", &value)]);
        buffer.add_headers(&mut given, Some(&"".into()), None)?;
        assert_eq!(given["a"], value);
        Ok::<_, BufferFull>(given)
    };
    let _small = add(UNCOUNTED_HEADERS_BYTES).unwrap();
    assert_eq!((memory.bytes(), buffer.is_empty()), (0, true));
    let large = add(UNCOUNTED_HEADERS_BYTES + 1).unwrap();
    assert_eq!(
        memory.bytes(),
        UNCOUNTED_HEADERS_BYTES + 1 + RESPONSE_OVERHEAD_BYTES
    );
    assert_eq!(add(SHARE_BYTES_MIN).err(), Some(BufferFull::ShareInUse));
    drop(large);
    assert_eq!((memory.bytes(), buffer.is_empty()), (0, true));
}

#[test]
fn subjects_leave_memory_to_further_subjects_and_to_keys() {
    const CEILING_PIECES: usize = 2_048;
    let memory = BufferMemory::new(CEILING_PIECES / 2 * SHARE_BYTES_MIN);
    let fill = |caller: &str| {
        memory.admit(caller, false)?;
        let caller = Arc::from(caller);
        let add = || memory.add(SHARE_BYTES_MIN, PieceKind::Large, Some(&caller));
        Ok((0..CEILING_PIECES).map_while(|_| add().ok()).count())
    };
    let subjects: Vec<_> = (0..100).map(|n| fill(&format!("jwt:{n}"))).collect();
    assert_eq!(subjects[16], Ok(3 * CEILING_PIECES / 256));
    assert_eq!(subjects[99], Err(BufferFull::ShareInUse));
    assert_eq!(fill("key:a"), Ok(3 * CEILING_PIECES / 32));
}
