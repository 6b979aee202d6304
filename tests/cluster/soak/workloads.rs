//! All workloads together. Their clients pause between calls, so that latency shows the state of
//! the cluster and not the length of a queue.

use std::env;
use std::time::Duration;

use futures::future::join_all;
use oprc_tests::{
    BackgroundLoad, Bank, Class, Cluster, Consistency, Ledger, LoadStopped, Registers,
    TransferKind, guests, within,
};
use rand::rngs::StdRng;
use serde_json::json;
use tokio::time::sleep;

use super::clients::{PATIENCE, Progress, RETRY_PAUSE, answer, paced};
use super::large_values::LargeValues;
use super::sagas::{Saga, SagaClients};
use super::timers::Timers;
use crate::indexed_objects::IndexedObjects;
use crate::maintenance::{check_replicas, settled};

const REGISTERS: usize = 3;
const REGISTER_CLIENTS: u32 = 8;
const READS: [Consistency; 3] = [
    Consistency::Lease,
    Consistency::Linearizable,
    Consistency::Stale,
];
/// The pause of a client of the registers, the ledger or the indexes.
const WRITE_PAUSE: Duration = Duration::from_millis(400);
/// Concurrent transfers of each kind.
const LANES: usize = 4;
const TRANSFER_PERIOD: Duration = Duration::from_secs(1);
const DEPLOYMENT_PAUSE: Duration = Duration::from_secs(20);

/// The workloads whose classes last for the whole run. Clones share them.
#[derive(Clone)]
pub(super) struct Workloads {
    cluster: Cluster,
    ledger: Ledger,
    pub(super) indexed: IndexedObjects,
    timers: Timers,
    large: LargeValues,
    pub(super) sagas: Vec<Saga>,
    /// The class that gets code which the hosts have not run before.
    changing: Class,
    deployments: Progress,
}

/// The running clients, and the workloads that begin anew in each round to keep histories short.
pub(super) struct Round {
    lasting: Workloads,
    registers: Registers,
    banks: Vec<Bank>,
    sagas: Vec<SagaClients>,
    loads: Vec<BackgroundLoad>,
}

impl Workloads {
    pub(super) async fn open(cluster: &Cluster) -> Self {
        let pause = paced(WRITE_PAUSE);
        Self {
            cluster: cluster.clone(),
            ledger: Ledger::open(cluster).await.pause(pause),
            indexed: IndexedObjects::open(cluster).await.pause(pause),
            timers: Timers::open(cluster).await,
            large: LargeValues::open(cluster).await,
            sagas: Saga::in_each_language(cluster).await,
            changing: Class::deploy(cluster, "Changing", guests::prober(), "").await,
            deployments: Progress::default(),
        }
    }

    /// Starts all clients.
    pub(super) async fn start(&self, rng: &mut StdRng) -> Round {
        let gateways = self.cluster.gateways();
        let registers = Registers::open(&self.cluster, REGISTERS).await;
        let pause_ms = paced(WRITE_PAUSE).as_millis() as u64;
        let registers = registers.reads(&READS).pause_ms_max(2 * pause_ms);
        let mut loads = vec![
            registers.load(&gateways, REGISTER_CLIENTS, rng).await,
            self.indexed.load(rng),
            self.timers.load(rng),
            self.large.load(rng),
        ];
        loads.extend(gateways.iter().map(|http| self.ledger.load(http, 1)));

        let mut banks = Vec::new();
        for kind in TransferKind::ALL {
            let bank = Bank::open(&self.cluster, kind).await;
            let bank = bank.period(paced(TRANSFER_PERIOD));
            loads.push(bank.load(&gateways, LANES, rng).await);
            banks.push(bank);
        }

        let mut load = BackgroundLoad::default();
        let mut sagas = Vec::new();
        for saga in &self.sagas {
            sagas.push(saga.start_clients(&gateways, &mut load).await);
        }
        if env::var_os("OPRC_SOAK_NO_DEPLOYMENTS").is_none() {
            load.spawn(|over| self.clone().deploy_until(over));
        }
        loads.push(load);

        Round {
            lasting: self.clone(),
            registers,
            banks,
            sagas,
            loads,
        }
    }

    /// Deploys, one after the other, the other edition of each saga, and new code.
    async fn deploy_until(self, over: LoadStopped) {
        let classes = self.sagas.len() + 1;
        while !over.is_over() {
            let number = self.deployments.count();
            let generation = number / classes + 1;
            match self.sagas.get(number % classes) {
                Some(saga) => saga.deploy(generation).await,
                None => self.deploy_new_code(generation as u32).await,
            }
            self.deployments.add(1);
            over.sleep(DEPLOYMENT_PAUSE).await;
        }
    }

    async fn deploy_new_code(&self, generation: u32) {
        let code = guests::prober_generation(generation);
        answer(&self.changing.upload(code, None)).await.ok();

        let call = self.changing.function("generation").json(&json!([]));
        within(PATIENCE, "the new code runs", || async {
            sleep(RETRY_PAUSE).await;
            (answer(&call).await.ok().json() == guests::generation(generation)).then_some(())
        })
        .await;
    }
}

impl Round {
    /// Waits until each workload has finished further work.
    pub(super) async fn progress(&self) {
        tokio::join!(
            self.registers.progress(100),
            self.lasting.ledger.progress(20),
            self.lasting.indexed.progress(50),
            self.lasting.timers.progress(),
            self.lasting.large.progress(),
            join_all(self.banks.iter().map(|bank| bank.transfers(20))),
            join_all(self.sagas.iter().map(SagaClients::progress)),
        );
    }

    /// Waits for further writes through gateway 0: in each language, and to random partitions.
    pub(super) async fn writes(&self) {
        tokio::join!(
            self.lasting.indexed.progress(10),
            join_all(self.sagas.iter().map(|saga| saga.notes.progress())),
        );
    }

    /// The number of acknowledged notes in each language.
    pub(super) fn note_counts(&self) -> Vec<usize> {
        self.sagas.iter().map(|saga| saga.notes.count()).collect()
    }

    pub(super) async fn stop_and_check(&mut self) {
        join_all(self.loads.drain(..).map(BackgroundLoad::stop)).await;
        let lasting = &self.lasting;
        settled(&lasting.cluster).await;

        self.registers.check().await;
        for bank in &self.banks {
            bank.check().await;
        }
        for saga in &mut self.sagas {
            saga.check().await;
        }
        lasting.ledger.check().await;
        lasting.indexed.check().await;
        lasting.timers.check().await;
        lasting.large.check().await;
        check_replicas(&lasting.cluster).await;
        println!(
            "so far: {} appends, {} deployments of other code",
            lasting.ledger.acknowledged(),
            lasting.deployments.count()
        );
    }

    /// Checks a cluster that was restored from a backup of this round. The arguments are the
    /// [`Self::note_counts`] before and after that backup.
    pub(super) async fn check_restored(&self, before: &[usize], after: &[usize]) {
        for (index, saga) in self.sagas.iter().enumerate() {
            // One note can have been committed and not yet acknowledged.
            saga.check_restored(before[index]..=after[index] + 1).await;
        }
        for bank in &self.banks {
            bank.check_money().await;
        }
        self.lasting.indexed.check().await;
        self.lasting.timers.check_each_ran_once().await;
        self.lasting.large.check_intact().await;
        check_replicas(&self.lasting.cluster).await;
    }
}
