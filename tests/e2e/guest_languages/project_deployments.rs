//! The classes of a project change their versions as one. Most are an `Order` of
//! `tests/sdks`, whose version 2 renames a field.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::{StreamExt as _, stream};
use oprc_tests::{
    BackgroundLoad, Call, Class, Cluster, Http, Kind, Party, Plan, Server, eventually, guests,
    multipart, run,
};
use serde_json::json;

use super::projects::Language;
use crate::classes::accepted_changes::offered;
use crate::objects::queries::{find, index};

const CLASSES: [&str; 4] = ["North", "East", "South", "West"];
/// Of each class. A query waits for their upgrades, which must fit its deadline on a busy machine.
const OBJECTS: u32 = 20;

struct Project {
    http: Http,
}

impl Project {
    /// Deploys the first version, with an index on the field that will be renamed. The object `oN`
    /// of each class gets an item with the price N.
    async fn create(http: Http, component: &[u8]) -> Self {
        let project = Self { http };
        project
            .deployment(component, "total")
            .send()
            .await
            .expect(201);
        for class in project.classes() {
            let create = async |number: u32| {
                let object = class.object(format!("o{number}"));
                object.invoke("add", json!([number])).await.expect(204);
            };
            stream::iter(0..OBJECTS)
                .for_each_concurrent(16, create)
                .await;
        }
        project
    }

    fn classes(&self) -> [Class; 4] {
        CLASSES.map(|name| Class {
            http: self.http.clone(),
            name: name.to_owned(),
        })
    }

    /// The request that gives all classes a component, and an index on one field.
    fn deployment(&self, component: &[u8], field: &str) -> Call {
        let index = index(&format!("by-{field}"), &[field]);
        let table = |name| format!("[[class]]\nname = '{name}'\nreadonly = ['summary']{index}");
        let manifest = CLASSES.map(table).concat();
        let parts = [("manifest", manifest.as_bytes()), ("component", component)];
        multipart(self.http.post("/api/v1/deployments"), &parts)
    }

    /// The version that all classes have in one listing.
    async fn version(&self) -> u64 {
        let listing = self
            .http
            .get("/api/v1/classes")
            .send()
            .await
            .expect(200)
            .json();
        let classes = listing["items"].as_array().unwrap();
        let version = &classes[0]["version"];
        assert_eq!(classes.len(), CLASSES.len());
        assert!(
            classes.iter().all(|it| it["version"] == *version),
            "{listing}"
        );
        version.as_u64().unwrap()
    }

    /// Asserts that the index on `field` is ready without a wait, and finds the stored values.
    async fn assert_indexed(&self, field: &str) {
        for class in self.classes() {
            let document = self.http.get(class.path()).send().await.expect(200).json();
            assert_eq!(document["indexes"][0]["fields"], json!([field]));
            assert_eq!(document["indexes"][0]["state"], "ready");
        }
        for class in self.classes() {
            assert_eq!(find(&class, &[&format!("{field}=7")], "", 10).await, ["o7"]);
        }
    }
}

/// Adds free items to the objects of a class, and reads each back. No call is repeated.
fn add_client(load: &mut BackgroundLoad, class: Class) -> Arc<AtomicU32> {
    let rounds = Arc::new(AtomicU32::new(0));
    let counter = rounds.clone();
    load.spawn(async move |load| {
        while !load.is_over() {
            let round = counter.load(Ordering::Relaxed);
            let number = round % OBJECTS;
            let object = class.object(format!("o{number}"));
            object.invoke("add", json!([0])).await.expect(204);
            let summary = object.invoke("summary", json!([])).await.expect(200).json();
            assert_eq!(summary[0], number);
            assert_eq!(summary[1], 2 + round / OBJECTS);
            counter.fetch_add(1, Ordering::Relaxed);
        }
    });
    rounds
}

/// Waits until each client has made further calls.
async fn further_calls(clients: &[Arc<AtomicU32>]) {
    for rounds in clients {
        let before = rounds.load(Ordering::Relaxed);
        eventually("a client continues", || async {
            (rounds.load(Ordering::Relaxed) > before + 10).then_some(())
        })
        .await;
    }
}

#[test]
#[ignore = "slow"]
fn no_call_fails_while_a_project_is_deployed_and_rolled_back() {
    let components = Language::Rust.components();
    run(async {
        let cluster = Plan::of(3).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let project = Arc::new(Project::create(cluster.gateway(0), &components.order_1).await);
        let mut load = BackgroundLoad::default();
        let clients = project.classes().map(|class| add_client(&mut load, class));
        let observed = project.clone();
        load.spawn(async move |load| {
            while !load.is_over() {
                if observed.version().await > 1 {
                    let [class, ..] = observed.classes();
                    assert_eq!(find(&class, &["amount=7"], "", 10).await, ["o7"]);
                }
            }
        });
        further_calls(&clients).await;

        project
            .deployment(&components.order_2, "amount")
            .send()
            .await
            .expect(201);
        assert_eq!(project.version().await, 2);
        project.assert_indexed("amount").await;
        further_calls(&clients).await;

        project
            .deployment(&components.order_2, "count")
            .send()
            .await
            .expect(201);
        further_calls(&clients).await;
        let rollback = project.http.post("/api/v1/deployments/rollback");
        rollback
            .json(&json!({ "classes": CLASSES }))
            .send()
            .await
            .expect(201);
        assert_eq!(project.version().await, 4);
        project.assert_indexed("amount").await;
        further_calls(&clients).await;
        load.stop().await;
    });
}

/// Kills the hosts that still run, and starts all of them with `env`.
async fn restart(cluster: &Cluster, env: &[(&str, &str)]) {
    for host in cluster.hosts() {
        cluster.kill(Party::Host(host));
    }
    for host in cluster.hosts() {
        cluster.start_host_with(host, env).await;
    }
    cluster.settled(3).await;
}

#[test]
#[ignore = "slow"]
fn project_is_at_one_version_after_a_kill_during_its_deployment() {
    let components = Language::Rust.components();
    run(async {
        let cluster = Plan::of(3).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let project = Project::create(cluster.gateway(0), &components.order_1).await;
        let deployment = project.deployment(&components.order_2, "amount");

        // At the first failpoint, the new indexes are built already.
        for (failpoint, version, field) in [
            ("before-revision", 1, "total"),
            ("after-revision", 2, "amount"),
        ] {
            restart(&cluster, &[("OPRC_TEST_CRASH", failpoint)]).await;
            let reply = deployment.clone().send().await;
            assert_eq!(reply.json()["outcome"], "unknown", "{reply:?}");

            restart(&cluster, &[]).await;
            eventually("the gateway has the catalog of the hosts", || async {
                (project.version().await == version).then_some(())
            })
            .await;
            project.assert_indexed(field).await;
        }
        deployment.send().await.expect(200);
    });
}

#[test]
#[ignore = "slow"]
fn refusal_names_all_classes_and_each_consent_covers_its_own_reasons() {
    let components = Language::Rust.components();
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let write =
            |file: &str, content: &[u8]| fs::write(server.scratch().join(file), content).unwrap();
        let cli = async |line: &str| server.cli(&line.split(' ').collect::<Vec<_>>()).await;
        let table = |name| format!("[[class]]\nname = '{name}'\ncomponent = '{name}.wasm'\n");
        write(
            "oprc.toml",
            ["Counter", "Order", "Same"].map(table).concat().as_bytes(),
        );
        write("Counter.wasm", &guests::counter());
        write("Order.wasm", &components.order_1);
        write("Same.wasm", &guests::counter());
        cli("deploy").await.ok();

        write("Counter.wasm", &guests::account());
        write("Order.wasm", &components.values);
        for command in ["deploy", "deploy --dry-run"] {
            let refusal = cli(command).await.fails(1);
            for part in [
                "class Counter would break",
                "class Order would break",
                "--lose-state Order.count --lose-state 'Order.notes/*' --lose-state Order.total",
            ] {
                assert!(refusal.contains(part), "{part} in {refusal}");
            }
        }
        let refusal = cli("deploy --force --lose-state Order.count")
            .await
            .fails(1);
        assert!(
            refusal.contains("total is removed") && !refusal.contains("--accept"),
            "{refusal}"
        );
        let losing =
            "deploy --lose-state Order.count --lose-state Order.notes/* --lose-state Order.total";
        let names = offered(&cli(losing).await.fails(1));

        let flags = names.join(" --accept ");
        let deployed = cli(&format!("{losing} --accept {flags}")).await.ok();
        for part in [
            "deployed Counter version 2",
            "deployed Order version 2",
            "unchanged: Same version 1",
        ] {
            assert!(deployed.contains(part), "{part} in {deployed}");
        }
        let undone = cli("class rollback").await.ok();
        assert_eq!(undone.matches("as version 3").count(), 2, "{undone}");
    });
}

/// The function reads one object per page, and a cursor is valid only for its index.
#[test]
fn call_whose_query_is_overtaken_by_a_deployment_runs_again() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Paged", guests::prober(), &index("by-n", &["n"])).await;
        for n in 0..20 {
            class
                .object(format!("o{n}"))
                .put(&json!({ "n": n }))
                .send()
                .await
                .expect(201);
        }
        let query = json!({ "class": class.name, "conditions": [], "order": "n", "field": "n", "limit": 1 });
        let search = class.function("search").json(&query);
        let expected = search.clone().send().await.expect(200).json();

        let mut load = BackgroundLoad::default();
        load.spawn(async move |load| {
            while !load.is_over() {
                assert_eq!(search.clone().send().await.expect(200).json(), expected);
            }
        });
        for field in ["-n", "n"].repeat(5) {
            class
                .redeploy(guests::prober(), &index("by-n", &[field]))
                .await
                .expect(201);
        }
        load.stop().await;
    });
}
