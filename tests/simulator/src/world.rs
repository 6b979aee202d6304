//! Machines that take turns on one thread.
//!
//! Each process has a Tokio runtime with a paused clock. In a step, all runtimes run through the
//! same few milliseconds, one after another. Messages arrive only between steps, so no process sees
//! the future of another. Dropping a runtime kills its process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oprc_types::version::ClusterVersion;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, advance, sleep_until};

use crate::clock;
use crate::disk::Disk;
use crate::network::{MachineId, Network};

/// Set by each step, and cleared by the thread that looks for a hung run.
pub(crate) static HAS_STEPPED: AtomicBool = AtomicBool::new(true);

/// The length of a step in which no message is due. A message that is sent during a step is late by
/// up to this time.
const STEP_MS_MAX: u64 = 10;

#[derive(Default)]
pub(crate) struct World {
    pub(crate) network: Arc<Mutex<Network>>,
    pub(crate) machines: Vec<Machine>,
}

pub(crate) struct Machine {
    pub(crate) disk: Disk,
    pub(crate) clock_ahead_ms: i64,
    /// The newest version of its program. Change it only while it has no process.
    pub(crate) release: ClusterVersion,
    process: Option<Runtime>,
    is_paused: bool,
    /// Names the machine in the log.
    span: tracing::Span,
}

impl World {
    pub(crate) fn add_machine(&mut self) -> MachineId {
        let id = self.machines.len();
        self.machines.push(Machine {
            disk: Disk::Healthy,
            clock_ahead_ms: 0,
            release: ClusterVersion::NEWEST,
            process: None,
            is_paused: false,
            span: tracing::error_span!("machine", id),
        });
        id
    }

    /// Adds a task to the process of a machine. Starts a process if there is none.
    pub(crate) fn spawn(
        &mut self,
        machine: MachineId,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let start = || {
            Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .unwrap()
        };
        self.machines[machine]
            .process
            .get_or_insert_with(start)
            .spawn(task);
    }

    pub(crate) fn has_process(&self, machine: MachineId) -> bool {
        self.machines[machine].process.is_some()
    }

    /// Ends the process of a machine. Its destructors run, but can send nothing.
    pub(crate) fn kill(&mut self, machine: MachineId) {
        self.network.lock().close(machine);
        self.machines[machine].is_paused = false;
        self.machines[machine].process = None;
    }

    /// Like `SIGSTOP` and `SIGCONT`.
    pub(crate) fn set_paused(&mut self, machine: MachineId, is_paused: bool) {
        self.network.lock().set_paused(machine, is_paused);
        self.machines[machine].is_paused = is_paused;
    }

    /// Lets a few milliseconds pass.
    pub(crate) fn step(&mut self) {
        HAS_STEPPED.store(true, Ordering::Relaxed);
        let now = clock::now();
        let mut network = self.network.lock();
        let next_arrival = network.advance(now).unwrap_or(Duration::MAX);
        let mut step_ms = next_arrival
            .saturating_sub(now)
            .as_millis()
            .clamp(1, STEP_MS_MAX.into());
        let mut running = Vec::new();
        for (id, machine) in self.machines.iter().enumerate() {
            if let Some(process) = machine.process.as_ref().filter(|_| !machine.is_paused) {
                let inbox = network.take_inbox(id);
                if !inbox.is_empty() {
                    step_ms = step_ms.min(2); // replies will follow
                }
                running.push((machine, process, inbox));
            }
        }
        drop(network);
        let end = now + Duration::from_millis(step_ms as u64);
        for (machine, process, inbox) in running {
            let _log = machine.span.enter();
            let slice = async {
                let paused_for = clock::instant(now) - Instant::now();
                if !paused_for.is_zero() {
                    advance(paused_for).await;
                }
                for deliver in inbox {
                    deliver();
                }
                sleep_until(clock::instant(end)).await;
            };
            machine.release.simulate_newest();
            machine.disk.mount(|| {
                clock::follow_runtime(machine.clock_ahead_ms, || process.block_on(slice));
            });
        }
        clock::set(end);
    }
}
