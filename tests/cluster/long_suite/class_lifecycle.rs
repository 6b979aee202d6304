//! A change of a class's code is atomic across the cluster: all hosts run the same code, even if one dies during the
//! change. After a rollback, hosts that never had the old component fetch it. Only one host compiles a component.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Cluster, Party, Plan, guests, run, within, write_secret};
use oprc_types::id::Digest;
use serde_json::json;

const OBJECTS: usize = 24;
const PATIENCE: Duration = Duration::from_mins(1);

/// The code generations that serve objects on all partitions, through each gateway.
async fn generations(cluster: &Cluster, class: &Class) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    for gateway in cluster.gateways() {
        let class = class.through(&gateway);
        for n in 0..OBJECTS {
            let object = class.object(format!("o{n}"));
            let stamp = || async {
                let reply = object.invoke("stamp", json!({})).await;
                (reply.status == 200)
                    .then(|| reply.json()["generation"].as_str().unwrap().to_owned())
            };
            seen.insert(within(PATIENCE, "the object answers", stamp).await);
        }
    }
    seen
}

#[test]
fn interrupted_deployment_is_atomic() {
    run(async {
        let cluster = Plan::of(3).logs("3").gateways(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Whole", guests::prober_generation(1), "").await;
        let mut current = 1;
        for round in 0..4_u32 {
            let next = round + 2;
            let leader = cluster.catalog_leader().await;
            let deploying = tokio::spawn({
                let class = class.clone();
                async move {
                    class
                        .redeploy(guests::prober_generation(next), "")
                        .await
                        .status
                }
            });
            tokio::time::sleep(Duration::from_millis(u64::from(round) * 40)).await;
            cluster.kill(Party::Host(leader));
            let status = deploying.await.unwrap();
            let seen = generations(&cluster, &class).await;
            cluster.start_host(leader).await;
            cluster.settled(3).await;
            let after = generations(&cluster, &class).await;
            assert_eq!(after.len(), 1, "round {round}: {after:?}");
            assert!(
                status != 201 || seen == BTreeSet::from([guests::generation(next)]),
                "{status}: {seen:?}"
            );
            let known = [current, next]
                .into_iter()
                .find(|known| after.contains(&guests::generation(*known)));
            current = known.unwrap_or_else(|| panic!("round {round}: {after:?} after {current}"));
            assert!(
                status != 201 || current == next,
                "round {round}: an acknowledged deploy is lost"
            );
        }
    });
}

/// The components that a host has compiled, or whose code it has fetched.
async fn compiled(cluster: &Cluster, host: usize, by: &str) -> u64 {
    let metrics = Metrics::of(&cluster.health(host)).await;
    metrics.sum("oprc_host_compiled_components_total", &[("by", by)])
}

/// Waits until every host has the code of a generation. Returns the files.
async fn code_files(cluster: &Cluster, generation: u32) -> Vec<PathBuf> {
    let digest = Digest::of(&guests::prober_generation(generation));
    let is_code = |file: &PathBuf| file.to_str().unwrap().ends_with(&format!("{digest}.code"));
    let file_of = |host| {
        let files = fs::read_dir(cluster.data_dir(host).join("aot")).ok()?;
        files.flatten().map(|file| file.path()).find(is_code)
    };
    within(PATIENCE, "all hosts have the code", || async {
        cluster.hosts().into_iter().map(file_of).collect()
    })
    .await
}

/// Deploys a new generation, and returns how many hosts have compiled it.
async fn compilations_of(cluster: &Cluster, class: &Class, generation: u32) -> u64 {
    let total = || async {
        let mut total = 0;
        for host in cluster.hosts() {
            total += compiled(cluster, host, "this_host").await;
        }
        total
    };
    let before = total().await;
    let component = guests::prober_generation(generation);
    class.redeploy(component, "").await.expect(201);
    code_files(cluster, generation).await;
    total().await - before
}

#[test]
fn hosts_get_components_and_code_that_they_never_had() {
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let key = folder.path().join("secrets-key");
        write_secret(&key, &"a".repeat(64));
        let plan = Plan::of(3)
            .logs("4")
            .host_args(&["--secrets-key-file", key.to_str().unwrap()]);
        let cluster = plan.gateways(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Back", guests::prober_generation(1), "").await;
        class
            .redeploy(guests::prober_generation(2), "")
            .await
            .expect(201);
        for file in code_files(&cluster, 2).await {
            // a host may have mapped the file, so it is replaced
            fs::remove_file(&file).unwrap();
            fs::write(&file, [0; 100]).unwrap();
        }
        // this host joins while only the second component is in use
        let late = cluster.add_host().await;
        cluster.settled(4).await;
        within(
            PATIENCE,
            "the late host compiles the damaged code",
            || async { (compiled(&cluster, late, "this_host").await > 0).then_some(()) },
        )
        .await;
        let late = cluster.node_id(late).unwrap();
        cluster
            .wait_for_status("the late host leads its share", |status| {
                status
                    .shares()
                    .get(late.as_str())
                    .is_some_and(|(_, leads)| *leads > 1)
            })
            .await;
        assert_eq!(
            generations(&cluster, &class).await,
            BTreeSet::from([guests::generation(2)])
        );
        assert_eq!(class.roll_back(None).await.expect(201).json()["version"], 3);
        assert_eq!(
            generations(&cluster, &class).await,
            BTreeSet::from([guests::generation(1)])
        );
        // a host compiles too if a busy machine delays the answers of the others, so there are several attempts
        for generation in 3..8 {
            if compilations_of(&cluster, &class, generation).await == 1 {
                return;
            }
        }
        panic!("several hosts compiled each component");
    });
}
