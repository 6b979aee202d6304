//! Shared parts of the integration tests: commits, reads, and hosts in one process.

pub(crate) mod hosts;
pub(crate) mod messages;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::{
    Catalog, Change, Commit, CommitReply, FieldRange, NewRevision, Odgm, OdgmConfig, Partition,
    Reader, Rejection,
};
use oprc_types::catalog::ClassSettings;
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, ClassName, Digest, ObjectId};
use oprc_types::wire::{AuditedOperation, Deployed, FieldWrite, Tag};

pub(crate) async fn open(dir: &Path) -> Arc<Odgm> {
    Odgm::open(OdgmConfig::new(dir)).await.unwrap()
}

pub(crate) fn class(name: &str) -> ClassName {
    ClassName::parse(name).unwrap()
}

pub(crate) fn id(text: &str) -> ObjectId {
    ObjectId::parse(text).unwrap()
}

pub(crate) fn revision(name: &str, component: &str) -> NewRevision {
    NewRevision {
        class: class(name),
        digest: Digest::of(component.as_bytes()),
        settings: ClassSettings::default(),
        methods: Vec::new(),
        generic: true,
        serves_http: false,
        doc: String::new(),
        state: None,
        force: false,
        accepted: Vec::new(),
        lose_state: Vec::new(),
        canary: None,
        start: None,
    }
}

/// Deploys a single class, one millisecond after the Unix epoch.
pub(crate) trait DeployOne {
    async fn deploy(
        &self,
        revision: NewRevision,
        operation: &AuditedOperation,
    ) -> Result<Deployed, Problem>;
}

impl DeployOne for Catalog {
    async fn deploy(
        &self,
        revision: NewRevision,
        operation: &AuditedOperation,
    ) -> Result<Deployed, Problem> {
        let operations = [AuditedOperation {
            class: revision.class.to_string(),
            ..operation.clone()
        }];
        let deployed = self.change_classes(vec![revision.into()], 1, &operations);
        Ok(deployed.await?.remove(0))
    }
}

/// The description of an operation for the audit log.
pub(crate) fn operation() -> AuditedOperation {
    AuditedOperation {
        name: "test".into(),
        ..AuditedOperation::default()
    }
}

/// A field to set, or to delete.
pub(crate) fn write(key: &str, value: Option<&str>) -> FieldWrite {
    FieldWrite {
        key: key.to_owned(),
        value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
    }
}

/// A commit to class 1 in the current term.
pub(crate) fn commit(
    partition: &Partition,
    object: &str,
    base: Tag,
    change: Change,
    writes: Vec<FieldWrite>,
) -> Commit {
    Commit {
        term: partition.leader_term().unwrap(),
        class: ClassId(1),
        revision: 1,
        object: object.into(),
        base,
        change: change as i32,
        writes,
        invocation: "test".into(),
        ..Commit::default()
    }
}

/// Sends a commit, which must be accepted. Returns the object's new version; `(0, 0)` if it does
/// not exist.
pub(crate) async fn committed(partition: &Partition, commit: Commit) -> Tag {
    match partition.commit(commit).await.unwrap() {
        CommitReply::Committed(tag) => tag.unwrap_or_default(),
        other => panic!("{other:?}"),
    }
}

/// The version of an object of class 1; `(0, 0)` if it does not exist.
pub(crate) fn tag(reader: &Reader, object: &str) -> Tag {
    reader
        .head(ClassId(1), &id(object))
        .unwrap()
        .map(|head| head.tag)
        .unwrap_or_default()
}

/// All fields of an object of class 1 as text; empty if it does not exist.
pub(crate) fn fields(reader: &Reader, object: &str) -> Vec<(String, String)> {
    let Some(head) = reader.head(ClassId(1), &id(object)).unwrap() else {
        return Vec::new();
    };
    let (fields, more) = reader
        .fields(
            ClassId(1),
            &id(object),
            &head,
            FieldRange::first(1000, 1 << 20),
        )
        .unwrap();
    assert!(!more);
    fields
        .into_iter()
        .map(|field| (field.key, String::from_utf8(field.value.to_vec()).unwrap()))
        .collect()
}

/// Increments the field `value` of an object of class 1. Retries if another commit came first.
pub(crate) async fn increment(partition: &Partition, object: &str) -> Tag {
    loop {
        let reader = partition.snapshot();
        let base = tag(&reader, object);
        let value = fields(&reader, object)
            .first()
            .map_or(0, |(_, value)| value.parse::<u64>().unwrap());
        drop(reader);
        let writes = vec![write("value", Some(&(value + 1).to_string()))];
        let reply = partition
            .commit(commit(partition, object, base, Change::Merge, writes))
            .await;
        match reply.unwrap() {
            CommitReply::Committed(Some(tag)) => return tag,
            CommitReply::Rejected(Rejection::Base { .. }) => {}
            other => panic!("{other:?}"),
        }
    }
}

/// Copies a directory. No file in it may change meanwhile.
pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}
