//! Encoded entries decode to the same values. Unknown formats, kinds and commands are errors, and
//! are never skipped.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::EntryPayload;
use oprc_types::catalog::{ConfigEntry, ConfigValue, EncryptedSecret, Node};
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{ReplicaChecksum, Tag, Verification};

use super::log_codec::{decode_entry, encode_entry, entry_log_id, log_id, vote, vote_record};
use crate::catalog::records::{
    CatalogEntry, CatalogItem, CatalogRecord, ClassRecord, RecordChange, RecordWrite,
    StoredAuditRecord,
};
use crate::raft::types::{Command, Membership, RaftEntry};
use crate::records::{
    BuildIndex, Change, CommitBatch, CommitPart, CrossPartitionCommit, IndexChange, IndexOperation,
    LogIdRecord, PartitionCommits, PartitionIndexes, SharedCommits, SharedOperation, SplitGroup,
    VerifyReplicas, VoteRecord,
};
use crate::testing::{commit, commits_to};

fn cross_partition_commit() -> Command {
    let commits = |partition| PartitionCommits {
        partition: PartitionId(partition),
        batch: CommitBatch {
            commits: vec![commit("a", Tag::default(), Change::Merge, &[])],
            now_ms: 7,
            expiry_lag_ms: 0,
        },
        commands: Vec::new(),
    };
    let parts = [1, 0]
        .map(|batch| CommitPart {
            batch,
            first: 0,
            count: 1,
        })
        .into();
    let commits = SharedCommits {
        partitions: [4, 6].map(commits).into(),
        cross_partition: vec![CrossPartitionCommit { parts }],
        has_direct_messages: false,
    };
    Command::from(SharedOperation::Commits(commits))
}

fn put(item: CatalogItem) -> Command {
    let record = Box::new(CatalogRecord { item: Some(item) });
    Command::Catalog(Arc::new(CatalogEntry {
        writes: vec![RecordWrite {
            change: Some(RecordChange::Put(record)),
        }],
        ..CatalogEntry::default()
    }))
}

/// One entry of each kind that this build writes.
pub(crate) fn entries() -> Vec<RaftEntry> {
    let voters = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4])];
    let commits = vec![commit(
        "a",
        Tag {
            incarnation: 5,
            version: 6,
        },
        Change::Replace,
        &[("x", Some("1")), ("y", None)],
    )];
    let node = CatalogItem::Node(Node {
        id: 9,
        zone: "north".into(),
        ..Node::default()
    });
    let replicas = vec![ReplicaChecksum {
        node: 1,
        checksum: Some(u64::MAX),
        is_independent: true,
    }];
    let result = Some(Verification {
        group: GroupId(5),
        index: 6,
        at_ms: 7,
        replicas,
        trusted: Some(1),
    });
    let audited = CatalogEntry {
        position: 9,
        writes: vec![RecordWrite {
            change: Some(RecordChange::DeleteGrid("spare".into())),
        }],
        audit_records: vec![StoredAuditRecord::default()],
    };
    let split = SharedOperation::Split(SplitGroup {
        new_group: GroupId(8),
        partitions: vec![PartitionId(4), PartitionId(6)],
    });
    let build = BuildIndex {
        index: 8,
        objects: vec!["a".into()],
        is_last: true,
    };
    let indexes = IndexChange {
        class: ClassId(7),
        operation: Some(IndexOperation::Build(build)),
    };
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Membership(Membership::new_with_defaults(voters, [5])),
        EntryPayload::Normal(
            commits_to(
                PartitionId(4),
                CommitBatch {
                    commits,
                    now_ms: 7,
                    expiry_lag_ms: 0,
                },
            )
            .into(),
        ),
        EntryPayload::Normal(put(node)),
        EntryPayload::Normal(Command::Noop),
        EntryPayload::Normal(Command::Verify(Arc::new(VerifyReplicas {
            result,
            trusted: None,
        }))),
        EntryPayload::Normal(Command::Verify(Arc::new(VerifyReplicas {
            result: None,
            trusted: Some(1),
        }))),
        EntryPayload::Normal(Command::Catalog(Arc::new(audited))),
        EntryPayload::Normal(Command::from(split)),
        EntryPayload::Normal(
            SharedOperation::Indexes(PartitionIndexes {
                partition: PartitionId(4),
                change: indexes,
            })
            .into(),
        ),
        EntryPayload::Normal(cross_partition_commit()),
    ];
    let at = |index| log_id(LogIdRecord { term: 7, index });
    (3..)
        .zip(payloads)
        .map(|(index, payload)| RaftEntry {
            log_id: at(index),
            payload,
        })
        .collect()
}

#[test]
fn entries_round_trip() {
    for entry in entries() {
        let stored = encode_entry(&entry);
        assert_eq!(entry_log_id(&stored).unwrap(), entry.log_id);
        assert_eq!(decode_entry(stored.index, &stored.bytes).unwrap(), entry);
    }
}

#[test]
fn votes_round_trip() {
    let record = VoteRecord {
        term: 4,
        node: 9,
        committed: true,
    };
    assert_eq!(vote_record(&vote(record)), record);
}

#[test]
fn other_version_unknown_kind_and_damage_are_rejected() {
    for entry in entries() {
        let bytes = encode_entry(&entry).bytes;
        let with = |at: usize, byte: u8| {
            let mut changed = bytes.to_vec();
            changed[at] = byte;
            decode_entry(3, &changed.into()).unwrap_err().to_string()
        };
        for version in [1, ClusterVersion::NEWEST.0 as u8 + 1] {
            let error = with(0, version);
            assert!(
                error.contains(&format!("has cluster version {version}")),
                "{error}"
            );
        }
        assert!(with(1, 200).contains("kind 200"), "{}", with(1, 200));
        assert!(decode_entry(3, &bytes[..9].to_vec().into()).is_err());
    }
}

#[test]
fn entry_keeps_the_version_with_which_it_was_first_stored() {
    let entry = &entries()[2];
    let EntryPayload::Normal(Command::Shared(shared)) = &entry.payload else {
        panic!("{entry:?}");
    };
    for active in [40, 41] {
        shared.stamp(ClusterVersion(active));
        assert_eq!(encode_entry(entry).bytes[0], 40);
    }
}

#[test]
fn commits_are_encoded_once_and_decoded_only_on_demand() {
    let proposed = &entries()[2];
    let stored = encode_entry(proposed).bytes;
    let received = decode_entry(5, &stored).unwrap();
    for entry in [&proposed.clone(), &received] {
        assert_eq!(encode_entry(entry).bytes.as_ptr(), stored.as_ptr());
    }
    // without an operation, and truncated
    for end in [10, stored.len() - 1] {
        let damaged = decode_entry(5, &stored.slice(..end)).unwrap();
        let EntryPayload::Normal(Command::Shared(shared)) = damaged.payload else {
            panic!("{damaged:?}");
        };
        assert!(shared.decoded().is_err());
    }
}

#[test]
fn unknown_catalog_record_is_rejected() {
    let mut bytes = encode_entry(&entries()[3]).bytes.to_vec();
    // a write with an empty message in field 1000, which has a tag of two bytes
    bytes.truncate(10);
    bytes.extend([0x12, 3, 0xC2, 0x3E, 0]);
    assert!(
        decode_entry(3, &bytes.into())
            .unwrap_err()
            .to_string()
            .contains("unknown")
    );
}

#[test]
fn decoded_secret_does_not_keep_the_buffer_of_its_entry() {
    let secret = EncryptedSecret {
        key_id: 1,
        data: vec![7; 32].into(),
    };
    let class = ClassRecord {
        config: vec![ConfigEntry {
            value: Some(ConfigValue::Secret(secret)),
            ..ConfigEntry::default()
        }],
        ..ClassRecord::default()
    };
    let mut entry = entries().remove(0);
    entry.payload = EntryPayload::Normal(put(CatalogItem::Class(class)));
    let buffer = encode_entry(&entry).bytes;
    let _decoded = decode_entry(1, &buffer).unwrap();
    assert!(buffer.is_unique());
}
