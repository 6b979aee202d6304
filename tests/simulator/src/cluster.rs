//! Hosts and gateways on simulated machines. A gateway here is only its part that faces the hosts:
//! a mesh node and a cluster client.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use oprc_mesh::Mesh;
use oprc_mesh::cluster_client::{ClusterClient, ClusterRequest, Idempotency, Target};
use oprc_odgm::{JoinConfig, Odgm, OdgmConfig};
use oprc_types::catalog::CatalogView;
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{Answer, Op};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::grids::{self, NamedGrid};
use crate::guest::Edition;
use crate::host_process::{HostProcess, ProcessState};
use crate::network::{MachineId, Session};
use crate::world::World;
use crate::{clock, disk, guest};

/// The time for the founding of a cluster, and for a deployment.
const START_MAX: Duration = Duration::from_mins(2);

pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) hosts: BTreeMap<MachineId, HostMachine>,
    pub(crate) gateways: Vec<Gateway>,
    /// The grid of the class, unless that is `default`.
    pub(crate) grid: Option<NamedGrid>,
    /// The data directories of the hosts are below this one.
    dir: PathBuf,
    guest_dir: PathBuf,
    next_dir: u32,
}

pub(crate) struct HostMachine {
    pub(crate) config: OdgmConfig,
    state: Arc<Mutex<ProcessState>>,
}

#[derive(Clone)]
pub(crate) struct Gateway {
    pub(crate) machine: MachineId,
    pub(crate) mesh: Mesh,
    pub(crate) client: Arc<ClusterClient>,
}

impl Cluster {
    /// Founds a cluster with two gateways, and deploys the class in `guest_dir`. The hosts have a
    /// program whose newest version is `release`; gateways and later hosts have the newest one.
    pub(crate) fn start(
        world: World,
        hosts: u32,
        release: ClusterVersion,
        config: &OdgmConfig,
        grid: Option<NamedGrid>,
        guest_dir: &Path,
    ) -> Self {
        let mut cluster = Self {
            world,
            hosts: BTreeMap::new(),
            gateways: Vec::new(),
            grid,
            dir: config.data_dir.clone(),
            guest_dir: guest_dir.to_owned(),
            next_dir: 0,
        };
        for number in 0..hosts {
            let mut config = config.clone();
            if let Some(grid) = &cluster.grid {
                grid.label_host(number, &mut config);
            }
            cluster.add_host(JoinConfig::Expect(hosts), config);
        }
        for machine in &mut cluster.world.machines {
            machine.release = release;
        }
        cluster.add_gateway();
        cluster.add_gateway();
        cluster.wait_for_hosts();

        if cluster.grid.is_some() {
            let gateway = cluster.gateways[0].clone();
            let created = cluster.complete(gateway.machine, START_MAX, async move {
                gateway.insist(Target::Catalog, grids::creation()).await
            });
            created.expect("the grid is created");
        }

        let host = cluster.hosts[&0].odgm().unwrap().node_id();
        let deployment = cluster.deployment(host, Edition::First);
        let deployed = cluster.complete(cluster.gateways[0].machine, START_MAX, deployment);
        deployed.expect("the class is deployed");
        cluster
    }

    /// Returns a task for the first gateway that deploys the class through `host`.
    pub(crate) fn deployment(
        &self,
        host: NodeId,
        edition: Edition,
    ) -> impl Future<Output = ()> + Send + use<> {
        let upload = guest::upload(&self.guest_dir, edition);
        let mut deployment = Box::new(guest::deployment(&upload));
        deployment.classes[0].settings.grid = self.grid.as_ref().map(|_| grids::NAME.to_owned());
        let gateway = self.gateways[0].clone();
        async move {
            let host = Target::Node(host);
            gateway.insist(host, Op::PutChunk(upload)).await;
            gateway.insist(host, Op::Deploy(deployment)).await;
        }
    }

    /// Starts a host with the settings of `like`, and a new data directory.
    pub(crate) fn add_host(&mut self, joining: JoinConfig, like: OdgmConfig) {
        let machine = self.world.add_machine();
        let data_dir = self.new_dir();
        disk::create_dir(&data_dir);
        let config = OdgmConfig {
            data_dir,
            joining,
            ..like
        };
        self.hosts.insert(
            machine,
            HostMachine {
                config,
                state: Arc::default(),
            },
        );
        self.boot(machine);
    }

    /// Waits until all hosts have joined the cluster.
    pub(crate) fn wait_for_hosts(&mut self) {
        for machine in self.hosts.keys().copied().collect::<Vec<_>>() {
            let has_joined = self.run_until(START_MAX, |cluster| {
                cluster.hosts[&machine].odgm().is_some()
            });
            assert!(
                has_joined,
                "no progress: machine {machine} does not join the cluster"
            );
        }
    }

    /// Starts the process of a host, unless it has one.
    pub(crate) fn boot(&mut self, machine: MachineId) {
        if self.world.has_process(machine) {
            return;
        }
        let host = &self.hosts[&machine];
        let process = HostProcess {
            machine,
            network: self.world.network.clone(),
            config: host.config.clone(),
            code_dir: self.guest_dir.join(guest::CODE_DIR),
            state: host.state.clone(),
        };
        self.world.spawn(machine, process.run());
    }

    /// Kills the process of a host. The next one gets a copy of the files, so the destructors of
    /// this one cannot change them.
    pub(crate) fn crash(&mut self, machine: MachineId, is_power_cut: bool) {
        let copy = self.new_dir();
        let host = self.hosts.get_mut(&machine).unwrap();
        disk::copy_after_crash(&host.config.data_dir, &copy, is_power_cut);
        host.config.data_dir = copy;
        host.state = Arc::default();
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

    /// The highest term of the catalog and of each partition among the running hosts.
    pub(crate) fn terms(&self) -> BTreeMap<PartitionId, u64> {
        let mut terms = BTreeMap::new();
        for odgm in self.hosts.values().filter_map(HostMachine::odgm) {
            let partitions = odgm
                .partitions()
                .into_iter()
                .map(|partition| partition.status());
            for replica in partitions.chain([odgm.catalog_status()]) {
                let term = terms.entry(replica.partition).or_default();
                *term = replica.term.max(*term);
            }
        }
        terms
    }

    /// The machines that run replicas of the named grid, each once for each partition.
    pub(crate) fn grid_replicas(&self) -> Vec<MachineId> {
        let catalog = self.catalog();
        let mut replicas = Vec::new();
        for info in catalog
            .grid(grids::NAME)
            .iter()
            .flat_map(|grid| &grid.partitions)
        {
            for (machine, host) in &self.hosts {
                if host
                    .odgm()
                    .is_some_and(|odgm| odgm.partition(info.id).is_some())
                {
                    replicas.push(*machine);
                }
            }
        }
        replicas
    }

    /// Requires that no replica is on a host that its grid has never selected.
    fn check_placement(&self) {
        let Some(grid) = &self.grid else { return };
        for machine in self.grid_replicas() {
            assert!(
                grid.was_selected(&self.hosts[&machine].config),
                "machine {machine} has a replica of a grid that has never selected it"
            );
        }
    }

    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = clock::now() + time;
        while clock::now() < end {
            self.step();
        }
        self.check_placement();
    }

    /// Runs until `is_done`. Returns false if that takes longer than `limit`.
    #[must_use]
    pub(crate) fn run_until(
        &mut self,
        limit: Duration,
        mut is_done: impl FnMut(&Self) -> bool,
    ) -> bool {
        let end = clock::now() + limit;
        while !is_done(self) {
            if clock::now() >= end {
                return false;
            }
            self.step();
        }
        true
    }

    /// Runs until a new task of a machine has its result. Returns `None` if that takes longer than
    /// `limit`.
    pub(crate) fn complete<T: Send + 'static>(
        &mut self,
        machine: MachineId,
        limit: Duration,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = mpsc::channel();
        self.world
            .spawn(machine, async move { drop(sender.send(task.await)) });
        let mut result = None;
        let _ = self.run_until(limit, |_| {
            result = receiver.try_recv().ok();
            result.is_some()
        });
        result
    }

    fn step(&mut self) {
        self.world.step();
        let has_ended = |host: &HostMachine| matches!(*host.state.lock(), ProcessState::Restarting);
        if let Some((&machine, _)) = self.hosts.iter().find(|(_, host)| has_ended(host)) {
            self.crash(machine, false);
            self.boot(machine);
        }
    }

    fn add_gateway(&mut self) {
        let machine = self.world.add_machine();
        let network = self.world.network.clone();
        let open =
            async move { Mesh::simulated(None, Session::open(&network, machine, NodeId(0))).await };
        let mesh = self.complete(machine, START_MAX, open).unwrap().unwrap();
        let client = Arc::new(ClusterClient::new(mesh.clone()));
        self.gateways.push(Gateway {
            machine,
            mesh,
            client,
        });
    }

    fn new_dir(&mut self) -> PathBuf {
        self.next_dir += 1;
        self.dir.join(self.next_dir.to_string())
    }
}

impl HostMachine {
    /// The grid of the running process, as soon as it has joined the cluster.
    pub(crate) fn odgm(&self) -> Option<Arc<Odgm>> {
        match &*self.state.lock() {
            ProcessState::Joined(odgm) => odgm.upgrade(),
            _ => None,
        }
    }
}

impl Gateway {
    /// The number of deployments of the class that this gateway knows of.
    pub(crate) fn class_version(&self) -> u64 {
        let catalog = self.mesh.directory().catalog();
        let class = catalog.class(guest::class().as_str());
        class.map_or(0, |class| class.version)
    }

    /// Sends an operation that may run twice, until it succeeds.
    pub(crate) async fn insist(&self, target: Target<'_>, op: Op) -> Answer {
        let request = |_: &CatalogView| ClusterRequest {
            op: op.clone(),
            idempotency: Idempotency::Idempotent,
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
