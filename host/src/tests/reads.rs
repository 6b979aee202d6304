//! Read-only methods, reads of objects, and their consistency.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, Digest, FieldKey, NodeId, ObjectId, PartitionId};
use oprc_types::wire::{
    Consistency, FieldWrite, Invoke, Invoked, Leadership, PayloadForm, Precondition, QueryObjects,
    WriteMode, WriteObject,
};
use tokio::time::Instant;

use super::test_host::{TestHost, deploy, soon};
use crate::requests::invoke::invoke;
use crate::requests::query_objects::query_objects;
use crate::requests::read_object::{ReadOptions, object_snapshot};
use crate::requests::write_object::write_object;

/// A read's version and staleness.
type ReadVersion = (u64, Option<u64>);

impl TestHost {
    async fn call(&self, method: &str, consistency: Consistency) -> Result<Invoked, Problem> {
        let call = Invoke {
            class: "C".into(),
            object: Some("o".into()),
            method: method.into(),
            form: PayloadForm::Json as i32,
            consistency: consistency as i32,
            revision: self.revision,
            ..Invoke::default()
        };
        invoke(&self.turns, call, soon()).await
    }

    /// Sets a field. Returns whether this created the object.
    async fn write(&self, precondition: Precondition) -> Result<bool, Problem> {
        let field = FieldWrite {
            key: "k".into(),
            value: Some(Bytes::from_static(b"v")),
        };
        let write = WriteObject {
            class: "C".into(),
            object: "o".into(),
            precondition: Some(precondition),
            mode: WriteMode::Merge as i32,
            fields: vec![field],
            revision: self.revision,
            ..WriteObject::default()
        };
        write_object(&self.turns, write, soon())
            .await
            .map(|written| written.created)
    }

    fn options(&self, consistency: Consistency) -> ReadOptions {
        ReadOptions {
            consistency,
            revision: self.revision,
            class_id: ClassId::NONE,
            deadline: soon(),
        }
    }

    async fn version(&self, options: ReadOptions) -> Result<ReadVersion, Problem> {
        let snapshot = object_snapshot(&self.turns, "C", "o", options).await?;
        Ok((snapshot.head.tag.version, snapshot.stale_ms))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_read_only_methods_may_be_stale() {
    let host = TestHost::new().await;
    for (method, consistency, stale_ms) in [
        ("value", Consistency::Lease, None),
        ("value", Consistency::Linearizable, None),
        ("value", Consistency::Stale, Some(0)),
        ("other", Consistency::Lease, None),
        ("other", Consistency::Linearizable, None),
    ] {
        let invoked = host.call(method, consistency).await.unwrap();
        assert_eq!(
            (invoked.payload.as_deref(), invoked.version),
            (Some(&b"42"[..]), Some(0))
        );
        assert_eq!(invoked.stale_ms, stale_ms, "{method} {consistency:?}");
    }
    let rejected = host.call("other", Consistency::Stale).await.unwrap_err();
    assert_eq!(
        (rejected.kind(), rejected.execution()),
        (Code::Invalid, Execution::NotRun)
    );
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_sees_the_last_write_and_a_failed_precondition_the_object() {
    let host = TestHost::new().await;
    assert_eq!(
        host.version(host.options(Consistency::Lease))
            .await
            .unwrap_err()
            .kind(),
        Code::NotFound
    );
    let absent = Precondition {
        absent: true,
        ..Precondition::default()
    };
    assert!(host.write(absent.clone()).await.unwrap());
    assert_eq!(
        host.write(absent).await.unwrap_err().kind(),
        Code::VersionMismatch
    );
    assert!(!host.write(Precondition::default()).await.unwrap());
    for (consistency, stale_ms) in [
        (Consistency::Lease, None),
        (Consistency::Linearizable, None),
        (Consistency::Stale, Some(0)),
    ] {
        assert_eq!(
            host.version(host.options(consistency)).await.unwrap(),
            (2, stale_ms),
            "{consistency:?}"
        );
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_catches_up_with_its_callers_revision_or_fails() {
    let host = TestHost::new().await;
    let options = |revision, ms| ReadOptions {
        revision,
        deadline: Instant::now() + Duration::from_millis(ms),
        ..host.options(Consistency::Lease)
    };
    let behind = host
        .version(options(host.revision + 1, 50))
        .await
        .unwrap_err();
    assert_eq!(
        (behind.kind(), behind.execution()),
        (Code::StaleClass, Execution::NotRun)
    );
    // the deployment that the caller knows of arrives while the read waits
    let (waiting, deployed) = tokio::join!(
        host.version(options(host.revision + 1, 30_000)),
        deploy(&host.odgm, Digest::of(b"newer"))
    );
    assert!(deployed > host.revision);
    assert_eq!(
        waiting.unwrap_err().kind(),
        Code::NotFound,
        "there is no object yet"
    );
    host.odgm.shutdown().await;
}

/// A stale query for one object of these partitions.
fn query(partitions: &[PartitionId]) -> QueryObjects {
    QueryObjects {
        class: "C".into(),
        partitions: partitions.to_vec(),
        limit: 1,
        consistency: Consistency::Stale as i32,
        ..QueryObjects::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn query_names_the_partitions_that_the_host_has_not_read() {
    let host = TestHost::new().await;
    let catalog = host.odgm.catalog().view();
    let local = catalog.partitions().next().unwrap().id;
    let served = async {
        loop {
            // it fails while the replica is starting
            if let Ok(page) =
                query_objects(&host.turns, query(&[local, PartitionId(9_999)]), soon()).await
            {
                return page;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let page = tokio::time::timeout(Duration::from_mins(1), served).await;
    assert_eq!(page.unwrap().skipped, [PartitionId(9_999)]);
    let none = query_objects(&host.turns, query(&[]), soon()).await;
    assert_eq!(none.unwrap_err().kind(), Code::Invalid);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_without_a_replica_names_the_partitions_leader() {
    let host = TestHost::new().await;
    let read = async || {
        query_objects(&host.turns, query(&[PartitionId(9_999)]), soon())
            .await
            .unwrap_err()
    };
    let unknown = read().await;
    assert_eq!(
        (unknown.kind(), unknown.execution(), unknown.leader),
        (Code::NotLeader, Execution::NotRun, 0)
    );
    host.mesh.directory().update_leader(Leadership {
        partition: PartitionId(9_999),
        term: 1,
        node: 7,
    });
    assert_eq!(read().await.leader, NodeId(7).0);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_objects_are_read_from_their_leader() {
    let host = TestHost::new().await;
    host.write(Precondition::default()).await.unwrap();
    let client = &host.turns.guests.objects;
    let class = ClassName::parse("C").unwrap();
    let key = FieldKey::parse("k").unwrap();
    let read = async |id: &str| {
        client
            .read_field(&class, &ObjectId::parse(id).unwrap(), &key, None, soon())
            .await
            .map(|field| field.map(|field| field.value))
    };
    assert_eq!(read("o").await.unwrap().as_deref(), Some(&b"v"[..]));
    assert_eq!(read("absent").await.unwrap(), None);
    let range = oprc_wasm::PageRange {
        prefix: String::new(),
        after: String::new(),
        limit: 10,
    };
    let unknown = ClassName::parse("Unknown").unwrap();
    assert_eq!(
        client
            .list_objects(&unknown, &range, None, soon())
            .await
            .unwrap_err()
            .kind(),
        Code::NotFound
    );
    host.odgm.shutdown().await;
}
