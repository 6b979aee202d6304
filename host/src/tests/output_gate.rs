//! Turns of one object that begin before earlier commits of it are durable.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _};
use oprc_odgm::{Change, Commit, CommitReply, FieldRange, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::wire::{FieldWrite, Precondition, Tag, WriteMode, WriteObject, Written};

use super::test_host::{TestHost, soon};
use crate::commit::proposal::empty_commit;
use crate::mailbox::QueuedCall;
use crate::requests::write_object::write_object;

const WRITES: usize = 400;

impl TestHost {
    fn request(&self, mode: WriteMode, key: &str) -> WriteObject {
        let field = |key: &str| FieldWrite {
            key: key.into(),
            value: Some(Bytes::from_static(b"v")),
        };
        WriteObject {
            class: "C".into(),
            object: "o".into(),
            mode: mode as i32,
            fields: if mode == WriteMode::Delete {
                Vec::new()
            } else {
                vec![field(key)]
            },
            revision: self.revision,
            ..WriteObject::default()
        }
    }

    async fn put(&self, mode: WriteMode, key: &str) -> Result<Written, Problem> {
        write_object(&self.turns, self.request(mode, key), soon()).await
    }

    async fn keyed(&self, key: &str, field: &str) -> Result<Written, Problem> {
        let write = WriteObject {
            invocation: key.into(),
            keyed: true,
            ..self.request(WriteMode::Merge, field)
        };
        write_object(&self.turns, write, soon()).await
    }

    fn location(&self) -> (ClassId, std::sync::Arc<Partition>) {
        let view = self.odgm.catalog().view();
        let class = view.class("C").unwrap();
        let object = ObjectId::parse("o").unwrap();
        let partition = view
            .locate(class, &ClassName::parse("C").unwrap(), &object)
            .unwrap()
            .id;
        (class.id, self.odgm.partition(partition).unwrap())
    }

    fn tag(&self) -> Tag {
        let (class, partition) = self.location();
        partition
            .reader()
            .head(class, &ObjectId::parse("o").unwrap())
            .unwrap()
            .unwrap()
            .tag
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn turns_of_one_object_share_log_entries_in_order() {
    let host = TestHost::new().await;
    host.put(WriteMode::Merge, "first").await.unwrap();
    let before = host.odgm.log_stats();
    let keys: Vec<String> = (0..WRITES).map(|n| format!("k{n}")).collect();
    let written = join_all(keys.iter().map(|key| host.put(WriteMode::Merge, key))).await;
    // polled in this order, they entered the mailbox in this order
    let versions: Vec<u64> = written
        .into_iter()
        .map(|written| written.unwrap().tag.unwrap().version)
        .collect();
    assert_eq!(versions, (2..2 + WRITES as u64).collect::<Vec<_>>());
    let after = host.odgm.log_stats();
    let entries = (after.entries - before.entries) as usize;
    // How many turns share an entry depends on the speed of the disk.
    assert!(entries < WRITES, "{WRITES} turns took {entries} entries");
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn turn_builds_on_commits_in_flight_and_its_reply_waits_for_them() {
    let host = TestHost::new().await;
    host.put(WriteMode::Merge, "there").await.unwrap();
    let gone = async {
        let request = WriteObject {
            fields: vec![FieldWrite {
                key: "new".into(),
                value: None,
            }],
            ..host.request(WriteMode::DeleteField, "")
        };
        write_object(&host.turns, request, soon()).await
    };
    let precondition = |version| {
        Some(Precondition {
            tags: vec![Tag {
                version,
                ..host.tag()
            }],
            ..Precondition::default()
        })
    };
    let at = |version, key| {
        let request = WriteObject {
            precondition: precondition(version),
            ..host.request(WriteMode::Merge, key)
        };
        write_object(&host.turns, request, soon())
    };
    // each begins before the one before it is durable, and builds on it
    let (set, gone, matched, missed) = tokio::join!(
        host.put(WriteMode::Merge, "new"),
        gone,
        at(3, "x"),
        at(3, "y")
    );
    assert_eq!(set.unwrap().tag.unwrap().version, 2);
    assert_eq!(gone.unwrap().tag.unwrap().version, 3);
    assert_eq!(matched.unwrap().tag.unwrap().version, 4);
    let missed = missed.unwrap_err();
    assert_eq!(missed.kind(), Code::VersionMismatch);
    // its answer is of a committed state
    assert!(missed.detail.ends_with("its version is 4"), "{missed}");
    assert_eq!(host.tag().version, 4);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn turn_waits_for_the_replacement_of_its_object() {
    let host = TestHost::new().await;
    for round in 0..20 {
        let (a, b, gone, recreated, next, replaced, last) = tokio::join!(
            host.put(WriteMode::Merge, "a"),
            host.put(WriteMode::Merge, "b"),
            host.put(WriteMode::Delete, ""),
            host.put(WriteMode::Merge, "c"),
            host.put(WriteMode::Merge, "d"),
            host.put(WriteMode::Replace, "e"),
            host.put(WriteMode::Merge, "f"),
        );
        let tags =
            [a, b, recreated, next, replaced, last].map(|written| written.unwrap().tag.unwrap());
        assert_eq!(gone.unwrap(), Written::default(), "round {round}");
        let [a, b, recreated, next, replaced, last] = tags;
        assert_eq!((a.incarnation, a.version + 1), (b.incarnation, b.version));
        assert!(recreated.incarnation > b.incarnation);
        let versions = [recreated, next, replaced, last].map(|tag| (tag.incarnation, tag.version));
        assert_eq!(
            versions,
            [1, 2, 3, 4].map(|version| (recreated.incarnation, version)),
            "round {round}"
        );
    }
    let (class, partition) = host.location();
    let object = ObjectId::parse("o").unwrap();
    let reader = partition.reader();
    let head = reader.head(class, &object).unwrap().unwrap();
    let (fields, _) = reader
        .fields(class, &object, &head, FieldRange::first(10, 1 << 20))
        .unwrap();
    assert_eq!(
        fields
            .into_iter()
            .map(|field| field.key)
            .collect::<Vec<_>>(),
        ["e", "f"]
    );
    host.odgm.shutdown().await;
}

/// Commits to the object without its mailbox, like another leader. Commits that were built on the
/// state before fail.
#[tokio::test(flavor = "multi_thread")]
async fn turns_built_on_failed_commits_run_again() {
    let host = TestHost::new().await;
    host.put(WriteMode::Merge, "first").await.unwrap();
    let (class, partition) = host.location();
    let disturb = async {
        let mut done = 0;
        for _ in 0..200 {
            let commit = Commit {
                term: partition.leader_term().unwrap(),
                revision: host.revision,
                base: host.tag(),
                change: Change::Merge as i32,
                writes: vec![FieldWrite {
                    key: "other".into(),
                    value: Some(Bytes::new()),
                }],
                ..empty_commit(class, &ObjectId::parse("o").unwrap(), String::new())
            };
            match partition.commit(commit).await.unwrap() {
                CommitReply::Committed(_) => done += 1,
                CommitReply::Rejected(_) => {}
                other @ CommitReply::Duplicate(_) => panic!("{other:?}"),
            }
        }
        done
    };
    let keys: Vec<String> = (0..WRITES).map(|n| format!("k{n}")).collect();
    let writes = futures::stream::iter(&keys)
        .map(|key| host.put(WriteMode::Merge, key))
        .buffer_unordered(32)
        .collect::<Vec<_>>();
    let (written, disturbed) = tokio::join!(writes, disturb);
    let mut versions: Vec<u64> = Vec::new();
    let mut refused = 0;
    for written in written {
        match written {
            Ok(written) => versions.push(written.tag.unwrap().version),
            // run too often: it reports that it did not run
            Err(problem) => {
                assert_eq!(problem.kind(), Code::Unavailable);
                refused += 1;
            }
        }
    }
    versions.sort_unstable();
    versions.dedup();
    assert_eq!(
        versions.len() + refused,
        WRITES,
        "every version is given once"
    );
    assert_eq!(
        host.tag().version,
        1 + versions.len() as u64 + disturbed,
        "and every acknowledged write took effect"
    );
    assert!(
        disturbed > 0 && versions.len() > WRITES / 2,
        "{disturbed} {}",
        versions.len()
    );
    host.odgm.shutdown().await;
}

/// No turn builds on a replacement of the object. Its caller disconnects while it is in flight, and
/// two more turns follow. The second builds on the first. Its commit must not apply on the
/// replacement instead, which leads to the same version.
#[tokio::test(flavor = "multi_thread")]
async fn commit_of_a_disconnected_caller_is_not_skipped() {
    let host = TestHost::new().await;
    host.put(WriteMode::Merge, "first").await.unwrap();
    for round in 0..300 {
        let mut gone = Box::pin(host.put(WriteMode::Replace, "anew"));
        if (&mut gone).now_or_never().is_some() {
            continue; // this thread was suspended until the commit was applied
        }
        tokio::time::sleep(std::time::Duration::from_micros(20 * (round % 20))).await;
        drop(gone);
        let (one, next) = tokio::join!(
            host.put(WriteMode::Merge, "one"),
            host.put(WriteMode::Merge, "next")
        );
        let [one, next] = [one, next].map(|written| written.unwrap().tag.unwrap().version);
        assert_eq!(one + 1, next, "round {round}: in order of arrival");
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnected_caller_cancels_only_a_turn_that_is_not_proposed() {
    let host = TestHost::new().await;
    host.put(WriteMode::Merge, "first").await.unwrap();
    // one turn runs at once, and one waits behind it: both callers disconnect
    let mut proposed = Box::pin(host.put(WriteMode::Merge, "x"));
    let begun = (&mut proposed).now_or_never();
    let (class, partition) = host.location();
    let object = ObjectId::parse("o").unwrap();
    let turn_of_another = host
        .turns
        .mailboxes
        .enter(class, &object, QueuedCall::default())
        .await
        .unwrap();
    let mut waiting = Box::pin(host.put(WriteMode::Merge, "y"));
    assert!(begun.is_some() || (&mut waiting).now_or_never().is_none());
    drop((proposed, waiting, turn_of_another));
    // later turns see what was proposed, and nothing else
    let after = host.put(WriteMode::Merge, "z").await.unwrap();
    let reader = partition.reader();
    let object = ObjectId::parse("o").unwrap();
    let head = reader.head(class, &object).unwrap().unwrap();
    let (fields, _) = reader
        .fields(class, &object, &head, FieldRange::first(10, 1 << 20))
        .unwrap();
    let keys: Vec<_> = fields.into_iter().map(|field| field.key).collect();
    assert_eq!(keys, ["first", "x", "z"]);
    assert_eq!(after.tag.unwrap().version, 3);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_waits_for_the_commit_in_flight() {
    let host = TestHost::new().await;
    host.put(WriteMode::Merge, "first").await.unwrap();
    let tries = join_all((0..20).map(|n| {
        let key = format!("k{}", n % 4);
        let field = format!("f{}", n % 4);
        let host = &host;
        async move { host.keyed(&key, &field).await.unwrap() }
    }));
    let tries = tries.await;
    assert_eq!(tries.iter().filter(|written| !written.replayed).count(), 4);
    for (n, written) in tries.iter().enumerate() {
        assert_eq!(written.tag, tries[n % 4].tag);
    }
    assert_eq!(host.tag().version, 5);
    assert_eq!(
        host.keyed("k0", "other").await.unwrap_err().kind(),
        Code::IdempotencyMismatch
    );
    host.odgm.shutdown().await;
}
