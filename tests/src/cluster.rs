//! Hosts, gateways and an optional router, each in its own process. A test can kill, stop, isolate
//! and restart them.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::binary::oprc;
use crate::cluster_plan::{DEFAULT_LEASE, Plan};
use crate::failure_output::{ShowOnPanic, tail};
use crate::files::{choose_compiled_code, link_compiled_code};
use crate::links::{Links, Party};
use crate::test_dirs::Place;
use crate::zenoh_client::SecretFile;
use crate::{Cli, Http, Ingress, PATIENCE, Process, STOP_PATIENCE, within};

impl Plan {
    /// Starts the cluster, and waits until every partition has a leader and up-to-date replicas.
    pub async fn start(self) -> Cluster {
        let cluster = self.start_without_grid().await;
        cluster.settled(cluster.0.plan.hosts).await;
        cluster
    }

    /// Starts the cluster, and waits only until all hosts have joined it. If all of them are
    /// reserved, it has no partitions yet.
    pub async fn start_without_grid(self) -> Cluster {
        let cluster = Cluster::prepare(self);
        if cluster.0.plan.router {
            cluster.start_router().await;
        }
        for number in 0..cluster.0.plan.hosts {
            cluster.start_host(number).await;
        }
        for number in 0..cluster.0.plan.gateways {
            cluster.start_gateway(number).await;
        }
        cluster.ready().await;
        let hosts = cluster.0.plan.hosts;
        cluster
            .wait_for_status("all hosts have joined", |status| {
                status.alive().len() == hosts
            })
            .await;
        for number in 0..cluster.0.plan.gateways {
            cluster.linked(number).await;
        }
        cluster
    }
}

/// A running cluster. Clones share it. Dropping the last one kills its processes and removes their
/// data.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    plan: Plan,
    program: Mutex<PathBuf>,
    // before the links and directories that they use: fields are dropped in this order
    processes: Mutex<Processes>,
    links: Links,
    secret: SecretFile,
    dir: Place,
}

#[derive(Default)]
struct Processes {
    router: Option<Process>,
    hosts: Vec<Option<Process>>,
    gateways: Vec<Option<Process>>,
}

impl Processes {
    fn slot(&mut self, party: Party) -> &mut Option<Process> {
        let (list, number) = match party {
            Party::Router => return &mut self.router,
            Party::Host(number) => (&mut self.hosts, number),
            Party::Gateway(number) => (&mut self.gateways, number),
        };
        if list.len() <= number {
            list.resize_with(number + 1, || None);
        }
        &mut list[number]
    }
}

impl Cluster {
    fn prepare(plan: Plan) -> Self {
        let dir = Place::new();
        let links = if let Some(round_trip) = plan.round_trip {
            Links::delayed(round_trip, dir.path())
        } else if plan.cuttable {
            Links::cuttable(plan.protocol, dir.path())
        } else {
            Links::open(plan.protocol)
        };
        if plan.router {
            links.add(Party::Router);
        }
        (0..plan.hosts)
            .map(Party::Host)
            .for_each(|party| links.add(party));
        (0..plan.gateways)
            .map(Party::Gateway)
            .for_each(|party| links.add(party));
        let secret = SecretFile::new(dir.path());
        Self(Arc::new(Inner {
            program: Mutex::new(plan.program.clone().unwrap_or_else(oprc)),
            plan,
            processes: Mutex::default(),
            links,
            secret,
            dir,
        }))
    }

    /// Uses this `oprc` for the processes that start from now on, and for client commands.
    ///
    /// # Panics
    /// If another thread has panicked here.
    pub fn install(&self, program: &Path) {
        program.clone_into(&mut self.0.program.lock().expect("no holder panics"));
    }

    fn program(&self) -> PathBuf {
        self.0.program.lock().expect("no holder panics").clone()
    }

    /// Starts the router unless it runs.
    pub async fn start_router(&self) {
        let args = vec![
            "router".to_owned(),
            "--mesh-listen".to_owned(),
            self.0.links.mesh(Party::Router),
        ];
        self.spawn(Party::Router, args, &[]).await;
    }

    /// Starts a gateway unless it runs.
    pub async fn start_gateway(&self, number: usize) {
        self.start_gateway_with(number, &[]).await;
    }

    /// Like [`Self::start_gateway`], with further variables in the environment of this one process.
    pub async fn start_gateway_with(&self, number: usize, env: &[(&str, &str)]) {
        let party = Party::Gateway(number);
        let listen = self.0.links.http(party).to_string();
        let mut args = vec!["gateway".to_owned(), "--listen".to_owned(), listen];
        args.extend(self.0.plan.gateway_args.iter().cloned());
        if !args.iter().any(|arg| arg == "--auth") {
            args.push("--allow-anonymous".to_owned()); // a network of its own has no loopback
        }
        self.spawn(party, args, env).await;
    }

    /// Starts a host unless it runs. The hosts of the plan expect each other; any other joins the
    /// running cluster.
    pub async fn start_host(&self, number: usize) {
        self.start_host_with(number, &[]).await;
    }

    /// Like [`Self::start_host`], with further variables in the environment of this one process.
    pub async fn start_host_with(&self, number: usize, env: &[(&str, &str)]) {
        let party = Party::Host(number);
        let Inner { plan, links, .. } = &*self.0;
        if plan.shares_compiled_code {
            link_compiled_code(&self.data_dir(number));
            choose_compiled_code(&self.data_dir(number), &self.program());
        }
        let data = self
            .data_dir(number)
            .to_str()
            .expect("a temporary path is UTF-8")
            .to_owned();
        let mesh = links.mesh(party);
        let health = links.http(party).to_string();
        let mut args: Vec<String> = [
            "host",
            "--data-dir",
            &data,
            "--mesh-listen",
            &mesh,
            "--health-listen",
            &health,
        ]
        .map(str::to_owned)
        .into();
        if number < plan.hosts && plan.hosts > 1 {
            args.extend(["--bootstrap-expect".to_owned(), plan.hosts.to_string()]);
        }
        if !plan.zones.is_empty() {
            args.extend([
                "--zone".to_owned(),
                plan.zones[number % plan.zones.len()].clone(),
            ]);
        }
        args.extend(plan.host_args.iter().cloned());
        self.spawn(party, args, env).await;
    }

    async fn spawn(&self, party: Party, mut args: Vec<String>, own_env: &[(&str, &str)]) {
        let Inner { links, secret, .. } = &*self.0;
        args.extend(secret.args());
        for peer in self.peers(party) {
            if let Some(endpoint) = links.join(party, peer).await {
                args.extend(["--join".to_owned(), endpoint]);
            }
        }
        if let Some(config) = links.config() {
            args.extend(["--zenoh-config".to_owned(), config.display().to_string()]);
        }
        let log = self.log_path(party);
        let mut processes = self.processes();
        let slot = processes.slot(party);
        if slot.is_none() {
            let env = self
                .0
                .plan
                .host_env
                .iter()
                .filter(|(host, ..)| Party::Host(*host) == party);
            let mut env: Vec<_> = env.map(|(_, name, value)| (*name, *value)).collect();
            env.extend_from_slice(own_env);
            env.extend(&self.0.plan.env);
            env.extend(self.0.plan.groups.map(|count| ("OPRC_GROUPS", count)));
            let lease_ms = self.0.plan.lease.map(|lease| lease.as_millis().to_string());
            env.extend(lease_ms.as_deref().map(|ms| ("OPRC_TEST_LEASE_MS", ms)));
            *slot = Some(Process::spawn_as(
                links.namespace(party),
                &env,
                &party.name(),
                &self.program(),
                &args,
                &log,
            ));
        }
    }

    /// The endpoints that a process joins: the router if there is one, otherwise all other hosts.
    fn peers(&self, party: Party) -> Vec<Party> {
        match party {
            Party::Router => Vec::new(),
            _ if self.0.plan.router => vec![Party::Router],
            _ => self
                .hosts()
                .into_iter()
                .map(Party::Host)
                .filter(|host| *host != party)
                .collect(),
        }
    }

    /// Starts one more host, and returns its number.
    pub async fn add_host(&self) -> usize {
        let number = self.processes().hosts.len();
        self.0.links.add(Party::Host(number));
        self.start_host(number).await;
        number
    }

    /// Sends SIGKILL, and waits until the process has exited.
    pub fn kill(&self, party: Party) {
        // dropping kills and waits
        *self.processes().slot(party) = None;
    }

    /// Sends a signal by its name, such as `STOP`.
    ///
    /// # Panics
    /// If the party does not run.
    pub fn signal(&self, party: Party, signal: &str) {
        self.processes()
            .slot(party)
            .as_ref()
            .unwrap_or_else(|| panic!("{party:?} runs"))
            .signal(signal);
    }

    /// Applies `action` to the process of a party; `None` if it does not run.
    pub fn with_process<T>(
        &self,
        party: Party,
        action: impl FnOnce(&mut Process) -> T,
    ) -> Option<T> {
        self.processes().slot(party).as_mut().map(action)
    }

    /// Sends SIGTERM, and waits until the process has exited.
    ///
    /// # Panics
    /// If the process does not run, or does not exit.
    pub async fn terminate(&self, party: Party) -> ExitStatus {
        let process = self.processes().slot(party).take();
        let mut process = process.unwrap_or_else(|| panic!("{party:?} runs"));
        process.terminate();
        process.ended(STOP_PATIENCE).await
    }

    /// Waits until a process has ended by itself.
    ///
    /// # Panics
    /// If it does not run, or does not end.
    pub async fn ended(&self, party: Party) -> ExitStatus {
        let process = self.processes().slot(party).take();
        process
            .unwrap_or_else(|| panic!("{party:?} runs"))
            .ended(PATIENCE)
            .await
    }

    /// Deletes the data directory of a host.
    ///
    /// # Panics
    /// If it runs.
    pub fn wipe(&self, host: usize) {
        assert!(
            self.processes().slot(Party::Host(host)).is_none(),
            "host {host} does not run"
        );
        std::fs::remove_dir_all(self.data_dir(host)).expect("a host's directory can be removed");
    }

    /// Drops the traffic from `from` to `to`. The other direction keeps working.
    pub fn cut(&self, from: Party, to: Party) {
        self.0.links.set(from, to, false);
    }

    /// Drops all traffic between two groups of parties.
    pub fn part(&self, side: &[Party], rest: &[Party]) {
        for &from in side {
            for &to in rest.iter().filter(|to| **to != from) {
                self.cut(from, to);
                self.cut(to, from);
            }
        }
    }

    /// Restores all links. Does nothing if the links cannot be cut.
    pub fn heal(&self) {
        if !self.0.plan.cuttable {
            return;
        }
        let parties = self.parties();
        for &from in &parties {
            for &to in parties.iter().filter(|to| **to != from) {
                self.0.links.set(from, to, true);
            }
        }
    }

    /// A time that is longer than a leader's lease and the election after it, which takes at most
    /// another lease.
    pub fn past_the_lease(&self) -> Duration {
        self.0.plan.lease.unwrap_or(DEFAULT_LEASE) * 5 / 2
    }

    /// The numbers of all hosts that were ever started.
    pub fn hosts(&self) -> Vec<usize> {
        (0..self.processes().hosts.len().max(self.0.plan.hosts)).collect()
    }

    /// The hosts whose processes exist, including paused ones.
    pub fn running(&self) -> Vec<usize> {
        let processes = self.processes();
        (0..processes.hosts.len())
            .filter(|&number| processes.hosts[number].is_some())
            .collect()
    }

    /// Every party that was ever started.
    pub fn parties(&self) -> Vec<Party> {
        let router = self.0.plan.router.then_some(Party::Router);
        let hosts = self.hosts().into_iter().map(Party::Host);
        router
            .into_iter()
            .chain(hosts)
            .chain((0..self.0.plan.gateways).map(Party::Gateway))
            .collect()
    }

    /// Waits until every gateway is ready.
    pub async fn ready(&self) {
        for number in 0..self.0.plan.gateways {
            let http = self.gateway(number);
            within(PATIENCE, "/readyz of every gateway answers 200", || async {
                self.assert_running();
                let reply = http.get("/readyz").try_send().await.ok()?;
                (reply.status == 200).then_some(())
            })
            .await;
        }
    }

    pub(crate) fn assert_running(&self) {
        let mut processes = self.processes();
        let Processes {
            router,
            hosts,
            gateways,
        } = &mut *processes;
        for process in hosts.iter_mut().chain(gateways).chain([router]).flatten() {
            if let Some(status) = process.status() {
                panic!("a process ended: {status}\n{}", tail(&process.log()));
            }
        }
    }

    /// The node id of a host.
    pub fn node_id(&self, host: usize) -> Option<String> {
        let text = std::fs::read_to_string(self.data_dir(host).join("host-id")).ok()?;
        Some(text.trim().to_owned())
    }

    /// The running host with this id.
    pub fn host_with(&self, id: &str) -> Option<usize> {
        self.running()
            .into_iter()
            .find(|&host| self.node_id(host).as_deref() == Some(id))
    }

    /// A client of a gateway.
    pub fn gateway(&self, number: usize) -> Http {
        let http = Http::at(self.0.links.http(Party::Gateway(number)));
        self.0
            .plan
            .token
            .as_ref()
            .map_or(http.clone(), |token| http.with_key(token))
    }

    /// A client of the health port of a host.
    pub fn health(&self, host: usize) -> Http {
        Http::at(self.0.links.http(Party::Host(host)))
    }

    /// Clients of all gateways.
    pub fn gateways(&self) -> Vec<Http> {
        (0..self.0.plan.gateways)
            .map(|number| self.gateway(number))
            .collect()
    }

    /// Runs a client command against the first gateway, with the token of the plan.
    pub async fn cli(&self, args: &[&str]) -> Cli {
        let url = format!("http://{}", self.0.links.http(Party::Gateway(0)));
        let mut env = vec![("OPRC_SERVER", url.as_str())];
        env.extend(self.0.plan.token.as_deref().map(|key| ("OPRC_KEY", key)));
        Cli::run_program(&self.program(), args, self.0.dir.path(), &env, None).await
    }

    /// The environment of a worker that joins `party`, with the token of the plan.
    pub fn worker_env(&self, party: Party) -> Vec<(&'static str, String)> {
        let plan = &self.0.plan;
        let [_, secret_file] = self.0.secret.args();
        let mut env = vec![
            ("OPRC_JOIN", self.0.links.mesh(party)),
            ("OPRC_MESH_SECRET_FILE", secret_file),
        ];

        env.extend(plan.token.clone().map(|token| ("OPRC_KEY", token)));
        env.extend(plan.env.iter().map(|&(name, text)| (name, text.to_owned())));
        env
    }

    /// Where a host keeps its data.
    pub fn data_dir(&self, host: usize) -> PathBuf {
        self.0.dir.path().join(format!("h{host}"))
    }

    /// The output of a party, over all its restarts.
    pub fn log(&self, party: Party) -> String {
        std::fs::read_to_string(self.log_path(party)).unwrap_or_default()
    }

    /// Returns a guard that prints the tails of all logs if the test panics.
    pub fn show_logs_on_panic(&self) -> impl Drop + use<> {
        let cluster = self.clone();
        ShowOnPanic(move || {
            for party in cluster.parties() {
                let path: &Path = &cluster.log_path(party);
                eprintln!(
                    "---- end of {} ----\n{}\n----",
                    path.display(),
                    tail(&cluster.log(party))
                );
            }
        })
    }

    fn log_path(&self, party: Party) -> PathBuf {
        self.0.dir.path().join(format!("{}.log", party.name()))
    }

    fn processes(&self) -> MutexGuard<'_, Processes> {
        // a test that panics with the lock leaves the processes consistent
        self.0
            .processes
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl Ingress for Cluster {
    /// A client of the first gateway.
    fn http(&self) -> Http {
        self.gateway(0)
    }
}
