//! Everything that users run, at once in one cluster over QUIC, among faults and maintenance.
//! `docs/internals/soak.md` lists what is checked.
//!
//! The run consists of rounds. Each starts all clients, causes all incidents in random order, stops
//! the clients, and checks what they saw. A restart would hide a leak, so one host and one gateway
//! are spared until `OPRC_SOAK_SECONDS` have passed. Then a last round takes a backup and kills all
//! hosts, and the cluster is restored from that backup.

mod clients;
mod curves;
mod incidents;
mod large_values;
mod notes;
mod old_indexes;
mod sagas;
mod sampler;
mod sessions;
mod timers;
mod upgrade;
mod workloads;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use oprc_tests::{Cli, Cluster, Plan, root, run, seed, write_secret};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use self::incidents::{GATEWAYS, HOSTS, Incident, Operator};
use self::sampler::Sampler;
use self::workloads::{Round, Workloads};

/// In a shorter run, caches and logs that still fill would look like leaks.
const JUDGED_LENGTH_MIN: Duration = Duration::from_mins(45);

#[test]
#[ignore = "manual: `make soak` runs it"]
fn everything_at_once() {
    let seconds = std::env::var("OPRC_SOAK_SECONDS").expect("scripts/soak sets the length");
    let length = Duration::from_secs(seconds.parse().expect("a number of seconds"));

    run(Box::pin(async {
        let secrets = tempfile::tempdir().unwrap();
        let cluster = plan(secrets.path()).await.cuttable().start().await;
        let output = Output::create(&cluster, "soak");
        let mut soak = Soak {
            rng: seed::rng("soak"),
            workloads: Workloads::open(&cluster).await,
            operator: Operator::new(&cluster),
            begin: Instant::now(),
            length,
        };

        let sampler = Sampler::start(&cluster, &soak.workloads, &output.folder).await;
        for number in 0.. {
            soak.round(number).await;
            if soak.is_over() {
                break;
            }
        }
        let leaks = sampler.stop().await.leaks();

        soak.lose_the_cluster().await;

        for party in cluster.parties() {
            let log = cluster.log(party);
            // Some tasks of guests panic on purpose.
            let mut own_lines = log.lines().filter(|line| !line.contains(" guest: "));
            let has_panicked = own_lines.any(|line| line.contains("panicked"));
            assert!(!has_panicked, "the log of {party:?} has a panic");
        }
        if length < JUDGED_LENGTH_MIN {
            println!("growth fails only runs of at least {JUDGED_LENGTH_MIN:?}");
        } else {
            assert!(leaks.is_empty(), "these curves keep rising: {leaks:#?}");
        }
    }));
}

/// Plans a cluster that authenticates its clients. Its root key is in the folder `secrets`.
async fn plan(secrets: &Path) -> Plan {
    let token = Cli::run(&["key", "token"], secrets, &[], None).await.ok();
    let file = secrets.join("root");
    write_secret(&file, &token);

    Plan::of(HOSTS)
        .gateways(GATEWAYS)
        .quic()
        .gateway_args(&["--auth", "--root-key-file", file.to_str().unwrap()])
        .token(token.trim())
}

struct Soak {
    rng: StdRng,
    workloads: Workloads,
    operator: Operator,
    begin: Instant,
    length: Duration,
}

impl Soak {
    fn is_over(&self) -> bool {
        self.begin.elapsed() > self.length
    }

    async fn round(&mut self, number: usize) {
        println!("round {number}");
        let mut incidents = Incident::all(number, &mut self.rng);
        // Each Raft group keeps a log, so their number is constant while the curves are compared.
        if self.begin.elapsed() < self.length / 4 {
            incidents.push(Incident::Split);
        }
        incidents.shuffle(&mut self.rng);

        let mut round = self.workloads.start(&mut self.rng).await;
        for incident in incidents {
            self.cause(incident, &round).await;
            if self.is_over() {
                break;
            }
        }
        round.stop_and_check().await;
    }

    /// Checks that the cluster survives a power failure, and that a backup survives the cluster.
    async fn lose_the_cluster(&mut self) {
        let mut round = self.workloads.start(&mut self.rng).await;
        round.progress().await;

        let before = round.note_counts();
        self.operator.back_up().await;
        let after = round.note_counts();
        self.cause(Incident::power_failure(), &round).await;
        round.stop_and_check().await;

        self.operator.restore(&[]).await;
        round.check_restored(&before, &after).await;
        println!("{:.0?}: the backup is restored", self.begin.elapsed());
    }

    async fn cause(&mut self, incident: Incident, round: &Round) {
        println!("{:.0?}: {incident:?}", self.begin.elapsed());
        self.operator.cause(incident, round, &mut self.rng).await;
        round.progress().await;
    }
}

/// The folder for the results. Dropping it adds the logs of all processes, also after a failure.
struct Output {
    cluster: Cluster,
    folder: PathBuf,
}

impl Output {
    fn create(cluster: &Cluster, name: &str) -> Self {
        let folder = root().join("target").join(name);
        fs::create_dir_all(&folder).unwrap();
        println!("results and logs go to {}", folder.display());
        Self {
            cluster: cluster.clone(),
            folder,
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        for party in self.cluster.parties() {
            let path = self.folder.join(format!("{}.log", party.name()));
            if let Err(error) = fs::write(&path, self.cluster.log(party)) {
                eprintln!("cannot write {}: {error}", path.display());
            }
        }
    }
}
