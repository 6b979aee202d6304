//! Keys parse to the values that they were built from, and sort like them.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, GroupId};
use proptest::prelude::*;

use super::*;
use crate::storage::key_encoding::prefix_end;
use crate::storage::key_layout::StateId;
use crate::storage::log_keys::{LogKey, log_entry, log_purged, log_vote};
use crate::storage::state_key::StateKey;

fn any_key() -> impl Strategy<Value = StateKey> {
    let class = (1..EXPIRING_RECORDS.0).prop_map(ClassId);
    let any_class = || any::<u64>().prop_map(ClassId);
    prop_oneof![
        (any_class(), ".{0,8}", any::<u64>()).prop_map(|(class, object, field_generation)| {
            StateKey::Orphan {
                class,
                object,
                field_generation,
            }
        }),
        (any_class(), ".{0,8}", ".{0,8}").prop_map(|(class, object, invocation)| {
            StateKey::StoredOutcome {
                class,
                object,
                invocation,
            }
        }),
        (any::<u64>(), any_class())
            .prop_map(|(at_ms, class)| StateKey::OutcomeExpiry { at_ms, class }),
        any::<u64>().prop_map(|seq| StateKey::Event { seq }),
        proptest::collection::vec(any::<u8>(), 0..8).prop_map(|name| StateKey::Catalog { name }),
        (any_class(), ".{0,8}").prop_map(|(class, object)| StateKey::ObjectLock { class, object }),
        Just(StateKey::Quarantine),
        Just(StateKey::InstalledSnapshot),
        (class.clone(), any::<String>())
            .prop_map(|(class, object)| StateKey::Head { class, object }),
        (class, any::<String>(), any::<u64>(), any::<String>()).prop_map(
            |(class, object, field_generation, name)| StateKey::Field {
                class,
                object,
                field_generation,
                name
            }
        ),
    ]
}

fn build(space: KeySpace, key: &StateKey) -> Vec<u8> {
    match key {
        StateKey::Orphan {
            class,
            object,
            field_generation,
        } => space.orphan(*class, object, *field_generation),
        StateKey::StoredOutcome {
            class,
            object,
            invocation,
        } => space.stored_outcome(*class, object, invocation),
        StateKey::OutcomeExpiry { at_ms, class } => space.outcome_expiry(*at_ms, *class),
        StateKey::Event { seq } => space.event(*seq),
        StateKey::Catalog { name } => [space.catalog_prefix(), name.clone()].concat(),
        StateKey::ObjectLock { class, object } => space.object_lock(*class, object),
        StateKey::Quarantine => space.quarantine(),
        StateKey::InstalledSnapshot => space.installed_snapshot(),
        StateKey::Head { class, object } => space.head(*class, object),
        StateKey::Field {
            class,
            object,
            field_generation,
            name,
        } => space.field(*class, object, *field_generation, name),
    }
}

/// A small alphabet makes common prefixes likely, where a wrong order would show.
fn short_text() -> impl Strategy<Value = String> {
    proptest::collection::vec(
        prop_oneof![Just('\0'), Just('a'), Just('b'), Just('\u{7f}'), Just('é')],
        0..5,
    )
    .prop_map(|chars| chars.into_iter().collect())
}

proptest! {
    #[test]
    fn state_keys_round_trip(owner: u64, generation in 1..=u64::MAX, key in any_key()) {
        let space = KeySpace { owner: StateId(owner), generation };
        prop_assert_eq!(StateKey::parse(&build(space, &key)), Some((space, key)));
    }

    #[test]
    fn log_keys_round_trip_and_keep_their_order(a: (u64, u64), b: (u64, u64)) {
        let left = log_entry(GroupId(a.0), a.1);
        let right = log_entry(GroupId(b.0), b.1);
        prop_assert_eq!(LogKey::parse(&left), Some(LogKey { group: GroupId(a.0), index: a.1 }));
        prop_assert_eq!(left.cmp(&right), a.cmp(&b));
    }

    #[test]
    fn heads_sort_by_class_then_object(a in (1..4_u64, short_text()), b in (1..4_u64, short_text())) {
        let space = KeySpace { owner: StateId(7), generation: 1 };
        let left = space.head(ClassId(a.0), &a.1);
        let right = space.head(ClassId(b.0), &b.1);
        prop_assert_eq!(left.cmp(&right), a.cmp(&b));
    }

    #[test]
    fn fields_sort_by_object_then_generation_then_name(
        a in (short_text(), 0..3_u64, short_text()),
        b in (short_text(), 0..3_u64, short_text()),
    ) {
        let space = KeySpace { owner: StateId(7), generation: 1 };
        let left = space.field(ClassId(1), &a.0, a.1, &a.2);
        let right = space.field(ClassId(1), &b.0, b.1, &b.2);
        prop_assert_eq!(left.cmp(&right), a.cmp(&b));
    }

    #[test]
    fn records_of_an_object_are_one_range_with_the_head_first(
        object in short_text(),
        other in short_text(),
        field_generation: u64,
        name in short_text(),
    ) {
        let space = KeySpace { owner: StateId(7), generation: 1 };
        let begin = space.object_prefix(ClassId(1), &object);
        let end = prefix_end(begin.clone()).unwrap();
        let head = space.head(ClassId(1), &object);
        let field = space.field(ClassId(1), &object, field_generation, &name);
        prop_assert!(begin < head && head < field && field < end);
        let outside = space.head(ClassId(1), &other);
        prop_assert_eq!((begin..end).contains(&outside), object == other);
    }

    #[test]
    fn objects_with_a_common_id_prefix_are_one_range(prefix in short_text(), object in short_text()) {
        let space = KeySpace { owner: StateId(7), generation: 1 };
        let begin = space.objects_prefix(ClassId(1), &prefix);
        let end = prefix_end(begin.clone()).unwrap();
        let inside = (begin..end).contains(&space.head(ClassId(1), &object));
        prop_assert_eq!(inside, object.starts_with(&prefix));
    }
}

/// These bytes are on disks. A change here would lose data.
#[test]
fn assigned_bytes_never_change() {
    let space = KeySpace {
        owner: StateId(1),
        generation: 2,
    };
    let begin = "0000000000000001".to_owned() + "0000000000000002";
    let hex = |key: Vec<u8>| {
        key.iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<Vec<_>>()
            .concat()
    };
    assert_eq!(
        hex(space.head(ClassId(3), "a")),
        begin.clone() + "0000000000000003" + "610000" + "01"
    );
    assert_eq!(
        hex(space.field(ClassId(3), "a", 5, "k")),
        begin.clone() + "0000000000000003" + "610000" + "02" + "0000000000000005" + "6b"
    );
    assert_eq!(
        hex(space.applied_state()),
        begin.clone() + "0000000000000000" + "01"
    );
    assert_eq!(
        hex(space.class_revision(ClassId(3))),
        begin.clone() + "0000000000000000" + "02" + "0000000000000003"
    );
    assert_eq!(
        hex(space.orphan(ClassId(3), "a", 5)),
        begin.clone()
            + "0000000000000000"
            + "03"
            + "0000000000000003"
            + "610000"
            + "0000000000000005"
    );
    let own = begin.clone() + "0000000000000000";
    assert_eq!(
        hex(space.event(7)),
        begin.clone() + "fffffffffffffffe" + "0c" + "0000000000000007"
    );
    assert_eq!(hex(space.event_log_bounds()), own.clone() + "0d");
    assert_eq!(
        hex(space.object_lock(ClassId(3), "a")),
        own.clone() + "11" + "0000000000000003" + "610000"
    );
    assert_eq!(
        hex(space.turn_inputs(ClassId(3), "a", 7)),
        own.clone() + "12" + "0000000000000003" + "610000" + "0000000000000007"
    );
    assert_eq!(hex(space.verification()), own.clone() + "15");
    assert_eq!(hex(space.quarantine()), own.clone() + "16");
    assert_eq!(hex(space.installed_snapshot()), own.clone() + "17");
    assert_eq!(hex(space.audit_log_bounds()), own.clone() + "18");
    assert_eq!(
        hex(space.audit_record(7)),
        own.clone() + "18" + "0000000000000007"
    );
    assert_eq!(
        hex(space.class_indexes(ClassId(3))),
        own.clone() + "1a" + "0000000000000003"
    );
    assert_eq!(
        hex(space.index_rows_prefix(ClassId(3), 7)),
        own + "1b" + "0000000000000003" + "0000000000000007"
    );
    assert_eq!(
        hex(space.catalog_prefix()),
        begin + "0000000000000000" + "10"
    );
    assert_eq!(log_vote(GroupId(1))[8..], [0xff; 8]);
    assert_eq!(log_purged(GroupId(1))[8..], (u64::MAX - 1).to_be_bytes());
}

#[test]
fn invalid_keys_are_rejected() {
    for bad in [&b""[..], b"short", &[0; 24], &[1; 25]] {
        assert_eq!(StateKey::parse(bad), None);
    }
    let mut longer = KeySpace {
        owner: StateId(1),
        generation: 1,
    }
    .head(ClassId(1), "a");
    longer.push(0);
    assert_eq!(StateKey::parse(&longer), None);
}

#[test]
fn kind_in_the_wrong_column_family_is_rejected() {
    for (class, kind) in [(EXPIRING_RECORDS, CATALOG), (OWN_RECORDS, EVENT)] {
        let key = [&class.0.to_be_bytes()[..], &[kind], &[0; 8]].concat();
        assert_eq!(StateKey::parse_record(&key), None);
    }
}

/// Keys of a snapshot from another host.
mod fuzz_tests {
    use super::*;

    proptest! {
        #[test]
        fn damaged_key_is_rejected_or_has_one_form(
            owner: u64, generation: u64, key in any_key(), position: prop::sample::Index, byte: u8,
        ) {
            let mut bytes = build(KeySpace { owner: StateId(owner), generation }, &key);
            let position = position.index(bytes.len());
            bytes[position] = byte;
            if let Some((space, key)) = StateKey::parse(&bytes) {
                prop_assert_eq!(build(space, &key), bytes);
            }
        }
    }
}
