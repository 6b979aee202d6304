//! What the runs of tasks and workflows get from the host, besides their [`super::ObjectAccess`].

use bytes::Bytes;
use oprc_types::error::Problem;
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::wire::{Emitted, Outcome, TaskRun};
use tokio::sync::mpsc;

use super::messages::Callee;
use crate::journal::WorkflowEnvironment;

/// One run of a task.
pub struct TaskContext {
    /// The same in all attempts, and in no other task.
    pub id: String,
    /// The object that has started it.
    pub owner: ObjectId,
    /// The incarnation of that object. `None` if it does not exist yet.
    pub incarnation: Option<u64>,
    pub run: TaskRun,
    /// When the task has begun, in milliseconds since the Unix epoch. `None` in its first run.
    pub retried_since_ms: Option<u64>,
    /// Takes what it publishes.
    pub output: mpsc::Sender<Emitted>,
}

/// What a step of a workflow waits for. Times are in milliseconds since the Unix epoch.
#[derive(Debug)]
pub enum Wait {
    Call(Callee),
    Task(Callee),
    Sleep(u64),
    /// The name of the signal, and its timeout.
    Signal(FieldKey, Option<u64>),
}

/// The steps of a workflow during one of its turns. The methods are those of `oprc:odgm/workflows`.
/// An error ends the run.
pub trait WorkflowSteps {
    fn id(&self) -> &str;
    /// The clocks and random numbers of the guest.
    fn environment(&self) -> WorkflowEnvironment;
    fn enter(&mut self);
    /// The number of recorded waits that the guest has passed. `None` unless it is replaying.
    fn replay_progress(&self) -> Option<usize>;
    /// Tells the partition's time during a replay, which can be long after the start of the turn.
    fn note_replay_time(&mut self, now_ms: u64);
    fn note_access(&mut self, describe: &dyn Fn() -> String);
    fn begin_step(&mut self, name: &FieldKey) -> Result<Option<Bytes>, Problem>;
    fn end_step(&mut self, value: Bytes) -> Result<(), Problem>;
    fn begin_wait(&mut self, name: &FieldKey, wait: Wait) -> Result<(), Problem>;
    fn limit(
        &mut self,
        name: &FieldKey,
        attempts: Option<u32>,
        timeout_ms: Option<u64>,
    ) -> Result<(), Problem>;
    fn allow_interruption(&mut self, name: &FieldKey) -> Result<(), Problem>;
    fn note_failure(&mut self);
    fn begin_compensation(&mut self);
    fn end_compensation(&mut self) -> Result<(), Problem>;
    /// The name and the outcome of the next step that ends. After `None`, the turn is over.
    fn next(&mut self) -> Result<Option<(String, Outcome)>, Problem>;
    fn abandon(&mut self, name: &FieldKey) -> Result<(), Problem>;
    /// `resume` and `set-aside`.
    fn set_awaited(&mut self, name: &FieldKey, is_awaited: bool) -> Result<(), Problem>;
    fn leave(&mut self, name: &FieldKey) -> Result<(), Problem>;
    fn patched(&mut self, name: &FieldKey) -> Result<bool, Problem>;
    fn removed(&mut self, name: &FieldKey) -> Result<(), Problem>;
    fn renamed(&mut self, old: &FieldKey, new: &FieldKey) -> Result<(), Problem>;
    /// Afterwards the guest must not go on.
    fn continue_as_new(&mut self, payload: Bytes) -> Result<(), Problem>;
    /// Afterwards the guest must not go on.
    fn propagate(&mut self, name: &FieldKey) -> Result<(), Problem>;
    /// The problem with which the workflow ends, if its turn is over because it has failed.
    fn failure(&mut self) -> Option<&mut Problem>;
}

/// Unwinds the guest of a workflow whose turn is over. Its run has succeeded, without a result.
#[derive(Debug, thiserror::Error)]
#[error("the turn of the workflow is over")]
pub(crate) struct TurnOver;
