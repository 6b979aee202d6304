//! The documents of tasks and workflows. The command line reads them with the same types.

use oprc_types::wire::{Job, Timeline};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::dead_letters::GlobalDeadLetterId;
use crate::admin::text::non_empty;

/// An unfinished task or workflow. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Job)]
pub struct JobDocument {
    /// The id of its object.
    pub object: String,
    /// The key of a task, or the id of a workflow.
    pub id: String,
    /// The function or method.
    pub method: String,
    /// `retrying` is the pause after a failed run. Only a workflow can be `waiting` or a
    /// `dead-letter`.
    #[schema(pattern = "^(pending|running|waiting|retrying|dead-letter)$")]
    pub state: String,
    /// When it was started.
    pub started_at_ms: u64,
    /// When it runs again at the latest; null unless it waits for a time.
    pub due_at_ms: Option<u64>,
    /// The runs of a task that have begun; 0 for a workflow.
    pub attempts: u32,
    /// The first step that a workflow waited for at the end of its last turn.
    pub step: Option<String>,
    /// The workflow is cancelled, and has not ended yet.
    pub cancelled: bool,
    /// Why its last run has failed: the description, and the error code in parentheses.
    pub failure: Option<String>,
    /// The id of the dead letter that the workflow has become.
    pub dead_letter: Option<String>,
}

/// A workflow with its history. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Timeline)]
pub struct TimelineDocument {
    /// The workflow, as in listings.
    pub workflow: JobDocument,
    /// In the order in which they have begun.
    pub steps: Vec<StepDocument>,
    /// The first 1,000 signals that no step has taken.
    pub signals: Vec<SignalDocument>,
    /// The present time by the clock that all other times come from.
    pub now_ms: u64,
}

/// A step of a workflow.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Step)]
pub struct StepDocument {
    /// Its name.
    pub name: String,
    /// What it does.
    #[schema(pattern = "^(step|call|task|sleep|signal)$")]
    pub kind: String,
    /// The callee, or the name of the signal.
    pub target: Option<String>,
    /// `waiting`, `done`, `cancelled`, `timeout`, or the code of its error.
    pub state: String,
    /// When it began.
    pub begun_at_ms: u64,
    /// When it ended.
    pub ended_at_ms: Option<u64>,
    /// The end of a sleep, or the timeout of a signal.
    pub due_at_ms: Option<u64>,
    /// The first 200 bytes of its value or its failure, as text.
    pub outcome: Option<String>,
}

/// A signal that is kept until a step waits for it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = KeptSignal)]
pub struct SignalDocument {
    /// Its name.
    pub name: String,
    /// When it came.
    pub sent_at_ms: u64,
    /// The first 200 bytes of its payload, as text.
    pub payload: String,
}

impl From<Job> for JobDocument {
    fn from(job: Job) -> Self {
        let partition = job.partition;
        Self {
            state: job.state().as_str().to_owned(),
            object: job.object,
            id: job.name,
            method: job.method,
            started_at_ms: job.started_ms,
            due_at_ms: job.due_ms,
            attempts: job.attempts,
            step: non_empty(job.step),
            cancelled: job.is_cancelled,
            failure: job
                .problem
                .map(|problem| format!("{} ({})", problem.detail, problem.kind().as_str())),
            dead_letter: job
                .dead
                .map(|local| GlobalDeadLetterId { partition, local }.text()),
        }
    }
}

impl From<Timeline> for TimelineDocument {
    fn from(timeline: Timeline) -> Self {
        let steps = timeline.steps.into_iter().map(|step| StepDocument {
            kind: step.kind().as_str().to_owned(),
            name: step.name,
            target: non_empty(step.target),
            state: match step.ended_ms {
                Some(_) => step.code.unwrap_or_else(|| "done".to_owned()),
                None => "waiting".to_owned(),
            },
            begun_at_ms: step.begun_ms,
            ended_at_ms: step.ended_ms,
            due_at_ms: step.due_ms,
            outcome: non_empty(step.outcome),
        });
        let signals = timeline.signals.into_iter().map(|signal| SignalDocument {
            name: signal.name,
            sent_at_ms: signal.at_ms,
            payload: signal.payload,
        });
        Self {
            workflow: timeline.job.into(),
            steps: steps.collect(),
            signals: signals.collect(),
            now_ms: timeline.now_ms,
        }
    }
}
