//! A read that begins after a new leader acknowledged a write always sees that write. The old
//! leader may be paused beyond its lease, partitioned, or restarted within its lease. Reads use a
//! separate gateway, which does not know the new leader and so sends them to the old one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oprc_tests::{AccessPath, Cluster, Consistency, Party, Plan, Registers, run, seed};
use tokio::task::JoinSet;

/// The gateway for writes.
const NEW: usize = 0;
/// The gateway for reads, which still routes to the old leader.
const OLD: usize = 1;
const READERS: u32 = 6;
const READS: [Consistency; 2] = [Consistency::Lease, Consistency::Linearizable];

struct Scene {
    cluster: Cluster,
    /// The same registers through the gateway for writes, and through the gateway for reads.
    writer: Registers,
    reader: Registers,
    leader: usize,
}

impl Scene {
    async fn set(cluster: &Cluster) -> Self {
        let writer = Registers::open(cluster, 1).await;
        let reader = writer.through(&cluster.gateway(OLD));
        // both gateways know the class and the leader
        let load = writer
            .load(&cluster.gateways(), 4, &mut seed::rng("warm-up"))
            .await;
        writer.progress(50).await;
        load.stop().await;
        let leader = cluster.leader_of(&writer.class().name, "r0").await;
        Self {
            cluster: cluster.clone(),
            writer,
            reader,
            leader,
        }
    }

    fn others(&self) -> Vec<Party> {
        (0..3)
            .filter(|&host| host != self.leader)
            .map(Party::Host)
            .collect()
    }

    /// Writes until a write is acknowledged.
    async fn write(&self) {
        let written = || self.writer.add(0, "r0");
        oprc_tests::within(
            Duration::from_mins(1),
            "a new leader acknowledges a write",
            written,
        )
        .await;
    }

    /// Starts reads of every kind through the gateway for reads, and records their results in the
    /// history.
    fn read(&self, readings: &mut JoinSet<()>) {
        for number in 0..READERS {
            let reader = self.reader.clone();
            let way =
                [AccessPath::Method, AccessPath::Object, AccessPath::Field][number as usize % 3];
            let consistency = READS[number as usize % 2];
            readings.spawn(async move {
                reader.read(10 + number, "r0", way, consistency).await;
            });
        }
    }

    async fn end(self) {
        self.cluster.heal();
        self.cluster.settled(3).await;
        self.writer.check().await;
    }
}

/// The old leader and its gateway are paused beyond the lease. Both resume with reads already in
/// their queues.
#[test]
#[ignore = "slow"]
fn paused_leader_serves_no_stale_read() {
    run(async {
        let cluster = Plan::of(3).short_lease().gateways(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        for round in 0..3 {
            let scene = Scene::set(&cluster).await;
            cluster.signal(Party::Gateway(OLD), "STOP");
            cluster.signal(Party::Host(scene.leader), "STOP");
            scene.write().await;
            let mut readings = JoinSet::new();
            scene.read(&mut readings);
            // vary which process resumes first
            let waking = [Party::Gateway(OLD), Party::Host(scene.leader)];
            for at in [round % 2, (round + 1) % 2] {
                cluster.signal(waking[at], "CONT");
            }
            for _ in 0..20 {
                scene.write().await;
                scene.read(&mut readings);
            }
            readings.join_all().await;
            scene.end().await;
        }
    });
}

/// The old leader and its gateway are partitioned from the other hosts.
#[test]
#[ignore = "slow"]
fn partitioned_leader_serves_no_stale_read() {
    run(async {
        let cluster = Plan::of(3).gateways(2).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        for _ in 0..2 {
            let scene = Scene::set(&cluster).await;
            let minority = [Party::Host(scene.leader), Party::Gateway(OLD)];
            let mut majority = scene.others();
            majority.push(Party::Gateway(NEW));
            cluster.part(&minority, &majority);
            let mut readings = JoinSet::new();
            for _ in 0..20 {
                scene.write().await;
                scene.read(&mut readings);
            }
            tokio::time::sleep(cluster.past_the_lease()).await;
            scene.write().await;
            scene.read(&mut readings);
            readings.join_all().await;
            scene.end().await;
        }
    });
}

/// The followers restart within the lease of the partitioned leader. They must not elect another
/// leader before the lease expires.
#[test]
#[ignore = "slow"]
fn restarted_followers_respect_the_lease() {
    run(async {
        let cluster = Plan::of(3).gateways(2).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let scene = Scene::set(&cluster).await;
        let minority = [Party::Host(scene.leader), Party::Gateway(OLD)];
        let mut majority = scene.others();
        majority.push(Party::Gateway(NEW));
        cluster.part(&minority, &majority);
        let followers = (0..3).filter(|&host| host != scene.leader);
        followers
            .clone()
            .for_each(|host| cluster.kill(Party::Host(host)));
        for host in followers {
            cluster.start_host(host).await;
        }
        let mut readings = JoinSet::new();
        let reading = scene.reader.clone();
        // Read continuously. Reads fail only after the old leader is partitioned. Each successful
        // read is checked against the writes that were acknowledged before it.
        let over = Arc::new(AtomicBool::new(false));
        let seen = over.clone();
        let reads = tokio::spawn(async move {
            while !seen.load(Ordering::SeqCst) {
                reading
                    .read(9, "r0", AccessPath::Object, Consistency::Lease)
                    .await;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        for _ in 0..20 {
            scene.write().await;
            scene.read(&mut readings);
        }
        over.store(true, Ordering::SeqCst);
        reads.await.unwrap();
        readings.join_all().await;
        scene.end().await;
    });
}

/// The leader is killed and restarts at once. It must not assume that it still leads.
#[test]
#[ignore = "slow"]
fn restarted_leader_serves_no_stale_read() {
    run(async {
        let cluster = Plan::of(3).short_lease().gateways(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        for _ in 0..3 {
            let scene = Scene::set(&cluster).await;
            cluster.kill(Party::Host(scene.leader));
            cluster.start_host(scene.leader).await;
            let mut readings = JoinSet::new();
            for _ in 0..20 {
                scene.write().await;
                scene.read(&mut readings);
            }
            readings.join_all().await;
            scene.end().await;
        }
    });
}
