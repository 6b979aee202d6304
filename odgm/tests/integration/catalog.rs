//! Deployments and grids, also after restarts.

use std::sync::Arc;

use crate::common::{
    DeployOne as _, class, commit, committed, fields, open, operation, revision, tag, write,
};
use oprc_odgm::{Change, Commit, FieldRange, NewRevision, Odgm, Partition};
use oprc_types::catalog::{ClassSettings, OwnGrid};
use oprc_types::error::Code;
use oprc_types::id::ClassId;
use oprc_types::wire::{AuditRecord, AuditedOperation, Initiator, ReadAuditLog, Tag};

fn with_grid(name: &str, partitions: u32, replicas: u32) -> NewRevision {
    let own_grid = Some(OwnGrid {
        partitions,
        replicas,
    });
    NewRevision {
        settings: ClassSettings {
            own_grid,
            ..ClassSettings::default()
        },
        ..revision(name, "one")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deployments_are_visible_at_once_and_after_a_restart() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let catalog = odgm.catalog();
    let first = catalog
        .deploy(revision("A", "one"), &operation())
        .await
        .unwrap();
    assert_eq!(catalog.view().class("A"), Some(&first.class));
    assert_eq!(catalog.view().revision, first.revision);
    assert!(
        catalog
            .deploy(revision("A", "one"), &operation())
            .await
            .unwrap()
            .unchanged
    );
    let second = catalog
        .deploy(revision("A", "two"), &operation())
        .await
        .unwrap();
    assert_eq!((second.class.version, second.unchanged), (2, false));
    let removed = catalog.remove(&class("A"), &operation()).await.unwrap();
    assert!(removed > second.revision && catalog.view().class("A").is_none());
    assert_eq!(
        catalog.versions(&class("A")).unwrap_err().kind(),
        Code::NotFound
    );
    assert_eq!(
        catalog
            .remove(&class("A"), &operation())
            .await
            .unwrap_err()
            .kind(),
        Code::NotFound
    );
    odgm.shutdown().await;
    drop(odgm);

    let odgm = open(temp.path()).await;
    let catalog = odgm.catalog();
    assert_eq!(catalog.view().revision, removed);
    let third = catalog
        .deploy(revision("A", "two"), &operation())
        .await
        .unwrap();
    assert_eq!((third.class.id, third.class.version), (first.class.id, 3));
    let versions = catalog.versions(&class("A")).unwrap();
    assert_eq!(versions[2].digest, third.class.digest);
    assert!(versions[2].grid.is_empty() && versions[2].methods.is_empty());
    assert_eq!(
        versions
            .iter()
            .map(|version| version.version)
            .collect::<Vec<_>>(),
        [1, 2, 3]
    );
    odgm.shutdown().await;
}

async fn own_partition(odgm: &Odgm, name: &str) -> Arc<Partition> {
    let partition = odgm.catalog().view().grid(name).unwrap().partitions[0].id;
    let mut leads = odgm.leadership();
    leads
        .wait_for(|leads| leads.iter().any(|lead| lead.partition == partition))
        .await
        .unwrap();
    odgm.partition(partition).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn own_grid_starts_with_the_class_and_stops_with_its_purge() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let rejected = odgm
        .catalog()
        .deploy(with_grid("A", 2, 2), &operation())
        .await
        .unwrap_err();
    assert_eq!(rejected.kind(), Code::Invalid);
    assert!(rejected.to_string().contains("1 host"), "{rejected}");
    odgm.catalog()
        .deploy(with_grid("A", 2, 1), &operation())
        .await
        .unwrap();
    let partition = own_partition(&odgm, "A").await;
    committed(
        &partition,
        commit(
            &partition,
            "a",
            Tag::default(),
            Change::Merge,
            vec![write("x", Some("1"))],
        ),
    )
    .await;
    let partition_id = partition.id();
    drop(partition);
    odgm.shutdown().await;
    drop(odgm);

    let odgm = open(temp.path()).await;
    assert_eq!(odgm.partitions().len(), 18);
    assert_eq!(
        fields(&odgm.partition(partition_id).unwrap().reader(), "a").len(),
        1
    );
    odgm.catalog()
        .purge(&class("A"), false, None, &operation())
        .await
        .unwrap();
    let mut leads = odgm.leadership();
    leads
        .wait_for(|leads| leads.iter().all(|lead| lead.partition != partition_id))
        .await
        .unwrap();
    assert!(odgm.partition(partition_id).is_none());
    odgm.shutdown().await;
    drop(odgm);

    let odgm = open(temp.path()).await;
    assert_eq!(odgm.partitions().len(), 16);
    odgm.shutdown().await;
}

/// Number of fields that are still on the disk, read with the object's old head.
fn stored_fields(partition: &Partition, class: ClassId, head: &oprc_odgm::Head) -> usize {
    let range = FieldRange::first(10, 1000);
    partition
        .reader()
        .fields(class, &crate::common::id("a"), head, range)
        .unwrap()
        .0
        .len()
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_remain_after_a_removal_and_are_deleted_by_a_purge() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let deployed = odgm
        .catalog()
        .deploy(revision("A", "one"), &operation())
        .await
        .unwrap()
        .class;
    let partition = odgm.partitions()[0].clone();
    let write = commit(
        &partition,
        "a",
        Tag::default(),
        Change::Merge,
        vec![write("x", Some("1"))],
    );
    let base = committed(
        &partition,
        Commit {
            class: deployed.id,
            ..write
        },
    )
    .await;
    odgm.catalog()
        .remove(&class("A"), &operation())
        .await
        .unwrap();
    let redeployed = odgm
        .catalog()
        .deploy(revision("A", "two"), &operation())
        .await
        .unwrap()
        .class;
    assert_eq!((redeployed.id, deployed.id), (ClassId(1), ClassId(1)));
    assert_eq!(
        (
            tag(&partition.reader(), "a"),
            fields(&partition.reader(), "a").len()
        ),
        (base, 1)
    );

    let head = partition
        .reader()
        .head(ClassId(1), &crate::common::id("a"))
        .unwrap()
        .unwrap();
    odgm.catalog()
        .purge(&class("A"), false, None, &operation())
        .await
        .unwrap();
    let new = odgm
        .catalog()
        .deploy(revision("A", "two"), &operation())
        .await
        .unwrap()
        .class;
    assert_eq!(new.id, ClassId(2));
    assert_eq!(
        partition
            .reader()
            .head(new.id, &crate::common::id("a"))
            .unwrap(),
        None
    );
    while stored_fields(&partition, ClassId(1), &head) > 0 {
        tokio::task::yield_now().await;
    }
    assert_eq!(
        partition
            .reader()
            .head(ClassId(1), &crate::common::id("a"))
            .unwrap(),
        None
    );
    odgm.shutdown().await;
}

/// The whole audit log of a cluster with one host.
async fn audit_log(odgm: &Odgm) -> Vec<AuditRecord> {
    let all = ReadAuditLog {
        limit: 100,
        ..ReadAuditLog::default()
    };
    odgm.catalog().read_audit_log(&all).await.unwrap().items
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_recorded_once_and_remain_after_a_restart() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let catalog = odgm.catalog();
    let named = |name: &str| AuditedOperation {
        name: name.into(),
        ..operation()
    };
    let deployed = catalog
        .deploy(revision("A", "one"), &named("deploy"))
        .await
        .unwrap()
        .class;
    assert!(
        catalog
            .deploy(revision("A", "one"), &named("repeated"))
            .await
            .unwrap()
            .unchanged
    );
    assert!(
        catalog
            .remove(&class("B"), &named("rejected"))
            .await
            .is_err()
    );
    catalog.record_operation(&named("verify")).await.unwrap();
    catalog
        .purge(&class("A"), false, None, &named("purge"))
        .await
        .unwrap();
    let records = audit_log(&odgm).await;
    let recorded: Vec<_> = records
        .iter()
        .map(|record| (record.number, record.operation.name.as_str()))
        .collect();
    assert_eq!(recorded, [(1, "deploy"), (2, "verify"), (3, "purge")]);
    assert_eq!(
        (records[0].version, &records[0].digest),
        (1, &deployed.digest)
    );
    assert_eq!((records[2].version, records[2].digest.len()), (0, 0));
    assert!(records[0].at_ms > 0 && records.is_sorted_by_key(|record| record.at_ms));
    odgm.shutdown().await;
    drop(odgm);

    let odgm = open(temp.path()).await;
    odgm.catalog()
        .record_operation(&named("next"))
        .await
        .unwrap();
    let after = audit_log(&odgm).await;
    assert_eq!(after[..3], records);
    assert_eq!((after.len(), after[3].number), (4, 4));
    odgm.shutdown().await;
}

/// Adds records of this size to the audit log.
async fn record_operations(odgm: &Odgm, caller: &str, count: usize, bytes: usize) {
    let initiator = Initiator {
        caller: caller.into(),
        ..Initiator::default()
    };
    let operation = AuditedOperation {
        initiator,
        details: "x".repeat(bytes),
        ..operation()
    };
    for _ in 0..count {
        odgm.catalog().record_operation(&operation).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_keeps_its_size_limit_after_a_restart() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    record_operations(&odgm, "key:ops", 1, 0).await;
    record_operations(&odgm, "key:ci", 32, 1 << 20).await;
    odgm.shutdown().await;
    drop(odgm);

    let odgm = open(temp.path()).await;
    record_operations(&odgm, "key:ci", 3, 1 << 20).await;
    let mut numbers = Vec::new();
    let mut read = ReadAuditLog {
        limit: 100,
        ..ReadAuditLog::default()
    };
    loop {
        let page = odgm.catalog().read_audit_log(&read).await.unwrap();
        numbers.extend(page.items.iter().map(|record| record.number));
        if !page.more {
            break;
        }
        read.after = page.position;
    }
    assert_eq!(numbers, (6..=36).collect::<Vec<_>>());
    odgm.shutdown().await;
}
