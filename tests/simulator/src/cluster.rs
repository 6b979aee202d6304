//! Hosts and gateways on simulated machines. A gateway here is only its part that faces the hosts: a mesh node and a cluster client.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use oprc_host::{Host, HostConfig, SecretKeys};
use oprc_mesh::Mesh;
use oprc_mesh::cluster_client::{ClusterClient, ClusterRequest, Idempotency, Target};
use oprc_odgm::{JoinConfig, Odgm, OdgmConfig};
use oprc_types::access::ClassPatterns;
use oprc_types::catalog::CatalogView;
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::network::{MachineId, Network, Session};
use crate::world::World;
use crate::{disk, guest};

/// The time for the founding of a cluster, and for a deployment.
const START_MAX: Duration = Duration::from_mins(2);

pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) hosts: BTreeMap<MachineId, HostMachine>,
    pub(crate) gateways: Vec<Gateway>,
    /// The settings of new hosts. Their data directories are below this one's.
    config: OdgmConfig,
    guest_dir: PathBuf,
    next_dir: u32,
}

pub(crate) struct HostMachine {
    pub(crate) config: OdgmConfig,
    /// The grid of the running process, as soon as it has joined the cluster.
    odgm: Arc<Mutex<Weak<Odgm>>>,
}

#[derive(Clone)]
pub(crate) struct Gateway {
    pub(crate) machine: MachineId,
    pub(crate) mesh: Mesh,
    pub(crate) client: Arc<ClusterClient>,
}

impl Cluster {
    /// Founds a cluster with two gateways, and deploys the class in `guest_dir`.
    pub(crate) fn start(world: World, hosts: u32, config: OdgmConfig, guest_dir: &Path) -> Self {
        let mut cluster = Self {
            world,
            hosts: BTreeMap::new(),
            gateways: Vec::new(),
            config,
            guest_dir: guest_dir.to_owned(),
            next_dir: 0,
        };
        for _ in 0..hosts {
            cluster.add_host(JoinConfig::Expect(hosts));
        }
        cluster.add_gateway();
        cluster.add_gateway();
        cluster.wait_for_hosts();
        let upload = guest::upload(guest_dir);
        let deployment = Box::new(guest::deployment(&upload));
        let host = Target::Node(cluster.hosts[&0].odgm().unwrap().node_id());
        let gateway = cluster.gateways[0].clone();
        let deployed = cluster
            .world
            .complete(gateway.machine, START_MAX, async move {
                gateway.insist(host, Op::PutChunk(upload)).await;
                gateway.insist(host, Op::Deploy(deployment)).await;
            });
        deployed.expect("the class is deployed");
        cluster
    }

    pub(crate) fn add_host(&mut self, joining: JoinConfig) {
        let machine = self.world.add_machine();
        let data_dir = self.new_dir();
        fs::create_dir(&data_dir).unwrap();
        let config = OdgmConfig {
            data_dir,
            joining,
            ..self.config.clone()
        };
        self.hosts.insert(
            machine,
            HostMachine {
                config,
                odgm: Arc::default(),
            },
        );
        self.boot(machine);
    }

    /// Waits until all hosts have joined the cluster.
    pub(crate) fn wait_for_hosts(&mut self) {
        let missing = || {
            self.hosts
                .iter()
                .find(|(_, host)| host.odgm().is_none())
                .map(|(id, _)| id)
        };
        let have_joined = self.world.run_until(START_MAX, || missing().is_none());
        assert!(
            have_joined,
            "machine {:?} does not join the cluster",
            missing()
        );
    }

    /// Starts the process of a host, unless it has one.
    pub(crate) fn boot(&mut self, machine: MachineId) {
        if self.world.has_process(machine) {
            return;
        }
        let HostMachine { config, odgm } = &self.hosts[&machine];
        let code = self.guest_dir.join(guest::CODE_DIR);
        let host = run_host(
            machine,
            self.world.network.clone(),
            config.clone(),
            code,
            odgm.clone(),
        );
        self.world.spawn(machine, host);
    }

    /// Kills the process of a host. The next one gets a copy of the files, so the destructors of this one cannot change them.
    pub(crate) fn crash(&mut self, machine: MachineId, is_power_cut: bool) {
        let copy = self.new_dir();
        let host = self.hosts.get_mut(&machine).unwrap();
        disk::copy_after_crash(&host.config.data_dir, &copy, is_power_cut);
        host.config.data_dir = copy;
        host.odgm = Arc::default();
        self.world.kill(machine);
    }

    /// The catalog as the first gateway knows it.
    pub(crate) fn catalog(&self) -> Arc<CatalogView> {
        self.gateways[0].mesh.directory().catalog()
    }

    /// The machines that lead groups, each once for each group.
    pub(crate) fn leaders(&self) -> Vec<MachineId> {
        let led = |host: &HostMachine| {
            host.odgm()
                .map_or(0, |odgm| odgm.leadership().borrow().len())
        };
        self.hosts
            .iter()
            .flat_map(|(id, host)| vec![*id; led(host)])
            .collect()
    }

    fn add_gateway(&mut self) {
        let machine = self.world.add_machine();
        let network = self.world.network.clone();
        let open =
            async move { Mesh::simulated(None, Session::open(&network, machine, NodeId(0))).await };
        let mesh = self
            .world
            .complete(machine, START_MAX, open)
            .unwrap()
            .unwrap();
        let client = Arc::new(ClusterClient::new(mesh.clone()));
        self.gateways.push(Gateway {
            machine,
            mesh,
            client,
        });
    }

    fn new_dir(&mut self) -> PathBuf {
        self.next_dir += 1;
        self.config.data_dir.join(self.next_dir.to_string())
    }
}

impl HostMachine {
    pub(crate) fn odgm(&self) -> Option<Arc<Odgm>> {
        self.odgm.lock().upgrade()
    }
}

impl Gateway {
    /// Sends an operation that may run twice, until it succeeds.
    pub(crate) async fn insist(&self, target: Target<'_>, op: Op) -> Answer {
        let request = |_: &CatalogView| ClusterRequest {
            op: op.clone(),
            idempotency: Idempotency::Natural,
        };
        loop {
            match self
                .client
                .call(target, Instant::now() + Duration::from_secs(10), request)
                .await
            {
                Ok(answer) => return answer,
                Err(problem) => tracing::info!(%problem, "an operation failed"),
            }
            sleep(Duration::from_millis(500)).await;
        }
    }
}

/// The process of a host, as `oprc host` starts it. No simulated fault is a reason for it to end.
async fn run_host(
    machine: MachineId,
    network: Arc<Mutex<Network>>,
    config: OdgmConfig,
    code: PathBuf,
    joined: Arc<Mutex<Weak<Odgm>>>,
) {
    let host_config = HostConfig {
        data_dir: config.data_dir.clone(),
        compiler: guest::compiler(),
        memory_mib: Some(4_096),
        health: None,
        secret_keys: SecretKeys::default(),
        allow_team_async: false,
        paused_classes: ClassPatterns::default(),
    };
    let prepared = Odgm::prepare(config)
        .await
        .expect("the data directory opens");
    let code_link = host_config.data_dir.join(guest::CODE_DIR);
    if !code_link.exists() {
        std::os::unix::fs::symlink(code, code_link).unwrap();
    }
    let node = prepared.node_id();
    tracing::info!(%node, "starting");
    let mesh = Mesh::simulated(Some(node), Session::open(&network, machine, node))
        .await
        .unwrap();
    let odgm = prepared
        .start(Arc::new(mesh.clone()))
        .await
        .expect("the grid starts");
    mesh.receive_datagrams(odgm.receiver()).await.unwrap();
    let _host = Host::start(host_config, mesh, odgm.clone())
        .await
        .expect("the host starts");
    odgm.ready().await.expect("the host joins its cluster");
    *joined.lock() = Arc::downgrade(&odgm);
    let mut poisoned = odgm.poisoned();
    let reason = tokio::select! {
        Ok(reason) = poisoned.wait_for(Option::is_some) => reason.clone().unwrap(),
        reason = odgm.removed() => reason,
    };
    panic!("the process of machine {machine} has ended: {reason}");
}
