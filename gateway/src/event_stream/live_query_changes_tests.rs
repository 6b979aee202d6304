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
        let mut query = LiveQuery::new();
        for (object, delay) in query_delays.into_iter().enumerate() {
            if let Some((tag, true)) = states[(start + delay).min(last)][object] {
                query.add(&ObjectEntry { id: OBJECTS[object].into(), tag }).unwrap();
            }
        }
        query.complete();
        let queue = HubRegistry::new(1, usize::MAX).queue("", false);
        let mut client = TestClient::default();
        client.receive(&query.convert(&Bytes::new(), &queue));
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

/// A query with as many objects as possible.
fn full_query() -> LiveQuery {
    let mut query = LiveQuery::new();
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
    let (text, has_ended) = received(LiveQuery::new(), vec![opening("AQ"), gap]);
    let expected = "event: reset\ndata: {}\n\nretry: 1000\n: alive\n\nevent: end\ndata: {\"reason\":\"outdated\"";
    assert!(has_ended && text.starts_with(expected), "{text}");
    let (text, has_ended) = received(LiveQuery::new(), vec![StreamEnd::Stopping.block()]);
    assert!(
        !has_ended && text.contains("\"reason\":\"stopping\""),
        "{text}"
    );
}
