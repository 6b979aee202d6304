//! Reads the status of a test cluster, and waits for conditions on it: replicas, leaders and lag.

use std::sync::Mutex;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::failure_output::ShowOnPanic;
use crate::http::Ingress as _;
use crate::{ClusterStatus, PATIENCE, within};

/// How long a cluster may take to settle. It elects leaders, catches up and moves replicas for a
/// few groups at a time.
const SETTLE_PATIENCE: Duration = Duration::from_mins(3);

impl Cluster {
    /// The status of the cluster, from the first gateway.
    pub async fn status(&self) -> Option<ClusterStatus> {
        let reply = self.http().get("/api/v1/cluster").try_send().await.ok()?;
        (reply.status == 200).then(|| ClusterStatus::read(&reply.json()))
    }

    /// Waits until `hosts` hosts are alive, and every partition has a leader and all possible
    /// replicas up to date.
    pub async fn settled(&self, hosts: usize) -> ClusterStatus {
        let replicas = replicas_on(hosts);
        self.wait_for_status(
            &format!("{hosts} hosts with {replicas} replicas of everything"),
            |status| status.alive().len() == hosts && status.is_settled(replicas),
        )
        .await
    }

    /// The same after the last write: each replica has applied everything.
    pub async fn caught_up(&self, hosts: usize) -> ClusterStatus {
        let replicas = replicas_on(hosts);
        self.wait_for_status(
            &format!("{hosts} hosts with {replicas} whole replicas of everything"),
            |status| status.alive().len() == hosts && status.is_caught_up(replicas),
        )
        .await
    }

    /// Waits until a gateway has its own link to every host. It calls a host that has started after
    /// it through another one at first.
    pub(crate) async fn linked(&self, gateway: usize) {
        within(PATIENCE, "a gateway has a link to every host", || async {
            let status = self.gateway(gateway).get("/api/v1/cluster");
            let reply = status.try_send().await.ok()?;
            let has_detour = || reply.json().to_string().contains("has no link to it");
            (reply.status == 200 && !has_detour()).then_some(())
        })
        .await;
    }

    /// Waits until the status fulfils a condition, and returns it.
    pub async fn wait_for_status(
        &self,
        what: &str,
        is: impl Fn(&ClusterStatus) -> bool,
    ) -> ClusterStatus {
        let last = Mutex::new(String::new());
        let shown =
            ShowOnPanic(|| eprintln!("the cluster: {}", last.lock().expect("no holder panics")));
        let status = within(SETTLE_PATIENCE, what, || async {
            self.assert_running();
            let status = self.status().await?;
            *last.lock().expect("no holder panics") = format!("{status:?}");
            is(&status).then_some(status)
        })
        .await;
        drop(shown);
        status
    }

    /// Waits until the object's partition has a leader that runs, and returns it.
    pub async fn leader_of(&self, class: &str, object: &str) -> usize {
        within(PATIENCE, "the object's partition has a leader", || async {
            let status = self.status().await?;
            self.host_with(status.of(class, object).leader.as_ref()?)
        })
        .await
    }

    /// Waits until the catalog has a leader that runs, and returns it.
    pub async fn catalog_leader(&self) -> usize {
        within(
            PATIENCE,
            "the catalog has a leader, and /cluster names it",
            || async { self.host_with(self.status().await?.catalog_leader.as_ref()?) },
        )
        .await
    }
}

/// The replicas of each partition for a number of hosts: an odd number, three by default.
fn replicas_on(hosts: usize) -> usize {
    if hosts < 3 { 1 } else { 3 }
}
