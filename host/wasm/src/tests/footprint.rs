//! What a turn takes besides linear memory counts for its class: its stack, tables, handles and
//! slots of the pool.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::MIB;

use super::{CallContext, CallOutput, Fixture, call_error, json, run};
use crate::LoadedComponent;
use crate::instance::HANDLES_MAX;

/// A component with `instances` instances of a module with these `items`. Its method `run` returns
/// at once, and `spin` never.
fn component(items: &str, instances: usize) -> String {
    let instances = "(core instance (instantiate $m))".repeat(instances - 1);
    format!(
        r#"(component
            (core module $m {items} (func $f (export "run")) (func (export "spin") (loop (br 0))))
            (core instance $i (instantiate $m))
            {instances}
            (func (export "run") (canon lift (core func $i "run")))
            (func (export "spin") (canon lift (core func $i "spin"))))"#
    )
}

/// A call that no limit on time ends.
fn call(method: &str, body: &str, memory_mib: u64) -> CallContext {
    const HOUR_MS: u64 = 3_600_000;
    let mut call = json(method, body);
    call.limits.memory_mib = memory_mib;
    call.limits.cpu_ms = HOUR_MS;
    call.limits.wall_ms = HOUR_MS;
    call.deadline = tokio::time::Instant::now() + Duration::from_millis(HOUR_MS);
    call
}

/// Starts a turn that has its instance, and runs until it is dropped.
async fn spinning<'c>(
    fixture: &Fixture,
    component: &'c LoadedComponent,
    call: CallContext,
) -> BoxFuture<'c, Result<CallOutput, Problem>> {
    let before = fixture.runtime.usage().memory.in_use;
    let mut turn = run(component, call).boxed();
    while fixture.runtime.usage().memory.in_use == before {
        let ended = (&mut turn).now_or_never();
        assert!(ended.is_none(), "{ended:?}");
        tokio::task::yield_now().await;
    }
    turn
}

/// Asserts that the method `run` needs `mib` MiB, and fails with one less.
async fn assert_needs(text: &str, mib: u64) {
    let fixture = Fixture::new();
    let component = fixture.load_text(text).await.unwrap();
    run(&component, call("run", "", mib)).await.unwrap();
    call_error(&component, call("run", "", mib - 1), Code::MemoryLimit).await;
}

#[tokio::test]
async fn deep_stack_counts() {
    // A frame has at least 16 bytes.
    let text = r#"(component
        (core module $m
            (func $descend (export "spin") (param $levels i32)
                (loop (br_if 0 (i32.eqz (local.get $levels))))
                (call $descend (i32.sub (local.get $levels) (i32.const 1)))))
        (core instance $i (instantiate $m))
        (func (export "spin") (param "levels" u32) (canon lift (core func $i "spin"))))"#;
    let fixture = Fixture::new();
    let component = fixture.load_text(text).await.unwrap();
    let mut deep = call("spin", "[131072]", 64);
    deep.limits.cpu_ms = 10_000;

    let mut turn = run(&component, deep).boxed();
    while fixture.runtime.usage().memory.in_use < 2 * MIB {
        let ended = (&mut turn).now_or_never();
        assert!(ended.is_none(), "{ended:?}");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn tables_count() {
    assert_needs(&component("(table 131072 funcref)", 16), 16).await;
}

#[tokio::test]
async fn growth_of_a_table_counts_unless_it_fails() {
    let text = r#"(component
        (core module $m
            (table $small 0 1 funcref) (table $a 0 funcref) (table $b 0 funcref)
            (func (export "grow") (result i32)
                (drop (table.grow $small (ref.null func) (i32.const 131072)))
                (drop (table.grow $a (ref.null func) (i32.const 131072)))
                (drop (table.grow $b (ref.null func) (i32.const 131072)))
                (i32.add (table.size $a) (table.size $b))))
        (core instance $i (instantiate $m))
        (func (export "grow") (result u32) (canon lift (core func $i "grow"))))"#;
    let fixture = Fixture::new();
    let component = fixture.load_text(text).await.unwrap();
    for (mib, elements) in [(1, "131072"), (2, "262144")] {
        let output = run(&component, call("grow", "", mib)).await.unwrap();
        assert_eq!(output.payload.unwrap(), elements);
    }
}

#[tokio::test]
async fn tables_use_the_memory_quota_of_their_class() {
    let fixture = Fixture::new();
    let text = component("(table 131072 funcref) (table 131072 funcref)", 1);
    let component = fixture.load_text(&text).await.unwrap();
    let turn = spinning(&fixture, &component, call("spin", "", 64)).await;
    assert!(fixture.runtime.usage().memory.in_use > 3 * MIB / 2);
    drop(turn);
    assert_eq!(fixture.runtime.usage().memory.in_use, 0);
}

/// A component whose method `create` creates handles of its own resource.
const HANDLES: &str = r#"(component $c
    (type $r (resource (rep i32)))
    (core func $new (canon resource.new $r))
    (core module $m
        (import "" "new" (func $new (param i32) (result i32)))
        (func (export "run"))
        (func (export "create") (param $n i32)
            (loop
                (drop (call $new (local.get $n)))
                (br_if 0 (local.tee $n (i32.sub (local.get $n) (i32.const 1)))))))
    (core instance $i (instantiate $m (with "" (instance (export "new" (func $new))))))
    (func (export "run") (canon lift (core func $i "run")))
    (func (export "create") (param "n" u32) (canon lift (core func $i "create"))))"#;

#[tokio::test]
async fn handle_past_the_limit_is_rejected() {
    let fixture = Fixture::new();
    let component = fixture.load_text(HANDLES).await.unwrap();
    let create = |handles: usize| call("create", &format!("[{handles}]"), 1);
    run(&component, create(HANDLES_MAX)).await.unwrap();
    let problem = call_error(&component, create(HANDLES_MAX + 1), Code::Trap).await;
    assert!(problem.detail.contains("handle limit"), "{problem}");
}

#[tokio::test]
async fn turn_takes_slots_for_its_memories_and_tables() {
    let fixture = Fixture::new();
    for (memories, tables, slots) in [(2, 4, 1), (3, 0, 2), (1, 5, 2), (8, 0, 4), (1, 16, 4)] {
        let items = "(memory 1)".repeat(memories) + &"(table 1 funcref)".repeat(tables);
        let component = fixture.load_text(&component(&items, 1)).await.unwrap();
        let _turn = spinning(&fixture, &component, call("spin", "", 64)).await;
        assert_eq!(fixture.runtime.usage().slots.in_use, slots, "{items}");
    }
}

#[tokio::test]
async fn class_with_the_largest_turns_leaves_capacity_for_others() {
    let fixture = Fixture::new();
    let items = "(memory 1) (table 1 funcref) (table 1 funcref)";
    let component = fixture.load_text(&component(items, 8)).await.unwrap();
    // eight of 16 slots
    let _first = spinning(&fixture, &component, call("spin", "", 64)).await;
    let _second = spinning(&fixture, &component, call("spin", "", 64)).await;
    let problem = call_error(&component, call("run", "", 64), Code::Overloaded).await;
    assert!(problem.detail.contains("class Bench"), "{problem}");
    let other = CallContext {
        class: ClassName::parse("Other").unwrap(),
        ..call("run", "", 64)
    };
    run(&component, other).await.unwrap();
}

#[test]
fn pool_has_the_most_core_instances_for_each_slot() {
    let engine =
        crate::engine_config::new_engine(2, crate::limits::TotalMemory::new(None), None).unwrap();
    let component = wat::parse_str(component("", 128)).unwrap();
    let component = wasmtime::component::Component::new(&engine, component).unwrap();
    let linker = wasmtime::component::Linker::new(&engine);
    let mut stores = [(); 2].map(|()| wasmtime::Store::new(&engine, ()));
    for store in &mut stores {
        store.set_epoch_deadline(1);
        linker.instantiate(store, &component).unwrap();
    }
}
