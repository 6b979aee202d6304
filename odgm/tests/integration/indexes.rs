//! An index is built for the objects that exist, and agrees with them after changes and restarts.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::common::hosts::TIMEOUT;
use crate::common::{DeployOne as _, commit, committed, open, operation, revision, tag, write};
use futures::future::join_all;
use oprc_odgm::{Change, Commit, NewRevision, ObjectWrite, Partition};
use oprc_types::catalog::{Class, ClassSettings, Index};
use oprc_types::id::ClassId;
use oprc_types::wire::{Consistency, QueryObjects, Tag};
use tokio::time::{sleep, timeout};

/// More than one entry adds to an index.
const OBJECTS: usize = 300;

fn index() -> Index {
    Index {
        name: "by-size".into(),
        fields: vec!["-size".into()],
        ..Index::default()
    }
}

/// Sets the size of an object; deletes the object if there is none.
async fn set(partition: &Partition, class: &Class, object: String, size: Option<usize>) {
    let base = tag(&partition.reader(), &object);
    let writes = size.map(|size| write("size", Some(&size.to_string())));
    let change = if size.is_some() {
        Change::Merge
    } else {
        Change::Delete
    };
    let commit = commit(
        partition,
        &object,
        base,
        change,
        writes.into_iter().collect(),
    );
    committed(
        partition,
        Commit {
            class: class.id,
            revision: class.revision,
            ..commit
        },
    )
    .await;
}

/// The objects by the index. Waits until it is built.
async fn by_size(partition: &Partition, class: &Class) -> Vec<String> {
    let query = QueryObjects {
        index: index(),
        ..QueryObjects::default()
    };
    let built = async {
        loop {
            if let Some(found) = partition
                .query_reader(class.id, &[], Consistency::Stale)
                .query(&query, 2 * OBJECTS)
                .await
                .unwrap()
            {
                return (found.items, found.more);
            }
            sleep(Duration::from_millis(5)).await;
        }
    };
    let (items, more) = timeout(TIMEOUT, built).await.unwrap();
    assert!(!more);
    items.into_iter().map(|item| item.object.id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn index_is_built_and_follows_its_objects() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let class = odgm
        .catalog()
        .deploy(revision("A", "one"), &operation())
        .await
        .unwrap()
        .class;
    assert_eq!(class.id, ClassId(1), "the helpers read class 1");
    let partition = odgm.partitions().swap_remove(0);
    let id = |size: usize| format!("o{size:03}");
    join_all((0..OBJECTS).map(|size| set(&partition, &class, id(size), Some(size)))).await;

    let settings = ClassSettings {
        indexes: vec![index()],
        ..ClassSettings::default()
    };
    let indexed = NewRevision {
        settings,
        ..revision("A", "one")
    };
    let class = odgm
        .catalog()
        .deploy(indexed, &operation())
        .await
        .unwrap()
        .class;
    // While the index is being built, or before or after that.
    set(&partition, &class, id(7), Some(OBJECTS)).await;
    set(&partition, &class, id(8), None).await;
    let mut expected: Vec<String> = (0..OBJECTS)
        .rev()
        .filter(|size| ![7, 8].contains(size))
        .map(id)
        .collect();
    expected.insert(0, id(7));
    assert_eq!(by_size(&partition, &class).await, expected);
    let partition_id = partition.id();
    drop(partition);
    odgm.shutdown().await;
    drop(odgm);

    let odgm = open(temp.path()).await;
    let partition = odgm.partition(partition_id).unwrap();
    set(&partition, &class, id(9), None).await;
    expected.retain(|object| *object != id(9));
    assert_eq!(by_size(&partition, &class).await, expected);
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_commits_to_large_indexed_documents_do_not_share_an_entry() {
    let temp = tempfile::tempdir().unwrap();
    let odgm = open(temp.path()).await;
    let member = |n: usize| Index {
        name: format!("i{n}"),
        fields: vec![format!("d#/a{n}")],
        ..Index::default()
    };
    let settings = ClassSettings {
        indexes: (0..15).map(member).chain([index()]).collect(),
        ..ClassSettings::default()
    };
    let indexed = NewRevision {
        settings,
        ..revision("A", "one")
    };
    let class = odgm
        .catalog()
        .deploy(indexed, &operation())
        .await
        .unwrap()
        .class;
    let partition = odgm.partitions().swap_remove(0);
    by_size(&partition, &class).await;
    let change = |object: &str, base, change, writes| Commit {
        class: class.id,
        revision: class.revision,
        ..commit(&partition, object, base, change, writes)
    };
    let objects = ["a", "b", "c", "d"];
    let document = "x".repeat(60_000);
    for object in objects {
        let writes = vec![write("d", Some(&document))];
        committed(
            &partition,
            change(object, Tag::default(), Change::Merge, writes),
        )
        .await;
    }
    let base = |object: &str| tag(&partition.reader(), object);
    let delete = ObjectWrite {
        class: class.id,
        object: "a",
        base: base("a"),
        change: Change::Delete,
        writes: &[],
        cleared: &[],
    };
    assert!(partition.index_bytes(delete).unwrap() > 15 * document.len());

    let recreate = |object| {
        committed(
            &partition,
            change(object, base(object), Change::Recreate, Vec::new()),
        )
    };
    join_all(objects.map(recreate)).await;
    // An incarnation begins with the position of its entry in the log.
    let entries: BTreeSet<u64> = objects.map(|object| base(object).incarnation >> 12).into();
    assert_eq!(entries.len(), objects.len());
    odgm.shutdown().await;
}
