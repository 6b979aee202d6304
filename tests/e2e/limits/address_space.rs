//! A host whose address space is too small for an instance pool runs all kinds of calls, with fewer
//! slots. `ulimit -v` stands in for a kernel with short virtual addresses.

use futures::future::join_all;
use oprc_tests::{Class, Kind, Object, PATIENCE, Process, Server, eventually, guests, run, saga};
use oprc_types::error::Code;
use serde_json::{Value, json};

/// The address space of an arm64 kernel with 39 bits, such as that of Raspberry Pi OS.
const GIB_OF_39_BITS: u64 = 512;
/// The minimum for a host.
const GIB_MIN: u64 = 16;
/// Concurrent calls: several times the slots that a class has with [`GIB_MIN`].
const CALLS: usize = 48;
/// Limits on time that no call reaches, also on a busy machine.
const AMPLE_TIME: &str = "[class.limits]\ncpu_ms = 10000\nwall_ms = 30000";

fn ulimit(gib: u64) -> String {
    format!("ulimit -v {}", gib << 20)
}

/// The server has its own compiled code, because it would delete the code of servers with a pool.
fn start(gib: u64) -> Server {
    let server = Server::prepare(Kind::Embedded).own_compiled_code();
    server.start_host_with(&[("TEST_ULIMIT", &ulimit(gib))]);
    server
}

/// Returns the result of a call. Retries it if it is shed, which is the only permitted failure.
async fn result(object: Object, method: &str, arguments: Value) -> Value {
    eventually("the call is not shed", || async {
        let reply = object.invoke(method, arguments.clone()).await;
        if reply.status == 200 {
            return Some(reply.json());
        }
        reply.problem(Code::Overloaded);
        None
    })
    .await
}

#[test]
#[ignore = "merge: takes seconds of processor time"]
fn host_with_39_bits_runs_all_kinds_of_calls() {
    run(runs_all_kinds_of_calls(GIB_OF_39_BITS, 437));
}

#[test]
#[ignore = "slow"]
fn host_with_the_smallest_address_space_runs_all_kinds_of_calls() {
    run(runs_all_kinds_of_calls(GIB_MIN, 20));
}

async fn runs_all_kinds_of_calls(gib: u64, slots: u32) {
    let server = start(gib);
    let _logs_on_panic = server.show_logs_on_panic();
    server.ready().await;
    let in_effect = [format!("{gib} GiB of addresses"), format!("{slots} slots")];
    server.logged(&[&in_effect[0], &in_effect[1]]).await;

    let finding = doctor(&server, gib).await;
    assert!(finding.starts_with("warning"), "{finding}");
    assert!(in_effect.iter().all(|it| finding.contains(it)), "{finding}");

    let caller = Class::deploy(&server, "Caller", guests::caller(), AMPLE_TIME).await;
    let waiter = Class::deploy(&server, "Waiter", guests::waiter(), AMPLE_TIME).await;
    tokio::join!(
        waiting_calls_succeed(&caller),
        chains_of_nested_calls_succeed(&caller),
        async_calls_succeed(&waiter),
    );
    workflows_finish(&server).await;
    memory_limit_applies(&server).await;
}

/// Each call keeps its slot while it sleeps.
async fn waiting_calls_succeed(class: &Class) {
    let calls = (0..CALLS).map(|n| {
        let arguments = json!([class.name, format!("callee-{n}"), "value", "", 50]);
        result(
            class.object(format!("wait-{n}")),
            "ask-and-linger",
            arguments,
        )
    });
    assert_eq!(join_all(calls).await, vec![json!("0"); CALLS]);
}

/// All calls of a chain keep their slots until its last call returns.
async fn chains_of_nested_calls_succeed(class: &Class) {
    const DEPTH: usize = 4;
    let chains = (0..CALLS).map(|n| {
        let path: Vec<_> = (1..=DEPTH).map(|depth| format!("{n}-{depth}")).collect();
        let first = class.object(format!("{n}-0"));
        result(first, "walk", json!([class.name, path]))
    });
    let length = json!((DEPTH + 1).to_string());
    assert_eq!(join_all(chains).await, vec![length; CALLS]);
}

async fn async_calls_succeed(class: &Class) {
    let calls = (0..CALLS).map(|n| result(class.object(n.to_string()), "add", json!([2])));
    assert_eq!(join_all(calls).await, vec![json!(2); CALLS]);
}

/// The steps are messages, which do not wait for a slot. A workflow of this length also keeps an
/// idle instance between its steps.
async fn workflows_finish(server: &Server) {
    const STEPS: usize = 24;
    let class = &saga::deploy(server, AMPLE_TIME).await;
    let workflows = (0..CALLS / 2).map(|n| async move {
        let peer = format!("peer-{n}");
        let object = class.object(n.to_string());
        let workflow = saga::start(&object, "chain", json!([peer, STEPS])).await;
        saga::outcome(class, &workflow).await;
        result(class.object(peer), "notes", json!([])).await
    });
    let notes = json!(vec!["x"; STEPS]);
    assert_eq!(join_all(workflows).await, vec![notes; CALLS / 2]);
    assert_eq!(class.work("state=dead-letter").await, [] as [Value; 0]);
}

/// The linear memory grows beyond its first mapping, up to the default limit of 64 MiB.
async fn memory_limit_applies(server: &Server) {
    let class = Class::deploy(server, "Prober", guests::prober(), AMPLE_TIME).await;
    let pages = result(class.object("a"), "grow-to", json!([1_024])).await;
    assert_eq!(pages, 1_024);
    let reply = class.object("a").invoke("hoard", json!([65])).await;
    reply.problem(Code::MemoryLimit);
}

/// Returns the line in which `oprc cluster doctor` reports an address space of this size.
async fn doctor(server: &Server, gib: u64) -> String {
    let args = ["cluster", "doctor", "--server", &server.url()].map(str::to_owned);
    let log = server.scratch().join("doctor.log");
    let mut process = Process::spawn_with(&[("TEST_ULIMIT", &ulimit(gib))], "doctor", &args, &log);
    process.ended(PATIENCE).await;
    let output = process.log();
    let line = output.lines().find(|line| line.contains("address space:"));
    line.unwrap_or_else(|| panic!("{output}")).to_owned()
}

#[test]
fn host_with_too_few_addresses_says_so_and_does_not_start() {
    run(async {
        let server = start(GIB_MIN / 2);
        let mut process = server.take_host();
        assert_eq!(process.ended(PATIENCE).await.code(), Some(1));
        let finding = doctor(&server, GIB_MIN / 2).await;
        assert!(finding.starts_with("error"), "{finding}");
        for text in [process.log(), finding] {
            let has_advice = text.contains("at least 16 GiB") && text.contains("ulimit -v");
            assert!(has_advice, "{text}");
        }
    });
}

#[test]
#[ignore = "slow"]
fn data_directory_moves_between_address_spaces() {
    run(async {
        let server = start(GIB_OF_39_BITS);
        let _logs_on_panic = server.show_logs_on_panic();
        server.ready().await;
        let class = Class::deploy(&server, "Prober", guests::prober(), "").await;
        assert_eq!(result(class.object("a"), "add", json!([1])).await, 1);

        for (sum, limit) in [(2, "ulimit -v unlimited".to_owned()), (3, ulimit(GIB_MIN))] {
            server.stop().await;
            server.start_host_with(&[("TEST_ULIMIT", &limit)]);
            server.ready().await;
            assert_eq!(result(class.object("a"), "add", json!([1])).await, sum);
        }
        assert!(!server.host_log().contains("unusable compiled code"));
    });
}
