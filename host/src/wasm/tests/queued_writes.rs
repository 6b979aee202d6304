//! Guests that leave many writes to the engine's event loop, where no code of theirs runs.

use std::future::poll_fn;
use std::pin::pin;

use oprc_types::error::Code;

use super::hostile::unlimited;
use super::{Fixture, call_error, run};

/// Its method starts `count` writes with the code in `start`. Each one gets its reader afterwards, so the event loop
/// has them all. The method returns after the last of them; never if there is none.
fn writer(imports: &str, core_imports: &str, names: &[&str], start: &str) -> String {
    let exports = names
        .iter()
        .map(|n| format!(r#"(export "{n}" (func ${n}))"#));
    let exports = exports.collect::<Vec<_>>().join(" ");
    format!(
        r#"(component
            (core module $memory (memory (export "memory") 2))
            (core instance $memory (instantiate $memory))
            (alias core export $memory "memory" (core memory $bytes))
            {imports}
            (core func $new-set (canon waitable-set.new))
            (core func $join (canon waitable.join))
            (core func $return (canon task.return))
            (core module $m
                (import "host" "memory" (memory 2))
                (import "host" "new" (func $new (result i64)))
                (import "host" "new-set" (func $new-set (result i32)))
                (import "host" "join" (func $join (param i32 i32)))
                (import "host" "return" (func $return))
                {core_imports}
                (global $set (mut i32) (i32.const 0))
                (global $left (mut i32) (i32.const 0))
                (func $wait (result i32) (i32.or (i32.const 2) (i32.shl (global.get $set) (i32.const 4))))
                (func (export "run") (param $count i32) (result i32) (local $ends i64) (local $reader i32) (local $writer i32)
                    (global.set $set (call $new-set))
                    (loop $next (if (i32.lt_u (global.get $left) (local.get $count)) (then
                        (local.set $ends (call $new))
                        (local.set $reader (i32.wrap_i64 (local.get $ends)))
                        (local.set $writer (i32.wrap_i64 (i64.shr_u (local.get $ends) (i64.const 32))))
                        {start}
                        (call $join (local.get $writer) (global.get $set))
                        (global.set $left (i32.add (global.get $left) (i32.const 1)))
                        (br $next))))
                    (call $wait))
                (func (export "written") (param i32 i32 i32) (result i32)
                    (global.set $left (i32.sub (global.get $left) (i32.const 1)))
                    (if (global.get $left) (then (return (call $wait))))
                    (call $return)
                    (i32.const 0)))
            (core instance $i (instantiate $m (with "host" (instance
                (export "memory" (memory $bytes)) (export "new" (func $new)) (export "new-set" (func $new-set))
                (export "join" (func $join)) (export "return" (func $return)) {exports}))))
            (func (export "run") async (param "count" u32)
                (canon lift (core func $i "run") async (callback (core func $i "written")))))"#
    )
}

/// Writes 64 KiB to each stream, and makes it the standard output.
fn output_writer() -> String {
    let imports = r#"
        (import "wasi:cli/stdout@0.3.0" (instance $stdout
            (type $enum (enum "io" "illegal-byte-sequence" "pipe"))
            (export "error-code" (type $code (eq $enum)))
            (export "write-via-stream" (func (param "data" (stream u8)) (result (future (result (error $code))))))))
        (type $stream (stream u8))
        (core func $new (canon stream.new $stream))
        (core func $write (canon stream.write $stream async (memory $bytes)))
        (core func $print (canon lower (func $stdout "write-via-stream")))"#;
    let core_imports = r#"
        (import "host" "write" (func $write (param i32 i32 i32) (result i32)))
        (import "host" "print" (func $print (param i32) (result i32)))"#;
    let start = "
        (drop (call $write (local.get $writer) (i32.const 0) (i32.const 65536)))
        (drop (call $print (local.get $reader)))";
    writer(imports, core_imports, &["write", "print"], start)
}

/// The type `error-code` of `wasi:http`, as a part of an instance type.
const HTTP_ERROR_CODE: &str = r#"
    (type $dns-record (record (field "rcode" (option string)) (field "info-code" (option u16))))
    (export "DNS-error-payload" (type $dns (eq $dns-record)))
    (type $tls-record (record (field "alert-id" (option u8)) (field "alert-message" (option string))))
    (export "TLS-alert-received-payload" (type $tls (eq $tls-record)))
    (type $size-record (record (field "field-name" (option string)) (field "field-size" (option u32))))
    (export "field-size-payload" (type $size (eq $size-record)))
    (type $variant (variant
        (case "DNS-timeout") (case "DNS-error" $dns) (case "destination-not-found") (case "destination-unavailable")
        (case "destination-IP-prohibited") (case "destination-IP-unroutable") (case "connection-refused")
        (case "connection-terminated") (case "connection-timeout") (case "connection-read-timeout")
        (case "connection-write-timeout") (case "connection-limit-reached") (case "TLS-protocol-error")
        (case "TLS-certificate-error") (case "TLS-alert-received" $tls) (case "HTTP-request-denied")
        (case "HTTP-request-length-required") (case "HTTP-request-body-size" (option u64))
        (case "HTTP-request-method-invalid") (case "HTTP-request-URI-invalid") (case "HTTP-request-URI-too-long")
        (case "HTTP-request-header-section-size" (option u32)) (case "HTTP-request-header-size" (option $size))
        (case "HTTP-request-trailer-section-size" (option u32)) (case "HTTP-request-trailer-size" $size)
        (case "HTTP-response-incomplete") (case "HTTP-response-header-section-size" (option u32))
        (case "HTTP-response-header-size" $size) (case "HTTP-response-body-size" (option u64))
        (case "HTTP-response-trailer-section-size" (option u32)) (case "HTTP-response-trailer-size" $size)
        (case "HTTP-response-transfer-coding" (option string)) (case "HTTP-response-content-coding" (option string))
        (case "HTTP-response-timeout") (case "HTTP-upgrade-failed") (case "HTTP-protocol-error") (case "loop-detected")
        (case "configuration-error") (case "internal-error" (option string))))
    (export "error-code" (type $code (eq $variant)))"#;

/// Writes an `internal-error` of 64 KiB to each future, and makes it the trailers of a response.
fn error_writer() -> String {
    let imports = format!(
        r#"(import "wasi:http/types@0.3.0" (instance $http
            {HTTP_ERROR_CODE}
            (export "fields" (type $fields (sub resource)))
            (export "response" (type $response (sub resource)))
            (export "[constructor]fields" (func (result (own $fields))))
            (export "[static]response.new" (func
                (param "headers" (own $fields)) (param "contents" (option (stream u8)))
                (param "trailers" (future (result (option (own $fields)) (error $code))))
                (result (tuple (own $response) (future (result (error $code)))))))))
        (alias export $http "fields" (type $fields))
        (alias export $http "error-code" (type $code))
        (type $trailers (future (result (option (own $fields)) (error $code))))
        (core func $new (canon future.new $trailers))
        (core func $write (canon future.write $trailers async (memory $bytes)))
        (core func $headers (canon lower (func $http "[constructor]fields")))
        (core func $respond (canon lower (func $http "[static]response.new") (memory $bytes)))"#
    );
    let core_imports = r#"
        (import "host" "write" (func $write (param i32 i32) (result i32)))
        (import "host" "headers" (func $headers (result i32)))
        (import "host" "respond" (func $respond (param i32 i32 i32 i32 i32)))
        (data (i32.const 0) "\01") (data (i32.const 8) "\26") (data (i32.const 16) "\01\00\00\00\00\00\01\00\00\00\01\00")"#;
    let start = "
        (drop (call $write (local.get $writer) (i32.const 0)))
        (call $respond (call $headers) (i32.const 0) (i32.const 0) (local.get $reader) (i32.const 64))";
    let names = ["write", "headers", "respond"];
    writer(&imports, core_imports, &names, start)
}

#[tokio::test]
async fn other_turns_run_between_large_queued_writes() {
    const WRITES: usize = 32;
    let fixture = Fixture::new();
    for (name, text) in [("output", output_writer()), ("errors", error_writer())] {
        let component = fixture.load_text(&text).await.unwrap();
        let mut turn = pin!(run(&component, unlimited(&format!("[{WRITES}]"))));
        let mut polls = 0;
        let counted = poll_fn(|cx| {
            polls += 1;
            turn.as_mut().poll(cx)
        });
        counted.await.unwrap();
        // an interrupt of the guest can renew the budget within a poll
        assert!(polls >= WRITES / 2, "{name}: {polls}");
    }
}

#[tokio::test]
async fn event_loop_checks_the_processor_time_before_it_waits() {
    let fixture = Fixture::new();
    let component = fixture.load_text(&output_writer()).await.unwrap();
    let mut call = unlimited("[0]");
    call.limits.cpu_ms = 0;
    call.limits.wall_ms = 60_000;
    call_error(&component, call, Code::CpuLimit).await;
}
