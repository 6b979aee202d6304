//! Triggers can turn a small change into a large commit. It counts for the limits of its entry and for the memory of its class.

#![allow(clippy::unwrap_used)]

use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join};
use oprc_mesh::OperationHandler;
use oprc_types::catalog::ClassSettings;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{Digest, FieldKey, ObjectId};
use oprc_types::limits::{ATOMIC_ITEMS_MAX, CPU_MS, KIB, MIB, WALL_MS};
use oprc_types::manifest::Manifest;
use oprc_types::triggers::TRIGGERS_MAX;
use oprc_types::wire::{
    Answer, FieldWrite, Invoke, Op, PayloadForm, Transaction, WaitingCaller, WriteMode, WriteObject,
};
use tokio::time::{Instant, sleep};

use super::held_turns::{deployed, partition_of};
use super::test_host::{TestHost, deploy_revision, deploy_with, new_revision, soon};
use crate::fairness::{Share, Shareholder};
use crate::requests::atomic_transactions::run_step;
use crate::requests::invoke::invoke;
use crate::requests::write_object::write_object;
use crate::turn::TurnExecutor;
use crate::turn::atomic::participant;
use crate::wasm::tests::guest;

/// The triggers turn a new value of this size into 7.8 MiB of messages, just below `write_kib`.
const VALUE_BYTES: usize = 96_000;
/// The object on which the tests call methods.
const OBJECT: &str = "o";

/// Serves calls and transactions. A strong reference would be a cycle, and keep the address space of the engine.
struct Server(Weak<TurnExecutor>);

impl OperationHandler for Server {
    fn handle(&self, op: Op, deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        async move {
            let turns = self.0.upgrade();
            let turns = turns.ok_or_else(|| Problem::new(Code::Unavailable, "stopped"))?;
            match op {
                Op::Invoke(call) => invoke(&turns, call, deadline).await.map(Answer::Invoked),
                Op::Transaction(step) => run_step(&turns, step, deadline)
                    .await
                    .map(Answer::Transaction),
                _ => Err(Problem::new(Code::Internal, "no call")),
            }
        }
        .boxed()
    }
}

/// Where a called object is, seen from [`OBJECT`]. Each commits in another way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Location {
    SamePartition,
    SameLog,
    OtherLog,
}

const LOCATIONS: [Location; 3] = [
    Location::SamePartition,
    Location::SameLog,
    Location::OtherLog,
];

/// A host with two logs. Its class has all the triggers that it can have.
async fn start() -> TestHost {
    let trigger = "[[class.trigger]]\non = [\"create\", \"update\"]\nfield = \"value\"\nvalues = true\n\
                   call = { class = \"C\", method = \"echo\" }\n";
    start_with(&trigger.repeat(TRIGGERS_MAX)).await
}

async fn start_with(triggers: &str) -> TestHost {
    let component = guest("guest_handler");
    let mut host = TestHost::with_logs(&component, 2, |config| config.turns_max = 8).await;
    let manifest = Manifest::parse(&format!("[class]\natomic = [\"call-all\"]\n{triggers}"));
    host.revision = deploy_with(&host.odgm, Digest::of(&component), manifest.unwrap()).await;
    let server = Arc::new(Server(Arc::downgrade(&host.turns)));
    host.mesh.serve(server).await.unwrap();
    host
}

/// The ids of objects in one partition, in order.
fn objects(host: &TestHost, location: Location, count: usize) -> Vec<String> {
    let partition = |id: &str| partition_of(host, &ObjectId::parse(id).unwrap());
    let own = partition(OBJECT);
    let location_of = |id: &str| match partition(id) {
        other if other.group() == own.group() => Location::SamePartition,
        other if other.can_commit_with(&own) => Location::SameLog,
        _ => Location::OtherLog,
    };
    let ids = || (1_000..10_000).map(|number: u32| number.to_string());
    let first = ids().find(|id| location_of(id) == location).unwrap();
    let group = partition(&first).group();
    let colocated = ids().filter(|id| partition(id).group() == group);
    colocated.take(count).collect()
}

fn request(host: &TestHost, method: &str, payload: String) -> Invoke {
    Invoke {
        class: "C".into(),
        object: Some(OBJECT.into()),
        method: method.into(),
        payload: payload.into(),
        form: PayloadForm::Raw as i32,
        revision: host.revision,
        ..Invoke::default()
    }
}

fn value() -> String {
    "x".repeat(VALUE_BYTES)
}

async fn call(host: &TestHost, method: &str, payload: String) -> Result<(), Problem> {
    let invoked = invoke(&host.turns, request(host, method, payload), soon());
    Box::pin(invoked).await.map(drop)
}

/// Calls a method of these objects in one transaction.
async fn call_all(host: &TestHost, method: &str, ids: &[String]) -> Result<(), Problem> {
    let payload = format!("{method} {} {}", ids.join(","), value());
    call(host, "call-all", payload).await
}

async fn write(host: &TestHost, id: &str, key: &str, bytes: usize) -> Result<(), Problem> {
    let field = FieldWrite {
        key: key.into(),
        value: Some(vec![0; bytes].into()),
    };
    let write = WriteObject {
        class: "C".into(),
        object: id.into(),
        mode: WriteMode::Merge as i32,
        fields: vec![field],
        revision: host.revision,
        ..WriteObject::default()
    };
    write_object(&host.turns, write, soon()).await.map(drop)
}

/// The committed field `value` of an object.
fn stored(host: &TestHost, id: &str) -> Option<Bytes> {
    let class = deployed(host).id;
    let object = ObjectId::parse(id).unwrap();
    let reader = partition_of(host, &object).reader();
    let head = reader.head(class, &object).unwrap()?;
    let key = FieldKey::parse("value").unwrap();
    reader.field(class, &object, &head, &key).unwrap()
}

/// Takes the memory of the class and its reserve for nested calls, and leaves about `free_mib`.
fn take_memory(host: &TestHost, free_mib: usize) -> Vec<Share> {
    let take = || host.runtime.take_mib(Shareholder::class("C"));
    let mut shares: Vec<_> = std::iter::from_fn(take).collect();
    shares.split_off(free_mib)
}

#[track_caller]
fn check_not_run(result: Result<(), Problem>) {
    let problem = result.unwrap_err();
    assert_eq!(
        (problem.kind(), problem.execution()),
        (Code::Overloaded, Execution::NotRun),
        "{problem}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_messages_of_turns_and_writes_need_the_memory_of_their_class() {
    let host = start().await;
    let memory = take_memory(&host, 6);
    check_not_run(call(&host, "put", value()).await);
    check_not_run(write(&host, OBJECT, "value", VALUE_BYTES).await);
    assert_eq!(stored(&host, OBJECT), None);
    write(&host, OBJECT, "unwatched", VALUE_BYTES)
        .await
        .unwrap();
    call(&host, "put", "small".into()).await.unwrap();
    drop(memory);
    call(&host, "put", value()).await.unwrap();
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn result_without_writes_counts_while_it_waits_for_an_earlier_commit() {
    let host = start().await;
    let deadline = soon() + Duration::from_mins(1);
    let mut was_counted = false;
    // repeated, because the commit can end before the method does
    while !was_counted {
        assert!(Instant::now() < deadline, "the result never counted");
        let earlier = Box::pin(write(&host, OBJECT, "unwatched", 1));
        let echo = Box::pin(call(&host, "echo", "x".repeat(512 * KIB)));
        let mut both = join(earlier, echo);
        let watched = poll_fn(|cx| {
            let poll = both.poll_unpin(cx);
            // a running guest has more than this
            was_counted |= (256 * KIB..MIB).contains(&host.runtime.usage().memory_bytes);
            poll
        });
        let (written, echoed) = watched.await;
        written.and(echoed).unwrap();
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn held_turn_without_memory_for_its_triggers_is_finished_later() {
    let host = start().await;
    let memory = take_memory(&host, 6);
    let problem = call(&host, "call-and-put", value()).await.unwrap_err();
    assert_eq!(problem.execution(), Execution::Unknown, "{problem}");
    assert!(problem.detail.contains("share of the memory"), "{problem}");
    assert_eq!(stored(&host, OBJECT), None);
    drop(memory);
    let deadline = soon() + Duration::from_mins(1);
    while stored(&host, OBJECT).is_none() {
        assert!(Instant::now() < deadline, "the turn is not finished");
        sleep(Duration::from_millis(10)).await;
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trigger_messages_of_called_objects_need_the_memory_of_their_class() {
    let host = start().await;
    let memory = take_memory(&host, 6);
    for location in LOCATIONS {
        let ids = objects(&host, location, 1);
        check_not_run(call_all(&host, "put", &ids).await);
        assert_eq!(stored(&host, &ids[0]), None, "{location:?}");
    }
    drop(memory);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_change_needs_memory_for_its_record_too() {
    let host = start().await;
    let _memory = take_memory(&host, 14);
    check_not_run(call_all(&host, "put", &objects(&host, Location::OtherLog, 1)).await);
    let in_one_entry = objects(&host, Location::SameLog, 1);
    call_all(&host, "put", &in_one_entry).await.unwrap();
    host.odgm.shutdown().await;
}

/// Makes a call in a transaction that stays open. Returns by how much the counted memory has grown.
async fn memory_of_call(host: &TestHost, call: Invoke) -> usize {
    let before = host.runtime.usage().memory_bytes;
    let transaction = Transaction {
        id: "1".into(),
        coordinator: 9_999, // It does not exist, so the branch stays open.
        node: host.odgm.node_id().0,
        left_ms: 3_600_000,
        ..Transaction::default()
    };
    let called = participant::call(&host.turns, transaction, call, soon());
    assert_eq!(Box::pin(called).await.unwrap().problem, None);
    host.runtime.usage().memory_bytes - before
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_objects_count_with_their_callers_and_small_changes() {
    let host = start().await;
    let on = |id: &str, method: &str, payload: String| Invoke {
        object: Some(id.into()),
        ..request(&host, method, payload)
    };
    let caller = WaitingCaller {
        class: "C".into(),
        object: Some("x".repeat(256)),
        ..WaitingCaller::default()
    };
    let nested = Invoke {
        chain: vec![caller; 8],
        ..on("nested", "echo", String::new())
    };
    for (call, bytes_min) in [
        (on("read", "echo", String::new()), 3 * KIB),
        (nested, 7 * KIB),
        (on("value", "put", "x".repeat(10 * KIB)), 13 * KIB),
        (on("keys", "put-keys", "1000".into()), 1_000 * 150),
    ] {
        let bytes = memory_of_call(&host, call).await;
        assert!(bytes > bytes_min, "{bytes} <= {bytes_min}");
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_transaction_fails_before_all_its_messages_are_built() {
    let host = start().await;
    for location in LOCATIONS {
        // The fifth object exceeds the limit. With an old value, the triggers of the sixth would report another error.
        let ids = objects(&host, location, 6);
        write(&host, &ids[5], "value", 9_000).await.unwrap();
        let problem = call_all(&host, "put", &ids).await.unwrap_err();
        assert!(
            problem.kind() == Code::WriteLimit && problem.detail.contains("atomic method changes"),
            "{location:?}: {problem}"
        );
    }
    host.odgm.shutdown().await;
}

async fn start_for_team() -> TestHost {
    let mut host = start_with("").await;
    let mut settings = Manifest::default().settings;
    settings.limits.wall_ms = WALL_MS.cap;
    settings.limits.cpu_ms = CPU_MS.cap;
    settings.atomic = vec!["call-all".into()];
    settings.access = ClassSettings::of_team("C*").access;
    let revision = new_revision("C", Digest::of(&guest("guest_handler")), settings);
    host.revision = deploy_revision(&host.odgm, revision).await;
    host
}

#[tokio::test(flavor = "multi_thread")]
async fn host_measures_its_work_for_each_kind_of_commit_of_a_team() {
    let host = start_for_team().await;
    let measured = || std::mem::take(&mut *host.runtime.host_work().turns.lock());
    write(&host, OBJECT, "value", 1).await.unwrap();
    assert!(measured() >= 1);
    call(&host, "put", "small".into()).await.unwrap();
    assert!(measured() >= 2, "the turn and the run of its guest");
    let called = objects(&host, Location::OtherLog, 1);
    call_all(&host, "put", &called).await.unwrap();
    assert!(
        measured() >= 4,
        "the turn, two runs and the prepared branch"
    );
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn atomic_method_changes_a_limited_number_of_fields() {
    let host = start_for_team().await;
    // Each partition is within the limit.
    let mut ids = objects(&host, Location::SamePartition, 4);
    ids.extend(objects(&host, Location::OtherLog, 4));
    let payload = |keys: usize| format!("put-keys {} {keys}", ids.join(","));
    let keys = ATOMIC_ITEMS_MAX / ids.len();
    let problem = call(&host, "call-all", payload(keys + 1))
        .await
        .unwrap_err();
    assert!(
        problem.kind() == Code::WriteLimit && problem.detail.contains("messages and events"),
        "{problem}"
    );
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_of_a_branch_share_the_limit_on_old_values() {
    let host = start_with(
        "[[class.trigger]]\non = [\"delete\"]\nfield = \"*\"\ncall = { class = \"C\", method = \"echo\" }\n",
    )
    .await;
    let ids = objects(&host, Location::SameLog, 2);
    for id in &ids {
        for number in 0..65 {
            write(&host, id, &format!("k{number}"), MIB).await.unwrap();
        }
    }
    // The method tries one entry, and then two phases.
    let problem = call_all(&host, "clear", &ids).await.unwrap_err();
    assert!(
        problem.kind() == Code::WriteLimit && problem.detail.contains("old values"),
        "{problem}"
    );
    call_all(&host, "clear", &ids[..1]).await.unwrap();
    host.odgm.shutdown().await;
}
