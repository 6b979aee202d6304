//! The deployments that this host runs, and the results of those that clients can still ask for.
//!
//! A deployment is a task of its own, so it ends even if its request does not wait. The catalog
//! rejects it if its class has a later change. A host that has committed such a change also ends
//! the deployment at once. All of this is in memory.
//!
//! ```text
//! Compiling -> Distributing -> Indexing -> Ended     an error or a replacement ends any phase
//! ```

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use oprc_pool::Pool;
use oprc_telemetry::trace::Span;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, Digest};
use oprc_types::wire::{
    Deploy, DeployedClasses, DeploymentStart, DeploymentState, DeploymentStatus, ReadDeployment,
    TrialProgress,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// Running deployments; half of them can be of one class. The host rejects further ones with
/// `overloaded`.
const RUNNING_MAX: usize = 256;
/// Results of ended deployments. Beyond it, the oldest one is dropped.
const RESULTS_MAX: usize = 128;
/// How long the host keeps a result.
const RESULT_RETENTION: Duration = Duration::from_hours(1);
/// When a rejected deployer may retry.
const RETRY_AFTER_MS: u64 = 1_000;

/// The deployments of a host. Clones share them.
#[derive(Clone)]
pub(crate) struct Deployments {
    table: Arc<Mutex<Table>>,
    slots: Pool,
    tasks: TaskTracker,
    stop: CancellationToken,
}

struct Table {
    entries: BTreeMap<u64, Entry>,
    /// The numbers that this process has used. The first one is random, so those of an earlier
    /// process are outside.
    numbers: Range<u64>,
}

struct Entry {
    deployment: NewDeployment,
    began: Instant,
    progress: Progress,
}

/// What is deployed.
pub(crate) struct NewDeployment {
    /// The classes with their components. Not empty.
    components: Vec<(ClassName, Digest)>,
    /// A client gets the number of the deployment, and can ask for its result.
    keeps_result: bool,
}

impl NewDeployment {
    /// Describes a request.
    ///
    /// # Errors
    /// `invalid` for a name or digest, and without a class.
    pub(crate) fn of(deploy: &Deploy) -> Result<Self, Problem> {
        if deploy.classes.is_empty() {
            return Err(Problem::new(Code::Invalid, "the deployment has no class"));
        }
        let mut components = Vec::new();
        for part in &deploy.classes {
            let class = ClassName::parse(&part.class)?;
            components.push((class, Digest::from_bytes(&part.digest)?));
        }
        Ok(Self {
            components,
            keeps_result: deploy.respond_async,
        })
    }

    pub(crate) fn classes(&self) -> impl Iterator<Item = &ClassName> {
        self.components.iter().map(|(class, _)| class)
    }

    /// The class that stands for the deployment in quotas and logs.
    pub(crate) fn first_class(&self) -> &ClassName {
        &self.components[0].0
    }

    /// Whether the two have different components for a class.
    fn contradicts(&self, other: &Self) -> bool {
        self.components.iter().any(|(class, digest)| {
            let mut others = other.components.iter();
            others.any(|other| other.0 == *class && other.1 != *digest)
        })
    }
}

/// Connects the work of a deployment with its entry.
#[derive(Clone)]
pub(crate) struct Progress {
    /// Each receiver is a request that waits.
    phase: watch::Sender<Phase>,
    replaced: CancellationToken,
}

enum Phase {
    Running(DeploymentState),
    Trying(TrialProgress),
    Ended {
        at: Instant,
        result: Box<Result<DeployedClasses, Problem>>,
    },
}

/// A request that waits for a deployment.
pub(crate) struct Waiter {
    pub(crate) number: u64,
    phase: watch::Receiver<Phase>,
}

impl Deployments {
    /// Creates an empty table. Each deployment is a task of `tasks`, and fails at `stop`.
    pub(crate) fn new(tasks: TaskTracker, stop: CancellationToken) -> Self {
        let first = Uuid::new_v4().as_u64_pair().1 >> 1;
        let table = Table {
            entries: BTreeMap::new(),
            numbers: first..first,
        };
        Self {
            table: Arc::new(Mutex::new(table)),
            slots: Pool::new(RUNNING_MAX),
            tasks,
            stop,
        }
    }

    /// Starts `work`. If it succeeds, it replaces the earlier deployments of other components for
    /// any of its classes.
    ///
    /// # Errors
    /// `overloaded` if the class has its quota of [`RUNNING_MAX`].
    pub(crate) fn begin<F>(
        &self,
        deployment: NewDeployment,
        work: impl FnOnce(Progress) -> F,
    ) -> Result<Waiter, Problem>
    where
        F: Future<Output = Result<DeployedClasses, Problem>> + Send + 'static,
    {
        let slot = self
            .slots
            .take(deployment.first_class())
            .map_err(|reached| {
                reached
                    .problem("deployments")
                    .retry_after_ms(RETRY_AFTER_MS)
            })?;
        let (sender, phase) = watch::channel(Phase::Running(DeploymentState::Compiling));
        let progress = Progress {
            phase: sender,
            replaced: CancellationToken::new(),
        };
        let number = self.table.lock().insert(Entry {
            deployment,
            began: Instant::now(),
            progress: progress.clone(),
        });
        let work = AssertUnwindSafe(Span::current().within(work(progress))).catch_unwind();
        let work = self.stop.clone().run_until_cancelled_owned(work);
        let table = self.table.clone();
        self.tasks.spawn(async move {
            let result = match work.await {
                Some(Ok(result)) => result,
                Some(Err(_)) => Err(interrupted(Code::Internal, "the host panicked")),
                None => Err(interrupted(Code::Unavailable, "the host is stopping")),
            };
            drop(slot);
            table.lock().end(number, result);
        });
        Ok(Waiter { number, phase })
    }

    /// Replaces the running deployments of a class, because a rollback, promotion or removal of the
    /// class has taken effect.
    pub(crate) fn replace(&self, class: &ClassName) {
        for entry in self.table.lock().entries.values() {
            if entry.deployment.classes().any(|own| own == class) {
                entry.progress.replaced.cancel();
            }
        }
    }

    /// Returns the state of a deployment; `lost` for one of an earlier process. `is_queued` says
    /// whether a component waits for the compiler, and `is_purged` whether the class with a number
    /// was purged.
    ///
    /// # Errors
    /// `not-found` if the host no longer has the result, or if the deployment is of another class
    /// or has created a version of a purged one. The name may have another owner then.
    pub(crate) fn status(
        &self,
        read: &ReadDeployment,
        is_queued: impl Fn(&Digest) -> bool,
        is_purged: impl Fn(ClassId) -> bool,
    ) -> Result<DeploymentStatus, Problem> {
        let mut status = DeploymentStatus {
            number: read.number,
            ..DeploymentStatus::default()
        };
        let mut table = self.table.lock();
        table.remove_old_results(Instant::now());
        if !table.numbers.contains(&read.number) {
            status.set_state(DeploymentState::Lost);
            return Ok(status);
        }
        let entry = table.entries.get(&read.number).filter(|entry| {
            let mut classes = entry.deployment.classes();
            entry.deployment.keeps_result && classes.any(|class| class.as_str() == read.class)
        });
        let entry = entry.ok_or_else(not_found)?;
        status.classes = entry
            .deployment
            .classes()
            .map(ToString::to_string)
            .collect();
        let is_waiting = entry
            .deployment
            .components
            .iter()
            .any(|(_, digest)| is_queued(digest));
        let state = match &*entry.progress.phase.borrow() {
            Phase::Running(DeploymentState::Compiling) if is_waiting => DeploymentState::Waiting,
            Phase::Running(state) => *state,
            Phase::Trying(trial) => {
                status.trial = Some(*trial);
                DeploymentState::TryingUpgrade
            }
            Phase::Ended { result, .. } => match &**result {
                Ok(deployed) => {
                    status.deployed = Some(deployed.clone());
                    DeploymentState::Done
                }
                Err(problem) => {
                    status.problem = Some(problem.clone());
                    DeploymentState::Failed
                }
            },
        };
        status.set_state(state);
        let end = entry.ended_at().unwrap_or_else(Instant::now);
        status.elapsed_ms = (end - entry.began).as_millis() as u64;
        drop(table);
        match &status.deployed {
            Some(deployed) if deployed.items.iter().any(|it| is_purged(it.class.id)) => {
                Err(not_found())
            }
            _ => Ok(status),
        }
    }
}

impl Table {
    fn insert(&mut self, entry: Entry) -> u64 {
        let number = self.numbers.end;
        self.numbers.end += 1;
        self.entries.insert(number, entry);
        number
    }

    /// An earlier deployment of the same component continues: it may be the same one, which the
    /// catalog accepts.
    fn replace_earlier(&self, number: u64, later: &NewDeployment) {
        for (_, entry) in self.entries.range(..number) {
            if entry.deployment.contradicts(later) {
                entry.progress.replaced.cancel();
            }
        }
    }

    fn end(&mut self, number: u64, result: Result<DeployedClasses, Problem>) {
        let Some(entry) = self.entries.get(&number) else {
            return;
        };
        if result.is_ok() {
            self.replace_earlier(number, &entry.deployment);
        }
        if let Err(problem) = &result
            && entry.progress.phase.is_closed()
        {
            let class = entry.deployment.first_class();
            tracing::info!(%class, %problem, "a deployment failed after its request had ended");
        }
        entry.progress.phase.send_replace(Phase::Ended {
            at: Instant::now(),
            result: Box::new(result),
        });
        if !entry.deployment.keeps_result {
            self.entries.remove(&number);
        }
        self.remove_old_results(Instant::now());
    }

    /// Removes the results beyond [`RESULT_RETENTION`], and one beyond [`RESULTS_MAX`].
    fn remove_old_results(&mut self, now: Instant) {
        let is_expired = |at: Instant| now - at > RESULT_RETENTION;
        self.entries
            .retain(|_, entry| !entry.ended_at().is_some_and(is_expired));
        let entries = self.entries.iter();
        let results = entries.filter_map(|(number, entry)| Some((entry.ended_at()?, *number)));
        if results.clone().count() > RESULTS_MAX
            && let Some((_, oldest)) = results.min()
        {
            self.entries.remove(&oldest);
        }
    }
}

impl Entry {
    fn ended_at(&self) -> Option<Instant> {
        match *self.progress.phase.borrow() {
            Phase::Ended { at, .. } => Some(at),
            Phase::Running(_) | Phase::Trying(_) => None,
        }
    }
}

impl Progress {
    /// Reports that the next step begins.
    pub(crate) fn begin(&self, state: DeploymentState) {
        self.phase.send_replace(Phase::Running(state));
    }

    /// Reports how far the trial of the upgrade hooks is.
    pub(crate) fn report_trial(&self, trial: TrialProgress) {
        self.phase.send_replace(Phase::Trying(trial));
    }

    /// Runs the steps of a deployment before its commit.
    ///
    /// # Errors
    /// Those of `steps`; `conflict` as soon as the deployment is replaced.
    pub(crate) async fn unless_replaced<T>(
        &self,
        steps: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        tokio::select! {
            biased;
            () = self.replaced.cancelled() => Err(DeploymentStart::replaced()),
            result = steps => result,
        }
    }
}

impl Waiter {
    /// Returns the result of the deployment; `None` if it still runs at the time `until`.
    pub(crate) async fn result(
        mut self,
        until: Instant,
    ) -> Option<Result<DeployedClasses, Problem>> {
        let ended = self
            .phase
            .wait_for(|phase| matches!(phase, Phase::Ended { .. }));
        match &*timeout_at(until, ended).await.ok()?.ok()? {
            Phase::Ended { result, .. } => Some((**result).clone()),
            Phase::Running(_) | Phase::Trying(_) => None,
        }
    }
}

fn interrupted(code: Code, detail: &str) -> Problem {
    Problem::new(code, detail).with_execution(Execution::Unknown)
}

fn not_found() -> Problem {
    Problem::new(Code::NotFound, "the class has no such deployment").hint(
        "a host keeps a result for up to an hour; `oprc class versions` lists what has taken effect",
    )
}

#[cfg(test)]
#[path = "deployments_tests.rs"]
mod tests;
