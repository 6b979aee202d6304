//! A turn with much memory runs only on spare threads. Without one, it ends at its time limit.

use std::sync::{Arc, mpsc};

use futures::FutureExt as _;
use oprc_types::catalog::ClassSettings;
use oprc_types::error::Code;

use super::hostile::unlimited;
use super::{CallContext, Fixture, LoadedComponent, call_error, run};
use crate::wasm::abandoned_values::free_later;
use crate::wasm::bench::MapObject;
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

/// Runs its function when it is dropped.
struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_turn_of_a_team_keeps_its_shares_until_another_thread_has_freed_it() {
    let fixture = Fixture::new();
    let text = component(33, "", "(loop $forever (br $forever))");
    let component = fixture.load_text(&text).await.unwrap();
    let mut call = unlimited("");
    call.team = ClassSettings::of_team("Shop*").team();
    let mut turn = Box::pin(run(&component, call));
    while fixture.runtime.usage().memory_bytes <= 33 << 16 {
        assert!((&mut turn).now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    let (resume, paused) = mpsc::channel::<()>();
    free_later(OnDrop(move || paused.iter().for_each(drop)));
    drop(turn);
    let usage = fixture.runtime.usage();
    assert!(usage.instances == 1 && usage.memory_bytes > 33 << 16);

    let (freed, is_freed) = mpsc::channel();
    free_later(OnDrop(move || freed.send(()).unwrap()));
    drop(resume);
    is_freed.recv().unwrap();
    let usage = fixture.runtime.usage();
    assert_eq!((usage.instances, usage.memory_bytes), (0, 0));
}
