//! The client's picture of a live query, after changes that overlap with the query, and at its
//! limits.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use oprc_types::wire::{Event, EventValues, ObjectEntry, Tag};
use proptest::prelude::*;

use super::item::{Commit, Gap, GapReason, Item, ResultChange, StreamEnd};
use super::live_query::{OBJECTS_MAX, QueryResult};

const OBJECTS: [&str; 3] = ["a", "b", "c"];

/// The state of an object; `None` if it does not exist.
type State = Option<(Tag, bool)>;

/// The event of a commit, whose object was compared with the conditions in the state `seen`.
fn event(object: &str, committed: Tag, seen: State) -> Item {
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
    Item::Commit(Commit::new("AQ".into(), &"C".parse().unwrap(), event))
}

/// What a client of the stream knows: the matching objects with their versions.
#[derive(Default)]
struct TestClient(BTreeMap<String, u64>);

impl TestClient {
    fn receive(&mut self, item: Option<Item>) {
        match item {
            None => {}
            Some(Item::Result(ResultChange::Enter(id, version))) => {
                assert_eq!(self.0.insert(id, version), None);
            }
            Some(Item::Result(ResultChange::Change(id, version))) => {
                assert!(self.0.insert(id, version).is_some());
            }
            Some(Item::Result(ResultChange::Leave(id, _))) => assert!(self.0.remove(&id).is_some()),
            Some(other) => panic!("{other:?}"),
        }
    }
}

/// The states of all objects after each commit. A commit creates or changes an object, or deletes
/// it.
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
        let mut query = QueryResult::default();
        let mut client = TestClient::default();
        for (object, delay) in query_delays.into_iter().enumerate() {
            if let Some((tag, true)) = states[(start + delay).min(last)][object] {
                let entered = query.add(&ObjectEntry { id: OBJECTS[object].into(), tag }).unwrap();
                client.receive(entered.map(Item::Result));
            }
        }
        for number in start..last {
            let object = commits[number].0;
            let seen = states[(number + 1 + event_delays[number]).min(last)][object];
            let commit = event(OBJECTS[object], tags[number], seen);
            client.receive(query.convert(commit));
        }
        let version = |state: State| state.filter(|(_, is_match)| *is_match).map(|(tag, _)| tag.version);
        let objects = OBJECTS.iter().zip(states[last]);
        let expected: BTreeMap<String, u64> =
            objects.filter_map(|(id, state)| Some(((*id).to_owned(), version(state)?))).collect();
        prop_assert_eq!(client.0, expected);
    }
}

#[test]
fn query_with_too_many_objects_ends() {
    let tag = |version| Tag {
        incarnation: 1,
        version,
    };
    let mut query = QueryResult::default();
    let mut add = |number: usize| {
        query.add(&ObjectEntry {
            id: number.to_string(),
            tag: tag(1),
        })
    };
    assert!((0..OBJECTS_MAX).all(|number| add(number).is_ok()));
    assert!(matches!(add(OBJECTS_MAX), Err(StreamEnd::TooManyObjects)));

    // one leaves and another one enters
    let mut change = |object, is_match| {
        query
            .convert(event(object, tag(2), Some((tag(2), is_match))))
            .unwrap()
    };
    assert_eq!(change("0", false).name(), Some("leave"));
    assert_eq!(change("x", true).name(), Some("enter"));
    assert!(matches!(
        change("y", true),
        Item::End(StreamEnd::TooManyObjects)
    ));
}

#[test]
fn missing_events_end_the_stream() {
    let gap = Gap {
        tasks: Vec::new(),
        position: "AQ".into(),
        class: "C".parse().unwrap(),
        object: None,
        reason: GapReason::Trimmed,
    };
    let convert = |item| QueryResult::default().convert(item).unwrap();
    assert!(matches!(
        convert(Item::Opened(Some("AQ".into()))),
        Item::Opened(None)
    ));
    assert!(matches!(
        convert(Item::Gap(gap.into())),
        Item::End(StreamEnd::Outdated)
    ));
    assert!(matches!(
        convert(Item::End(StreamEnd::Stopping)),
        Item::End(StreamEnd::Stopping)
    ));
}
