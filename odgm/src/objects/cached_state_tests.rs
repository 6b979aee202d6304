//! The cached part of a state equals the database, whatever changes it.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::CLUSTER_VERSION;
use oprc_types::wire::Tag;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use rocksdb::WriteBatch;

use super::*;
use crate::commit::{Change, CommitOutcome, Head};
use crate::idempotency::apply::RetainedOutcomes as _;
use crate::idempotency::records::RetentionRecord;
use crate::objects::reader::Reader;
use crate::purge::records::PurgeClass;
use crate::state_machine::ClassUsage;
use crate::state_machine::CommittedState as _;
use crate::storage::GroupState;
use crate::storage::records::{AppliedRecord, CommitRecord};
use crate::testing::{TestDataDir, applied, apply_at, commit, fields, id, pairs};

const ENTRIES: u64 = 300;
const OBJECTS: [&str; 4] = ["a", "b", "c", "d"];

fn head(reader: &Reader, object: &str) -> Option<Head> {
    reader.head(1, &id(object)).unwrap()
}

/// Creates an object, which is cached then.
fn create(group: &GroupState, index: u64, object: &str) -> Tag {
    let tag = applied(
        group,
        index,
        commit(object, Tag::default(), Change::Merge, &[("x", Some("1"))]),
    );
    assert!(group.cached.object(1, object).is_some());
    tag
}

/// Any change of an object. Some objects are too large to be cached whole. Some outcomes expire at once.
fn any_commit(rng: &mut StdRng, object: &str, base: Tag) -> CommitRecord {
    let changes = [
        Change::Merge,
        Change::Merge,
        Change::Replace,
        Change::Recreate,
        Change::Delete,
    ];
    let change = changes[rng.random_range(0..changes.len())];
    let fields = if change == Change::Delete {
        0
    } else {
        rng.random_range(0..20)
    };
    let value = "v".repeat(rng.random_range(0..300));
    let keys: Vec<String> = (0..fields)
        .map(|_| format!("k{}", rng.random_range(0..40)))
        .collect();
    let writes: Vec<_> = keys
        .iter()
        .map(|key| (key.as_str(), rng.random_bool(0.7).then_some(value.as_str())))
        .collect();
    CommitRecord {
        revision: 1 + u64::from(rng.random_bool(0.9)),
        invocation: rng.random::<u64>().to_string(),
        outcome: Some(CommitOutcome {
            retention_ms: rng.random_range(0..2),
            ..CommitOutcome::default()
        }),
        ..commit(object, base, change, &writes)
    }
}

/// The small records of a state: the clock of outcomes, and the usage and revision of the class.
fn records(group: &GroupState) -> (RetentionRecord, ClassUsage, u64) {
    (
        group.retention().unwrap(),
        group.usage().of(1),
        group.class_revision(1).unwrap(),
    )
}

#[test]
fn cache_equals_the_database() {
    for seed in 0..3 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let newest = Reader::newest(group.clone());
        let mut whole = 0;
        for index in 1..=ENTRIES {
            // An entry can change an object several times.
            let mut bases: HashMap<&str, Tag> = HashMap::new();
            let commits: Vec<_> = (0..rng.random_range(1..4))
                .map(|_| {
                    let object = OBJECTS[rng.random_range(0..OBJECTS.len())];
                    let stored = || head(&newest, object).map_or(Tag::default(), |head| head.tag);
                    let base = bases.entry(object).or_insert_with(stored);
                    let commit = any_commit(rng, object, *base);
                    base.version += 1;
                    commit
                })
                .collect();
            apply_at(&group, index, &commits);
            if rng.random_bool(0.1) {
                group.cached.reset(); // The objects must be loaded again.
            }
            assert_eq!(
                records(&group),
                records(&dir.group(1)),
                "seed {seed}, entry {index}"
            );
            for object in OBJECTS {
                let stored = Reader::snapshot(&group);
                let view = Reader::object_snapshot(&group, 1, &id(object)).unwrap();
                for reader in [&newest, &view] {
                    assert_eq!(
                        head(reader, object),
                        head(&stored, object),
                        "seed {seed}, entry {index}"
                    );
                    assert_eq!(
                        fields(reader, object),
                        fields(&stored, object),
                        "seed {seed}, entry {index}"
                    );
                }
                whole += usize::from(
                    group
                        .cached
                        .object(1, object)
                        .is_some_and(|cached| cached.is_whole()),
                );
            }
        }
        assert!(whole > 100, "only {whole} reads from memory");
    }
}

#[test]
fn changed_object_is_not_cached_until_its_entry_is_written() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let tag = create(&group, 1, "a");
    create(&group, 2, "b");
    let before = head(&Reader::newest(group.clone()), "a").unwrap();
    let after = Head {
        tag: Tag { version: 2, ..tag },
        ..before
    };
    group.cached.stage(&[StateWrite::SetHead {
        class: 1,
        object: "a",
        head: after,
    }]);
    assert!(group.cached.object(1, "a").is_none() && group.cached.object(1, "b").is_some());
    for _ in 0..3 {
        assert_eq!(
            head(&Reader::newest(group.clone()), "a"),
            Some(before),
            "the entry is not written"
        );
    }
    assert!(
        group.cached.object(1, "a").is_none(),
        "it is not loaded meanwhile"
    );
    group.cached.publish();
    assert_eq!(group.cached.object(1, "a").unwrap().head(), after);
}

#[test]
fn object_that_changes_while_it_is_loaded_is_not_cached() {
    let dir = TestDataDir::new();
    let tag = create(&dir.group(1), 1, "a");
    let group = dir.group(1); // as after a restart
    let begin = || group.cached.begin_load(1, "a");
    assert!(begin().is_none(), "it is read for the first time");
    let [early, late] = [begin(), begin()].map(Option::unwrap);
    let loaded = CachedObject::new(head(&Reader::snapshot(&group), "a").unwrap());
    assert!(
        group
            .cached
            .end_load(&early, 1, "a", loaded.clone())
            .is_some()
    );
    applied(&group, 2, commit("a", tag, Change::Merge, &[]));
    assert!(group.cached.end_load(&late, 1, "a", loaded).is_none());
    assert_eq!(group.cached.object(1, "a").unwrap().head().tag.version, 2);
}

#[test]
fn view_of_an_object_does_not_change() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let tag = create(&group, 1, "a");
    let view = Reader::object_snapshot(&group, 1, &id("a")).unwrap();
    applied(
        &group,
        2,
        commit("a", tag, Change::Replace, &[("y", Some("2"))]),
    );
    assert_eq!(fields(&view, "a"), pairs(&[("x", "1")]));
    assert_eq!(fields(&Reader::newest(group), "a"), pairs(&[("y", "2")]));
}

#[test]
fn objects_of_a_replaced_state_are_not_found() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    create(&group, 1, "a");
    let to = group.new_generation().unwrap();
    group
        .activate(
            to,
            &AppliedRecord {
                format: CLUSTER_VERSION,
                ..AppliedRecord::default()
            },
        )
        .unwrap();
    assert_eq!(head(&Reader::newest(group), "a"), None);
}

#[test]
fn objects_of_a_purged_class_are_not_found() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    create(&group, 1, "a");
    let mut batch = WriteBatch::default();
    group
        .put_purge(
            &mut batch,
            &PurgeClass {
                class: 1,
                revision: 9,
                ..PurgeClass::default()
            },
        )
        .unwrap();
    let newest = Reader::newest(group.clone());
    for _ in 0..3 {
        assert!(head(&newest, "a").is_some(), "the entry is not written");
    }
    group
        .write(
            batch,
            &AppliedRecord {
                format: CLUSTER_VERSION,
                ..AppliedRecord::default()
            },
        )
        .unwrap();
    assert_eq!(head(&newest, "a"), None);
}
