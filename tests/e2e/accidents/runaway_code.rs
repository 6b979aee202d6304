//! Code that computes, allocates, prints or compiles without end.

use futures::future::join_all;
use oprc_tests::{
    Class, Kind, Reply, Resources, Server, eventually, guests, heavy_components, run,
};
use oprc_types::error::Code;
use serde_json::json;

use super::Neighbour;
use crate::classes::compiler::{assert_refused, compilers, deploy, impatient, running_compiler};

/// Each loop reaches its `cpu_ms`, however long it waits for a thread.
const SHORT_LOOPS: &str = "[class.limits]\ncpu_ms = 50\nwall_ms = 60000";

/// Calls a method of this many objects at once.
async fn call_objects(class: &Class, method: &str, objects: usize) -> Vec<Reply> {
    let call = |n| {
        let call = class
            .object(format!("o{n}"))
            .method(method)
            .json(&json!({}));
        call.header("x-request-timeout-ms", 60_000).send()
    };
    join_all((0..objects).map(call)).await
}

/// Starts an endless loop in 64 objects of a class with the default limits.
async fn assert_loops_end(class: &Class) {
    for reply in call_objects(class, "spin", 64).await {
        // 64 loops need 32 s of processor time, so most are still queued at their deadline. On
        // a busy machine, even the first ones can reach the default `wall_ms` before their
        // `cpu_ms`.
        let code = reply.json()["code"].take();
        if code != "overloaded" && code != "wall-limit" {
            reply.problem(Code::CpuLimit);
        }
    }
}

#[test]
#[ignore = "slow"]
fn endless_loops_in_64_objects_end_at_the_cpu_limit() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Buggy", guests::prober(), "").await;
        let neighbour = Neighbour::start(&server).await;
        assert_loops_end(&class).await;
        let patient = Class::deploy(&server, "Buggy", guests::prober(), SHORT_LOOPS).await;
        for reply in call_objects(&patient, "spin", 16).await {
            reply.problem(Code::CpuLimit);
        }
        neighbour.assert_unharmed().await;
    });
}

/// A component whose method `spin` derives keys with a million iterations of PBKDF2, without end.
const ENDLESS_HASHING: &str = r#"(component
    (import "oprc:primitives/crypto@0.1.0" (instance $crypto
        (type $codes (enum "unsupported" "too-large" "invalid-key" "invalid-data"))
        (export "error-code" (type $code (eq $codes)))
        (type $fields (record (field "code" $code) (field "message" string)))
        (export "error" (type $error (eq $fields)))
        (export "pbkdf2" (func
            (param "hash" string) (param "password" (list u8)) (param "salt" (list u8))
            (param "iterations" u32) (param "length" u32)
            (result (result (list u8) (error $error)))))))
    (core module $heap
        (memory (export "memory") 1)
        (data (i32.const 0) "sha256")
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024)))
    (core instance $heap (instantiate $heap))
    (alias core export $heap "memory" (core memory $memory))
    (alias core export $heap "realloc" (core func $realloc))
    (core func $derive (canon lower (func $crypto "pbkdf2") (memory $memory) (realloc $realloc)))
    (core module $code
        (import "host" "derive" (func $derive (param i32 i32 i32 i32 i32 i32 i32 i32 i32)))
        (func (export "spin") (loop $again
            (call $derive
                (i32.const 0) (i32.const 6) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0)
                (i32.const 1000000) (i32.const 32) (i32.const 16))
            (br $again))))
    (core instance $code
        (instantiate $code (with "host" (instance (export "derive" (func $derive))))))
    (func (export "spin") (canon lift (core func $code "spin"))))"#;

#[test]
#[ignore = "slow"]
fn endless_password_hashing_in_64_objects_harms_no_neighbour() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let component = || wat::parse_str(ENDLESS_HASHING).unwrap().into();
        let patient = Class::deploy(&server, "Buggy", component(), SHORT_LOOPS).await;
        let class = Class::deploy(&server, "Buggy", component(), "").await;
        let neighbour = Neighbour::start(&server).await;

        call_objects(&patient, "spin", 1).await[0].problem(Code::CpuLimit);
        assert_loops_end(&class).await;
        neighbour.assert_unharmed().await;
    });
}

#[test]
#[ignore = "slow"]
fn endless_allocation_in_64_objects_fits_into_a_host_with_1_gib() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.start_host_with(&[("OPRC_HOST_MEMORY_MIB", "1024")]);
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let ample_time = "[class.limits]\ncpu_ms = 10000\nwall_ms = 60000";
        let class = Class::deploy(&server, "Buggy", guests::prober(), ample_time).await;
        let neighbour = Neighbour::start(&server).await;
        for reply in call_objects(&class, "hoard-without-end", 64).await {
            // the calls together can reach the quota of their class before one reaches its own
            // limit
            if reply.json()["code"] != "overloaded" {
                reply.problem(Code::MemoryLimit);
            }
        }
        let alone = call_objects(&class, "hoard-without-end", 1).await;
        alone[0].problem(Code::MemoryLimit);
        neighbour.assert_unharmed().await;
        let peak_mib = |pid| Resources::of(pid).unwrap().peak_kib / 1024;
        let peak: usize = server.pids().into_iter().map(peak_mib).sum();
        assert!(peak < 1024, "{peak} MiB");
    });
}

#[test]
#[ignore = "slow"]
fn endless_output_is_dropped_and_counted() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Buggy", guests::prober(), SHORT_LOOPS).await;
        let neighbour = Neighbour::start(&server).await;
        for reply in call_objects(&class, "say-without-end", 16).await {
            reply.problem(Code::CpuLimit);
        }
        // the first line of the next period reports the count
        eventually("the host reports the dropped lines", || async {
            let said = class.object("o").invoke("say", json!(["more", ""])).await;
            said.expect(204);
            let is_report = |line: &str| {
                line.contains("dropped log lines of a class") && line.contains(&class.name)
            };
            server.host_log().lines().any(is_report).then_some(())
        })
        .await;
        neighbour.assert_unharmed().await;
    });
}

#[test]
#[ignore = "slow"]
fn components_that_compile_without_end_are_refused() {
    run(async {
        let server = impatient(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let neighbour = Neighbour::start(&server).await;
        let endless =
            [0, 1, 2, 3].map(|variant| deploy(&server, heavy_components::endless(variant)));
        running_compiler(&server).await;
        Class::deploy(&server, "Kv", guests::kv(), "").await;
        for deployment in endless {
            assert_refused(&deployment.await.unwrap());
        }
        neighbour.assert_unharmed().await;
        assert!(compilers(&server).is_empty());
    });
}
