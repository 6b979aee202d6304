//! Large reads go to the read pool or take several steps, and small ones do neither.

#![allow(clippy::unwrap_used)]

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use oprc_odgm::{AsyncInvocation, Message, ReadyKey, SettleAction, SettleMessage, bytes_read};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest, ObjectId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::MIB_U64;
use oprc_types::manifest::Manifest;
use oprc_types::wire::{
    CallListing, ChangeDeadLetters, Condition, EventPage, InvocationState, Invoke, ListCalls,
    ListDeadLetters, ListFields, ListObjects, ListTimers, ObjectAddress, PayloadForm, QueryObjects,
    ReadEvents, ReadInvocation, WriteMode,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::held_turns::{deployed, partition_of};
use super::old_values::{fill, write};
use super::test_host::{TestHost, deploy_with, soon};
use crate::events::EventReader;
use crate::fairness::Shareholder;
use crate::invocations::running_invocations::RunningInvocations;
use crate::invocations::status::read_invocation;
use crate::messages::dead_letters;
use crate::requests::invoke::invoke;
use crate::requests::query_objects::query_objects;
use crate::requests::read_object::{list_fields, list_objects, read_object};
use crate::requests::{call_listings, timers};
use crate::turn::transaction::answer_memory::AnswerShare;

/// `prune` deletes the fields `k0` to `k5` with `delete-many`, and lists the remaining ones. `wipe` deletes the object.
const COMPONENT: &str = r#"(component
    (import "wasi:keyvalue/store@0.2.0-draft2" (instance $store
        (export "bucket" (type $bucket (sub resource)))
        (type $cases (variant (case "no-such-store") (case "access-denied") (case "other" string)))
        (export "error" (type $error (eq $cases)))
        (export "open" (func (param "identifier" string) (result (result (own $bucket) (error $error)))))))
    (alias export $store "bucket" (type $bucket))
    (alias export $store "error" (type $error))
    (import "wasi:keyvalue/batch@0.2.0-draft2" (instance $batch
        (export "bucket" (type $b (eq $bucket)))
        (export "error" (type $e (eq $error)))
        (export "delete-many" (func (param "bucket" (borrow $b)) (param "keys" (list string)) (result (result (error $e)))))))
    (import "oprc:odgm/fields@0.1.0" (instance $fields
        (type $f (record (field "key" string) (field "value" (list u8))))
        (export "field" (type $field (eq $f)))
        (type $p (record (field "items" (list $field)) (field "more" bool)))
        (export "page" (type $page (eq $p)))
        (export "list" (func (param "prefix" string) (param "after" string) (param "limit" u32) (result $page)))
        (export "clear" (func))))
    (core module $memory
        (memory (export "memory") 1)
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024))
    (core instance $memory (instantiate $memory))
    (alias core export $memory "memory" (core memory $bytes))
    (alias core export $memory "realloc" (core func $realloc))
    (core func $open (canon lower (func $store "open") (memory $bytes) (realloc $realloc)))
    (core func $delete (canon lower (func $batch "delete-many") (memory $bytes) (realloc $realloc)))
    (core func $list (canon lower (func $fields "list") (memory $bytes) (realloc $realloc)))
    (core func $clear (canon lower (func $fields "clear")))
    (core module $m
        (import "host" "memory" (memory 1))
        (import "host" "open" (func $open (param i32 i32 i32)))
        (import "host" "delete" (func $delete (param i32 i32 i32 i32)))
        (import "host" "list" (func $list (param i32 i32 i32 i32 i32 i32)))
        (import "host" "clear" (func $clear))
        (data (i32.const 0) "k0k1k2k3k4k5")
        (data (i32.const 16)
            "\00\00\00\00\02\00\00\00" "\02\00\00\00\02\00\00\00" "\04\00\00\00\02\00\00\00"
            "\06\00\00\00\02\00\00\00" "\08\00\00\00\02\00\00\00" "\0a\00\00\00\02\00\00\00")
        (func (export "prune")
            (call $open (i32.const 0) (i32.const 0) (i32.const 128))
            (call $delete (i32.load (i32.const 132)) (i32.const 16) (i32.const 6) (i32.const 128))
            (call $list (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 10) (i32.const 128)))
        (func (export "wipe") (call $clear)))
    (core instance $i (instantiate $m (with "host" (instance
        (export "memory" (memory $bytes)) (export "open" (func $open)) (export "delete" (func $delete))
        (export "list" (func $list)) (export "clear" (func $clear))))))
    (func (export "prune") (canon lift (core func $i "prune")))
    (func (export "wipe") (canon lift (core func $i "wipe"))))"#;

const FIELDS: u64 = 6;

async fn host_with(manifest: &str) -> TestHost {
    let component = wat::parse_str(COMPONENT).unwrap();
    let mut host = TestHost::with(&component, 10).await;
    let manifest = Manifest::parse(manifest).unwrap();
    host.revision = deploy_with(&host.odgm, Digest::of(&component), manifest).await;
    host
}

fn class() -> ClassName {
    ClassName::parse("C").unwrap()
}

/// The partition of the object.
fn group(host: &TestHost) -> u64 {
    let object = ObjectId::parse("o").unwrap();
    let location = host.turns.locator.locate(&class(), &object).unwrap();
    location.partition.group()
}

/// The number of reads that have turned out large since the last call.
pub(super) fn large_reads(host: &TestHost) -> usize {
    let reads = &host.turns.guests.objects.reads;
    reads.repeated.swap(0, Ordering::Relaxed)
}

async fn write_small_fields(host: &TestHost) {
    let value = Some(Bytes::from_static(b"1"));
    let written = write(host, WriteMode::Merge, 0..FIELDS, value);
    written.await.unwrap();
}

async fn call(host: &TestHost, method: &str) {
    let call = Invoke {
        class: "C".into(),
        object: Some("o".into()),
        method: method.into(),
        form: PayloadForm::Json as i32,
        revision: host.revision,
        ..Invoke::default()
    };
    invoke(&host.turns, call, soon()).await.unwrap();
}

async fn events(host: &TestHost, after: u64, conditions: &[Condition]) -> EventPage {
    events_within(host, after, conditions, 10_000).await
}

async fn events_within(
    host: &TestHost,
    after: u64,
    conditions: &[Condition],
    wait_ms: u64,
) -> EventPage {
    let reader = EventReader {
        odgm: host.odgm.clone(),
        classes: host.classes.clone(),
        reads: host.turns.guests.objects.reads.clone(),
        drain_token: CancellationToken::new(),
        metrics: host.turns.metrics.clone(),
    };
    let read = ReadEvents {
        group: group(host),
        class: "C".into(),
        after: Some(after),
        wait_ms,
        revision: host.revision,
        values: true,
        conditions: conditions.to_vec(),
        ..ReadEvents::default()
    };
    reader.read(&read, soon()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_reads_small_pages_and_their_values_in_the_pool() {
    let host = host_with("").await;
    write_small_fields(&host).await;
    let live = events(&host, 0, &[]).await;
    assert_eq!(large_reads(&host), 0);
    assert_eq!(events_within(&host, 0, &[], 0).await, live);
    assert_eq!(large_reads(&host), 2);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn page_of_events_ends_by_the_bytes_that_it_reads() {
    let host = host_with("").await;
    for number in 1..=3 {
        let value = Some(Bytes::from(number.to_string()));
        let written = write(&host, WriteMode::Merge, 0..FIELDS, value);
        written.await.unwrap();
    }
    assert!(!events(&host, 0, &[]).await.items.is_empty());
    assert_eq!(large_reads(&host), 0);
    fill(&host, FIELDS).await;
    // a field above 64 KiB counts as no value, so each condition is met and the next one is read
    let condition = |number| Condition {
        field: format!("k{number}"),
        value: "null".into(),
        ..Condition::default()
    };
    for conditions in [Vec::new(), (0..FIELDS).map(condition).collect()] {
        let mut after = 0;
        for version in 1..=3 {
            let page = events(&host, after, &conditions).await;
            let versions: Vec<_> = page.items.iter().map(|event| event.tag.version).collect();
            assert_eq!(versions, [version]);
            assert_eq!(large_reads(&host), 1);
            after = page.read_up_to;
        }
    }
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_of_an_object_use_the_pool_only_if_it_is_large() {
    let host = host_with("").await;
    let address = ObjectAddress {
        class: "C".into(),
        object: "o".into(),
        revision: host.revision,
        ..ObjectAddress::default()
    };
    let list = ListFields {
        class: "C".into(),
        object: "o".into(),
        limit: 10,
        revision: host.revision,
        ..ListFields::default()
    };
    let read_both = async || {
        let _ = read_object(&host.turns, &address, soon()).await; // too large after `fill`
        list_fields(&host.turns, &list, soon()).await.unwrap();
        large_reads(&host)
    };
    write_small_fields(&host).await;
    assert_eq!(read_both().await, 0);
    fill(&host, 2).await;
    assert_eq!(read_both().await, 2);
    host.odgm.shutdown().await;
}

/// Runs a query with an index, a listing of a client and one of a guest.
async fn query_and_list(host: &TestHost) {
    let query = ObjectQuery {
        order: "name".into(),
        fields: vec!["k0".into(), "k1".into()],
        ..ObjectQuery::default()
    };
    let catalog = host.odgm.catalog().view();
    let query = QueryObjects {
        groups: vec![group(host)],
        limit: 10,
        revision: host.revision,
        ..query.plan(catalog.class("C").unwrap()).unwrap()
    };
    assert!(!query.is_scan);
    let deadline = soon();
    let find = || query_objects(&host.turns, query.clone(), deadline);
    while !find().await.unwrap().is_built {
        assert!(Instant::now() < deadline, "the index is not built");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let list = ListObjects {
        class: "C".into(),
        group: group(host),
        limit: 10,
        revision: host.revision,
        ..ListObjects::default()
    };
    let page = list_objects(&host.turns, &list, soon()).await.unwrap();
    assert_eq!(page.items.len(), 1);
    let objects = &host.turns.guests.objects;
    let share = AnswerShare {
        holder: Shareholder::class("C"),
        depth: 0,
    };
    let listed = objects
        .list_objects(&share, &class(), "", "", 10, soon())
        .await;
    assert_eq!(listed.unwrap().0, page.items);
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_and_listings_use_the_pool_only_for_large_objects() {
    let host = host_with("[[class.index]]\nname = \"by-name\"\nfields = [\"name\"]\n").await;
    write_small_fields(&host).await;
    query_and_list(&host).await;
    assert_eq!(large_reads(&host), 0);
    fill(&host, 2).await;
    query_and_list(&host).await;
    assert_eq!(large_reads(&host), 3);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn triggers_and_direct_deletions_use_the_pool_only_for_large_old_values() {
    let trigger = "[[class.trigger]]\non = [\"delete\"]\nfield = \"*\"\ncall = { class = \"C\", method = \"prune\" }\n";
    let host = host_with(trigger).await;
    write_small_fields(&host).await;
    call(&host, "wipe").await;
    fill(&host, 2).await;
    assert_eq!(large_reads(&host), 0);
    call(&host, "wipe").await;
    assert_eq!(large_reads(&host), 1);
    fill(&host, 2).await;
    write(&host, WriteMode::Merge, 0..2, None).await.unwrap();
    assert_eq!(large_reads(&host), 1);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guest_deletes_and_lists_past_large_fields_in_several_steps() {
    let host = host_with("").await;
    fill(&host, FIELDS).await;
    let mut steps_mib = Vec::new();
    let mut prune = pin!(call(&host, "prune"));
    poll_fn(|cx| {
        let before = bytes_read();
        let poll = prune.as_mut().poll(cx);
        steps_mib.push((bytes_read() - before) / MIB_U64);
        poll
    })
    .await;
    assert!(steps_mib.iter().sum::<u64>() >= 2 * FIELDS, "{steps_mib:?}");
    assert!(steps_mib.iter().all(|mib| *mib <= 3), "{steps_mib:?}");
    assert!(large_reads(&host) > 0, "the listing uses the pool");
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_of_calls_timers_and_dead_letters_begin_in_the_pool() {
    let host = TestHost::new().await;
    let running = RunningInvocations::default();
    for (listing, object) in [
        (CallListing::Inbox, None),
        (CallListing::Inbox, Some("o".into())),
        (CallListing::Outcomes, Some("o".into())),
    ] {
        let list = ListCalls {
            listing: listing as i32,
            class: "C".into(),
            object,
            group: group(&host),
            limit: 10,
            ..ListCalls::default()
        };
        call_listings::list(&host.turns, &running, &list, soon())
            .await
            .unwrap();
        assert_eq!(large_reads(&host), 1);
    }
    let list = ListTimers {
        class: "C".into(),
        object: "o".into(),
        limit: 10,
        ..ListTimers::default()
    };
    timers::list(&host.turns, &list, soon()).await.unwrap();
    assert_eq!(large_reads(&host), 1);
    let list = ListDeadLetters {
        class: "C".into(),
        group: group(&host),
        after: None,
        limit: 10,
    };
    dead_letters::list(&host.turns, &list, soon())
        .await
        .unwrap();
    assert_eq!(large_reads(&host), 1);
    let retry = ChangeDeadLetters {
        class: "C".into(),
        group: group(&host),
        ..ChangeDeadLetters::default()
    };
    dead_letters::change(&host.turns, &retry, soon())
        .await
        .unwrap();
    assert_eq!(large_reads(&host), 1);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn state_of_a_call_uses_the_pool_only_for_its_dead_letter() {
    let host = TestHost::new().await;
    let partition = partition_of(&host, &ObjectId::parse("o").unwrap());
    let call = AsyncInvocation {
        class: deployed(&host).id,
        invocation: "k".into(),
        fingerprint: "f".into(),
        ..AsyncInvocation::default()
    };
    let message = Message {
        class: "C".into(),
        object: "o".into(),
        async_invocation: Some(call),
        ..Message::default()
    };
    partition
        .enqueue_invocation(message, 1, MIB_U64)
        .await
        .unwrap();
    let state = async |cancel| {
        let read = ReadInvocation {
            class: "C".into(),
            object: Some("o".into()),
            invocation: "k".into(),
            fingerprint: "f".into(),
            cancel,
            ..ReadInvocation::default()
        };
        let running = RunningInvocations::default();
        let ending = CancellationToken::new();
        let found = read_invocation(&host.turns, &running, &read, soon(), &ending).await;
        (found.unwrap().state(), large_reads(&host))
    };
    assert_eq!(state(false).await, (InvocationState::Pending, 0));
    let ready = partition.ready_entries(ReadyKey::default(), 1).unwrap();
    let settle = SettleMessage {
        key: ready[0].key,
        action: SettleAction::Dead as i32,
        problem: Some(Problem::new(Code::Trap, "failed")),
        ..SettleMessage::default()
    };
    let term = partition.leader_term().unwrap();
    partition.settle(term, settle).await.unwrap();
    assert_eq!(state(false).await, (InvocationState::Failed, 1));
    assert_eq!(state(true).await, (InvocationState::Failed, 2));
    let same_key = invoke(&host.turns, super::held_turns::call(), soon()).await;
    assert_eq!(same_key.unwrap_err().kind(), Code::IdempotencyMismatch);
    assert_eq!(large_reads(&host), 1);
    host.odgm.shutdown().await;
}
