//! What happens to the cluster while its clients work. Only the power failure and the restore
//! restart host 0 or gateway 0.

use std::os::unix::fs::symlink;
use std::time::Duration;

use oprc_tests::{Cluster, Party, within};
use rand::RngExt as _;
use rand::rngs::StdRng;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::workloads::Round;
use crate::fault_injection::{Fault, hold};
use crate::maintenance::{LogSplit, drain_and_return, rebuild, restart, settled};

pub(super) const HOSTS: usize = 3;
pub(super) const GATEWAYS: usize = 2;

/// The longest planned outage of a process. It exceeds the default deadline of a call.
const OUTAGE_MS_MAX: u64 = 12_000;
/// The time in which the other processes must then serve writes.
const SERVICE_PATIENCE: Duration = Duration::from_secs(15);
/// The backups in a folder share their files. Then the folder is replaced, to bound its size.
const BACKUPS_PER_FOLDER: usize = 3;
const BACKUP_PATIENCE: Duration = Duration::from_mins(7);
const BACKUP_RETRY_PAUSE: Duration = Duration::from_secs(3);
/// Offsets of a clock in milliseconds, and what the status then says about its host. A host that is
/// 3 s ahead may still lead.
const CLOCK_STEPS: [(&str, &str); 3] = [
    ("86400000", "ahead of"),
    ("-86400000", "behind"),
    ("3000", ""),
];

/// One incident. Its number is the index of a host.
#[derive(Debug)]
pub(super) enum Incident {
    /// One process is killed or frozen, and the others must serve without it.
    Outage(Fault),
    Fault(Fault),
    TwoFaults(Fault, Fault),
    BackupDuring(Fault),
    /// A log is split during a random fault.
    Split,
    Rebuild(usize),
    Drain(usize),
    FullDisk(usize),
    ClockStep(usize, (&'static str, &'static str)),
}

impl Incident {
    /// The incidents that each round has.
    pub(super) fn all(round: usize, rng: &mut StdRng) -> Vec<Self> {
        let host = |rng: &mut StdRng| rng.random_range(1..HOSTS);
        let outage = |rng: &mut StdRng| Duration::from_millis(rng.random_range(500..OUTAGE_MS_MAX));
        vec![
            Self::Outage(Fault::Kill(vec![host(rng)], outage(rng))),
            Self::Outage(Fault::Pause(vec![round % HOSTS], outage(rng))),
            Self::Outage(Fault::KillGateway(1, outage(rng))),
            Self::Outage(Fault::PauseGateway(1, outage(rng))),
            Self::Fault(any_fault(rng)),
            Self::TwoFaults(any_fault(rng), any_fault(rng)),
            Self::BackupDuring(any_fault(rng)),
            Self::Rebuild(host(rng)),
            Self::Drain(host(rng)),
            Self::FullDisk(host(rng)),
            Self::ClockStep(host(rng), CLOCK_STEPS[round % CLOCK_STEPS.len()]),
        ]
    }

    pub(super) fn power_failure() -> Self {
        Self::Fault(Fault::Kill((0..HOSTS).collect(), Duration::ZERO))
    }
}

/// A random fault. Instead of host 0, it kills both other hosts.
fn any_fault(rng: &mut StdRng) -> Fault {
    match Fault::any(rng, HOSTS, GATEWAYS) {
        Fault::Kill(hosts, outage) if hosts.contains(&0) => {
            Fault::Kill((1..HOSTS).collect(), outage)
        }
        fault => fault,
    }
}

/// Causes the incidents, and keeps the backups.
pub(super) struct Operator {
    cluster: Cluster,
    backup_folder: TempDir,
    backups_in_folder: usize,
}

impl Operator {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            cluster: cluster.clone(),
            backup_folder: TempDir::new().unwrap(),
            backups_in_folder: 0,
        }
    }

    /// Causes an incident, and waits until the cluster has recovered.
    pub(super) async fn cause(&mut self, incident: Incident, round: &Round, rng: &mut StdRng) {
        let cluster = &self.cluster.clone();
        let length = hold(cluster, rng);
        match incident {
            Incident::Outage(fault) => {
                let work = async { timeout(SERVICE_PATIENCE, round.writes()).await };
                let served = fault.strike_until(cluster, length, work).await;
                assert!(served.is_ok(), "writes have stopped during {fault:?}");
            }
            Incident::Fault(fault) => fault.strike(cluster, length).await,
            Incident::TwoFaults(first, second) => {
                first.strike_with(Some(&second), cluster, length).await;
            }
            Incident::BackupDuring(fault) => {
                let delay = Duration::from_millis(rng.random_range(0..2_000));
                tokio::join!(self.back_up(), async {
                    sleep(delay).await;
                    fault.strike(cluster, length).await;
                });
            }
            Incident::Split => {
                if let Some(split) = LogSplit::begin(cluster, rng).await {
                    let fault = any_fault(rng);
                    println!("during the split: {fault:?}");
                    fault.strike(cluster, length).await;
                    settled(cluster).await;
                    round.progress().await;
                    split.ended(cluster).await;
                }
            }
            Incident::Rebuild(host) => rebuild(cluster, host).await,
            Incident::Drain(host) => drain_and_return(cluster, host).await,
            Incident::FullDisk(host) => {
                // No disk has as much free space as this reserve.
                let reserve = ("OPRC_DISK_RESERVE_MIB", "1000000000");
                restart(cluster, host, &[reserve], "accepts only deletions").await;
                round.progress().await;
                restart(cluster, host, &[], "").await;
            }
            Incident::ClockStep(host, (offset_ms, reason)) => {
                let offset = ("OPRC_TEST_CLOCK_OFFSET_MS", offset_ms);
                restart(cluster, host, &[offset], reason).await;
                round.progress().await;
                restart(cluster, host, &[], "").await;
            }
        }
        settled(cluster).await;
    }

    /// Creates a backup, again if a fault interrupts it, and verifies its files.
    pub(super) async fn back_up(&mut self) {
        if self.backups_in_folder == BACKUPS_PER_FOLDER {
            *self = Self::new(&self.cluster);
        }
        self.backups_in_folder += 1;

        let cluster = &self.cluster;
        let folder = self.backup_folder.path().to_str().unwrap();
        within(BACKUP_PATIENCE, "a backup is created", || async {
            let created = cluster.cli(&["backup", "create", folder]).await;
            if created.code != 0 {
                println!("the backup is repeated after: {}", created.err.trim());
                sleep(BACKUP_RETRY_PAUSE).await;
            }
            (created.code == 0).then_some(())
        })
        .await;
        cluster.cli(&["backup", "verify", folder]).await.ok();
    }

    /// Archives the changes since the last backup.
    pub(super) async fn archive(&self) {
        let folder = self.backup_folder.path().to_str().unwrap();
        self.cluster.cli(&["backup", "archive", folder]).await.ok();
    }

    /// Deletes the data of all hosts, and restores them as the guide describes, with further
    /// `options` of the command.
    pub(super) async fn restore(&self, options: &[&str]) {
        let cluster = &self.cluster;
        let code_link = cluster.data_dir(0).join("aot");
        let shared_code = code_link.read_link().unwrap();
        for gateway in 0..GATEWAYS {
            cluster.kill(Party::Gateway(gateway));
        }
        for host in 0..HOSTS {
            cluster.kill(Party::Host(host));
            cluster.wipe(host);
        }

        let folder = self.backup_folder.path().to_str().unwrap();
        let target = format!("--data-dir={}", cluster.data_dir(0).display());
        let command = [&["backup", "restore", folder, &target], options].concat();
        cluster.cli(&command).await.ok();
        symlink(shared_code, code_link).unwrap();
        cluster.start_host(0).await;
        for gateway in 0..GATEWAYS {
            cluster.start_gateway(gateway).await;
        }
        cluster.ready().await;

        for host in 1..HOSTS {
            cluster.start_host(host).await;
        }
        settled(cluster).await;
    }
}
