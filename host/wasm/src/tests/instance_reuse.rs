//! Which turns share an instance. The guest `tally` returns how many runs its instance has had.

use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt as _;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, Digest};

use super::logs::CollectedEvents;
use super::{Fixture, call_error, guest, json};
use super::{MapObject, compiler_in_this_process};
use crate::instance::{IDLE_INSTANCES_MAX, IDLE_TIME_MAX};
use crate::{
    CallContext, ClassRevision, InstanceLease, InstanceReuse, LoadedComponent, Runtime,
    RuntimeConfig,
};

async fn tally() -> (Fixture, Arc<LoadedComponent>) {
    let fixture = Fixture::new();
    let component = fixture.load(&guest("guest_tally")).await.unwrap();
    (fixture, component)
}

fn step_of(class: &str, revision: u64, action: &str) -> CallContext {
    let mut call = json("step", &format!("[\"{action}\"]"));
    call.class = ClassName::parse(class).unwrap();
    call.reuse = Some(Arc::new(ClassRevision {
        class: call.class.clone(),
        revision,
        version: 1,
    }));
    call
}

fn step(action: &str) -> CallContext {
    step_of("Bench", 1, action)
}

/// Returns the runs of the instance, and its lease.
async fn uncommitted(
    component: &LoadedComponent,
    call: CallContext,
    reuse: InstanceReuse,
) -> (u32, Option<InstanceLease>) {
    let object = MapObject {
        reuse,
        ..MapObject::default()
    };
    let (result, object) = component.call_on(call, object).await;
    let (runs, _): (u32, i64) = serde_json::from_slice(&result.unwrap().payload.unwrap()).unwrap();
    (runs, object.lease)
}

/// Returns the runs of the instance after a turn that takes effect.
async fn runs(component: &LoadedComponent, call: CallContext) -> u32 {
    let (runs, lease) = uncommitted(component, call, InstanceReuse::Always).await;
    if let Some(lease) = lease {
        lease.release();
    }
    runs
}

#[tokio::test]
async fn instance_is_shared_only_within_one_revision_of_a_class() {
    let (_fixture, tally) = tally().await;
    for expected in 1..=3 {
        assert_eq!(runs(&tally, step("")).await, expected);
        assert_eq!(runs(&tally, json("step", r#"[""]"#)).await, 1);
        assert_eq!(runs(&tally, step_of("Bench", 2, "")).await, expected);
        assert_eq!(runs(&tally, step_of("Other", 1, "")).await, expected);
        assert_eq!(
            uncommitted(&tally, step(""), InstanceReuse::Never).await.0,
            1
        );
    }
}

#[tokio::test]
async fn instance_is_dropped_unless_its_turn_ends_cleanly() {
    let (fixture, tally) = tally().await;
    let is_dropped = || fixture.runtime.usage().slots.in_use == 0;
    let mut spin = step("spin");
    spin.limits.cpu_ms = 1;
    let mut sleep = step("sleep");
    sleep.limits.wall_ms = 1;
    for (call, code) in [
        (step("fail"), Code::FunctionError),
        (step("trap"), Code::Trap),
        (spin, Code::CpuLimit),
        (sleep, Code::WallLimit),
    ] {
        assert_eq!(runs(&tally, step("")).await, 1);
        call_error(&tally, call, code).await;
        assert!(is_dropped(), "{code:?}");
    }

    runs(&tally, step("")).await;
    let cancelled = tally
        .call_on(step("sleep"), MapObject::default())
        .now_or_never();
    assert!(cancelled.is_none() && is_dropped());

    assert_eq!(runs(&tally, step("use-http")).await, 1);
    assert_eq!(runs(&tally, step("keep-handle")).await, 2);
    assert!(is_dropped());

    // the second allocation passes half of the limit
    assert_eq!(runs(&tally, step("allocate")).await, 1);
    assert!(fixture.runtime.usage().memory.in_use > 20 << 20);
    assert_eq!(runs(&tally, step("allocate")).await, 2);
    assert!(is_dropped());

    let (_, lease) = uncommitted(&tally, step(""), InstanceReuse::Always).await;
    assert_eq!(
        runs(&tally, step("keep-handle")).await,
        1,
        "the commit is pending"
    );
    drop(lease);
    assert_eq!(runs(&tally, step("")).await, 1, "the commit has failed");
    assert_eq!(fixture.runtime.usage().slots.in_use, 1);
}

#[tokio::test]
async fn turn_that_may_become_durable_moves_to_a_fresh_instance_before_an_effect() {
    let (_fixture, tally) = tally().await;
    for (revision, action) in [(1, "call"), (2, "use-http")] {
        let step = |action| step_of("Bench", revision, action);
        let reuse = InstanceReuse::UntilEffect;
        runs(&tally, step("")).await;
        assert_eq!(runs(&tally, step(action)).await, 2, "a function stays");
        assert_eq!(uncommitted(&tally, step(action), reuse).await.0, 1);
        // the next turn of the method uses up no instance
        assert_eq!(runs(&tally, step("")).await, 1);
        assert_eq!(uncommitted(&tally, step(action), reuse).await.0, 1);
        assert_eq!(runs(&tally, step("")).await, 2);
    }
}

#[tokio::test]
async fn output_and_caller_belong_to_the_current_turn() {
    let (_fixture, tally) = tally().await;
    let events = CollectedEvents::default();
    let _guard = tracing::subscriber::set_default(events.clone());
    for (number, name) in [(1, "alice"), (2, "bob")] {
        let mut call = step("print");
        call.caller = name.into();
        call.invocation = name.into();
        runs(&tally, call).await;
        let lines = std::mem::take(&mut *events.0.lock().unwrap());
        let [line] = &lines[..] else {
            panic!("{lines:?}")
        };
        assert!(
            line.contains(&format!("message={number} Some({name:?}) ")),
            "{line}"
        );
        assert!(line.contains(&format!("invocation={name:?}")), "{line}");
    }
}

#[tokio::test]
async fn idle_instances_are_evicted_and_expire() {
    let (fixture, tally) = tally().await;
    let Fixture { runtime, .. } = &fixture;
    // twice as many classes as the host has slots
    for number in 0..32 {
        runs(&tally, step_of(&format!("C{number}"), 1, "")).await;
    }
    assert_eq!(runtime.usage().slots.in_use, 8);
    let before = Instant::now();
    assert_eq!(runs(&tally, step_of("C31", 1, "")).await, 2);
    drop(runtime.take_expired_instances(before, |class| class.class.as_str() == "C31"));
    assert_eq!(runtime.usage().slots.in_use, 1);
    drop(runtime.take_expired_instances(Instant::now() + IDLE_TIME_MAX, |_| true));
    assert_eq!(runtime.usage().slots.in_use, 0);
    assert_eq!(runtime.usage().memory.in_use, 0);

    runs(&tally, step("")).await;
    drop(tally);
    runtime.remove(Digest::of(&guest("guest_tally"))).await;
    assert_eq!(runtime.usage().slots.in_use, 0, "the component is unloaded");
}

#[tokio::test]
async fn idle_instances_of_a_class_are_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let config = RuntimeConfig {
        turns_max: 256,
        ..RuntimeConfig::new(dir.path(), compiler_in_this_process())
    };
    let runtime = Runtime::new(&config).unwrap();
    let fixture = Fixture { runtime, dir };
    let tally = fixture.load(&guest("guest_tally")).await.unwrap();
    let mut leases = Vec::new();
    for turns in 1..=IDLE_INSTANCES_MAX + 1 {
        leases.push(uncommitted(&tally, step(""), InstanceReuse::Always).await);
        assert_eq!(
            fixture.runtime.usage().slots.in_use,
            turns.min(IDLE_INSTANCES_MAX)
        );
    }
}
