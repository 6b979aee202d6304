//! The limits of a turn, each with its own error code.

use std::time::{Duration, Instant};

use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;

use super::{CallContext, Fixture, MapObject, call_error, call_json, guest, json, raw, run, types};

fn modified(mut call: CallContext, change: impl FnOnce(&mut CallContext)) -> CallContext {
    change(&mut call);
    call
}

#[tokio::test]
async fn endless_loop_ends_at_its_processor_time() {
    let (_fixture, component) = types().await;
    let call = modified(json("spin", ""), |call| {
        call.limits.cpu_ms = 50;
        // on a busy machine, 50 ms of processor time may take much longer
        call.limits.wall_ms = 60_000;
    });
    let problem = call_error(&component, call, Code::CpuLimit).await;
    assert_eq!(
        problem.detail,
        "the method exceeded its processor time of cpu_ms = 50"
    );
    assert_eq!(call_json(&component, "increment", "[1]").await, "42");
}

#[tokio::test]
async fn waiting_uses_no_processor_time() {
    let (_fixture, component) = types().await;
    let call = modified(json("sleep-for", "[150]"), |call| call.limits.cpu_ms = 50);
    let start = Instant::now();
    assert!(run(&component, call).await.is_ok());
    assert!(start.elapsed() >= Duration::from_millis(150));
}

#[tokio::test]
async fn turn_ends_at_its_wall_time() {
    let (_fixture, component) = types().await;
    for (method, body) in [("sleep-for", "[60000]"), ("spin", "")] {
        let call = modified(json(method, body), |call| {
            call.limits.wall_ms = 50;
            call.limits.cpu_ms = 10_000;
        });
        let problem = call_error(&component, call, Code::WallLimit).await;
        assert_eq!(problem.detail, "the method took longer than wall_ms = 50");
    }
}

#[tokio::test]
async fn turn_ends_at_the_deadline_of_its_caller() {
    let (_fixture, component) = types().await;
    let soon = |ms| tokio::time::Instant::now() + Duration::from_millis(ms);
    // late enough for the function to start
    let call = modified(json("sleep-for", "[60000]"), |call| {
        call.deadline = soon(1000);
    });
    let problem = call_error(&component, call, Code::Deadline).await;
    assert_eq!(problem.execution, Execution::Unspecified as i32);
    let call = modified(json("sleep-for", "[1]"), |call| call.deadline = soon(0));
    let problem = call_error(&component, call, Code::Deadline).await;
    assert_eq!(problem.execution, Execution::NotRun as i32);
}

#[tokio::test(flavor = "current_thread")]
async fn endless_loop_does_not_block_its_thread() {
    let (_fixture, component) = types().await;
    let over = std::cell::Cell::new(false);
    let spinning = async {
        let call = modified(json("spin", ""), |call| {
            call.limits.cpu_ms = 300;
            call.limits.wall_ms = 60_000;
        });
        let spun = run(&component, call).await;
        over.set(true);
        spun
    };
    let others = async {
        let mut done = 0;
        while !over.get() {
            assert_eq!(call_json(&component, "increment", "[1]").await, "42");
            tokio::task::yield_now().await;
            done += 1;
        }
        done
    };
    let (spun, done) = tokio::join!(spinning, others);
    assert_eq!(spun.unwrap_err().kind(), Code::CpuLimit);
    assert!(done >= 5, "only {done} turns ran beside the loop");
}

#[tokio::test]
async fn memory_past_the_limit_is_rejected() {
    let (_fixture, component) = types().await;
    let call = modified(json("hog", ""), |call| call.limits.memory_mib = 16);
    let problem = call_error(&component, call, Code::MemoryLimit).await;
    assert_eq!(
        problem.detail,
        "the method exceeded its memory limit of 16 MiB"
    );
    // a guest can handle a failed allocation
    assert_eq!(call_json(&component, "hog-politely", "").await, "true");
}

#[tokio::test]
async fn initial_memory_past_the_limit_is_rejected() {
    let fixture = Fixture::new();
    let component = fixture
        .load_text(
            r#"(component
                (core module $m (memory 1024) (func (export "f")))
                (core instance $i (instantiate $m))
                (func (export "run") (canon lift (core func $i "f"))))"#,
        )
        .await
        .unwrap();
    assert!(run(&component, json("run", "")).await.is_ok());
    let call = modified(json("run", ""), |call| call.limits.memory_mib = 63);
    call_error(&component, call, Code::MemoryLimit).await;
}

#[tokio::test]
async fn oversized_request_or_result_is_rejected() {
    let (_fixture, component) = types().await;
    let small = |call| modified(call, |call| call.limits.payload_kib = 4);
    assert!(
        run(&component, small(raw("echo-bytes", &[1; 4096])))
            .await
            .is_ok()
    );
    let problem = call_error(
        &component,
        small(raw("echo-bytes", &[1; 4097])),
        Code::PayloadTooLarge,
    )
    .await;
    assert_eq!(
        problem.detail,
        "the request has 4097 bytes; the limit of the class is 4096"
    );
    let raw_result = |bytes: u32| {
        small(CallContext {
            accept: oprc_types::wire::PayloadForm::Raw,
            ..json("give", &format!("[{bytes}]"))
        })
    };
    assert!(run(&component, raw_result(4096)).await.is_ok());
    let problem = call_error(&component, raw_result(4097), Code::PayloadTooLarge).await;
    assert_eq!(
        problem.detail,
        "the result has 4097 bytes; the limit of the class is 4096"
    );
}

#[tokio::test]
async fn huge_result_is_rejected_before_it_is_copied() {
    let (_fixture, component) = types().await;
    let call = modified(json("give", "[50000000]"), |call| {
        call.limits.payload_kib = 4;
        call.limits.memory_mib = 128;
    });
    let problem = call_error(&component, call, Code::PayloadTooLarge).await;
    assert_eq!(
        problem.detail,
        "the method passed too much data in one call to or from the host"
    );
}

#[tokio::test]
async fn arguments_of_an_import_are_limited() {
    let (_fixture, component) = types().await;
    for (bytes, detail) in [
        (
            40_000_000,
            "the method set field \"big\" to 40000000 bytes; a value has at most 1048576",
        ),
        (
            42_000_000,
            "the method passed too much data in one call to or from the host",
        ),
    ] {
        let call = modified(json("put-big", &format!("[{bytes}]")), |call| {
            call.limits.payload_kib = 1;
            call.limits.memory_mib = 256;
        });
        assert_eq!(
            call_error(&component, call, Code::PayloadTooLarge)
                .await
                .detail,
            detail
        );
    }
}

#[tokio::test]
async fn largest_payload_is_accepted() {
    let (_fixture, component) = types().await;
    let mut call = raw("echo-bytes", &vec![7; 16 * 1024 * 1024]);
    call.limits.payload_kib = 16_384;
    call.limits.memory_mib = 256;
    assert_eq!(
        run(&component, call).await.unwrap().payload.unwrap().len(),
        16 * 1024 * 1024
    );
}

#[tokio::test]
async fn trap_has_a_backtrace() {
    let (_fixture, component) = types().await;
    let problem = call_error(&component, json("panic-with", "[\"oh no\"]"), Code::Trap).await;
    assert!(
        problem.detail.starts_with("panic: oh no (") && problem.detail.contains(".rs:"),
        "{problem}"
    );
    let stack = &problem.backtrace;
    assert!(!stack.is_empty() && !stack.contains("abort"), "{stack}");
    let problem = call_error(&component, json("recurse", "[100000000]"), Code::Trap).await;
    assert!(
        problem.detail.contains("call stack exhausted") || problem.detail.contains("out of bounds"),
        "{problem}"
    );
    let problem = call_error(&component, json("quit", ""), Code::Trap).await;
    assert!(
        problem.detail.starts_with("the method called exit"),
        "{problem}"
    );
}

#[tokio::test]
async fn turn_past_the_quota_of_its_class_is_rejected() {
    let (_fixture, component) = types().await;
    let sleeps = (0..12).map(|_| run(&component, json("sleep-for", "[200]")));
    let other = CallContext {
        class: ClassName::parse("Other").unwrap(),
        ..json("sleep-for", "[200]")
    };
    let (results, other) = tokio::join!(futures::future::join_all(sleeps), run(&component, other));
    assert!(other.is_ok(), "{other:?}");
    let rejected: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert_eq!(
        rejected.len(),
        4,
        "twelve turns, and eight of 16 slots for one class"
    );
    for problem in rejected {
        assert_eq!(
            (problem.kind(), problem.execution),
            (Code::Overloaded, Execution::NotRun as i32)
        );
        assert!(
            problem.retry_after_ms > 0 && problem.detail.contains("class Bench"),
            "{problem}"
        );
    }
    assert_eq!(call_json(&component, "increment", "[1]").await, "42");
}

#[tokio::test]
async fn call_of_a_client_waits_for_a_slot_until_shortly_before_its_deadline() {
    let (_fixture, component) = types().await;
    let of_client = |patience| {
        let mut call = json("increment", "[1]");
        let deadline = tokio::time::Instant::now() + patience;
        let client = component.register_client(&call.class, &call.method, deadline);
        call.client = Some(client.call().clone());
        call.limits.wall_ms = 60_000;
        (call, client)
    };
    let (patient, _first) = of_client(Duration::from_mins(1));
    let (impatient, _second) = of_client(Duration::from_millis(20));
    let take = || component.limits.permits.acquire(&patient, 1).ok();
    let slots: Vec<_> = std::iter::from_fn(take).collect();

    let rejected = async {
        let problem = call_error(&component, impatient, Code::Overloaded).await;
        assert_eq!(problem.execution(), Execution::NotRun);
        drop(slots);
    };
    let (served, ()) = tokio::join!(run(&component, patient), rejected);
    served.unwrap();
}

#[tokio::test]
async fn guest_cannot_access_files_network_or_environment() {
    let (_fixture, component) = types().await;
    let problem = call_error(&component, json("peek", ""), Code::Invalid).await;
    assert!(problem.detail.ends_with("use a task"), "{problem}");

    let function = MapObject {
        object: None,
        ..MapObject::default()
    };
    let (output, _) = component.call_on(json("peek", ""), function).await;
    let seen = String::from_utf8(output.unwrap().payload.unwrap().to_vec()).unwrap();
    assert!(
        seen.starts_with("\"0 Err(") && seen.ends_with(" 0\""),
        "{seen}"
    );
    assert!(!seen.contains("Ok("), "{seen}");
}

#[tokio::test]
async fn component_is_usable_after_a_dropped_call() {
    let (_fixture, component) = types().await;
    let call = run(&component, json("sleep-for", "[60000]"));
    assert!(
        tokio::time::timeout(Duration::from_millis(20), call)
            .await
            .is_err()
    );
    let handler = Fixture::new();
    let handler = handler.load(&guest("guest_handler")).await.unwrap();
    assert!(run(&handler, raw("echo", b"x")).await.is_ok());
    assert_eq!(call_json(&component, "increment", "[1]").await, "42");
}
