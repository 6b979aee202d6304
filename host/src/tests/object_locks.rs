//! What an operator sees of durable turns, and how they end.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::{BeginLock, Change, Commit, CommitReply, LockChange, Partition};
use oprc_types::catalog::{Class, ClassSettings, StuckTurnPolicy};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest, ObjectId};
use oprc_types::wire::{
    ChangeWork, FieldWrite, Invoke, ListWork, Tag, Transaction, Work, WorkFilter, WorkKind,
    WorkState, WorkVerb, WriteMode, WriteObject, Written,
};
use prost::Message as _;

use super::test_host::{COMPONENT, TestHost, deploy, deploy_revision, new_revision, soon};
use crate::invocations::RunningInvocations;
use crate::requests::invoke::invoke;
use crate::requests::work;
use crate::requests::write_object::write_object;

/// The stored form of a durable turn. Its tags never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredTurn {
    #[prost(message, required, tag = "1")]
    pub(super) invoke: Invoke,
    #[prost(message, required, tag = "2")]
    pub(super) class: Class,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) seed: Bytes,
    #[prost(message, optional, tag = "5")]
    pub(super) prepared: Option<StoredChange>,
    #[prost(fixed64, repeated, tag = "7")]
    pub(super) secret_ids: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredChange {
    #[prost(message, required, tag = "1")]
    pub(super) transaction: Transaction,
}

/// Inputs with one answer.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredInputs {
    #[prost(message, repeated, tag = "4")]
    answers: Vec<StoredAnswer>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredAnswer {
    #[prost(bytes = "bytes", tag = "2")]
    question: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    returned: Bytes,
}

/// The call of `C/o.other` that has locked its object.
pub(super) fn call() -> Invoke {
    Invoke {
        class: "C".into(),
        object: Some("o".into()),
        method: "other".into(),
        invocation: "k".into(),
        keyed: true,
        ..Invoke::default()
    }
}

/// The deployed class `C`.
pub(super) fn deployed(host: &TestHost) -> Class {
    host.odgm.catalog().view().class("C").unwrap().clone()
}

/// The partition of an object of `C`.
pub(super) fn partition_of(host: &TestHost, object: &ObjectId) -> Arc<Partition> {
    let class = ClassName::parse("C").unwrap();
    host.turns.locator.locate(&class, object).unwrap().partition
}

/// Locks an object of `C` in `partition`, for the call with the id `invocation`.
pub(super) async fn lock_object(
    host: &TestHost,
    partition: &Partition,
    object: &str,
    invocation: &str,
    turn: Vec<u8>,
    inputs: Vec<u8>,
) {
    let class = deployed(host);
    let begin = BeginLock {
        id: 1,
        message: None,
        turn: turn.into(),
        inputs: inputs.into(),
        outcome: None,
    };
    let commit = Commit {
        term: partition.leader_term().unwrap(),
        class: class.id,
        revision: class.revision,
        object: object.into(),
        base: Tag::default(),
        change: Change::Keep as i32,
        invocation: invocation.into(),
        lock_change: Some(LockChange::Begin(begin)),
        ..Commit::default()
    };
    assert_eq!(
        partition.commit(commit).await.unwrap(),
        CommitReply::Committed(None)
    );
}

struct LockedObject {
    host: TestHost,
    partition: Arc<Partition>,
}

impl LockedObject {
    /// Locks the object for [`call`], to be run by what `change` makes of the deployed class.
    async fn new(inputs: &StoredInputs, change: impl FnOnce(Class) -> Class) -> Self {
        let host = TestHost::new().await;
        let partition = partition_of(&host, &ObjectId::parse("o").unwrap());
        // A version that was never deployed, so that its settings are taken from here.
        let stored = change(Class {
            version: 99,
            ..deployed(&host)
        });
        let turn = StoredTurn {
            invoke: call(),
            class: stored,
            seed: vec![7; 32].into(),
            ..StoredTurn::default()
        };
        lock_object(
            &host,
            &partition,
            "o",
            "k",
            turn.encode_to_vec(),
            inputs.encode_to_vec(),
        )
        .await;
        Self { host, partition }
    }

    fn filter() -> WorkFilter {
        WorkFilter {
            class: "C".into(),
            object: Some("o".into()),
            kinds: vec![WorkKind::Lock as i32],
            ..WorkFilter::default()
        }
    }

    async fn list(&self) -> Vec<Work> {
        let list = ListWork {
            filter: Self::filter(),
            partition: self.partition.id(),
            limit: 10,
            ..ListWork::default()
        };
        let running = RunningInvocations::default();
        let page = work::list(&self.host.turns, &running, &list, soon()).await;
        page.unwrap().items
    }

    async fn change(
        &self,
        verb: WorkVerb,
        set_options: fn(&mut ChangeWork),
    ) -> Result<u64, Problem> {
        let mut change = ChangeWork {
            filter: Self::filter(),
            partition: self.partition.id(),
            verb: verb as i32,
            ..ChangeWork::default()
        };
        set_options(&mut change);
        let running = RunningInvocations::default();
        let changed = Box::pin(work::change(&self.host.turns, &running, &change, soon())).await?;
        Ok(changed.count)
    }

    /// Returns the number of released turns.
    async fn release(&self) -> u64 {
        self.change(WorkVerb::Cancel, |change| change.force = true)
            .await
            .unwrap()
    }

    async fn write(&self) -> Result<Written, Problem> {
        let write = WriteObject {
            class: "C".into(),
            object: "o".into(),
            mode: WriteMode::Merge as i32,
            fields: vec![FieldWrite {
                key: "x".into(),
                value: Some(Bytes::from_static(b"1")),
            }],
            revision: self.host.revision,
            ..WriteObject::default()
        };
        write_object(&self.host.turns, write, soon()).await
    }

    /// The call has this outcome for good, and the object is free.
    async fn check_ended(&self, code: Code) {
        let problem = invoke(&self.host.turns, call(), soon()).await.unwrap_err();
        assert!(problem.kind() == code && problem.replayed, "{problem}");
        assert!(self.list().await.is_empty());
        self.write().await.unwrap();
        assert_eq!(self.release().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn turn_whose_code_is_lost_can_be_released() {
    let lost = Bytes::copy_from_slice(Digest::of(b"lost").as_bytes());
    let locked = LockedObject::new(&StoredInputs::default(), |class| Class {
        digest: lost,
        ..class
    })
    .await;
    let listed = locked.list().await;
    assert_eq!(listed.len(), 1);
    assert_eq!((listed[0].object(), listed[0].method()), ("o", "other"));
    assert_eq!(
        (listed[0].invocation.as_str(), listed[0].class_version()),
        ("k", 99)
    );
    let unforced = locked.change(WorkVerb::Cancel, |_| {}).await.unwrap_err();
    assert_eq!(unforced.kind(), Code::Conflict);
    assert_eq!(locked.release().await, 1);
    locked.check_ended(Code::Conflict).await;
    locked.host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stuck_turn_keeps_its_lock_until_an_operator_releases_it() {
    // The method asks nothing, so that it cannot be the turn that got this answer.
    let answer = StoredAnswer {
        question: "asked".into(),
        returned: "1".into(),
    };
    let settings = |settings| ClassSettings {
        on_stuck: StuckTurnPolicy::Hold as i32,
        ..settings
    };
    let change = |class: Class| Class {
        settings: settings(class.settings),
        ..class
    };
    let locked = LockedObject::new(
        &StoredInputs {
            answers: vec![answer],
        },
        change,
    )
    .await;
    for _ in 0..2 {
        let rejected = locked.write().await.unwrap_err();
        assert_eq!(rejected.kind(), Code::Unavailable);
        assert!(rejected.detail.contains("oprc work ls C"), "{rejected}");
        let turn = locked.list().await.remove(0);
        assert_eq!(turn.state(), WorkState::Paused);
        assert_eq!(turn.problem.unwrap().kind(), Code::NondeterministicReplay);
        locked.change(WorkVerb::Retry, |_| {}).await.unwrap(); // it fails alike
    }
    // The latest version cannot finish the turn if its method no longer writes.
    let mut latest = deployed(&locked.host).settings;
    latest.readonly = vec!["other".into()];
    let digest = Digest::of(&wat::parse_str(COMPONENT).unwrap());
    deploy_revision(&locked.host.odgm, new_revision("C", digest, latest)).await;
    assert_eq!(
        locked
            .change(WorkVerb::Retry, |change| change.uses_latest = true)
            .await
            .unwrap_err()
            .kind(),
        Code::Conflict
    );
    deploy(&locked.host.odgm, digest).await; // so that a repeated call gets the stored outcome
    assert_eq!(locked.release().await, 1);
    locked.check_ended(Code::Conflict).await;
    locked.host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stuck_turn_is_released_by_default() {
    let answer = StoredAnswer {
        question: "asked".into(),
        returned: "1".into(),
    };
    let locked = LockedObject::new(
        &StoredInputs {
            answers: vec![answer],
        },
        |class| class,
    )
    .await;
    locked.write().await.unwrap();
    locked.check_ended(Code::NondeterministicReplay).await;
    locked.host.odgm.shutdown().await;
}
