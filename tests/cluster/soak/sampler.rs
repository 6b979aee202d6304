//! Measures the latency of clients, and the resources of the host and the gateway that never
//! restart. It writes the curves after each sample, so a failed run leaves them too.

#![allow(
    clippy::cast_precision_loss,
    reason = "figures for people, far from the ends of their types"
)]

use std::fs;
use std::mem::take;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use oprc_tests::metrics::Metrics;
use oprc_tests::{Cluster, Party, Resources};
use oprc_types::limits::MIB;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::clients::answer;
use super::curves::{Curves, Growth, Quantity, Sample};
use super::workloads::Workloads;

const INTERVAL: Duration = Duration::from_secs(15);
const CACHE_METRICS: [&str; 3] = [
    "oprc_odgm_block_cache_bytes",
    "oprc_odgm_object_cache_bytes",
    "oprc_odgm_memtable_bytes",
];
/// The sum of their default limits on a large machine.
const CACHES_MIB_MAX: f64 = 224.0;
/// A host evicts loaded components only beyond this number.
const COMPONENTS_MAX: f64 = 512.0;

pub(super) struct Sampler {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Curves>,
}

impl Sampler {
    pub(super) async fn start(cluster: &Cluster, workloads: &Workloads, folder: &Path) -> Self {
        let key = cluster
            .cli(&["key", "create", "sampler", "--scope", "metrics"])
            .await
            .ok();
        let scrape = cluster.health(0).with_key(key.trim()).get("/metrics");

        let cluster = cluster.clone();
        let workloads = workloads.clone();
        let folder = folder.to_owned();
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let begin = Instant::now();
            let mut curves = Curves::default();
            while timeout(INTERVAL, &mut stopped).await.is_err() {
                let page = answer(&scrape).await.ok();
                let metrics = Metrics::parse(&String::from_utf8_lossy(&page.body));

                let second = begin.elapsed().as_secs() as u32;
                curves.add(second, latencies(&workloads));
                curves.add(second, processes(&cluster, &metrics));
                curves.add(second, disk(&cluster.data_dir(0), &metrics));
                curves.write(&folder);
            }
            curves
        });
        Self { stop, task }
    }

    pub(super) async fn stop(self) -> Curves {
        drop(self.stop);
        self.task.await.unwrap()
    }
}

/// The latencies since the last sample.
fn latencies(workloads: &Workloads) -> Vec<Sample> {
    let mut sources = vec![("indexed write", workloads.indexed.take_latencies_us())];
    for saga in &workloads.sagas {
        sources.push((saga.language, take(&mut *saga.latencies.lock().unwrap())));
    }

    let mut samples = Vec::new();
    if let Some(&slowest_us) = sources.iter().flat_map(|(_, times)| times).max() {
        let seconds = slowest_us as f64 / 1e6;
        samples.push(Quantity::Stall.of("any language", seconds, Growth::Any));
    }
    for (name, mut times_us) in sources {
        times_us.sort_unstable();
        if let Some(&median_us) = times_us.get(times_us.len() / 2) {
            samples.push(Quantity::Latency.of(name, median_us as f64 / 1e3, Growth::LevelsOff));
        }
    }
    samples
}

fn processes(cluster: &Cluster, metrics: &Metrics) -> Vec<Sample> {
    let pids = [Party::Host(0), Party::Gateway(0)].map(|party| {
        let pid = cluster.with_process(party, |process| process.pid());
        pid.expect("the process was started")
    });
    let [host, gateway] = pids.map(|pid| Resources::of(pid).expect("the process runs"));
    let code_files = open_code_files(pids[0]) as f64;

    let caches = CACHE_METRICS.map(|name| metric_mib(metrics, name));
    let caches: f64 = caches.iter().sum();
    let heap = host.anonymous_kib as f64 / 1024.0;
    let mapped = host.resident_kib as f64 / 1024.0 - heap;
    let of_gateway = gateway.resident_kib as f64 / 1024.0;
    vec![
        Quantity::Memory.of("caches", caches, Growth::UpTo(CACHES_MIB_MAX)),
        Quantity::Memory.of("other heap", heap - caches, Growth::LevelsOff),
        Quantity::Memory.of("mapped code", mapped, Growth::LevelsOff),
        Quantity::Memory.of("gateway", of_gateway, Growth::LevelsOff),
        Quantity::Files.of("loaded code", code_files, Growth::UpTo(COMPONENTS_MAX)),
        Quantity::Files.of("host", host.files as f64 - code_files, Growth::LevelsOff),
        Quantity::Files.of("gateway", gateway.files as f64, Growth::LevelsOff),
        Quantity::Threads.of("host", host.threads as f64, Growth::LevelsOff),
        Quantity::Threads.of("gateway", gateway.threads as f64, Growth::LevelsOff),
    ]
}

/// The number of files with compiled code that a host has open: one for each loaded component.
fn open_code_files(pid: u32) -> usize {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
    descriptors
        .filter_map(|descriptor| descriptor.path().read_link().ok())
        .filter(|file| file.extension().is_some_and(|end| end == "code"))
        .count()
}

/// The parts of a data directory. What classes store must grow, because outcomes stay for a day.
fn disk(data_dir: &Path, metrics: &Metrics) -> Vec<Sample> {
    let mib = |folder: &Path| disk_bytes(folder) as f64 / MIB as f64;
    let stored = metric_mib(metrics, "oprc_odgm_class_storage_bytes");
    let log = mib(&data_dir.join("log"));
    // The disk can have less than classes store, by compression and before a flush.
    let rest = (mib(data_dir) - log - stored).max(0.0);
    vec![
        Quantity::Disk.of("objects and outcomes", stored, Growth::Any),
        Quantity::Disk.of("Raft log", log, Growth::LevelsOff),
        Quantity::Disk.of("rest", rest, Growth::LevelsOff),
    ]
}

fn metric_mib(metrics: &Metrics, name: &str) -> f64 {
    metrics.sum(name, &[]) as f64 / MIB as f64
}

/// The space that the files below a folder take. Files that are deleted meanwhile do not count.
fn disk_bytes(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| {
        let about = entry.metadata().ok()?;
        Some(if about.is_dir() {
            disk_bytes(&entry.path())
        } else {
            about.blocks() * 512
        })
    };
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(size)
        .sum()
}
