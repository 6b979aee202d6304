//! Days in minutes: what a cluster meets in days happens every minute, for `OPRC_SOAK_SECONDS`.
//! Memory, descriptors, disk space and latency do not drift, and the replicas stay equal. The
//! curves are written to `target/soak`.
//!
//! A restart hides a leak. So unlike in `soak`, one host and the gateway run from the beginning to
//! the end.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use oprc_tests::{BackgroundLoad, Cluster, Party, Plan, root, run, seed};
use rand::Rng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use crate::indexed_objects::IndexedObjects;
use crate::leak_workload::SlowLoad;
use crate::maintenance::{LogSplit, check_replicas, drain_and_return, rebuild, restart, settled};
use crate::resource_samples::Curves;
use crate::soak::length;

const HOSTS: usize = 3;
/// The processes that are never restarted.
const LASTING: [Party; 2] = [Party::Host(0), Party::Gateway(0)];
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// In a shorter run, caches that still fill would look like leaks.
const JUDGED_LENGTH_MIN: Duration = Duration::from_mins(4);
/// Acknowledged writes during each incident, and after it.
const WRITES: usize = 300;
const CLOCK_OFFSET: &str = "OPRC_TEST_CLOCK_OFFSET_MS";

/// What happens to a host, or to the cluster, once in each round.
#[derive(Debug, Clone, Copy)]
enum Incident {
    NewCode,
    Kill,
    Split,
    Rebuild,
    Drain,
    FullDisk,
    ClockStep,
}

impl Incident {
    const ALL: [Self; 7] = [
        Self::NewCode,
        Self::Kill,
        Self::Split,
        Self::Rebuild,
        Self::Drain,
        Self::FullDisk,
        Self::ClockStep,
    ];
}

/// The cluster with its clients.
struct Run {
    cluster: Cluster,
    indexed: IndexedObjects,
    slow: SlowLoad,
    rng: StdRng,
}

#[test]
#[ignore = "manual: `make soak` runs it"]
fn days_in_minutes() {
    run(async {
        let rng = seed::rng("days_in_minutes");
        let cluster = Plan::of(HOSTS).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let indexed = IndexedObjects::open(&cluster).await;
        let slow = SlowLoad::open(&cluster).await;
        let mut run = Run {
            cluster,
            indexed,
            slow,
            rng,
        };
        let curves = Arc::<Mutex<Curves>>::default();
        let folder = root().join("target/soak");
        let begin = Instant::now();
        let sampler = run.sample(&curves, begin);
        for round in 0.. {
            run.round(round, begin).await;
            // A later round may fail.
            curves.lock().unwrap().write(&folder);
            if begin.elapsed() > length() {
                break;
            }
        }
        sampler.stop().await;
        println!("the curves are in {}", folder.display());
        let drifts = curves.lock().unwrap().drifts(&LASTING);
        if length() < JUDGED_LENGTH_MIN {
            println!("drift fails only runs of at least {JUDGED_LENGTH_MIN:?}");
        } else {
            assert!(drifts.is_empty(), "these curves drift: {drifts:#?}");
        }
    });
}

impl Run {
    fn sample(&self, curves: &Arc<Mutex<Curves>>, begin: Instant) -> BackgroundLoad {
        let curves = curves.clone();
        let cluster = self.cluster.clone();
        let indexed = self.indexed.clone();
        let mut sampler = BackgroundLoad::default();
        sampler.spawn(|over| async move {
            while !over.is_over() {
                let second = begin.elapsed().as_secs() as u32;
                curves
                    .lock()
                    .unwrap()
                    .sample(second, &cluster, &indexed.take_latencies_us());
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
        sampler
    }

    /// All incidents in random order under load, then all checks.
    async fn round(&mut self, round: u32, begin: Instant) {
        let loads = [
            self.indexed.load(&mut self.rng),
            self.slow.load(&mut self.rng),
        ];
        let mut incidents = Incident::ALL;
        incidents.shuffle(&mut self.rng);
        for incident in incidents {
            let host = self.rng.random_range(1..HOSTS);
            println!(
                "{:.0?}, round {round}: {incident:?}, host {host}",
                begin.elapsed()
            );
            self.cause(incident, host, round).await;
            settled(&self.cluster).await;
            self.indexed.progress(WRITES).await;
        }
        for load in loads {
            load.stop().await;
        }
        self.indexed.check().await;
        self.slow.check().await;
        check_replicas(&self.cluster).await;
    }

    async fn cause(&mut self, incident: Incident, host: usize, round: u32) {
        let cluster = &self.cluster;
        match incident {
            Incident::NewCode => self.slow.deploy_new_code(round + 1).await,
            Incident::Kill => {
                cluster.kill(Party::Host(host));
                self.indexed.progress(WRITES).await;
                cluster.start_host(host).await;
            }
            Incident::Split => {
                if let Some(split) = LogSplit::begin(cluster, &mut self.rng).await {
                    split.ended(cluster).await;
                }
            }
            Incident::Rebuild => rebuild(cluster, host).await,
            Incident::Drain => drain_and_return(cluster, host).await,
            // No disk has as much free space as this reserve.
            Incident::FullDisk => {
                self.run_with(
                    host,
                    ("OPRC_DISK_RESERVE_MIB", "1000000000"),
                    "accepts only deletions",
                )
                .await;
            }
            Incident::ClockStep => {
                // A host that is 3 s ahead may still lead.
                let steps = [
                    ("86400000", "ahead of"),
                    ("-86400000", "behind"),
                    ("3000", ""),
                ];
                let (offset_ms, reason) = steps[round as usize % steps.len()];
                self.run_with(host, (CLOCK_OFFSET, offset_ms), reason).await;
            }
        }
    }

    /// Lets a host run for a while with a variable in its environment. `oprc status` must show
    /// `reason` for it.
    async fn run_with(&self, host: usize, variable: (&str, &str), reason: &str) {
        restart(&self.cluster, host, &[variable], reason).await;
        self.indexed.progress(WRITES).await;
        restart(&self.cluster, host, &[], "").await;
    }
}
