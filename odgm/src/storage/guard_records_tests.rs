//! Searches do not read the large values behind their keys, and no reader sees a guard record.

#![allow(clippy::unwrap_used)]

use oprc_types::limits::{KIB, MIB};
use oprc_types::wire::Tag;

use super::*;
use crate::commit::Change;
use crate::state_machine::messaging::{
    FireTimers, MessageCommand, MessageOperation, OutgoingMessage, apply_command, cancel_timer,
    send, send_parked_timers,
};
use crate::storage::key_layout::KeySpace;
use crate::storage::state_db::total_order;
use crate::storage::{FieldRange, GroupState, Reader, StateDb};
use crate::testing::{TestDataDir, applied, commit, id, message_entry};

const SPACE: KeySpace = KeySpace {
    group: 1,
    generation: 1,
};

fn guarding_dir() -> TestDataDir {
    let dir = TestDataDir::new();
    dir.store.state.guard_large_values().unwrap();
    dir
}

fn field(name: &str) -> Vec<u8> {
    SPACE.field(1, "o", 1, name)
}

/// Writes one batch of fields with these sizes; `None` deletes the field.
fn write(db: &StateDb, fields: &[(&str, Option<usize>)]) {
    let mut batch = WriteBatch::default();
    batch.delete_range(field("x"), field("y"));
    for (name, bytes) in fields {
        match bytes {
            Some(bytes) => batch.put(field(name), vec![0; *bytes]),
            None => batch.delete(field(name)),
        }
    }
    db.write(batch).unwrap();
}

fn is_guarded(db: &StateDb, name: &str) -> bool {
    let [first, second] = guard_keys(&field(name)).map(|key| db.get(&key).unwrap().is_some());
    assert_eq!(first, second);
    first
}

/// The bytes that the database decompresses for `read`, after a flush.
fn decompressed(db: &StateDb, read: impl FnOnce()) -> usize {
    db.flush_through(db.sequence()).unwrap();
    let before = db.decompressed_bytes();
    read();
    (db.decompressed_bytes() - before) as usize
}

/// Stores a message of 1 MiB to the own partition, as a timer if `name` is set.
fn send_large(group: &GroupState, name: Option<&str>) {
    let mut outgoing = OutgoingMessage {
        to_group: 1,
        due_ms: name.map_or(0, |_| 9_000),
        key: name.map(str::to_owned),
        ..OutgoingMessage::default()
    };
    outgoing.message.class = "R".into();
    outgoing.message.from_object = "sender".into();
    outgoing.message.payload = vec![0; MIB].into();
    let index = group.db().sequence() + 1;
    message_entry(group, index, 1_000, |messages| {
        send(messages, 1, &outgoing).unwrap();
    });
}

#[test]
fn guard_records_lie_directly_before_their_key() {
    let keys: [&[u8]; 6] = [
        &[1, 254],
        &[1, 254, 254],
        &[2],
        &[2, 0],
        &[2, 0, 0],
        &[2, 1],
    ];
    let guards: BTreeSet<_> = keys.into_iter().flat_map(guard_keys).collect();
    assert_eq!(guards.len(), 2 * keys.len());
    for key in keys {
        let [first, second] = guard_keys(key);
        assert!(first < second && &second[..] < key);
        let mut between = keys
            .iter()
            .filter(|other| (&first[..]..key).contains(*other));
        assert!(between.all(|other| key.starts_with(other)), "{key:?}");
    }
}

#[test]
fn no_file_begins_with_a_large_value() {
    let dir = guarding_dir();
    let db = &dir.store.state;
    let small_files = [("target_file_size_base", "8192")];
    db.db.set_options(&small_files).unwrap();
    // twice, because a single file would only be moved
    for _ in 0..2 {
        write(
            db,
            &["a", "b", "c", "d", "e", "f"].map(|name| (name, Some(MIB))),
        );
        db.flush_through(db.sequence()).unwrap();
    }
    db.db.compact_range::<&[u8], &[u8]>(None, None);
    let files = db.db.live_files().unwrap();
    assert!(files.len() > 1);
    for start in files.into_iter().filter_map(|file| file.start_key) {
        assert!(db.get(&start).unwrap().is_none_or(|value| value.is_empty()));
    }
}

#[test]
fn listing_of_fields_does_not_read_the_large_field_behind_its_prefix() {
    let dir = guarding_dir();
    let group = dir.group(1);
    let large = "v".repeat(MIB);
    let created = commit("o", Tag::default(), Change::Merge, &[("b", Some(&large))]);
    applied(&group, 1, created);
    let reader = Reader::newest(group.clone());
    let head = reader.head(1, &id("o")).unwrap().unwrap();
    let range = FieldRange {
        prefix: "a",
        ..FieldRange::first(1, MIB)
    };
    let bytes = decompressed(group.db(), || {
        assert_eq!(reader.fields(1, &id("o"), &head, range).unwrap().0, []);
    });
    assert!(bytes < 4 * KIB, "{bytes}");
}

#[test]
fn guard_records_live_as_long_as_their_large_value() {
    let dir = guarding_dir();
    let db = &dir.store.state;
    let large = Some(UNGUARDED_BYTES_MAX + 1);
    write(db, &[("a", Some(UNGUARDED_BYTES_MAX)), ("b", large)]);
    write(db, &[("c", large), ("d", large), ("d", None)]);
    let guarded = || ["a", "b", "c", "d"].map(|name| is_guarded(db, name));
    assert_eq!(guarded(), [false, true, true, false]);
    write(db, &[("b", None), ("c", None), ("c", large)]);
    assert_eq!(guarded(), [false, false, true, false]);
}

#[test]
fn database_keeps_adding_guard_records_after_a_crash() {
    let dir = TestDataDir::new();
    write(&dir.store.state, &[("a", Some(MIB))]);
    assert!(!is_guarded(&dir.store.state, "a"));
    dir.store.state.guard_large_values().unwrap();
    let dir = dir.crash();
    write(&dir.store.state, &[("a", Some(MIB))]);
    assert!(is_guarded(&dir.store.state, "a"));
}

#[test]
fn iterators_pass_over_guard_records_in_both_directions() {
    let dir = guarding_dir();
    let db = &dir.store.state;
    let names = ["a", "b", "c"];
    write(db, &names.map(|name| (name, Some(MIB))));
    let mut records = db.records(total_order());
    let key = |records: &StateIterator<'_>| records.key().map(<[u8]>::to_vec);
    records.seek_to_first();
    for name in names {
        assert_eq!(key(&records), Some(field(name)));
        records.next();
    }
    records.seek_to_last();
    for name in names.iter().rev() {
        assert_eq!(key(&records), Some(field(name)));
        records.prev();
    }
    assert!(!records.valid());
    records.seek(field("aa"));
    assert_eq!(key(&records), Some(field("b")));
}

#[test]
fn lookups_of_absent_keys_read_no_large_value() {
    // With enough keys in a file, its filter lets one in a hundred absent keys pass.
    let small = (0..500).map(|number| (field(&format!("a{number:03}")), Vec::new()));
    let records: Vec<_> = small.chain([(field("c"), vec![0; MIB])]).collect();
    let write = |db: &StateDb| {
        let mut batch = WriteBatch::default();
        for (key, value) in &records {
            batch.put(key, value);
        }
        db.write(batch).unwrap();
    };
    let ingest = |db: &StateDb| {
        let skip = SPACE.prefix().len();
        let relative = records
            .iter()
            .map(|(key, value)| (&key[skip..], &value[..]));
        db.ingest(SPACE, relative).unwrap();
    };
    for store in [&write as &dyn Fn(&StateDb), &ingest] {
        let [unguarded, guarded] = [TestDataDir::new(), guarding_dir()].map(|dir| {
            let db = &dir.store.state;
            db.separate_large_values().unwrap();
            store(db);
            decompressed(db, || {
                for number in 0..2_000 {
                    assert!(db.get(&field(&format!("b{number}"))).unwrap().is_none());
                }
            })
        });
        assert!(
            unguarded > MIB && guarded < 64 * KIB,
            "{unguarded} {guarded}"
        );
    }
}

#[test]
fn searches_for_timers_read_no_large_message_or_timer() {
    let fire = MessageCommand {
        term: 1,
        now_ms: 2_000,
        operation: Some(MessageOperation::FireTimers(FireTimers {
            from_ms: 0,
            limit: 1,
        })),
    };
    let [unguarded, guarded] = [TestDataDir::new(), guarding_dir()].map(|dir| {
        let group = dir.group(1);
        group.db().separate_large_values().unwrap();
        send_large(&group, None);
        send_large(&group, Some("later"));
        decompressed(group.db(), || {
            message_entry(&group, 100, 2_000, |messages| {
                send_parked_timers(messages, 1, "o").unwrap();
                apply_command(messages, &fire, 1).unwrap();
            });
        })
    });
    assert!(
        unguarded > 2 * MIB && guarded < 4 * KIB,
        "{unguarded} {guarded}"
    );
}

#[test]
fn range_with_large_deleted_timers_is_compacted() {
    let dir = guarding_dir();
    let group = dir.group(1);
    let is_reported_after = |names: &[&str]| {
        for name in names {
            send_large(&group, Some(name));
        }
        group.db().flush_through(group.db().sequence()).unwrap();
        message_entry(&group, 1_000, 1_000, |messages| {
            for name in names {
                assert!(cancel_timer(messages, 1, "sender", name).unwrap());
            }
        });
        assert_eq!(group.first_timer(0).unwrap(), None);
        group.db().dense_deletions.take().is_some()
    };
    assert!(!is_reported_after(&["a", "b", "c"]));
    assert!(is_reported_after(&["d", "e"]));
}
