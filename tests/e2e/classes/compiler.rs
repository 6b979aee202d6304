//! A component that no compiler finishes is refused, and disturbs nothing else: no calls, no other
//! deployments, no restart and no shutdown. A deployment ends without its request.

use std::fs;
use std::time::{Duration, Instant};

use bytes::Bytes;
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Class, Kind, Reply, STOP_PATIENCE, Server, eventually, guests, heavy_components, run, unique,
};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::processes::shutdown::assert_drained;

/// The endless component needs hours; the guests of the tests need a tenth of this.
const CPU_TIME: (&str, &str) = ("OPRC_COMPILE_CPU_TIME", "1s");

/// Starts a server whose compiler gives up early.
pub(crate) async fn impatient(kind: Kind) -> Server {
    let server = Server::prepare(kind).own_compiled_code();
    launch(&server).await;
    server
}

async fn launch(server: &Server) {
    server.start_host_with(&[CPU_TIME]);
    server.launch().await;
}

/// Deploys a component under a new name.
pub(crate) fn deploy(server: &Server, component: Bytes) -> JoinHandle<Reply> {
    let class = Class {
        http: server.http(),
        name: unique("Endless"),
    };
    tokio::spawn(async move { class.upload(component, None).send().await })
}

pub(crate) fn assert_refused(reply: &Reply) {
    let problem = reply.problem(Code::InvalidComponent);
    let detail = problem["detail"].as_str().unwrap();
    assert!(
        detail.contains("more than 1 s of processor time"),
        "{detail}"
    );
    assert!(
        problem["hint"].as_str().unwrap().contains(":recompile"),
        "{problem}"
    );
}

async fn refused(server: &Server) -> u64 {
    Metrics::of_host(server)
        .await
        .sum("oprc_host_compilations_refused_total", &[])
}

/// The compiler processes of a server, by their ids.
pub(crate) fn compilers(server: &Server) -> Vec<u32> {
    let parents = server.pids();
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let is_child = |pid: &u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"));
        parent
            .and_then(|pid| pid.trim().parse().ok())
            .is_some_and(|parent| parents.contains(&parent))
    };
    pids.filter(is_child)
        .filter(|pid| is_compiler(*pid))
        .collect()
}

/// Whether the process runs and is a compiler. A dead one has no command line.
fn is_compiler(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/cmdline"))
        .is_ok_and(|line| line.contains("compile-component"))
}

/// Deploys an endless component, and waits for its compiler.
async fn compiling(server: &Server) -> (JoinHandle<Reply>, u32) {
    let deployment = deploy(server, heavy_components::endless(0));
    (deployment, running_compiler(server).await)
}

pub(crate) async fn running_compiler(server: &Server) -> u32 {
    eventually("a compiler runs", || async {
        compilers(server).first().copied()
    })
    .await
}

async fn compiler_gone(pid: u32) {
    eventually("the compiler is gone", || async {
        (!is_compiler(pid)).then_some(())
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn component_past_the_memory_of_the_compiler_is_refused() {
    run(async {
        let server = Server::prepare(Kind::Embedded).own_compiled_code();
        server.start_host_with(&[("OPRC_COMPILE_MEMORY_MIB", "64")]);
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let reply = deploy(&server, heavy_components::large(20)).await.unwrap();
        reply.problem(Code::InvalidComponent);
    });
}

#[test]
#[ignore = "slow"]
fn refusal_is_remembered_until_the_deployment_is_forced() {
    run(async {
        let server = impatient(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        assert_refused(&deploy(&server, heavy_components::endless(0)).await.unwrap());
        assert_eq!(refused(&server).await, 1);
        assert_refused(&deploy(&server, heavy_components::endless(0)).await.unwrap());
        assert_eq!(refused(&server).await, 1, "the host remembers it");
        let class = Class {
            http: server.http(),
            name: unique("Endless"),
        };
        assert_refused(&class.redeploy(heavy_components::endless(0), "").await);
        assert_eq!(
            refused(&server).await,
            2,
            "a forced deployment compiles it again"
        );
        let query = format!("accept={}:recompile", class.name);
        let again = class.redeploy_with(&query, heavy_components::endless(0), "");
        assert_refused(&again.await);
        assert_eq!(refused(&server).await, 3, "so does a named consent");
    });
}

/// Begins the deployment of an endless component, and returns the path of its state once it
/// compiles.
async fn begin_endless(class: &Class) -> String {
    let upload = class.upload(heavy_components::endless(0), None);
    let accepted = upload.header("prefer", "respond-async").send().await;
    let location = accepted.expect(202).header("location").unwrap().to_owned();
    state_reached(class, &location, "compiling").await;
    location
}

async fn state_reached(class: &Class, location: &str, state: &str) -> Value {
    eventually(&format!("the deployment is {state}"), || async {
        let reply = class.http.get(location).send().await;
        (reply.status == 200 && reply.json()["state"] == state).then(|| reply.json())
    })
    .await
}

#[test]
#[ignore = "slow"]
fn compiler_and_deployment_do_not_outlive_a_killed_host() {
    run(async {
        let server = Server::start_with_own_code(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Endless", guests::counter(), "").await;
        let file = server.scratch().join("endless.wasm");
        fs::write(file, heavy_components::endless(0)).unwrap();
        let args = ["deploy", "endless.wasm", "--class", &class.name];
        let later = async {
            running_compiler(&server).await;
            let location = begin_endless(&class).await;
            class.roll_back(None).await.problem(Code::Conflict);
            let state = class.http.get(location).send().await.expect(200).json();
            assert_eq!(state["state"], "compiling", "after a rejected rollback");
            class.http.delete(class.path()).send().await.expect(204);
        };
        let (replaced, ()) = tokio::join!(server.cli(&args), later);
        let complaint = replaced.fails(1);
        assert!(complaint.contains("has replaced this"), "{complaint}");
        let location = begin_endless(&class).await;
        let compiler = running_compiler(&server).await;
        let of_other_class = location.replace(&class.name, "Other");
        class.http.get(of_other_class).send().await.expect(404);
        server.kill_host();
        compiler_gone(compiler).await;
        // the gateway cannot know whether an unreachable host still runs the deployment
        let unknown = class.http.get(&location).send().await;
        assert!(unknown.status >= 500, "{}", unknown.json());
        launch(&server).await;
        let lost = state_reached(&class, &location, "lost").await;
        assert_eq!(lost["problem"]["outcome"], "unknown");
    });
}

/// Without the limits of this test's server, the compilation would take as long as its deadline.
#[test]
#[ignore = "slow"]
fn server_stops_soon_while_a_component_compiles() {
    for kind in [Kind::Embedded, Kind::Apart] {
        run(async {
            let server = Server::start_with_own_code(kind).await;
            let _logs_on_panic = server.show_logs_on_panic();
            let (deployment, compiler) = compiling(&server).await;
            let mut host = server.take_host();
            host.terminate();
            let problem: Value = deployment.await.unwrap().problem(Code::Unavailable);
            assert!(
                problem["detail"].as_str().unwrap().contains("stopping"),
                "{problem}"
            );
            assert_eq!(
                host.ended(STOP_PATIENCE).await.code(),
                Some(0),
                "{}",
                host.log()
            );
            assert_drained(&host.log());
            compiler_gone(compiler).await;
        });
    }
}

const MEASURED: Duration = Duration::from_secs(4);

/// The median and the 99th percentile of durable calls, in microseconds, until `is_over`.
async fn latencies(class: &Class, is_over: impl Fn() -> bool) -> (u32, u32) {
    let mut latencies = Vec::new();
    while !is_over() {
        let start = Instant::now();
        class
            .object("o")
            .invoke("increment", json!({ "by": 1 }))
            .await
            .expect(200);
        latencies.push(start.elapsed().as_micros() as u32);
        // a client that waits between its calls shows how fast a sleeping server wakes up
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    latencies.sort_unstable();
    (
        latencies[latencies.len() / 2],
        latencies[latencies.len() * 99 / 100],
    )
}

/// Calls before, during and after the compilation of 20 MiB.
#[test]
#[ignore = "manual: a measurement"]
fn latency_beside_a_large_component() {
    run(async {
        let server = Server::start_with_own_code(Kind::Embedded).await;
        let class = Class::deploy(&server, "Counter", guests::counter(), "").await;
        let for_a_time = || {
            let start = Instant::now();
            move || start.elapsed() > MEASURED
        };
        latencies(&class, for_a_time()).await;
        let before = latencies(&class, for_a_time()).await;
        let deployment = deploy(&server, heavy_components::large(20));
        let start = Instant::now();
        let during = latencies(&class, || deployment.is_finished()).await;
        let compiled = start.elapsed();
        deployment.await.unwrap().expect(201);
        let after = latencies(&class, for_a_time()).await;
        println!(
            "median and 99th percentile in us: {before:?} before, {during:?} during {compiled:?}, {after:?} after"
        );
        let ratio = f64::from(during.0) / f64::from(before.0);
        let ratio_of_tails = f64::from(during.1) / f64::from(before.1);
        println!("ratio during to before: {ratio:.2} median, {ratio_of_tails:.2} 99th percentile");
    });
}
