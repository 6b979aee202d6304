//! The tasks and workflows of a partition: reads, cancellations from outside, and the output of tasks.

use oprc_types::error::Problem;
use oprc_types::id::ObjectId;
use oprc_types::wire::{Emitted, JobKind, TaskRun};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::apply::{
    JobAddress, JobRecord, JournalEntry, Message, MessageKind, OutgoingMessage, ReadyKey,
    SettleAction, SettleMessage,
};
use crate::commit::{Change, CommitReply, Rejection};
use crate::error::OdgmError;
use crate::partition::handle::Partition;
use crate::partition::problems::not_leader;
use crate::storage::records::CommitRecord;
use crate::storage::{PageRange, RecordPage};

impl Partition {
    /// An unfinished task or workflow.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn job(&self, job: JobAddress<'_>) -> Result<Option<JobRecord>, OdgmError> {
        self.state().job(job)
    }

    /// A page of the unfinished tasks or workflows of a class or of one of its objects, ordered by object and name.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn jobs(
        &self,
        class: u64,
        kind: JobKind,
        object: Option<&str>,
        range: PageRange<'_>,
    ) -> Result<RecordPage<JobRecord>, OdgmError> {
        self.state().jobs(class, kind, object, range)
    }

    /// The journal of the workflow with this id; empty if it has ended.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn journal(&self, workflow: &str) -> Result<Vec<JournalEntry>, OdgmError> {
        self.state().journal(workflow)
    }

    /// Cancels those of the jobs that are unfinished. With `terminates`, workflows end without another run of their code.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn cancel_jobs(
        &self,
        jobs: &[JobAddress<'_>],
        terminates: bool,
    ) -> Result<(), Problem> {
        let cancellation = |job: &JobAddress<'_>| {
            let kind = match job.kind {
                JobKind::Task => MessageKind::CancelTask,
                JobKind::Workflow if terminates => MessageKind::TerminateWorkflow,
                JobKind::Workflow => MessageKind::CancelWorkflow,
            };
            let message = Message {
                kind: kind as i32,
                class_number: Some(job.class),
                object: job.object.to_owned(),
                key: job.name.to_owned(),
                workflow: Some(job.name.to_owned()),
                ..Message::default()
            };
            OutgoingMessage {
                message,
                ..OutgoingMessage::default()
            }
        };
        let record = CommitRecord {
            term: self.leader_term()?,
            sends: jobs.iter().map(cancellation).collect(),
            change: Change::Keep as i32,
            ..CommitRecord::default()
        };
        match self.commit_record(record).await? {
            CommitReply::Committed(_) => Ok(()),
            _ => Err(not_leader(None)), // only the fence of the term applies
        }
    }

    /// Waits until a task may start, which it may not while this host hands the partition over. A later handover waits for the token
    /// to be dropped, for a limited time.
    pub async fn admit_task(&self) -> TaskTrackerToken {
        self.log.group.running_tasks.admit().await
    }

    /// Appends the output of a task to the events of its object. `ready` is the key of its message, and `term` is that in which the
    /// run has begun. So the output of a run that was cancelled or replaced is dropped.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn publish(
        &self,
        term: u64,
        ready: ReadyKey,
        (class, object): (u64, &ObjectId),
        task: &TaskRun,
        output: &[Emitted],
    ) -> Result<(), Problem> {
        loop {
            let settle = SettleMessage {
                key: ready,
                action: SettleAction::Publish as i32,
                task: Some(task.clone()),
                ..SettleMessage::default()
            };
            let record = CommitRecord {
                term,
                settle: Some(settle),
                emitted: output.to_vec(),
                ..self.commit_beside_object(class, object)?
            };
            match self.commit_record(record).await? {
                CommitReply::Committed(_) | CommitReply::Rejected(Rejection::Settled) => {
                    return Ok(());
                }
                // A new revision of the class was committed since it was read.
                CommitReply::Rejected(Rejection::Revision { .. }) => {}
                _ => return Err(not_leader(None)),
            }
        }
    }
}
