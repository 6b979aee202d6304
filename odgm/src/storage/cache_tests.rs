//! The cached part of a state equals the database, whatever changes it.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::Tag;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rocksdb::WriteBatch;

use super::*;
use crate::objects::CommittedState as _;
use crate::objects::apply::next_head;
use crate::objects::reader::Reader;
use crate::records::{
    AppliedRecord, Change, ClassUsage, Commit, CommitReply, Head, INCARNATION_POSITION_BITS,
    PurgeClass,
};
use crate::storage::database_snapshot::DatabaseSnapshot;
use crate::storage::group::ReplicaState;
use crate::testing::{TestDataDir, applied, apply_at, commit, fields, id, pairs};

const ENTRIES: u64 = 300;
const OBJECTS: [&str; 4] = ["a", "b", "c", "d"];

fn head(reader: &Reader, object: &str) -> Option<Head> {
    reader.head(ClassId(1), &id(object)).unwrap()
}

/// Whether the object is read without the database.
fn is_cached(state: &CachedState, object: &str) -> bool {
    state
        .object(ClassId(1), object, || Err(OdgmError::ReadLimit))
        .is_ok()
}

/// Creates an object, which is cached then.
fn create(state: &ReplicaState, index: u64, object: &str) -> Tag {
    let tag = applied(
        state,
        index,
        commit(object, Tag::default(), Change::Merge, &[("x", Some("1"))]),
    );
    assert!(is_cached(&state.cached, object));
    tag
}

/// Any change of an object, which is also made to `expected`. Some objects become large.
fn any_commit(
    rng: &mut StdRng,
    object: &str,
    base: Tag,
    expected: &mut BTreeMap<String, String>,
) -> Commit {
    let others = [Change::Replace, Change::Recreate, Change::Delete];
    let change = *others
        .get(rng.random_range(0..12))
        .unwrap_or(&Change::Merge);
    let fields = if change == Change::Delete {
        0
    } else {
        rng.random_range(0..20)
    };
    let value = "v".repeat(rng.random_range(0..400));
    let keys: Vec<String> = (0..fields)
        .map(|_| format!("k{}", rng.random_range(0..40)))
        .collect();
    let writes: Vec<_> = keys
        .iter()
        .map(|key| (key.as_str(), rng.random_bool(0.7).then_some(value.as_str())))
        .collect();
    if change != Change::Merge {
        expected.clear();
    }
    for (key, value) in writes.iter().copied() {
        match value {
            Some(value) => expected.insert(key.into(), value.into()),
            None => expected.remove(key),
        };
    }
    commit(object, base, change, &writes)
}

/// The usage and the revision of the class.
fn records(state: &ReplicaState) -> (ClassUsage, u64) {
    (
        state.usage().of(ClassId(1)),
        state.class_revision(ClassId(1)).unwrap(),
    )
}

#[test]
fn cache_and_database_have_the_written_fields_of_small_and_large_objects() {
    let rng = &mut StdRng::seed_from_u64(1);
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let newest = Reader::newest(state.clone());
    let mut objects = OBJECTS.map(|object| (object, BTreeMap::new()));
    let mut small = 0;
    for index in 1..=ENTRIES {
        let (object, expected) = &mut objects[rng.random_range(0..OBJECTS.len())];
        // An entry can change an object several times.
        let mut next = head(&newest, object);
        let mut commits = Vec::new();
        for nth in 0..rng.random_range(1..5) {
            let mut commit = any_commit(rng, object, next.unwrap_or_default().tag, expected);
            commit.revision = 1 + index / 50;
            next = next_head(
                commit.change(),
                next,
                (index << INCARNATION_POSITION_BITS) + nth,
            );
            commits.push(commit);
        }
        let replies = apply_at(&state, index, &commits);
        assert!(
            replies
                .iter()
                .all(|reply| matches!(reply, CommitReply::Committed(_)))
        );
        if rng.random_bool(0.1) {
            state.cached.reset(); // The objects must be loaded again.
        }
        assert_eq!(
            records(&state),
            records(&dir.state(PartitionId(1))),
            "entry {index}"
        );
        let view = Reader::object_snapshot(&state, ClassId(1), &id(object)).unwrap();
        for reader in [&newest, &view, &Reader::snapshot(&state)] {
            assert_eq!(
                fields(reader, object),
                Vec::from_iter(expected.clone()),
                "entry {index}"
            );
        }
        if let Some(record) = state.object(ClassId(1), object).unwrap() {
            // The size is right only if each commit has seen the right old values.
            let texts: usize = expected
                .iter()
                .map(|(key, value)| key.len() + value.len())
                .sum();
            assert_eq!(
                record.head.bytes as usize,
                texts + 49 * (expected.len() + 1),
                "entry {index}"
            );
            small += u64::from(record.is_small());
        }
    }
    assert!((ENTRIES / 4..ENTRIES * 3 / 4).contains(&small), "{small}");
}

#[test]
fn changed_object_is_read_from_the_database_until_its_entry_is_written() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    create(&state, 1, "a");
    create(&state, 2, "b");
    state.cached.stage_object(ClassId(1), "a", None);
    assert!(state.head(ClassId(1), "a").unwrap().is_some());
    assert!(!is_cached(&state.cached, "a") && is_cached(&state.cached, "b"));
    state.cached.publish();
    assert_eq!(state.head(ClassId(1), "a").unwrap(), None);
}

#[test]
fn snapshot_uses_only_the_copies_that_have_not_changed_since() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let tag = create(&state, 1, "a");
    create(&state, 2, "b");
    let (snapshot, space) = (DatabaseSnapshot::take(state.db()), state.space());
    let cache = state.cache_for(&snapshot, space).unwrap();
    let is_used = |object| {
        let copy = cache.object(ClassId(1), object, || Err(OdgmError::ReadLimit));
        copy.is_ok()
    };
    assert!(is_used("a") && is_used("b"));

    applied(&state, 3, commit("a", tag, Change::Delete, &[]));
    create(&state, 4, "c");
    assert!(!is_used("a") && is_used("b") && !is_used("c"));
    assert!(state.cache_for(&snapshot, space).is_none());

    // What the old snapshot has loaded must not replace a newer copy.
    assert_eq!(cache.object(ClassId(1), "c", || Ok(None)).unwrap(), None);
    assert!(state.head(ClassId(1), "c").unwrap().is_some());
}

#[test]
fn snapshot_of_a_replaced_generation_uses_no_copies() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let (old, new) = (state.space(), state.new_generation().unwrap());
    state.activate(new, &AppliedRecord::default()).unwrap();
    let snapshot = DatabaseSnapshot::take(state.db());
    assert!(state.cache_for(&snapshot, old).is_none());
    assert!(state.cache_for(&snapshot, new).is_some());
}

#[test]
fn object_that_changes_while_it_is_loaded_is_not_cached() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let overtaken = || {
        create(&state, 1, "a");
        Ok(None)
    };
    assert_eq!(
        state.cached.object(ClassId(1), "a", overtaken).unwrap(),
        None
    );
    assert!(state.head(ClassId(1), "a").unwrap().is_some());
}

#[test]
fn cached_objects_are_limited_by_their_memory() {
    let cache = Arc::new(ObjectCache(Cache::with_weighter(10, 10_000, ByMemory)));
    let state = CachedState::new(&cache);
    let ids = || (0..100).map(|number| number.to_string());
    for object in ids() {
        state.object(ClassId(1), &object, || Ok(None)).unwrap();
    }
    let cached = ids().filter(|object| is_cached(&state, object)).count();
    assert!(
        (1..=10_000 / OBJECT_OVERHEAD_BYTES).contains(&cached),
        "{cached}"
    );
}

#[test]
fn view_of_an_object_does_not_change() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let tag = create(&state, 1, "a");
    let view = Reader::object_snapshot(&state, ClassId(1), &id("a")).unwrap();
    applied(
        &state,
        2,
        commit("a", tag, Change::Replace, &[("y", Some("2"))]),
    );
    assert_eq!(fields(&view, "a"), pairs(&[("x", "1")]));
    assert_eq!(fields(&Reader::newest(state), "a"), pairs(&[("y", "2")]));
}

#[test]
fn objects_of_a_replaced_state_are_not_found() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    create(&state, 1, "a");
    let to = state.new_generation().unwrap();
    state
        .activate(
            to,
            &AppliedRecord {
                ..AppliedRecord::default()
            },
        )
        .unwrap();
    assert_eq!(head(&Reader::newest(state), "a"), None);
}

#[test]
fn objects_of_a_purged_class_are_not_found() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    create(&state, 1, "a");
    let mut batch = WriteBatch::default();
    crate::purge::put_purge(
        &state,
        &mut batch,
        &PurgeClass {
            class: ClassId(1),
            revision: 9,
            ..PurgeClass::default()
        },
    )
    .unwrap();
    let newest = Reader::newest(state.clone());
    for _ in 0..3 {
        assert!(head(&newest, "a").is_some(), "the entry is not written");
    }
    state
        .write(
            batch,
            &AppliedRecord {
                ..AppliedRecord::default()
            },
        )
        .unwrap();
    assert_eq!(head(&newest, "a"), None);
}
