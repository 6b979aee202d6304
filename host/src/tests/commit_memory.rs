//! Triggers can turn a small change into a large commit. It counts for the limits of its entry.

#![allow(clippy::unwrap_used)]

use std::sync::{Arc, Weak};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::OperationHandler;
use oprc_types::catalog::ClassSettings;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{Digest, ObjectId};
use oprc_types::limits::{ATOMIC_ITEMS_MAX, CPU_MS, MIB, WALL_MS};
use oprc_types::manifest::Manifest;
use oprc_types::triggers::TRIGGERS_MAX;
use oprc_types::wire::{Answer, FieldWrite, Invoke, Op, PayloadForm, WriteMode, WriteObject};
use tokio::time::Instant;

use super::object_locks::partition_of;
use super::test_host::{TestHost, deploy_revision, deploy_with, new_revision, soon};
use crate::executor::TurnExecutor;
use crate::executor::participant::run_step;
use crate::requests::invoke::invoke;
use crate::requests::write_object::write_object;
use crate::tests::guest;

/// The triggers turn a new value of this size into 7.8 MiB of messages, just below `write_kib`.
const VALUE_BYTES: usize = 96_000;
/// The object on which the tests call methods.
const OBJECT: &str = "o";

/// Serves calls and transactions. A strong reference would be a cycle, and keep the address space
/// of the engine.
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
    SameGroup,
    OtherGroup,
}

const LOCATIONS: [Location; 3] = [
    Location::SamePartition,
    Location::SameGroup,
    Location::OtherGroup,
];

/// A host with two logs. Its class has all the triggers that it can have.
async fn start() -> TestHost {
    let trigger = "[[class.trigger]]\non = [\"create\", \"update\"]\nfield = \"value\"\nvalues = true\n\
                   call = { class = \"C\", method = \"echo\" }\n";
    start_with(&trigger.repeat(TRIGGERS_MAX)).await
}

async fn start_with(triggers: &str) -> TestHost {
    let component = guest("guest_handler");
    let mut host = TestHost::with_groups(&component, 2, |config| config.turns_max = 8).await;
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
        other if other.id() == own.id() => Location::SamePartition,
        other if other.can_commit_with(&own) => Location::SameGroup,
        _ => Location::OtherGroup,
    };
    let ids = || (1_000..10_000).map(|number: u32| number.to_string());
    let first = ids().find(|id| location_of(id) == location).unwrap();
    let partition_id = partition(&first).id();
    let colocated = ids().filter(|id| partition(id).id() == partition_id);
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

#[tokio::test(flavor = "multi_thread")]
async fn oversized_transaction_fails_before_all_its_messages_are_built() {
    let host = start().await;
    for location in LOCATIONS {
        // The fifth object exceeds the limit. With an old value, the triggers of the sixth would
        // report another error.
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
async fn atomic_method_changes_a_limited_number_of_fields() {
    let host = start_for_team().await;
    // Each partition is within the limit.
    let mut ids = objects(&host, Location::SamePartition, 4);
    ids.extend(objects(&host, Location::OtherGroup, 4));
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
    let ids = objects(&host, Location::SameGroup, 2);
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
