//! Tests of recorded HTTP responses without a network.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use hyper::Response;
use hyper::body::Frame;
use hyper::header::HeaderValue;
use hyper::http::response::Parts;
use oprc_types::error::Code;
use oprc_types::limits::{HTTP_RECORDED_BYTES_MAX, HTTP_RECORDED_REQUESTS_MAX};
use tokio::time::Instant;
use wasmtime_wasi_http::Error;

use super::response_journal::{NextRequest, ResponseJournal, ResponseRecorder};
use super::response_record::{ResponseRecord, part_bytes};
use super::turn_journal::{Clock, Journal};

fn head() -> Parts {
    Response::new(()).into_parts().0
}

fn data(bytes: usize) -> Frame<Bytes> {
    Frame::data(vec![b'x'; bytes].into())
}

/// Sends the next request of a first run.
fn send(journal: &Arc<ResponseJournal>) -> ResponseRecorder {
    match journal.next("a".into()).unwrap() {
        NextRequest::New(recorder, None) => recorder,
        _ => panic!("nothing is recorded"),
    }
}

/// A run that repeats the one with this journal.
fn again(journal: &ResponseJournal) -> Arc<ResponseJournal> {
    Arc::new(ResponseJournal::replay(journal.take_new()))
}

/// The recorded body of the next response. `None` if the request must be sent again.
fn recorded(journal: &Arc<ResponseJournal>) -> Option<Vec<Bytes>> {
    match journal.next("a".into()).unwrap() {
        NextRequest::New(_, earlier) => {
            assert!(earlier.is_some());
            None
        }
        NextRequest::Recorded(recorded) => Some(recorded.body),
    }
}

#[test]
fn responses_are_recorded_up_to_the_limit() {
    // the head counts as much as an empty part
    let most = HTTP_RECORDED_BYTES_MAX - 2 * part_bytes(&[]);
    for (bytes, is_recorded) in [(most, true), (most + 1, false)] {
        let journal = Arc::default();
        let recorder = send(&journal);
        recorder.begin(&head());
        assert_eq!(recorder.add(&data(bytes)), is_recorded);
        recorder.complete();
        assert_eq!(
            recorded(&again(&journal)).is_some(),
            is_recorded,
            "{bytes} bytes"
        );
    }
}

#[test]
fn large_response_leaves_space_for_others() {
    let journal = Arc::default();
    for bytes in [HTTP_RECORDED_BYTES_MAX, 3] {
        let recorder = send(&journal);
        recorder.begin(&head());
        recorder.add(&data(bytes));
        recorder.complete();
    }
    let second = again(&journal);
    assert_eq!(recorded(&second), None);
    assert_eq!(recorded(&second), Some(vec!["xxx".into()]));
}

#[test]
fn turn_with_too_many_headers_cannot_be_repeated() {
    let journal = Arc::default();
    let mut large = head();
    let value = HeaderValue::try_from("x".repeat(HTTP_RECORDED_BYTES_MAX)).unwrap();
    large.headers.insert("x-a", value);
    let recorder = send(&journal);
    recorder.begin(&large);
    recorder.complete();
    let problem = again(&journal).next("a".into()).err().unwrap();
    assert_eq!(problem.kind(), Code::NondeterministicReplay);
}

#[test]
fn headers_of_a_slow_response_are_stored_with_only_one_effect() {
    let journal = Arc::default();
    let recorder = send(&journal);
    recorder.begin(&head());
    let effect = |_| {
        recorder.add(&data(1));
        journal.take_new()
    };
    let stored: Vec<ResponseRecord> = (0..1_000).flat_map(effect).collect();
    assert!(stored[1..].iter().all(|record| record.headers.is_none()));
    let second = Arc::new(ResponseJournal::replay(stored.clone()));
    let Ok(NextRequest::New(_, Some(earlier))) = second.next("a".into()) else {
        panic!("the request is sent again")
    };
    assert_eq!(earlier.headers, stored[0].headers);
    assert_eq!(earlier.digest, stored[999].digest);
}

#[test]
fn response_that_arrives_during_an_effect_is_stored_with_the_next_one() {
    let journal = Arc::default();
    let recorder = send(&journal);
    assert!(journal.take_new().is_empty(), "there is no response yet");
    recorder.begin(&head());
    recorder.add(&data(3));
    let mut stored = journal.take_new();
    assert!(journal.take_new().is_empty(), "nothing has arrived since");
    assert_eq!(
        recorded(&Arc::new(ResponseJournal::replay(stored.clone()))),
        None
    );
    recorder.add(&data(2));
    recorder.complete();
    stored.extend(journal.take_new());
    let second = Arc::new(ResponseJournal::replay(stored));
    assert_eq!(recorded(&second), Some(vec!["xxx".into(), "xx".into()]));
    assert!(second.is_repeated());
}

#[test]
fn failed_and_abandoned_requests_are_not_sent_again() {
    let journal = Arc::default();
    send(&journal).fail(&Error::ConnectionRefused);
    drop(send(&journal));
    let second = again(&journal);
    let outcome = || match second.next("a".into()).unwrap() {
        NextRequest::Recorded(recorded) => recorded,
        NextRequest::New(..) => panic!("the outcome is recorded"),
    };
    let error = outcome().failure.unwrap();
    assert!(matches!(error.into_error(), Error::ConnectionRefused));
    assert!(matches!(
        outcome(),
        ResponseRecord {
            headers: None,
            failure: None,
            ..
        }
    ));
}

#[test]
fn request_of_an_interrupted_run_is_sent_again() {
    let journal = Arc::default();
    let recorder = send(&journal);
    journal.end_run();
    drop(recorder);
    drop(send(&again(&journal)));
}

#[test]
fn another_request_in_the_same_place_ends_the_run() {
    let journal = Arc::default();
    send(&journal).fail(&Error::ConnectionRefused);
    let problem = again(&journal).next("b".into()).err().unwrap();
    assert_eq!(problem.kind(), Code::NondeterministicReplay);
}

#[tokio::test(start_paused = true)]
async fn effect_waits_for_the_rest_of_a_response() {
    let until = Instant::now() + Duration::from_mins(1);
    let journal = Arc::default();
    let recorder = send(&journal);
    assert!(
        journal.received(until).now_or_never().is_some(),
        "it has not begun to arrive"
    );
    recorder.begin(&head());
    let mut received = Box::pin(journal.received(until));
    assert!((&mut received).now_or_never().is_none());
    recorder.complete();
    received.await;
    let slow = send(&journal);
    slow.begin(&head());
    journal.received(until).await; // up to its own limit
    assert!(
        journal.received(until).now_or_never().is_some(),
        "a response delays the turn only once"
    );
}

#[test]
fn request_past_the_limit_fails_in_each_run() {
    let first = Arc::default();
    for _ in 0..HTTP_RECORDED_REQUESTS_MAX {
        drop(send(&first));
    }
    let second = again(&first);
    for _ in 0..HTTP_RECORDED_REQUESTS_MAX {
        assert!(second.next("a".into()).is_ok());
    }
    for journal in [first, second] {
        let problem = journal.next("a".into()).err().unwrap();
        assert_eq!(problem.kind(), Code::WriteLimit);
    }
}

#[test]
fn each_kind_of_input_counts_in_the_size_of_the_journal() {
    let kinds: [fn(&Journal, u32); 4] = [
        |journal, _| drop(send(journal.responses())),
        |journal, _| {
            let recorder = send(journal.responses());
            recorder.begin(&head());
            recorder.add(&data(2_000));
        },
        |journal, number| journal.record_poll(1_000, &[number]),
        |journal, number| {
            journal.read_clock(Clock::Wall, || number.into());
        },
    ];
    for (record, bytes_min) in kinds.into_iter().zip([300, 2_000, 32, 16]) {
        let first = Journal::new([0; 32]);
        for number in 0..100 {
            record(&first, number);
        }
        assert!(first.bytes() >= 100 * bytes_min, "{bytes_min}");
        let second = Journal::replay([0; 32], &[first.take_first()]).unwrap();
        assert!(second.bytes() >= 100 * bytes_min, "replay, {bytes_min}");
    }
}
