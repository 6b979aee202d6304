//! A turn with much memory runs only on spare threads. Without one, it ends at its time limit.

use std::sync::Arc;

use oprc_types::error::Code;

use super::hostile::unlimited;
use super::{CallContext, Fixture, LoadedComponent, call_error};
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
