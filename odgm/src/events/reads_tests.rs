//! Pages of the event log: their order, gaps, filters, and the same content after a crash.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use futures::FutureExt as _;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Emitted, Event, FieldAction, ObjectAction, Tag};
use proptest::prelude::*;

use super::reads::{EventFilter, PAGE_STEPS_MAX, read_events};
use crate::records::{Change, Commit};
use crate::storage::ReplicaState;
use crate::testing::{TestDataDir, applied, apply_after, apply_at, commit};

const ALL: EventFilter<'static> = EventFilter {
    class: Some(ClassId(1)),
    prefix: "",
    exact: false,
};

fn create(object: &str) -> Commit {
    commit(object, Tag::default(), Change::Merge, &[("k", Some("v"))])
}

fn emit(object: &str, bytes: usize) -> Commit {
    let emitted = vec![Emitted {
        topic: "t".into(),
        payload: Bytes::from(vec![7; bytes]),
        notice: None,
    }];
    Commit {
        emitted,
        ..commit(object, Tag::default(), Change::Keep, &[])
    }
}

/// Reads all pages after a number. Returns the events, and the gaps between them.
fn read_all(
    state: &ReplicaState,
    filter: EventFilter<'_>,
    mut after: u64,
) -> (Vec<Event>, Vec<u64>) {
    let mut events = Vec::new();
    let mut gaps = Vec::new();
    loop {
        let page = read_events(state, filter, after).unwrap();
        assert!(
            page.read_up_to > after || !page.more,
            "each page makes progress"
        );
        gaps.extend(page.gap);
        events.extend(page.items);
        after = page.read_up_to;
        if !page.more {
            return (events, gaps);
        }
    }
}

fn trimmed(state: &ReplicaState) -> u64 {
    state
        .db()
        .newest()
        .number(&state.space().event_log_bounds())
        .unwrap()
}

fn summary(events: &[Event]) -> Vec<(u64, &str, ObjectAction, u64)> {
    events
        .iter()
        .map(|event| (event.seq, &*event.object, event.action(), event.tag.version))
        .collect()
}

#[test]
fn each_commit_has_an_event_that_survives_a_crash() {
    use ObjectAction::{Create, Delete, None, Recreate, Replace, Update};
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let first = applied(&state, 1, create("a"));
    let merge = commit(
        "a",
        first,
        Change::Merge,
        &[("k", Some("w")), ("n", Some("1")), ("gone", Option::None)],
    );
    let second = applied(&state, 2, merge);
    let removal = commit("a", second, Change::Merge, &[("n", Option::None)]);
    let third = applied(&state, 3, removal);
    let fourth = applied(
        &state,
        4,
        commit(
            "a",
            third,
            Change::Replace,
            &[("k", Some("x")), ("m", Some("1"))],
        ),
    );
    let fifth = applied(
        &state,
        5,
        commit("a", fourth, Change::Recreate, &[("k", Some("y"))]),
    );
    let emits = Commit {
        base: fifth,
        ..emit("a", 1)
    };
    assert_eq!(
        applied(&state, 6, emits),
        fifth,
        "a turn that only emits does not change the version"
    );
    applied(&state, 7, commit("a", fifth, Change::Delete, &[]));
    applied(&state, 8, emit("never", 1));
    // a rejected commit and one without an effect have no event
    apply_at(
        &state,
        9,
        &[commit("a", first, Change::Merge, &[("k", Some("z"))])],
    );
    apply_at(
        &state,
        10,
        &[commit("never", Tag::default(), Change::Delete, &[])],
    );
    let check = |state: &ReplicaState| {
        let (events, gaps) = read_all(state, ALL, 0);
        assert_eq!(gaps, [0_u64; 0]);
        assert_eq!(
            summary(&events),
            [
                (1, "a", Create, 1),
                (2, "a", Update, 2),
                (3, "a", Update, 3),
                (4, "a", Replace, 4),
                (5, "a", Recreate, 1),
                (6, "a", None, 1),
                (7, "a", Delete, 2),
                (8, "never", None, 0),
            ]
        );
        let fields: Vec<Vec<(&str, FieldAction)>> = events
            .iter()
            .map(|event| {
                event
                    .changes
                    .iter()
                    .map(|change| (&*change.key, change.action()))
                    .collect()
            })
            .collect();
        assert_eq!(fields[0], [("k", FieldAction::Create)]);
        assert_eq!(
            fields[1],
            [("k", FieldAction::Update), ("n", FieldAction::Create)]
        );
        assert_eq!(fields[2], [("n", FieldAction::Delete)]);
        assert_eq!(
            fields[3],
            [("k", FieldAction::Update), ("m", FieldAction::Create)]
        );
        assert_eq!(fields[4], [("k", FieldAction::Create)]);
        assert!(fields[5..].iter().all(Vec::is_empty));
        assert_eq!((events[5].emitted.len(), events[7].emitted.len()), (1, 1));
    };
    check(&state);
    dir.store
        .state
        .flush_through(dir.store.state.sequence())
        .unwrap();
    drop(state);
    let dir = dir.crash();
    let state = dir.state(PartitionId(1));
    super::EventWriter::open(&state).unwrap().publish(&state);
    check(&state);
}

#[test]
fn commits_of_one_entry_see_each_other() {
    use FieldAction::{Create, Delete, Update};
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let incarnation = 1 << crate::records::INCARNATION_POSITION_BITS;
    let at = |version| Tag {
        incarnation,
        version,
    };
    apply_at(
        &state,
        1,
        &[
            create("a"),
            commit("a", at(1), Change::Merge, &[("k", None), ("n", Some("1"))]),
            commit(
                "a",
                at(2),
                Change::Merge,
                &[("k", Some("1")), ("n", Some("2"))],
            ),
        ],
    );
    let (events, _) = read_all(&state, ALL, 0);
    let fields: Vec<_> = events[1..]
        .iter()
        .flat_map(|event| {
            event
                .changes
                .iter()
                .map(|change| (&*change.key, change.action()))
        })
        .collect();
    assert_eq!(
        fields,
        [("k", Delete), ("n", Create), ("k", Create), ("n", Update)]
    );
}

#[test]
fn changes_beyond_the_limit_of_an_event_are_only_counted() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    for (index, extra) in [(1, 0), (2, 1)] {
        let keys: Vec<String> = (0..oprc_types::limits::EVENT_CHANGES_MAX + extra)
            .map(|n| format!("k{n:05}"))
            .collect();
        let writes: Vec<_> = keys.iter().map(|key| (&**key, Some("v"))).collect();
        applied(
            &state,
            index,
            commit(&format!("o{index}"), Tag::default(), Change::Merge, &writes),
        );
    }
    let (events, _) = read_all(&state, ALL, 0);
    let counts: Vec<_> = events
        .iter()
        .map(|event| (event.changes.len(), event.unlisted))
        .collect();
    assert_eq!(counts, [(1000, 0), (1000, 1)]);
}

#[test]
fn filter_selects_class_and_objects_across_pages() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let other = |object: &str| Commit {
        class: ClassId(2),
        ..create(object)
    };
    let commits: Vec<_> = (0..PAGE_STEPS_MAX)
        .map(|n| other(&format!("x{n}")))
        .collect();
    apply_at(&state, 1, &commits);
    apply_at(
        &state,
        2,
        &[create("ab"), create("a"), create("b"), other("a")],
    );
    let page = read_events(&state, ALL, 0).unwrap();
    assert!(page.items.is_empty() && page.more && page.read_up_to == PAGE_STEPS_MAX as u64);
    let objects = |prefix, exact, after| -> Vec<String> {
        let (events, gaps) = read_all(
            &state,
            EventFilter {
                class: Some(ClassId(1)),
                prefix,
                exact,
            },
            after,
        );
        assert_eq!(gaps, [0_u64; 0]);
        events.into_iter().map(|event| event.object).collect()
    };
    assert_eq!(objects("", false, 0), ["ab", "a", "b"]);
    assert_eq!(objects("a", false, 0), ["ab", "a"]);
    assert_eq!(objects("a", true, 0), ["a"]);
    assert_eq!(objects("", false, PAGE_STEPS_MAX as u64 + 1), ["a", "b"]);
    let end = *state.event_notify.follow().borrow();
    assert_eq!(objects("", false, end), [""; 0]);
    // a position after the end gives an empty page and does not move
    assert_eq!(
        read_events(&state, ALL, end + 5).unwrap().read_up_to,
        end + 5
    );
}

#[test]
fn deleted_events_are_reported_as_a_gap() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let large = oprc_types::limits::EMITTED_BYTES_MAX - 1;
    for index in 1..=40 {
        apply_at(&state, index, &[emit(&format!("o{index}"), large)]);
    }
    let trimmed = trimmed(&state);
    assert!(
        trimmed > 0 && (40 - trimmed) * large as u64 <= oprc_types::limits::EVENT_LOG_BYTES_MAX
    );
    let (events, gaps) = read_all(&state, ALL, 0);
    assert_eq!(gaps, [trimmed]);
    let remaining: Vec<u64> = events.iter().map(|event| event.seq).collect();
    assert_eq!(remaining, (trimmed + 1..=40).collect::<Vec<_>>());
    assert_eq!(
        read_all(&state, ALL, trimmed).1,
        [0_u64; 0],
        "the reader has seen all deleted events"
    );
    // a page has at least one event, however large it is
    let page = read_events(&state, ALL, trimmed).unwrap();
    assert!(page.more && page.items.len() == 1);
}

#[test]
fn waiter_skips_deleted_events_of_other_classes() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let mut waiter = state.event_notify.waiter(ClassId(1));
    let large = oprc_types::limits::EMITTED_BYTES_MAX - 1;
    for index in 1..=40 {
        let other = Commit {
            class: ClassId(2),
            ..emit("o", large)
        };
        apply_at(&state, index, &[other]);
    }
    assert!(trimmed(&state) > 0);
    assert_eq!(waiter.woken().now_or_never(), None);
    applied(&state, 41, create("a"));
    assert_eq!(waiter.woken().now_or_never(), Some(()));
    let (events, gaps) = read_all(&state, ALL, waiter.skip_to());
    assert_eq!(summary(&events), [(41, "a", ObjectAction::Create, 1)]);
    assert_eq!(gaps, [0_u64; 0]);
}

#[test]
fn reader_of_lost_events_gets_a_gap_and_all_newer_ones() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    for index in 1..=3 {
        apply_at(&state, index, &[emit("old", 1)]);
    }
    // The reader has events 4 and 5 too. The recovered partition has lost them.
    let skipped = 1 << 48;
    for index in 4..=9 {
        apply_after(&state, skipped, index, &[emit("new", 1)]);
    }
    let (events, gaps) = read_all(&state, ALL, 5);
    assert_eq!((events.len(), gaps), (6, vec![skipped]));
    assert!(events.iter().all(|event| event.object == "new"));
    // another reader comes from before the recovery
    let (events, gaps) = read_all(&state, ALL, 1);
    assert_eq!((events.len(), gaps), (8, vec![skipped]));
    assert_eq!(read_all(&state, ALL, skipped + 1).1, [0_u64; 0]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))] // each opens a database

    #[test]
    fn pages_return_the_same_events_as_a_plain_list(
        entries in proptest::collection::vec(proptest::collection::vec((1_u64..3, 0_usize..3), 1..6), 1..12),
        after in 0_u64..30,
    ) {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let mut all = Vec::new();
        for (index, entry) in (1..).zip(&entries) {
            let commits: Vec<_> = entry
                .iter()
                .map(|(class, object)| Commit { class: ClassId(*class), ..emit(&format!("o{object}"), 1) })
                .collect();
            apply_at(&state, index, &commits);
            all.extend(entry.iter().copied());
        }
        let expected: Vec<u64> = (1..)
            .zip(&all)
            .filter(|(seq, (class, object))| *seq > after && *class == 1 && *object == 2)
            .map(|(seq, _)| seq)
            .collect();
        let (events, gaps) = read_all(&state, EventFilter { class: Some(ClassId(1)), prefix: "o2", exact: true }, after);
        prop_assert_eq!(events.iter().map(|event| event.seq).collect::<Vec<_>>(), expected);
        prop_assert!(gaps.is_empty());
    }
}
