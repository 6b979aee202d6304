//! Routing with several hosts: which host receives a request, and what happens when a host fails.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use oprc_gateway::GatewayConfig;
use oprc_mesh::{Mesh, MeshConfig};
use oprc_types::error::Code;
use oprc_types::id::{Digest, NodeId, PartitionId};
use oprc_types::wire::{Leadership, Op};

use crate::fake_host::{FakeHost, PARTITIONS, not_run, settings};
use crate::test_gateway::{TestGateway, serve, text};

const NODES: [NodeId; 3] = [NodeId(0xa1), NodeId(0xb2), NodeId(0xc3)];
/// Timeout of each step, long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

struct Host {
    mesh: Mesh,
    fake: Arc<FakeHost>,
}

struct Cluster {
    hosts: Vec<Host>,
    /// Its `host` is the first of the hosts.
    gateway: TestGateway,
}

impl Cluster {
    /// Three hosts with replicas of all partitions and the class `Counter`. The first one leads all
    /// partitions.
    async fn start() -> Self {
        let mut hosts = Vec::new();
        let mut endpoints: Vec<String> = Vec::new();
        for node in NODES {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let endpoint = format!("tcp/{}", listener.local_addr().unwrap());
            drop(listener);
            let listen = vec![endpoint.clone()];
            let config = MeshConfig {
                node: Some(node),
                listen,
                connect: endpoints.clone(),
                ..MeshConfig::default()
            };
            let mesh = Mesh::open(config).await.unwrap();
            let fake = Arc::new(FakeHost::in_cluster(mesh.clone(), node, &NODES));
            let readonly = oprc_types::catalog::ClassSettings {
                readonly: vec!["hang".into()],
                ..settings()
            };
            fake.put_class("Counter", Digest::of(b"counter"), readonly);
            fake.put_object("Counter", "alice", &[("k", b"1")]);
            mesh.serve(fake.clone()).await.unwrap();
            mesh.announce_catalog(fake.view().into());
            endpoints.push(endpoint);
            hosts.push(Host { mesh, fake });
        }
        let mesh = Mesh::open(MeshConfig {
            connect: endpoints,
            ..MeshConfig::default()
        })
        .await
        .unwrap();
        let mut alive = mesh.directory().watch_live_nodes();
        let all = BTreeSet::from(NODES);
        within(alive.wait_for(|alive| *alive == all)).await.unwrap();
        let mut view = mesh.directory().watch_catalog();
        within(view.wait_for(|view| view.class("Counter").is_some()))
            .await
            .unwrap();
        let gateway = serve(GatewayConfig::default(), mesh, hosts[0].fake.clone()).await;
        let cluster = Self { hosts, gateway };
        cluster.set_leader(1, 0);
        cluster
    }

    /// Makes a host the leader of all partitions.
    fn set_leader(&self, term: u64, host: usize) {
        for partition in (1..=u64::from(PARTITIONS)).map(PartitionId) {
            let leads = Leadership {
                partition,
                term,
                node: NODES[host].0,
            };
            self.gateway.mesh.directory().update_leader(leads);
        }
    }

    /// The number of operations of one kind that each host received.
    fn count(&self, kind: impl Fn(&Op) -> bool) -> Vec<usize> {
        let of_host = |host: &Host| {
            host.fake
                .received
                .lock()
                .unwrap()
                .iter()
                .filter(|op| kind(op))
                .count()
        };
        self.hosts.iter().map(of_host).collect()
    }

    async fn stop(self) {
        self.gateway.stop.cancel();
        for host in &self.hosts {
            host.mesh.close().await;
        }
        self.gateway.mesh.close().await;
    }
}

async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work)
        .await
        .expect("the step finishes in time")
}

fn is_deployment(op: &Op) -> bool {
    matches!(op, Op::Audited(request) if matches!(request.op, Some(Op::Deploy(_))))
}

fn is_call(op: &Op) -> bool {
    matches!(op, Op::Invoke(_))
}

#[tokio::test(flavor = "multi_thread")]
async fn function_calls_are_distributed_over_live_hosts() {
    let cluster = Cluster::start().await;
    for n in 0..30 {
        let echoed = text(
            cluster
                .gateway
                .post("/classes/Counter/functions/echo", n.to_string()),
            200,
        )
        .await;
        assert_eq!(echoed, n.to_string());
    }
    assert_eq!(cluster.count(is_call), [10, 10, 10]);
    cluster.hosts[1].mesh.close().await;
    let mut alive = cluster.gateway.mesh.directory().watch_live_nodes();
    within(alive.wait_for(|alive| !alive.contains(&NODES[1])))
        .await
        .unwrap();
    for _ in 0..10 {
        text(
            cluster.gateway.post("/classes/Counter/functions/echo", "1"),
            200,
        )
        .await;
    }
    assert_eq!(cluster.count(is_call), [15, 10, 15]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_reads_go_to_any_replica_and_others_to_the_leader() {
    let cluster = Cluster::start().await;
    let is_read = |op: &Op| matches!(op, Op::ReadObject(_));
    for _ in 0..9 {
        text(cluster.gateway.get("/classes/Counter/objects/alice"), 200).await;
    }
    assert_eq!(cluster.count(is_read), [9, 0, 0]);
    for _ in 0..9 {
        text(
            cluster
                .gateway
                .get("/classes/Counter/objects/alice?consistency=stale"),
            200,
        )
        .await;
    }
    assert_eq!(cluster.count(is_read), [12, 3, 3]);
    // unavailable replicas are skipped
    cluster.hosts[0]
        .fake
        .fail_with([not_run(Code::Unavailable)]);
    cluster.hosts[1]
        .fake
        .fail_with([not_run(Code::Unavailable)]);
    text(
        cluster
            .gateway
            .get("/classes/Counter/objects/alice?consistency=stale"),
        200,
    )
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_moves_to_the_new_leader() {
    let cluster = Cluster::start().await;
    cluster.hosts[2].fake.hang_permits.add_permits(1);
    let request = cluster
        .gateway
        .post("/classes/Counter/objects/alice/invoke/hang", "5");
    let read = tokio::spawn(text(request.header("X-Request-Timeout-Ms", "60000"), 200));
    within(async {
        while cluster.count(is_call)[0] == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    cluster.set_leader(2, 2);
    assert_eq!(within(read).await.unwrap(), "5");
    assert_eq!(cluster.count(is_call), [1, 0, 1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_is_retried_elsewhere_if_the_leader_has_no_quorum() {
    let cluster = Cluster::start().await;
    // the call did not run, and another replica may have become the leader
    cluster.hosts[0].fake.fail_with([not_run(Code::NoQuorum)]);
    text(
        cluster
            .gateway
            .post("/classes/Counter/objects/alice/invoke/echo", "5"),
        200,
    )
    .await;
    assert_eq!(cluster.count(is_call).iter().sum::<usize>(), 2);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_moves_to_another_host_if_one_is_unavailable() {
    let cluster = Cluster::start().await;
    cluster.gateway.mesh.directory().update_leader(Leadership {
        partition: PartitionId(0),
        term: 1,
        node: NODES[0].0,
    });
    cluster.hosts[0]
        .fake
        .fail_with([not_run(Code::Unavailable)]);
    text(cluster.gateway.put("/classes/New", "component"), 201).await;
    let deploys = cluster.count(is_deployment);
    assert_eq!((deploys[0], deploys.iter().sum::<usize>()), (0, 1));
    // an invalid component is not sent to other hosts
    let rejected = cluster
        .gateway
        .put("/classes/New", "bad component")
        .send()
        .await
        .unwrap();
    assert_eq!(rejected.status(), 422);
    assert_eq!(cluster.count(is_deployment).iter().sum::<usize>(), 2);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_leave_a_host_that_falls_sick_and_later_ones_avoid_it() {
    let cluster = Cluster::start().await;
    let gateway = &cluster.gateway;
    let sick = &cluster.hosts[0].fake;
    sick.is_stuck.store(true, Ordering::Relaxed);
    gateway.mesh.directory().update_leader(Leadership {
        partition: PartitionId(0),
        term: 9,
        node: NODES[0].0,
    });

    let mut requests = vec![tokio::spawn(text(
        gateway.put("/classes/New", "component"),
        201,
    ))];
    let has_read = || cluster.count(|op| matches!(op, Op::ReadObject(_)))[0] > 0;
    let has_upload = || cluster.count(|op| matches!(op, Op::PutChunk(_)))[0] > 0;
    within(async {
        while !has_read() || !has_upload() {
            let read = gateway.get("/classes/Counter/objects/alice?consistency=stale");
            requests.push(tokio::spawn(text(read, 200)));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;

    sick.reports_sick.store(true, Ordering::Relaxed);
    for request in requests {
        within(request).await.unwrap();
    }
    for _ in NODES {
        text(gateway.post("/classes/Counter/functions/echo", "1"), 200).await;
    }
    assert_eq!(cluster.count(is_call)[0], 0);
    cluster.stop().await;
}
