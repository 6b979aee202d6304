//! Two tenants with three reserved hosts each. The data and the work of each stay on its hosts, and
//! its calls succeed whatever happens to the hosts of the other.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    BackgroundLoad, Call, Class, Cluster, ClusterStatus, Object, PATIENCE, Party, Plan, eventually,
    guests, run, unique,
};
use oprc_types::error::Code;
use serde_json::json;

const HOSTS: usize = 6;
/// No disk has so much free space.
const FULL_DISK: (&str, &str) = ("OPRC_DISK_RESERVE_MIB", "1000000000");

struct Tenant {
    /// The beginning of the names of its classes.
    prefix: &'static str,
    grid: &'static str,
    label: &'static str,
    hosts: [usize; 3],
    /// A value of its fields. No part of it repeats, so that compression leaves it as it is.
    marker: &'static str,
}

const RED: Tenant = Tenant {
    prefix: "Red",
    grid: "red",
    label: "tenant=red",
    hosts: [0, 1, 2],
    marker: "QZXJWVKYGPBF",
};
const BLUE: Tenant = Tenant {
    prefix: "Blue",
    grid: "blue",
    label: "tenant=blue",
    hosts: [3, 4, 5],
    marker: "FXBQPJGZYWKV",
};

#[test]
#[ignore = "slow"]
fn tenants_share_neither_disks_nor_faults() {
    run(async {
        let mut plan = Plan::of(HOSTS);
        for tenant in [RED, BLUE] {
            for host in tenant.hosts {
                plan = plan.host_env(host, "OPRC_RESERVED_FOR", tenant.label);
            }
        }
        let cluster = plan.start_without_grid().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let red = RED.move_in(&cluster).await;
        let blue = BLUE.move_in(&cluster).await;
        cluster.caught_up(HOSTS).await;

        code_runs_only_in_its_grid(&cluster, &red, &blue).await;
        kills_and_full_disks_spare_the_other_tenant(&cluster, &red, &blue).await;

        // One of the two has most voters of the catalog.
        lose_all_hosts(&cluster, &RED, &BLUE, &blue).await;
        lose_all_hosts(&cluster, &BLUE, &RED, &red).await;
        let mut logs = (0..HOSTS).map(|host| cluster.log(Party::Host(host)));
        assert!(logs.any(|log| log.contains("this host uses its own copy of the catalog")));

        RED.check_disks(&cluster).await;
        BLUE.check_disks(&cluster).await;
        selector_change_fails_no_call(&cluster, &red).await;
    });
}

/// Runs Blue's code without an object in each possible way, also from Red's hosts.
async fn code_runs_only_in_its_grid(cluster: &Cluster, red: &Class, blue: &Class) {
    let external = "external.functions = ['predict']";
    let site = BLUE.deploy(cluster, guests::web(), external).await;
    // The gateway asks its candidates in turn.
    for _ in 0..HOSTS {
        succeed(site.http.get(format!("{}/http/plain", site.path()))).await;
    }
    for _ in 0..HOSTS {
        succeed(blue.function("who")).await;
    }

    let atomic = RED
        .deploy(cluster, guests::caller(), "atomic = ['ask-function']")
        .await;
    let mailer = RED.deploy(cluster, guests::mailer(), "").await;
    let add = json!([blue.name, "shared", "add", "[1]"]);
    let relay = json!([blue.name, "relay", add.to_string()]);
    for (class, method) in [
        (red, "ask-function"),
        (&atomic, "ask-function"),
        (&mailer, "send-to-function"),
    ] {
        succeed(class.object("sender").method(method).json(&relay)).await;
    }
    eventually("the function has run for each sender", || async {
        (blue.object("shared").fields().await["n"] == 3).then_some(())
    })
    .await;

    // Blue's workers need not reach Red's hosts.
    let send = mailer.object("sender").method("send-to-function");
    succeed(send.json(&json!([site.name, "predict", "[]"]))).await;
    eventually("the message waits for a worker in Blue's grid", || async {
        let mut waiting = 0;
        for host in BLUE.hosts {
            let metrics = Metrics::of(&cluster.health(host)).await;
            waiting += metrics.sum("oprc_host_worker_runs_waiting", &[]);
        }
        (waiting > 0).then_some(())
    })
    .await;

    for class in [blue, &site] {
        let mut hosts = Vec::new();
        for host in 0..HOSTS {
            let metrics = Metrics::of(&cluster.health(host)).await;
            if metrics.sum("oprc_host_turns_total", &[("class", &class.name)]) > 0 {
                hosts.push(host);
            }
        }
        let are_its_own = hosts.iter().all(|host| BLUE.hosts.contains(host));
        assert!(
            are_its_own && !hosts.is_empty(),
            "{} ran on {hosts:?}",
            class.name
        );
    }
}

async fn kills_and_full_disks_spare_the_other_tenant(cluster: &Cluster, red: &Class, blue: &Class) {
    let client = Client::start(blue);
    for host in RED.hosts {
        cluster.kill(Party::Host(host));
        client.progress().await;
        cluster.start_host_with(host, &[FULL_DISK]).await;
    }

    eventually("Red's writes are refused", || async {
        let reply = red.object("full").invoke("add", json!([1])).await;
        assert!(reply.status >= 500, "{reply:?}");
        (reply.json()["code"] == Code::DiskFull.as_str()).then_some(())
    })
    .await;
    // Blue's hosts are healthier, but cannot do the deletions that free these disks.
    wait_until_ready(cluster, &RED.hosts).await;

    let counter = BLUE.deploy(cluster, guests::ledger(), "").await;
    succeed(counter.object("new").method("add").json(&json!([1]))).await;
    client.stop().await;
}

/// Kills all hosts of `lost`. The `class` of `other` goes on, also after restarts.
async fn lose_all_hosts(cluster: &Cluster, lost: &Tenant, other: &Tenant, class: &Class) {
    let client = Client::start(class);
    for host in lost.hosts {
        cluster.kill(Party::Host(host));
    }
    let is_noticed = |status: &ClusterStatus| status.alive().len() == other.hosts.len();
    cluster
        .wait_for_status("only one tenant has hosts", is_noticed)
        .await;
    succeed(class.http.get(format!("{}/work", class.path()))).await;
    client.stop().await;

    // Two hosts, so that no write succeeds without one that has restarted.
    for &host in &other.hosts[..2] {
        cluster.kill(Party::Host(host));
        cluster.start_host(host).await;
    }
    cluster.kill(Party::Gateway(0));
    cluster.start_gateway(0).await;
    cluster.ready().await;
    eventually("the tenant writes after its restarts", || async {
        let reply = class.object("restarted").invoke("add", json!([1])).await;
        (reply.status == 200).then_some(())
    })
    .await;

    for host in lost.hosts {
        cluster.start_host(host).await;
    }
    wait_until_ready(cluster, &cluster.hosts()).await;
    cluster.caught_up(HOSTS).await;
}

/// Moves Red to Blue's hosts.
async fn selector_change_fails_no_call(cluster: &Cluster, red: &Class) {
    let client = Client::start(red);
    client.progress().await;
    let update = [
        "cluster",
        "grid",
        "update",
        RED.grid,
        "--selector",
        BLUE.label,
    ];
    cluster.cli(&update).await.ok();

    let new_hosts = BLUE.hosts.map(|host| cluster.node_id(host).unwrap());
    cluster
        .wait_for_status("all replicas are on the new hosts", |status| {
            let mut hosts = status.partitions.iter().flat_map(|it| it.replicas.keys());
            status.is_settled(3) && hosts.all(|host| new_hosts.contains(host))
        })
        .await;
    eventually("the old hosts delete their replicas", || async {
        let logs = RED.hosts.map(|host| cluster.log(Party::Host(host)));
        logs.iter()
            .all(|log| log.contains("deleting the replica"))
            .then_some(())
    })
    .await;
    client.stop().await;
    assert_eq!(red.object("marked-0").fields().await["secret"], RED.marker);
}

impl Tenant {
    /// Creates its grid, and returns a class whose objects have the marker.
    async fn move_in(&self, cluster: &Cluster) -> Class {
        let path = format!("/api/v1/cluster/grids/{}", self.grid);
        let classes = [format!("{}*", self.prefix)];
        let grid =
            json!({ "partitions": 2, "replicas": 3, "selector": [self.label], "classes": classes });
        succeed(cluster.gateway(0).put(path).json(&grid)).await;
        cluster.settled(HOSTS).await;

        let class = self.deploy(cluster, guests::caller(), "").await;
        for number in 0..8 {
            let object = class.object(format!("marked-{number}"));
            succeed(object.put(&json!({ "secret": self.marker }))).await;
        }
        class
    }

    async fn deploy(&self, cluster: &Cluster, component: Bytes, settings: &str) -> Class {
        let manifest = format!("grid = {:?}\nlimits.wall_ms = 60000\n{settings}", self.grid);
        Class::deploy(cluster, self.prefix, component, &manifest).await
    }

    /// Requires that the marker is in the files of its own hosts, and of no others.
    async fn check_disks(&self, cluster: &Cluster) {
        let has_marker = |host: &usize| has_text(&cluster.data_dir(*host), self.marker);
        // A compaction can replace a file during the search.
        eventually("each of its hosts has the marker", || async {
            let found: Vec<usize> = (0..HOSTS).filter(has_marker).collect();
            let are_its_own = found.iter().all(|host| self.hosts.contains(host));
            assert!(
                are_its_own,
                "the hosts {found:?} have fields of {}",
                self.grid
            );
            (found == self.hosts).then_some(())
        })
        .await;
    }
}

/// Whether any file below `dir` contains `text`. The link to the tests' compiled code is left out.
fn has_text(dir: &Path, text: &str) -> bool {
    fs::read_dir(dir).unwrap().map(Result::unwrap).any(|entry| {
        if entry.file_type().unwrap().is_dir() {
            return has_text(&entry.path(), text);
        }
        fs::read(entry.path()).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    })
}

async fn wait_until_ready(cluster: &Cluster, hosts: &[usize]) {
    for &host in hosts {
        eventually(&format!("host {host} is ready"), || async {
            let reply = cluster.health(host).get("/readyz").try_send().await.ok()?;
            (reply.status == 200).then_some(())
        })
        .await;
    }
}

/// Sends a request once, and requires that it succeeds.
async fn succeed(call: Call) {
    let call = call.header("x-request-timeout-ms", PATIENCE.as_millis());
    let reply = call.send().await;
    assert!(reply.status < 300, "{reply:?}");
}

/// Keeps calling a method and a function, without retries. Each call adds 1 to an object.
struct Client {
    load: BackgroundLoad,
    counter: Object,
    calls: Arc<AtomicU64>,
}

impl Client {
    fn start(class: &Class) -> Self {
        let counter = class.object(unique("counter"));
        let relay = json!([class.name, counter.id, "add", "[1]"]);
        let requests = [
            counter.method("add").json(&json!([1])),
            class.function("relay").json(&relay),
        ];

        let calls = Arc::new(AtomicU64::new(0));
        let answered = calls.clone();
        let mut load = BackgroundLoad::default();
        load.spawn(|stopped| async move {
            while !stopped.is_over() {
                for request in &requests {
                    succeed(request.clone()).await;
                    answered.fetch_add(1, Ordering::Relaxed);
                }
                stopped.sleep(Duration::from_millis(20)).await;
            }
        });
        Self {
            load,
            counter,
            calls,
        }
    }

    /// Waits for enough further calls that each host of the cluster could have got some.
    async fn progress(&self) {
        let wanted = self.calls.load(Ordering::Relaxed) + 4 * HOSTS as u64;
        eventually("the client's calls succeed", || async {
            (self.calls.load(Ordering::Relaxed) >= wanted).then_some(())
        })
        .await;
    }

    /// Makes some further calls, and checks that each call has taken effect once.
    async fn stop(self) {
        self.progress().await;
        self.load.stop().await;
        let calls = self.calls.load(Ordering::Relaxed);
        assert_eq!(self.counter.fields().await["n"], calls);
    }
}
