//! A turn with much memory runs and is freed only on spare threads. Without one, it ends at its time limit.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use oprc_types::error::Code;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::hostile::unlimited;
use super::{CallContext, Fixture, LoadedComponent, call_error};
use crate::wasm::bench::MapObject;
use crate::wasm::instance_run::InstanceRun;
use crate::wasm::{ClassRevision, InstanceReuse};

/// Has a memory of `pages`, and runs `start` when it is instantiated. Its method runs `body`.
fn component(pages: u32, start: &str, body: &str) -> String {
    format!(
        r#"(component
            (core module $m
                (memory {pages})
                (func $start {start})
                (start $start)
                (func (export "run") {body}))
            (core instance $i (instantiate $m))
            (func (export "run") (canon lift (core func $i "run"))))"#
    )
}

fn large_call() -> CallContext {
    let mut call = unlimited("");
    call.limits.memory_mib = 256;
    call
}

/// Runs `call` while its class has no spare thread.
async fn assert_needs_spare_thread(
    component: &LoadedComponent,
    mut call: CallContext,
    object: MapObject,
) {
    let threads = &component.limits.long_steps.spare_threads;
    let holder = call.shareholder();
    let _taken: Vec<_> = std::iter::from_fn(|| threads.take(&holder).ok()).collect();
    call.limits.wall_ms = 100;
    let (result, _) = component.call(call, object).await;
    assert_eq!(result.unwrap_err().kind(), Code::WallLimit);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_instruction_runs_on_a_runtime_thread_with_large_memory() {
    let fixture = Fixture::new();
    let grow = "(drop (memory.grow (i32.const 1024))) unreachable";
    for text in [
        component(1_025, "unreachable", ""),
        component(1, "unreachable", "").replace("(memory 1)", "(memory 512) (memory 513)"),
        component(1, grow, ""),
        component(1, "", grow),
    ] {
        let component = fixture.load_text(&text).await.unwrap();
        assert_needs_spare_thread(&component, large_call(), MapObject::default()).await;
        call_error(&component, large_call(), Code::Trap).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_instance_with_large_memory_needs_a_spare_thread() {
    let fixture = Fixture::new();
    let component = fixture.load_text(&component(1_025, "", "")).await.unwrap();
    let reusing = || {
        let mut call = large_call();
        call.reuse = Some(Arc::new(ClassRevision {
            class: call.class.clone(),
            revision: 1,
            version: 1,
        }));
        call
    };
    let object = || MapObject {
        reuse: InstanceReuse::Always,
        ..MapObject::default()
    };
    let (result, first) = component.call(reusing(), object()).await;
    result.unwrap();
    first.lease.unwrap().release();
    assert_needs_spare_thread(&component, reusing(), object()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn store_of_a_cancelled_turn_is_freed_beside_the_runtime() {
    let fixture = Fixture::new();
    let component = fixture.load_text(&component(17, "", "")).await.unwrap();
    let limits = component.limits.clone();
    let (instantiated, has_instance) = oneshot::channel();
    let turn = tokio::spawn(async move {
        let (limits, call) = (&component.limits, Arc::new(large_call()));
        let place = limits.take_places(&call, 1).unwrap();
        let access = Box::new(MapObject::default());
        let mut run = InstanceRun::begin(limits, place, &component.engine, &call, access);
        component.instantiate(&mut run.store).await.unwrap();
        instantiated.send(()).unwrap();
        std::future::pending::<()>().await;
        drop(run);
    });
    has_instance.await.unwrap();
    {
        let locks = limits.long_steps.free_locks.iter();
        let _taken: Vec<_> = locks.map(Mutex::lock).collect();
        turn.abort();
        std::thread::sleep(Duration::from_millis(100));
        let (sender, other_task) = mpsc::channel();
        tokio::spawn(async move { sender.send(()) });
        other_task.recv_timeout(Duration::from_mins(1)).unwrap();
        assert!(limits.memory.usage().in_use > 0, "it waits for its lock");
    }
    turn.await.unwrap_err();
    assert_eq!(limits.memory.usage().in_use, 0);
}
