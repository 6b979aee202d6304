//! The keys of the state database, with the data of all partitions and Raft groups. They are on
//! disks: assigned bytes never change.
//!
//! | key | value |
//! | --- | --- |
//! | `owner, 0, 0, 01` | the current replica generation of the group or partition, and the group of the partition |
//! | `owner, generation, 0, 01` | last applied entry and membership |
//! | `owner, generation, 0, 02, class` | highest applied revision of the class |
//! | `owner, generation, 0, 03, class, object, field generation` | orphan: these fields wait for garbage collection |
//! | `owner, generation, 0, 04`, and `07` to `0b` | clock and messages, see `messaging/keys.rs` |
//! | `owner, generation, 0, 06, time, class` | what the outcomes count that expire shortly before this time |
//! | `owner, generation, 0, 0d` | bounds of the event log |
//! | `owner, generation, 0, 0e` | the clock by which stored outcomes expire |
//! | `owner, generation, 0, 10, kind, name` | a record of the catalog (group 0 only) |
//! | `owner, generation, 0, 11, class, object` | the turn that has locked the object |
//! | `owner, generation, 0, 12, class, object, number` | inputs of that turn |
//! | `owner, generation, 0, 13, class` | what the class stores in the partition |
//! | `owner, generation, 0, 15` | the last verification of the replicas |
//! | `owner, generation, 0, 16` | this replica is quarantined: its state differed from the others after this entry |
//! | `owner, generation, 0, 17` | the last entry of the snapshot that began this generation |
//! | `owner, generation, 0, 18` | bounds of the audit log (group 0 only) |
//! | `owner, generation, 0, 18, number` | a record of the audit log |
//! | `owner, generation, 0, 19` | the partitions that use this group |
//! | `owner, generation, 0, 1a, class` | the indexes of a class |
//! | `owner, generation, 0, 1b, class, index, values` | an object in an index, see `index/keys.rs` |
//! | `owner, generation, class, object, 01` | the head of an object, with its fields if it is small |
//! | `owner, generation, class, object, 02, field generation, field` | a field of a large object |
//! | `owner, generation, expiring, 05, class, object, invocation` | the stored outcome of a call |
//! | `owner, generation, expiring, 0c, number` | the events of an entry, up to this number |
//! | `owner, generation, expiring, 20, class, object` | the number of the event that has erased the object |
//! | `owner, generation, expiring, 21, task group` | the number of the event that has ended the group |
//! | `owner, generation, expiring, 22, class, time, number` | short-lived outcomes of an entry, which expire up to this time |
//!
//! `owner` is a [`StateId`].
//!
//! Single bytes are hexadecimal, other numbers are big-endian `u64`. `object` is escaped text (see
//! [`super::key_encoding`]); text at the end of a key is stored as it is.

use std::ops::Range;

use oprc_types::id::{ClassId, GroupId, PartitionId};

use super::key_encoding::push_text;

/// Length of `owner, generation, class`, the prefix that the state database's filters are built on.
pub(crate) const STATE_PREFIX_BYTES: usize = 24;

/// In place of a class number: records of the owner itself. Classes count from 1.
pub(crate) const OWN_RECORDS: ClassId = ClassId::NONE;
/// In place of a class number: the records in the column family of `expiry.rs`. They are the last
/// ones of their generation.
pub(super) const EXPIRING_RECORDS: ClassId = ClassId(u64::MAX - 1);
/// In place of a generation: the pointer to the current generation. Generations count from 1.
const POINTER_GENERATION: u64 = 0;

pub(super) const APPLIED_STATE: u8 = 0x01;
pub(crate) const CLASS_REVISION: u8 = 0x02;
pub(super) const ORPHAN: u8 = 0x03;
pub(super) const STORED_OUTCOME: u8 = 0x05;
pub(super) const OUTCOME_EXPIRY: u8 = 0x06;
pub(super) const EVENT: u8 = 0x0c;
pub(super) const EVENT_LOG: u8 = 0x0d;
pub(super) const RETENTION: u8 = 0x0e;
pub(super) const CATALOG: u8 = 0x10;
pub(super) const OBJECT_LOCK: u8 = 0x11;
pub(super) const TURN_INPUTS: u8 = 0x12;
pub(super) const CLASS_USAGE: u8 = 0x13;
pub(super) const VERIFICATION: u8 = 0x15;
pub(super) const QUARANTINE: u8 = 0x16;
pub(super) const INSTALLED_SNAPSHOT: u8 = 0x17;
pub(super) const AUDIT_LOG: u8 = 0x18;
pub(super) const GROUP_PARTITIONS: u8 = 0x19;
pub(super) const INDEXES: u8 = 0x1a;
pub(super) const INDEX_ROW: u8 = 0x1b;
pub(super) const ERASURE_EVENT: u8 = 0x20;
pub(super) const GROUP_END_EVENT: u8 = 0x21;
pub(super) const OUTCOME_PACK: u8 = 0x22;

pub(super) const OBJECT_HEAD: u8 = 0x01;
pub(super) const OBJECT_FIELD: u8 = 0x02;

/// The owner of a state in the database: a partition or a Raft group.
///
/// Both are numbered from one sequence, so their keys begin with the bare number. The number does
/// not tell which of the two it is: the caller of a conversion must know that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateId(pub(crate) u64);

impl StateId {
    /// The partition with this number.
    pub(crate) fn as_partition(self) -> PartitionId {
        PartitionId(self.0)
    }

    /// The Raft group with this number.
    pub(crate) fn as_group(self) -> GroupId {
        GroupId(self.0)
    }
}

impl From<PartitionId> for StateId {
    fn from(partition: PartitionId) -> Self {
        Self(partition.0)
    }
}

impl From<GroupId> for StateId {
    fn from(group: GroupId) -> Self {
        Self(group.0)
    }
}

/// The keys of one replica generation of a partition or Raft group. Each installed snapshot begins
/// a new generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeySpace {
    pub(crate) owner: StateId,
    pub(crate) generation: u64,
}

/// Methods that end in `_prefix` return the common beginning of several keys, the others return one
/// key.
impl KeySpace {
    /// The owner, if the caller knows that these are the keys of a partition.
    pub(crate) fn partition(self) -> PartitionId {
        self.owner.as_partition()
    }

    /// The owner, if the caller knows that these are the keys of a Raft group.
    pub(crate) fn group(self) -> GroupId {
        self.owner.as_group()
    }

    /// Number of the owner's current generation.
    pub(crate) fn generation_pointer(owner: StateId) -> Vec<u8> {
        KeySpace {
            owner,
            generation: POINTER_GENERATION,
        }
        .applied_state()
    }

    /// All keys of a partition or group, in all generations.
    pub(crate) fn owner_prefix(owner: StateId) -> [u8; 8] {
        owner.0.to_be_bytes()
    }

    /// All keys of the generation.
    pub(crate) fn prefix(self) -> Vec<u8> {
        let mut key = Vec::with_capacity(128);
        key.extend_from_slice(&self.owner.0.to_be_bytes());
        key.extend_from_slice(&self.generation.to_be_bytes());
        key
    }

    /// The objects and fields of a class.
    pub(crate) fn class_prefix(self, class: ClassId) -> Vec<u8> {
        let mut key = self.prefix();
        key.extend_from_slice(&class.0.to_be_bytes());
        key
    }

    fn own_record(self, kind: u8) -> Vec<u8> {
        let mut key = self.class_prefix(OWN_RECORDS);
        key.push(kind);
        key
    }

    fn own_record_of_class(self, kind: u8, class: ClassId) -> Vec<u8> {
        let mut key = self.own_record(kind);
        key.extend_from_slice(&class.0.to_be_bytes());
        key
    }

    /// Last applied entry and membership.
    pub(crate) fn applied_state(self) -> Vec<u8> {
        self.own_record(APPLIED_STATE)
    }

    /// The highest applied revisions of all classes.
    pub(crate) fn class_revisions_prefix(self) -> Vec<u8> {
        self.own_record(CLASS_REVISION)
    }

    /// The highest applied revision of a class.
    pub(crate) fn class_revision(self, class: ClassId) -> Vec<u8> {
        self.own_record_of_class(CLASS_REVISION, class)
    }

    /// All orphaned field generations.
    pub(crate) fn orphans_prefix(self) -> Vec<u8> {
        self.own_record(ORPHAN)
    }

    /// The orphaned field generations of a class.
    pub(crate) fn class_orphans_prefix(self, class: ClassId) -> Vec<u8> {
        self.own_record_of_class(ORPHAN, class)
    }

    /// An orphaned field generation: no object refers to it, and the garbage collector will delete
    /// its fields.
    pub(crate) fn orphan(self, class: ClassId, object: &str, field_generation: u64) -> Vec<u8> {
        let mut key = self.class_orphans_prefix(class);
        push_text(&mut key, object);
        key.extend_from_slice(&field_generation.to_be_bytes());
        key
    }

    /// All stored outcomes and events.
    pub(crate) fn expiring_prefix(self) -> Vec<u8> {
        self.class_prefix(EXPIRING_RECORDS)
    }

    fn expiring_record(self, kind: u8, number: u64) -> Vec<u8> {
        let mut key = self.expiring_prefix();
        key.push(kind);
        key.extend_from_slice(&number.to_be_bytes());
        key
    }

    /// The clock by which stored outcomes expire.
    pub(crate) fn retention(self) -> Vec<u8> {
        self.own_record(RETENTION)
    }

    /// The stored outcomes of a class's calls.
    pub(crate) fn class_outcomes_prefix(self, class: ClassId) -> Vec<u8> {
        self.expiring_record(STORED_OUTCOME, class.0)
    }

    /// The stored outcome of a call.
    pub(crate) fn stored_outcome(self, class: ClassId, object: &str, invocation: &str) -> Vec<u8> {
        let mut key = self.class_outcomes_prefix(class);
        push_text(&mut key, object);
        key.extend_from_slice(invocation.as_bytes());
        key
    }

    /// The packs of short-lived outcomes of all classes.
    pub(crate) fn packs_prefix(self) -> Vec<u8> {
        let mut key = self.expiring_prefix();
        key.push(OUTCOME_PACK);
        key
    }

    /// The packs of a class.
    pub(crate) fn class_packs_prefix(self, class: ClassId) -> Vec<u8> {
        self.expiring_record(OUTCOME_PACK, class.0)
    }

    /// The packs of a class that have not expired at `clock_ms`.
    pub(crate) fn live_packs(self, class: ClassId, clock_ms: u64) -> Range<Vec<u8>> {
        self.pack(class, clock_ms, 0)..self.pack(class, u64::MAX, u64::MAX)
    }

    /// A pack in the window that ends at `end_ms`.
    pub(crate) fn pack(self, class: ClassId, end_ms: u64, number: u64) -> Vec<u8> {
        let mut key = self.class_packs_prefix(class);
        key.extend_from_slice(&end_ms.to_be_bytes());
        key.extend_from_slice(&number.to_be_bytes());
        key
    }

    /// The usage of all classes.
    pub(crate) fn class_usages_prefix(self) -> Vec<u8> {
        self.own_record(CLASS_USAGE)
    }

    /// What a class stores in the partition.
    pub(crate) fn class_usage(self, class: ClassId) -> Vec<u8> {
        self.own_record_of_class(CLASS_USAGE, class)
    }

    /// The bucket of a class's outcomes that ends at `at_ms`.
    pub(crate) fn outcome_expiry(self, at_ms: u64, class: ClassId) -> Vec<u8> {
        let mut key = self.own_record(OUTCOME_EXPIRY);
        key.extend_from_slice(&at_ms.to_be_bytes());
        key.extend_from_slice(&class.0.to_be_bytes());
        key
    }

    /// The turns that have locked objects, in all classes.
    pub(crate) fn object_locks_prefix(self) -> Vec<u8> {
        self.own_record(OBJECT_LOCK)
    }

    /// The turns that have locked objects of a class.
    pub(crate) fn class_object_locks_prefix(self, class: ClassId) -> Vec<u8> {
        self.own_record_of_class(OBJECT_LOCK, class)
    }

    /// The turn that has locked an object.
    pub(crate) fn object_lock(self, class: ClassId, object: &str) -> Vec<u8> {
        let mut key = self.class_object_locks_prefix(class);
        push_text(&mut key, object);
        key
    }

    /// The inputs of the turns that have locked objects of a class.
    pub(crate) fn class_turn_inputs_prefix(self, class: ClassId) -> Vec<u8> {
        self.own_record_of_class(TURN_INPUTS, class)
    }

    /// All inputs of the turn that has locked an object.
    pub(crate) fn turn_inputs_prefix(self, class: ClassId, object: &str) -> Vec<u8> {
        let mut key = self.class_turn_inputs_prefix(class);
        push_text(&mut key, object);
        key
    }

    /// One record of inputs of the turn that has locked an object. Numbers count from 0.
    pub(crate) fn turn_inputs(self, class: ClassId, object: &str, number: u64) -> Vec<u8> {
        let mut key = self.turn_inputs_prefix(class, object);
        key.extend_from_slice(&number.to_be_bytes());
        key
    }

    /// The key of the events of one log entry. `seq` is the sequence number of its last event.
    pub(crate) fn event(self, seq: u64) -> Vec<u8> {
        self.expiring_record(EVENT, seq)
    }

    /// The number of the event that has last erased an object.
    pub(crate) fn erasure_event(self, class: ClassId, object: &str) -> Vec<u8> {
        let mut key = self.expiring_record(ERASURE_EVENT, class.0);
        key.extend_from_slice(object.as_bytes());
        key
    }

    /// The number of the event that has ended a group of tasks.
    pub(crate) fn group_end_event(self, group: u64) -> Vec<u8> {
        self.expiring_record(GROUP_END_EVENT, group)
    }

    /// Bounds of the event log.
    pub(crate) fn event_log_bounds(self) -> Vec<u8> {
        self.own_record(EVENT_LOG)
    }

    /// A record of the clock or of messages. `suffix` is a key, or a prefix, from
    /// `messaging/keys.rs`.
    pub(crate) fn message_record(self, suffix: &[u8]) -> Vec<u8> {
        let mut key = self.class_prefix(OWN_RECORDS);
        key.extend_from_slice(suffix);
        key
    }

    /// The last verification of the replicas.
    pub(crate) fn verification(self) -> Vec<u8> {
        self.own_record(VERIFICATION)
    }

    /// The mark of a quarantined replica.
    pub(crate) fn quarantine(self) -> Vec<u8> {
        self.own_record(QUARANTINE)
    }

    /// The last entry of the snapshot that began this generation. Absent if no snapshot did.
    pub(crate) fn installed_snapshot(self) -> Vec<u8> {
        self.own_record(INSTALLED_SNAPSHOT)
    }

    /// Bounds of the audit log.
    pub(crate) fn audit_log_bounds(self) -> Vec<u8> {
        self.own_record(AUDIT_LOG)
    }

    /// A record of the audit log.
    pub(crate) fn audit_record(self, number: u64) -> Vec<u8> {
        [self.audit_log_bounds().as_slice(), &number.to_be_bytes()].concat()
    }

    /// The partitions that use this group.
    pub(crate) fn group_partitions(self) -> Vec<u8> {
        self.own_record(GROUP_PARTITIONS)
    }

    /// The indexes of a class.
    pub(crate) fn class_indexes(self, class: ClassId) -> Vec<u8> {
        self.own_record_of_class(INDEXES, class)
    }

    /// The rows of all indexes of a class.
    pub(crate) fn class_index_rows_prefix(self, class: ClassId) -> Vec<u8> {
        self.own_record_of_class(INDEX_ROW, class)
    }

    /// The rows of an index. See `index/keys.rs` for what follows.
    pub(crate) fn index_rows_prefix(self, class: ClassId, index: u64) -> Vec<u8> {
        [
            self.class_index_rows_prefix(class).as_slice(),
            &index.to_be_bytes(),
        ]
        .concat()
    }

    /// All records of the catalog; kind and name follow.
    pub(crate) fn catalog_prefix(self) -> Vec<u8> {
        self.own_record(CATALOG)
    }

    /// Head and fields of an object.
    pub(crate) fn object_prefix(self, class: ClassId, object: &str) -> Vec<u8> {
        let mut key = self.class_prefix(class);
        push_text(&mut key, object);
        key
    }

    /// Heads and fields of all objects whose ids begin with `id_prefix`.
    pub(crate) fn objects_prefix(self, class: ClassId, id_prefix: &str) -> Vec<u8> {
        let mut key = self.object_prefix(class, id_prefix);
        key.truncate(key.len() - 2); // without the end of the text
        key
    }

    /// The head of an object.
    pub(crate) fn head(self, class: ClassId, object: &str) -> Vec<u8> {
        let mut key = self.object_prefix(class, object);
        key.push(OBJECT_HEAD);
        key
    }

    /// A field of a large object. Also the prefix of those whose names begin with `name`.
    pub(crate) fn field(
        self,
        class: ClassId,
        object: &str,
        field_generation: u64,
        name: &str,
    ) -> Vec<u8> {
        let mut key = self.object_prefix(class, object);
        key.push(OBJECT_FIELD);
        key.extend_from_slice(&field_generation.to_be_bytes());
        key.extend_from_slice(name.as_bytes());
        key
    }
}

/// The end of the window in the key of a pack. `None` if the key is too short.
pub(super) fn pack_end_ms(key: &[u8]) -> Option<u64> {
    let after_class = key.get(STATE_PREFIX_BYTES + 1 + 8..)?;
    after_class.first_chunk().copied().map(u64::from_be_bytes)
}

/// Whether a key or prefix is that of stored outcomes or events.
pub(super) fn is_expiring(key: &[u8]) -> bool {
    key.get(STATE_PREFIX_BYTES - 8..STATE_PREFIX_BYTES) == Some(&EXPIRING_RECORDS.0.to_be_bytes())
}

#[cfg(test)]
#[path = "key_layout_tests.rs"]
mod tests;
