//! Finds the objects of a class in the states of a backup.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use oprc_types::catalog::{STATE_VERSION_FIELD, stored_state_version};
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::limits::{OBJECT_READ_BYTES_MAX, OBJECT_READ_FIELDS_MAX};
use oprc_types::wire::Field;
use prost::Message as _;

use crate::catalog::records::{CatalogItem, CatalogRecord};
use crate::error::OdgmError;
use crate::messaging::keys::{PARKED_TIMER, TIMER, UNNAMED_TIMER_PREFIX};
use crate::objects::field_times::parse_time_record;
use crate::raft::{BackupPiece, Pair, split_key};
use crate::records::{DUE_PREFIX, ObjectRecord, SIZE_PREFIX, TimerRecord};
use crate::storage::key_layout::OWN_RECORDS;
use crate::storage::state_key::StateKey;

/// Reads the objects of one class from the pieces of a group's state.
pub struct BackupObjects {
    class: ClassId,
    /// `None` for all objects of the class.
    only: Option<ObjectId>,
    current: Option<OpenPart>,
    /// The number of timers, for the objects that have not been read yet. The timers of a partition
    /// come before its objects.
    timers: BTreeMap<String, u64>,
}

/// Fields of an object. An object that clients can read as a whole has one part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectPart {
    /// The object.
    pub object: ObjectId,
    /// Its number of commits.
    pub version: u64,
    /// Its state version.
    pub state_version: u32,
    /// Whether this is the first part of the object. The others follow it directly.
    pub is_first: bool,
    /// At most [`OBJECT_READ_FIELDS_MAX`] fields and [`OBJECT_READ_BYTES_MAX`] bytes, or a single
    /// field.
    pub fields: Vec<Field>,
    /// When those of `fields` expire that have a time, in milliseconds since the Unix epoch.
    pub expires_at_ms: BTreeMap<String, u64>,
    /// In the first part, the number of timers and delayed messages that methods have set.
    pub timers: u64,
}

/// The part whose fields are being read.
struct OpenPart {
    part: ObjectPart,
    /// Size of its keys and values.
    bytes: usize,
    /// The namespace of the object's fields. Fields of others wait for garbage collection.
    field_generation: u64,
    /// The times of the fields that have not been read yet. They come before all fields.
    times: BTreeMap<String, u64>,
}

impl BackupObjects {
    /// The number of a class, if this piece of the catalog's state contains the class. Returns
    /// `None` otherwise. A class that was removed without its objects counts as well.
    ///
    /// # Errors
    /// The piece cannot be decoded.
    pub fn class_number(piece: Bytes, class: &ClassName) -> Result<Option<ClassId>, OdgmError> {
        for Pair { key, value } in records(piece)? {
            if !matches!(StateKey::parse_record(&key), Some(StateKey::Catalog { .. })) {
                continue;
            }
            let record = CatalogRecord::decode(value)
                .map_err(|error| OdgmError::corrupt("a catalog record of the backup", error))?;
            match record.item {
                Some(CatalogItem::Class(found)) if found.name == class.as_str() => {
                    return Ok(Some(found.id));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Begins to read a state. `class` is the [number](Self::class_number) of the class. With
    /// `only`, all other objects are skipped.
    pub fn new(class: ClassId, only: Option<ObjectId>) -> Self {
        Self {
            class,
            only,
            current: None,
            timers: BTreeMap::new(),
        }
    }

    /// Reads the next piece of the state. Returns the parts that are complete.
    ///
    /// # Errors
    /// The piece cannot be decoded.
    pub fn add(&mut self, piece: Bytes) -> Result<Vec<ObjectPart>, OdgmError> {
        let mut complete = Vec::new();
        for Pair { key, value } in records(piece)? {
            let (_, key) = split_key(&key);
            if is_timer(key) {
                self.count_timer(value)?;
                continue;
            }
            match StateKey::parse_record(key) {
                Some(StateKey::Head { class, object }) if class == self.class => {
                    complete.extend(self.begin_object(&object, &value)?);
                }
                Some(StateKey::Field {
                    class,
                    object,
                    field_generation,
                    name,
                }) if class == self.class => {
                    let current = self.current.as_mut().filter(|current| {
                        current.part.object.as_str() == object
                            && current.field_generation == field_generation
                    });
                    complete.extend(
                        current.and_then(|current| current.push(Field { key: name, value })),
                    );
                }
                _ => {}
            }
        }
        Ok(complete)
    }

    /// Ends the state. Returns the last part, if there is one.
    pub fn finish(self) -> Option<ObjectPart> {
        self.current.map(|current| current.part)
    }

    fn count_timer(&mut self, stored: Bytes) -> Result<(), OdgmError> {
        let TimerRecord { outgoing, class } = TimerRecord::decode(stored)
            .map_err(|error| OdgmError::corrupt("a timer in the backup", error))?;
        // The names that the platform gives begin with a zero byte.
        let is_of_guest = outgoing
            .key
            .is_none_or(|name| !name.starts_with('\0') || name.starts_with(UNNAMED_TIMER_PREFIX));
        if class == self.class && is_of_guest {
            *self.timers.entry(outgoing.message.from_object).or_default() += 1;
        }
        Ok(())
    }

    /// Returns the last part of the object before.
    fn begin_object(
        &mut self,
        object: &str,
        stored: &[u8],
    ) -> Result<Option<ObjectPart>, OdgmError> {
        let before = self.current.take().map(|current| current.part);
        if self
            .only
            .as_ref()
            .is_none_or(|only| only.as_str() == object)
        {
            let record = ObjectRecord::decode(stored)?;
            let object = ObjectId::parse(object)
                .map_err(|error| OdgmError::corrupt("an object's id in the backup", error))?;
            let part = ObjectPart {
                timers: self.timers.remove(object.as_str()).unwrap_or(0),
                object,
                version: record.head.tag.version,
                state_version: 1,
                is_first: true,
                fields: Vec::new(),
                expires_at_ms: BTreeMap::new(),
            };
            let current = self.current.insert(OpenPart {
                part,
                bytes: 0,
                field_generation: record.head.field_generation,
                times: BTreeMap::new(),
            });
            for (key, value) in record.fields() {
                let key = key.to_owned();
                let value = record.encoded().slice_ref(value);
                let full = current.push(Field { key, value });
                debug_assert!(full.is_none(), "a small object has one part");
            }
        }
        Ok(before)
    }
}

impl OpenPart {
    /// Adds a field. If the part has no space for it, returns the part and begins another one.
    fn push(&mut self, field: Field) -> Option<ObjectPart> {
        if let Some((key, at_ms)) = parse_time_record(&field) {
            self.times.insert(key.to_owned(), at_ms);
            return None;
        }
        if field.key.starts_with(SIZE_PREFIX) || field.key.starts_with(DUE_PREFIX) {
            return None;
        }
        if field.key == STATE_VERSION_FIELD {
            self.part.state_version = stored_state_version(Some(&field.value)).unwrap_or(1);
        }
        let bytes = field.key.len() + field.value.len();
        let count = self.part.fields.len();
        let is_full = count >= OBJECT_READ_FIELDS_MAX || self.bytes + bytes > OBJECT_READ_BYTES_MAX;
        let full = (is_full && count > 0).then(|| {
            self.bytes = 0;
            let next = ObjectPart {
                timers: 0,
                object: self.part.object.clone(),
                version: self.part.version,
                state_version: self.part.state_version,
                is_first: false,
                fields: Vec::new(),
                expires_at_ms: BTreeMap::new(),
            };
            mem::replace(&mut self.part, next)
        });
        self.bytes += bytes;
        self.part
            .expires_at_ms
            .extend(self.times.remove_entry(&field.key));
        self.part.fields.push(field);
        full
    }
}

/// Whether a key without its key space is that of a timer.
fn is_timer(key: &[u8]) -> bool {
    let own = key.strip_prefix(&OWN_RECORDS.0.to_be_bytes());
    own.is_some_and(|key| key.starts_with(TIMER.0) || key.starts_with(PARKED_TIMER.0))
}

fn records(piece: Bytes) -> Result<Vec<Pair>, OdgmError> {
    let piece = BackupPiece::decode(piece);
    Ok(piece
        .map_err(|error| OdgmError::corrupt("a piece of a state", error))?
        .records)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::Tag;

    use super::*;
    use crate::catalog::records::ClassRecord;
    use crate::records::Head;
    use crate::storage::key_layout::{KeySpace, StateId};

    const SPACE: KeySpace = KeySpace {
        owner: StateId(0),
        generation: 0,
    };

    fn record(key: &[u8], value: Vec<u8>) -> Pair {
        Pair {
            key: Bytes::copy_from_slice(&key[SPACE.prefix().len()..]),
            value: value.into(),
        }
    }

    fn head(class: ClassId, object: &str, field_generation: u64) -> Pair {
        let head = Head {
            tag: Tag {
                incarnation: 1,
                version: 1,
            },
            field_generation,
            bytes: 0,
        };
        record(&SPACE.head(class, object), head.encode_to_vec())
    }

    fn field(
        class: ClassId,
        object: &str,
        field_generation: u64,
        name: &str,
        bytes: usize,
    ) -> Pair {
        record(
            &SPACE.field(class, object, field_generation, name),
            vec![7; bytes],
        )
    }

    fn piece(records: Vec<Pair>) -> Bytes {
        BackupPiece { records }.encode_to_vec().into()
    }

    /// The parts of class 1: object, whether it is the first part, and the names of its fields.
    fn parts(only: Option<&str>, pieces: Vec<Vec<Pair>>) -> Vec<(String, bool, Vec<String>)> {
        let mut objects =
            BackupObjects::new(ClassId(1), only.map(|id| ObjectId::parse(id).unwrap()));
        let mut parts = Vec::new();
        for records in pieces {
            parts.extend(objects.add(piece(records)).unwrap());
        }
        parts.extend(objects.finish());
        let names = |part: &ObjectPart| part.fields.iter().map(|field| field.key.clone()).collect();
        parts
            .iter()
            .map(|part| (part.object.to_string(), part.is_first, names(part)))
            .collect()
    }

    fn part(object: &str, names: &[&str]) -> (String, bool, Vec<String>) {
        (
            object.to_owned(),
            true,
            names.iter().map(|name| (*name).to_owned()).collect(),
        )
    }

    #[test]
    fn object_has_its_current_fields_across_pieces() {
        let pieces = || {
            vec![
                vec![
                    head(ClassId(1), "a", 5),
                    field(ClassId(1), "a", 4, "old", 1),
                    field(ClassId(1), "a", 5, "x", 1),
                ],
                vec![
                    field(ClassId(1), "a", 5, "y", 1),
                    head(ClassId(1), "b", 6),
                    head(ClassId(2), "a", 5),
                    field(ClassId(2), "a", 5, "z", 1),
                ],
            ]
        };
        assert_eq!(
            parts(None, pieces()),
            [part("a", &["x", "y"]), part("b", &[])]
        );
        assert_eq!(parts(Some("a"), pieces()), [part("a", &["x", "y"])]);
        assert!(parts(Some("c"), pieces()).is_empty());
    }

    #[test]
    fn object_that_cannot_be_read_as_a_whole_has_several_parts() {
        let count = |fields: usize, bytes: usize| {
            let name = |number: usize| format!("{number:04}");
            let fields =
                (0..fields).map(|number| field(ClassId(1), "a", 5, &name(number), bytes - 4));
            let parts = parts(
                None,
                vec![
                    [head(ClassId(1), "a", 5)]
                        .into_iter()
                        .chain(fields)
                        .collect(),
                ],
            );
            let firsts = parts.iter().filter(|(_, is_first, _)| *is_first).count();
            assert_eq!(firsts, 1);
            parts
                .iter()
                .map(|(_, _, names)| names.len())
                .collect::<Vec<_>>()
        };
        assert_eq!(count(OBJECT_READ_FIELDS_MAX, 5), [OBJECT_READ_FIELDS_MAX]);
        assert_eq!(
            count(OBJECT_READ_FIELDS_MAX + 1, 5),
            [OBJECT_READ_FIELDS_MAX, 1]
        );
        assert_eq!(count(2, OBJECT_READ_BYTES_MAX / 2), [2]);
        assert_eq!(count(2, OBJECT_READ_BYTES_MAX / 2 + 1), [1, 1]);
        assert_eq!(count(1, OBJECT_READ_BYTES_MAX + 1), [1]);
    }

    #[test]
    fn small_object_has_the_fields_of_its_record() {
        let writes = ["y", "x"].map(|key| oprc_types::wire::FieldWrite {
            key: key.into(),
            value: Some("1".into()),
        });
        let small = ObjectRecord::small(Head::default(), None, &writes).unwrap();
        let records = vec![
            record(&SPACE.head(ClassId(1), "a"), small.encoded().to_vec()),
            field(ClassId(1), "a", 4, "old", 1),
        ];
        assert_eq!(parts(None, vec![records]), [part("a", &["x", "y"])]);
    }

    #[test]
    fn class_is_found_by_its_name() {
        let class = ClassRecord {
            name: "Order".into(),
            id: ClassId(7),
            removed: true,
            ..ClassRecord::default()
        };
        let stored = CatalogRecord {
            item: Some(CatalogItem::Class(class)),
        }
        .encode_to_vec();
        let key = [SPACE.catalog_prefix(), b"\x04Order".to_vec()].concat();
        let catalog = piece(vec![record(&key, stored)]);
        let number = |name: &str| {
            BackupObjects::class_number(catalog.clone(), &ClassName::parse(name).unwrap()).unwrap()
        };
        assert_eq!(
            (number("Order"), number("Orders")),
            (Some(ClassId(7)), None)
        );
    }

    mod fuzz_tests {
        use proptest::prelude::*;
        use proptest::sample::Index;

        use super::*;

        /// Heads and fields in any order, with up to two changed bytes.
        fn damaged_piece() -> impl Strategy<Value = Bytes> {
            let parts = (
                any::<bool>(),
                1..3_u64,
                prop::sample::select(vec!["a", "b", ".."]),
                0..2_u64,
            );
            let record = parts.prop_map(|(is_head, class, object, generation)| {
                let class = ClassId(class);
                if is_head {
                    head(class, object, generation)
                } else {
                    field(class, object, generation, "x", 3)
                }
            });
            let changes = prop::collection::vec((any::<Index>(), any::<u8>()), 0..3);
            (prop::collection::vec(record, 1..8), changes).prop_map(|(records, changes)| {
                let mut bytes = piece(records).to_vec();
                for (position, byte) in changes {
                    *position.get_mut(&mut bytes) = byte;
                }
                bytes.into()
            })
        }

        proptest! {
            #[test]
            fn any_pieces_give_only_the_requested_objects(
                pieces in prop::collection::vec(damaged_piece(), 1..4),
                is_single in any::<bool>(),
            ) {
                let only = is_single.then(|| ObjectId::parse("a").unwrap());
                let mut objects = BackupObjects::new(ClassId(1), only.clone());
                let mut parts = Vec::new();
                for piece in pieces {
                    let _ = BackupObjects::class_number(piece.clone(), &ClassName::parse("Order").unwrap());
                    parts.extend(objects.add(piece).unwrap_or_default());
                }
                for part in parts.into_iter().chain(objects.finish()) {
                    prop_assert!(only.as_ref().is_none_or(|only| *only == part.object));
                    prop_assert!(part.is_first, "these objects are small");
                }
            }
        }
    }
}
