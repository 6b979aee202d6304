//! How a host finishes durable turns, and which secrets replaced code gets.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use crate::tests::support::upload;
use oprc_odgm::Partition;
use oprc_types::catalog::{Class, ConfigEntry, ConfigValue, EncryptedSecret};
use oprc_types::error::Code;
use oprc_types::id::{ClassName, Digest, ObjectId};
use oprc_types::wire::{AuditedOperation, ChangeConfig, Invoke, Transaction, WriteObject};
use prost::Message as _;
use tokio::time::{Instant, sleep};

use super::nested_calls::CallHandler;
use super::object_locks::{StoredChange, StoredTurn, call, deployed, lock_object, partition_of};
use super::test_host::{COMPONENT, TestHost, deploy, soon};
use crate::atomic::two_phase::prepared_objects;
use crate::durable::registry::{LockKey, RecoveryState};
use crate::requests::invoke::invoke;
use crate::tests::guest;
use crate::turn::request::TurnRequest;

/// Its method `other` returns the environment.
const ENVIRONMENT: &str = r#"(component
    (import "wasi:cli/environment@0.2.0" (instance $env (export "get-environment" (func (result (list (tuple string string)))))))
    (core module $heap
        (memory (export "memory") 1)
        (global $next (mut i32) (i32.const 0))
        (func (export "realloc") (param i32 i32 i32 i32) (result i32)
            (global.set $next (i32.add (global.get $next) (i32.const 256)))
            (global.get $next)))
    (core instance $h (instantiate $heap))
    (alias core export $h "memory" (core memory $memory))
    (alias core export $h "realloc" (core func $realloc))
    (alias export $env "get-environment" (func $environment))
    (core func $get (canon lower (func $environment) (memory $memory) (realloc $realloc)))
    (core module $m
        (import "host" "get" (func $get (param i32)))
        (func (export "f") (result i32) (call $get (i32.const 0)) (i32.const 0)))
    (core instance $i (instantiate $m (with "host" (instance (export "get" (func $get))))))
    (func (export "other") (result (list (tuple string string))) (canon lift (core func $i "f") (memory $memory))))"#;

fn name() -> ClassName {
    ClassName::parse("C").unwrap()
}

fn id(object: &str) -> ObjectId {
    ObjectId::parse(object).unwrap()
}

fn turn(class: Class, invoke: Invoke) -> StoredTurn {
    StoredTurn {
        invoke,
        class,
        seed: vec![7; 32].into(),
        ..StoredTurn::default()
    }
}

/// Locks the object that the turn calls, and returns its partition.
async fn lock_for(host: &TestHost, turn: &StoredTurn) -> Arc<Partition> {
    let object = turn.invoke.object.as_deref().unwrap();
    let partition = partition_of(host, &id(object));
    let invocation = &turn.invoke.invocation;
    lock_object(
        host,
        &partition,
        object,
        invocation,
        turn.encode_to_vec(),
        Vec::new(),
    )
    .await;
    partition
}

async fn eventually<T>(mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = soon();
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline);
        sleep(Duration::from_millis(5)).await;
    }
}

fn text(value: &str) -> ConfigEntry {
    ConfigEntry {
        name: "KEY".into(),
        value: Some(ConfigValue::Text(value.into())),
        changed_at_ms: 1,
    }
}

/// A secret of 4 KiB. Its id is `n` in each byte.
fn secret(name: &str, n: u8) -> ConfigEntry {
    let encrypted = EncryptedSecret {
        key_id: 0,
        data: vec![n; 4096].into(),
    };
    ConfigEntry {
        name: name.into(),
        value: Some(ConfigValue::Secret(encrypted)),
        changed_at_ms: 10,
    }
}

async fn set_config(host: &TestHost, entry: ConfigEntry) {
    let change = ChangeConfig {
        class: "C".into(),
        secret: entry.is_secret(),
        set: vec![entry],
        ..ChangeConfig::default()
    };
    let operation = AuditedOperation::default();
    host.odgm
        .catalog()
        .change_config(change, &operation)
        .await
        .unwrap();
}

/// Deploys other code as class `C`.
async fn replace_code(host: &TestHost) {
    let component = wat::parse_str(COMPONENT.replace("42", "43")).unwrap();
    deploy(&host.odgm, upload(&host.runtime, &component).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_chain_finishes() {
    let host = TestHost::with(&guest("guest_walker"), 16).await;
    let handler = Arc::new(CallHandler(host.turns.clone()));
    host.mesh.serve(handler).await.unwrap();
    // The chain stops at its last object, whose mailbox is taken.
    let class = name();
    let last = id("oxxx");
    let write = WriteObject::default();
    let request = TurnRequest::write(&class, &last, &write, soon());
    let mailbox = host.turns.queue(&request, None).await.unwrap();
    let walk = Invoke {
        method: "walk".into(),
        payload: "[3]".into(),
        ..call()
    };
    let number = deployed(&host).id;
    let is_locked = |object| partition_of(&host, &id(object)).has_lock_on(number, &id(object));
    tokio::select! {
        ended = invoke(&host.turns, walk.clone(), soon()) => panic!("{ended:?}"),
        () = eventually(|| is_locked("oxx").then_some(())) => {}
    }
    eventually(|| (host.turns.durable.unfinished.len() == 3).then_some(())).await;
    drop(mailbox);
    let finished = invoke(&host.turns, walk, soon()).await.unwrap();
    assert_eq!(finished.payload.unwrap(), "4");
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_change_is_found_without_reading_other_locks() {
    let host = TestHost::new().await;
    let transaction = Transaction {
        id: call().invocation.to_string(),
        ..Transaction::default()
    };
    let prepared = StoredTurn {
        prepared: Some(StoredChange { transaction }),
        ..turn(deployed(&host), call())
    };
    let partition = lock_for(&host, &prepared).await;
    let unreadable = vec![0xff];
    lock_object(&host, &partition, "x", "other", unreadable, Vec::new()).await;
    let key = LockKey {
        partition: partition.id(),
        class: prepared.class.id,
        name: name(),
        object: id("o"),
    };
    let found = prepared_objects(&partition, "k").await.unwrap();
    assert_eq!(found, std::slice::from_ref(&key));

    let unfinished = host.turns.durable.unfinished.finish(key);
    let has_run =
        || unfinished.runs().state == RecoveryState::Running || unfinished.runs().failed > 0;
    eventually(|| has_run().then_some(())).await;
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_stops_waiting_for_an_object_lock_if_the_host_no_longer_leads() {
    let host = TestHost::new().await;
    let lost = Class {
        version: 99,
        digest: Digest::of(b"lost").as_bytes().to_vec().into(),
        ..deployed(&host)
    };
    lock_for(&host, &turn(lost, call())).await;
    let class = name();
    let object = id("o");
    let write = WriteObject::default();
    let request = TurnRequest::write(&class, &object, &write, soon());
    let queued = host.turns.queue(&request, None).await.unwrap();
    host.odgm.shutdown().await;
    let problem = host.turns.run(&request, queued).await.err().unwrap();
    assert_eq!(problem.kind(), Code::NotLeader);
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_stores_only_the_ids_of_secrets() {
    let host = TestHost::with(&guest("guest_walker"), 16).await;
    set_config(&host, text(&"x".repeat(4096))).await;
    set_config(&host, secret("A", 1)).await;
    // Nothing serves the nested call, so the object stays locked.
    let walk = Invoke {
        method: "walk".into(),
        payload: "[1]".into(),
        ..call()
    };
    let partition = partition_of(&host, &id("o"));
    let class = deployed(&host).id;
    let turns = host.turns.clone();
    let walking = tokio::spawn(async move { invoke(&turns, walk, soon()).await });
    let lock = eventually(|| partition.object_lock(class, &id("o")).unwrap()).await;
    assert!(lock.turn.len() < 4096);
    let stored = StoredTurn::decode(lock.turn).unwrap().secret_ids;
    assert_eq!(stored, [u64::from_be_bytes([1; 8])]);
    walking.abort();
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_of_replaced_code_reads_current_values_and_no_later_secret() {
    let host = TestHost::with(&wat::parse_str(ENVIRONMENT).unwrap(), 16).await;
    let class = deployed(&host);
    let replay = async |object: &str| {
        let call = Invoke {
            object: Some(object.into()),
            invocation: object.into(),
            ..call()
        };
        let stored = turn(class.clone(), call.clone());
        lock_for(&host, &stored).await;
        invoke(&host.turns, call, soon())
            .await
            .unwrap()
            .payload
            .unwrap()
    };
    set_config(&host, text("new")).await;
    assert_eq!(replay("a").await, r#"[["KEY","new"]]"#);
    replace_code(&host).await;
    // Its time is before the lock, as if a clock were wrong.
    set_config(&host, secret("A", 1)).await;
    assert_eq!(replay("b").await, r#"[["KEY","new"]]"#);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_code_is_not_loaded_with_a_later_secret() {
    let host = TestHost::new().await;
    let old = deployed(&host);
    set_config(&host, secret("A", 1)).await;
    set_config(&host, secret("B", 2)).await;
    replace_code(&host).await;
    set_config(&host, secret("B", 3)).await;
    set_config(&host, secret("C", 4)).await;
    // as a call that has found the class before the deployment
    assert!(!host.classes.preload(&old, true).await);
    let ids = [1, 2].map(|n| u64::from_be_bytes([n; 8]));
    let loaded = host.classes.load_revision(&name(), &old, &ids).await;
    assert_eq!(loaded.unwrap().config.entries, [secret("A", 1)]);
    host.odgm.shutdown().await;
}
