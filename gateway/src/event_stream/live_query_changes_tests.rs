//! The client's picture of a live query, after changes that overlap with the query, and at its limits.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::task::{Context, Poll, Waker};

use oprc_types::events::write_members;
use oprc_types::wire::{Event, EventValues};
use proptest::prelude::*;

use super::*;
use crate::event_stream::hubs::{EventBody, Gap, HubRegistry, opening, write_event, write_gap};

const OBJECTS: [&str; 3] = ["a", "b", "c"];

/// The state of an object; `None` if it does not exist.
type State = Option<(Tag, bool)>;

/// The event of a commit, whose object was compared with the conditions in the state `seen`.
fn event(object: &str, committed: Tag, seen: State) -> Vec<u8> {
    let (tag, is_match) = seen.unwrap_or_default();
    let values = EventValues {
        tag,
        is_match: Some(is_match),
        ..EventValues::default()
    };
    let event = Event {
        object: object.into(),
        tag: committed,
        values: Some(values),
        ..Event::default()
    };
    let mut members = Vec::new();
    write_members(&mut members, "C", &event);
    let mut text = Vec::new();
    write_event(&mut text, "AQ", &members);
    text
}

fn entry(id: String, version: u64) -> ObjectEntry {
    ObjectEntry {
        id,
        tag: Tag {
            incarnation: 1,
            version,
        },
    }
}

/// What a client of the stream knows: the matching objects with their versions.
#[derive(Default)]
struct TestClient(BTreeMap<String, u64>);

impl TestClient {
    fn receive(&mut self, text: &Bytes) {
        for block in Block::split(std::str::from_utf8(text).unwrap()) {
            let data: serde_json::Value =
                serde_json::from_str(block.field("data").unwrap()).unwrap();
            let object = || data["id"].as_str().unwrap().to_owned();
            let version = || data["version"].as_u64().unwrap();
            match block.field("event").unwrap() {
                "reset" => self.0.clear(),
                "enter" => assert_eq!(self.0.insert(object(), version()), None),
                "change" => assert!(self.0.insert(object(), version()).is_some()),
                "leave" => assert!(self.0.remove(&object()).is_some()),
                "ready" => assert_eq!(data["objects"], self.0.len()),
                other => panic!("{other}"),
            }
        }
    }
}

/// The states of all objects after each commit. A commit creates or changes an object, or deletes it.
fn history(commits: &[(usize, Option<bool>)]) -> (Vec<[State; 3]>, Vec<Tag>) {
    let mut states: Vec<[State; 3]> = vec![[None; 3]];
    let mut tags = Vec::new();
    for (number, (object, change)) in commits.iter().enumerate() {
        let mut state = states[number];
        let before = state[*object].map(|(tag, _)| tag);
        let created = Tag {
            incarnation: number as u64 + 1,
            version: 1,
        };
        let tag = before.map_or(created, |tag| Tag {
            version: tag.version + 1,
            ..tag
        });
        state[*object] = change.map(|is_match| (tag, is_match));
        states.push(state);
        tags.push(tag);
    }
    (states, tags)
}

proptest! {
    #[test]
    fn result_is_complete_whenever_the_query_and_the_events_read_it(
        commits in prop::collection::vec((0..3_usize, any::<Option<bool>>()), 0..12),
        subscribed_after in 0..12_usize,
        query_delays in prop::array::uniform3(0..12_usize),
        event_delays in prop::collection::vec(0..4_usize, 12),
    ) {
        let (states, tags) = history(&commits);
        let last = commits.len();
        let start = subscribed_after.min(last);
        let queue = HubRegistry::new(1, usize::MAX).queue("", false);
        let body = EventBody::new(queue.clone(), ());
        let mut query = LiveQuery::new(body.memory_charge());
        for (object, delay) in query_delays.into_iter().enumerate() {
            if let Some((tag, true)) = states[(start + delay).min(last)][object] {
                query.add(&ObjectEntry { id: OBJECTS[object].into(), tag }).unwrap();
            }
        }
        body.prepend(query.complete());
        let mut client = TestClient::default();
        for chunk in ready_chunks(&body) {
            client.receive(&query.convert(&chunk, &queue));
        }
        for number in start..last {
            let object = commits[number].0;
            let seen = states[(number + 1 + event_delays[number]).min(last)][object];
            let chunk = event(OBJECTS[object], tags[number], seen);
            client.receive(&query.convert(&chunk.into(), &queue));
        }
        let version = |state: State| state.filter(|(_, is_match)| *is_match).map(|(tag, _)| tag.version);
        let objects = OBJECTS.iter().zip(states[last]);
        let expected: BTreeMap<String, u64> =
            objects.filter_map(|(id, state)| Some(((*id).to_owned(), version(state)?))).collect();
        prop_assert_eq!(client.0, expected);
    }
}

/// The text that a client gets after `chunks`, and whether the stream has ended.
fn received(mut query: LiveQuery, chunks: Vec<Vec<u8>>) -> (String, bool) {
    let queue = HubRegistry::new(1, usize::MAX).queue("", false);
    let body = EventBody::new(queue.clone(), ());
    body.prepend(query.complete());
    let body = body.rewritten(
        Box::new(move |chunk, queue| query.convert(chunk, queue)),
        (),
    );
    for chunk in chunks {
        queue.push_notice(chunk);
    }
    let mut text = Vec::new();
    loop {
        match body.poll_next(&Context::from_waker(Waker::noop())) {
            Poll::Ready(Some(chunk)) => text.extend_from_slice(&chunk),
            polled => return (String::from_utf8(text).unwrap(), polled.is_ready()),
        }
    }
}

/// The chunks that a client can read at the moment.
fn ready_chunks(body: &EventBody) -> Vec<Bytes> {
    let mut chunks = Vec::new();
    while let Poll::Ready(Some(chunk)) = body.poll_next(&Context::from_waker(Waker::noop())) {
        chunks.push(chunk);
    }
    chunks
}

/// A query of `caller` without objects.
fn query_in(registry: &HubRegistry, caller: &str) -> LiveQuery {
    LiveQuery::new(EventBody::new(registry.queue(caller, false), ()).memory_charge())
}

fn empty_query() -> LiveQuery {
    query_in(&HubRegistry::new(1, usize::MAX), "")
}

/// Adds as many objects as a query may have, with ids of `id_bytes`.
fn fill(query: &mut LiveQuery, id_bytes: usize) -> Result<(), StreamEnd> {
    (0..LIVE_QUERY_OBJECTS_MAX)
        .try_for_each(|number| query.add(&entry(format!("{number:0id_bytes$}"), 1)))
}

/// A query with as many objects as possible.
fn full_query() -> LiveQuery {
    let mut query = empty_query();
    for number in 0..LIVE_QUERY_OBJECTS_MAX {
        query.add(&entry(number.to_string(), 1)).unwrap();
    }
    query
}

#[test]
fn query_with_too_many_objects_ends() {
    assert_eq!(
        full_query().add(&entry("x".into(), 1)),
        Err(StreamEnd::TooManyObjects)
    );
    let state = |version, is_match| {
        Some((
            Tag {
                incarnation: 1,
                version,
            },
            is_match,
        ))
    };
    let tag = Tag {
        incarnation: 1,
        version: 2,
    };
    // one leaves and another one enters
    let replaced = vec![
        event("0", tag, state(2, false)),
        event("x", tag, state(2, true)),
    ];
    let more = event("y", tag, state(2, true));
    let (text, has_ended) = received(full_query(), [replaced, vec![more.clone(), more]].concat());
    let (_, end) = text
        .split_once("event: enter\ndata: {\"id\":\"x\",\"version\":2}\n\n")
        .unwrap();
    assert!(
        has_ended && end.starts_with("event: end\ndata: {\"reason\":\"too-many-objects\""),
        "{end}"
    );
    assert_eq!(end.matches("event: ").count(), 1);
}

#[test]
fn missing_events_end_the_stream() {
    let mut gap = Vec::new();
    write_gap(&mut gap, "AQ", "C", None, Gap::Trimmed);
    let (text, has_ended) = received(empty_query(), vec![opening("AQ"), gap]);
    let expected = "event: reset\ndata: {}\n\nevent: ready\ndata: {\"objects\":0}\n\nretry: 1000\n: alive\n\nevent: end\ndata: {\"reason\":\"outdated\"";
    assert!(has_ended && text.starts_with(expected), "{text}");
    let (text, has_ended) = received(empty_query(), vec![StreamEnd::Stopping.block()]);
    assert!(
        !has_ended && text.contains("\"reason\":\"stopping\""),
        "{text}"
    );
}

#[test]
fn result_counts_for_its_caller_until_the_query_is_dropped() {
    // a full result needs 6.4 MB while it is read, and 3.5 MB afterwards; the share of one caller is 9 MB
    let registry = HubRegistry::new(1, 12_000_000);
    let mut first = query_in(&registry, "key:a");
    assert_eq!(fill(&mut first, 256), Ok(()));
    drop(first.complete());
    assert_eq!(
        fill(&mut query_in(&registry, "key:a"), 256),
        Err(StreamEnd::Slow)
    );
    assert_eq!(fill(&mut query_in(&registry, "key:b"), 36), Ok(()));
    drop(first);
    assert_eq!(fill(&mut query_in(&registry, "key:a"), 256), Ok(()));
}

#[test]
fn growing_result_ends_the_stream_beyond_the_share_of_its_caller() {
    let tag = Tag {
        incarnation: 1,
        version: 1,
    };
    let enter = |number: usize| event(&format!("{number:0256}"), tag, Some((tag, true)));
    let query = query_in(&HubRegistry::new(1, 0), "key:a");
    let (text, has_ended) = received(query, (0..100).map(enter).collect());
    assert!(has_ended && text.contains("slow-reader"), "{text}");
}

#[test]
fn initial_result_is_read_in_segments_and_counts_until_then() {
    let queue = HubRegistry::new(1, 12_000_000).queue("", false);
    let body = EventBody::new(queue, ());
    let mut query = LiveQuery::new(body.memory_charge());
    fill(&mut query, 256).unwrap();
    body.prepend(query.complete());
    let mut other = body.memory_charge();
    other.resize(4_000_000);
    assert!(!other.is_within_share());
    let mut client = TestClient::default();
    for chunk in ready_chunks(&body) {
        assert!(chunk.len() <= 32 * 1024);
        client.receive(&chunk);
    }
    assert_eq!(client.0.len(), LIVE_QUERY_OBJECTS_MAX);
    assert!(other.is_within_share());
}
