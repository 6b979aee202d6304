//! A host that starts without machine code is not ready, and leaves its work to others, until it
//! has compiled the deployed classes.

use std::fs;
use std::process::Command;
use std::time::Duration;

use oprc_tests::{Class, Cluster, Party, Plan, eventually, guests, heavy_components, run};
use oprc_types::id::Digest;
use serde_json::json;

/// A compiler process that stands still until this is dropped.
struct HeldCompiler(u32);

impl HeldCompiler {
    /// Waits until `host` compiles the component with this digest.
    async fn of(cluster: &Cluster, host: usize, digest: Digest) -> Self {
        let folder = cluster.data_dir(host).display().to_string();
        let is_wanted = |pid: &u32| {
            let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            line.contains(&folder) && line.contains(&digest.to_string())
        };
        let pid = eventually("the compiler runs", || async {
            let processes = fs::read_dir("/proc").unwrap().flatten();
            let mut pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            pids.find(is_wanted)
        })
        .await;
        let held = Self(pid);
        assert!(held.signal("STOP"));
        held
    }

    fn signal(&self, name: &str) -> bool {
        let command = format!("kill -{name} {}", self.0);
        let status = Command::new("sh").args(["-c", &command]).status();
        status.is_ok_and(|status| status.success())
    }
}

impl Drop for HeldCompiler {
    fn drop(&mut self) {
        self.signal("CONT");
    }
}

/// Deploys a class whose compilation lasts long enough to be held. Returns it with its digest.
async fn deploy_large(cluster: &Cluster) -> (Class, Digest) {
    let component = heavy_components::large(1);
    let digest = Digest::of(&component);
    (Class::deploy(cluster, "Large", component, "").await, digest)
}

/// Stops a host, and deletes its machine code, as a release with another engine does.
async fn stop_and_forget_code(cluster: &Cluster, host: usize) {
    assert!(cluster.terminate(Party::Host(host)).await.success());
    fs::remove_dir_all(cluster.data_dir(host).join("aot")).unwrap();
}

async fn until_ready(cluster: &Cluster, host: usize) {
    eventually("the host is ready", || async {
        let reply = cluster.health(host).get("/readyz").try_send().await.ok()?;
        (reply.status == 200).then_some(())
    })
    .await;
}

#[test]
#[ignore = "merge: a cluster"]
fn host_without_code_is_not_ready_and_gets_no_work() {
    run(async {
        let cluster = Plan::of(3).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let (class, digest) = deploy_large(&cluster).await;

        // Of equally good successors, a leader chooses the one with the highest id.
        let by_id = |host: &usize| cluster.node_id(*host);
        let cold = cluster.hosts().into_iter().max_by_key(by_id).unwrap();
        stop_and_forget_code(&cluster, cold).await;
        cluster.start_host(cold).await;
        let compiler = HeldCompiler::of(&cluster, cold, digest).await;
        cluster.caught_up(3).await;

        let readiness = cluster.health(cold).get("/readyz").send().await;
        let text = String::from_utf8_lossy(&readiness.body);
        assert_eq!(readiness.status, 503, "{text}");
        assert!(text.contains("compiling: "), "{text}");

        // The gateway gives each host its turn, and the cold one would never answer.
        for _ in 0..6 {
            class.function("run").send().await.expect(204);
        }
        let leader = cluster.leader_of(&class.name, "a").await;
        assert_ne!(leader, cold);
        assert!(cluster.terminate(Party::Host(leader)).await.success());
        class.object("a").invoke("run", json!([])).await.expect(204);
        assert_ne!(cluster.leader_of(&class.name, "a").await, cold);

        drop(compiler);
        until_ready(&cluster, cold).await;
    });
}

#[test]
#[ignore = "slow"]
fn single_host_serves_while_it_compiles_and_is_ready_at_the_time_limit() {
    run(async {
        let cluster = Plan::of(1).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let counter = Class::deploy(&cluster, "Counter", guests::counter(), "").await;
        let (large, digest) = deploy_large(&cluster).await;

        stop_and_forget_code(&cluster, 0).await;
        cluster.start_host(0).await;
        let compiler = HeldCompiler::of(&cluster, 0, digest).await;
        cluster.ready().await;
        let increment = counter.object("a").method("increment");
        let increment = increment.header("x-request-timeout-ms", 60_000);
        increment.json(&json!([1])).send().await.expect(200);
        assert_eq!(cluster.health(0).get("/readyz").send().await.status, 503);
        drop(compiler);

        stop_and_forget_code(&cluster, 0).await;
        let impatient = [("OPRC_COMPILE_WAIT", "1s")];
        cluster.start_host_with(0, &impatient).await;
        let compiler = HeldCompiler::of(&cluster, 0, digest).await;
        until_ready(&cluster, 0).await;

        drop(compiler);
        cluster.ready().await;
        let call = large.function("run").header("x-request-timeout-ms", 60_000);
        call.send().await.expect(204);
    });
}

#[test]
#[ignore = "slow"]
fn class_that_does_not_compile_delays_no_host() {
    run(async {
        let cluster = Plan::of(1).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        Class::deploy(&cluster, "Damaged", guests::counter(), "").await;

        stop_and_forget_code(&cluster, 0).await;
        for file in fs::read_dir(cluster.data_dir(0).join("components")).unwrap() {
            fs::write(file.unwrap().path(), "damaged").unwrap();
        }
        cluster.start_host(0).await;
        until_ready(&cluster, 0).await;
        let log = cluster.log(Party::Host(0));
        assert!(log.contains("cannot compile a deployed class"), "{log}");
    });
}

#[test]
#[ignore = "slow"]
fn long_deployment_continues_on_another_host_when_its_host_stops() {
    run(async {
        let cluster = Plan::of(3).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let component = heavy_components::large(1);
        let digest = Digest::of(&component);
        let class = Class {
            http: cluster.gateway(0),
            name: "Large".to_owned(),
        };

        let host = cluster.catalog_leader().await;
        let stop_host = async {
            let _held = HeldCompiler::of(&cluster, host, digest).await;
            // The gateway checks every 10 s whether it can keep the component.
            tokio::time::sleep(Duration::from_secs(11)).await;
            assert!(cluster.terminate(Party::Host(host)).await.success());
        };
        let (deployed, ()) = tokio::join!(class.redeploy(component, ""), stop_host);
        deployed.expect(201);
    });
}
