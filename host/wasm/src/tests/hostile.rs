//! Small components that try to make the host do work without a limit.

use std::time::Duration;

use oprc_types::error::Code;

use super::{CallContext, Fixture, call_error, json};

const HOUR_MS: u64 = 3_600_000;

/// A call that no limit on time ends.
pub(super) fn unlimited(body: &str) -> CallContext {
    let mut call = json("run", body);
    call.limits.cpu_ms = HOUR_MS;
    call.limits.wall_ms = HOUR_MS;
    call.deadline = tokio::time::Instant::now() + Duration::from_millis(HOUR_MS);
    call
}

/// A component whose method calls `$f` with this argument.
fn calling(functions: &str, argument: u32) -> String {
    format!(
        r#"(component
            (core module $m
                {functions}
                (func (export "run") (drop (call $f (i32.const {argument})))))
            (core instance $i (instantiate $m))
            (func (export "run") (canon lift (core func $i "run"))))"#
    )
}

#[tokio::test]
async fn backtrace_has_the_offsets_of_the_deployed_file() {
    let function = "(func $f (param i32) (result i32) (i32.div_u (i32.const 0x2a) (local.get 0)))";
    let bytes = wat::parse_str(calling(function, 0)).unwrap();
    let last_operators = [0x41, 0x2a, 0x20, 0x00, 0x6e];
    let found = bytes.windows(5).position(|bytes| bytes == last_operators);
    let offset = found.unwrap() + 4;
    let fixture = Fixture::new();
    let component = fixture.load(&bytes).await.unwrap();
    let problem = call_error(&component, unlimited(""), Code::Trap).await;
    let frame = format!(" {offset:#x} - m!f\n");
    assert!(
        problem.backtrace.contains(&frame),
        "{frame}{}",
        problem.backtrace
    );
}

#[tokio::test]
async fn backtrace_truncates_a_long_name() {
    let name = "n".repeat(10_000);
    let function = format!(r#"(func $f (@name "{name}") (param i32) (result i32) unreachable)"#);
    let fixture = Fixture::new();
    let component = fixture.load_text(&calling(&function, 0)).await.unwrap();
    let problem = call_error(&component, unlimited(""), Code::Trap).await;
    assert!(problem.backtrace.contains("nnn...\n"), "{problem:?}");
}

#[tokio::test]
async fn backtrace_does_not_expand_a_cpp_name() {
    // each group repeats the previous one ten times
    let groups = ["1", "2", "3", "4"].map(|id| format!("S0_I{}E", format!("S{id}_").repeat(10)));
    let name = format!("_Z1f1a1bIS_S_E{}", groups.concat());
    let text = format!(
        r#"(component
            (core module $m (func ${name} (export "run") unreachable))
            (core instance $i (instantiate $m))
            (func (export "run") (canon lift (core func $i "run"))))"#
    );
    let fixture = Fixture::new();
    let component = fixture.load_text(&text).await.unwrap();
    let backtrace = call_error(&component, unlimited(""), Code::Trap)
        .await
        .backtrace;
    assert!(backtrace.len() < 300, "{} bytes", backtrace.len());
    assert!(backtrace.ends_with(&format!(" - m!{name}")), "{backtrace}");
}

/// Its method returns `count` strings, which all are the same MiB of zeros. Its memory has 17
/// pages.
const OVERLAPPING_STRINGS: &str = r#"(component
    (core module $m
        (memory (export "memory") 17)
        (func (export "run") (param $count i32) (result i32)
            (i32.store (i32.const 0) (i32.const 8))
            (i32.store (i32.const 4) (local.get $count))
            (loop $next
                (i32.store (i32.mul (local.get $count) (i32.const 8)) (i32.const 65536))
                (i32.store offset=4 (i32.mul (local.get $count) (i32.const 8)) (i32.const 1048576))
                (br_if $next (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
            (i32.const 0)))
    (core instance $i (instantiate $m))
    (alias core export $i "memory" (core memory $bytes))
    (func (export "run") (param "count" u32) (result (list string))
        (canon lift (core func $i "run") (memory $bytes))))"#;

#[tokio::test]
async fn result_with_overlapping_items_is_limited() {
    let fixture = Fixture::new();
    let component = fixture.load_text(OVERLAPPING_STRINGS).await.unwrap();
    // 40 MiB and 40 times 2 MiB are 120 MiB, and the list needs some of them
    for (count, detail) in [
        (3, "the method's result has more than 2097152 bytes"),
        (136, "the method passed too much data in one call"),
    ] {
        let mut call = unlimited(&format!("[{count}]"));
        call.limits.payload_kib = 2_048;
        let problem = call_error(&component, call, Code::PayloadTooLarge).await;
        assert!(problem.detail.starts_with(detail), "{problem}");
    }
}
