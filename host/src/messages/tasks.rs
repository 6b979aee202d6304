//! Runs one attempt of a task: its guest, the commits of its output, and the watch for its
//! cancellation.
//!
//! A task runs on the leader of its owner's partition, and stops with that leader's term. All that
//! it commits is fenced by the term and by the key of its message. So an attempt that was cancelled
//! or replaced adds neither output nor a reply.

use std::time::Duration;

use oprc_odgm::{JobAddress, Message, Partition, ReadyKey, ReadyMessage};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId, PartitionId};
use oprc_types::limits::{EMITTED_BYTES_MAX, EMITTED_EVENTS_MAX};
use oprc_types::wire::{Emitted, JobKind, Outcome, TaskRun};
use oprc_wasm::TaskContext;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};

use crate::components::class_registry::LoadedClass;
use crate::executor::TurnExecutor;
use crate::executor::output_starts::OutputStarts;
use crate::guest::runner::run_task;
use crate::invocations::cancelled;
use crate::turn::replies;
use crate::turn::request::MethodCall;

/// The time between two commits of a task's output, unless the second one is full or the last.
const BATCH_INTERVAL: Duration = Duration::from_millis(40);
/// Pieces of output that wait for the next batch. With more, the guest waits.
const WAITING_PIECES_MAX: usize = 64;
/// How often a running task looks whether it is cancelled.
const CANCEL_INTERVAL: Duration = Duration::from_millis(250);
/// The pause before output is committed again that the partition has had no capacity for.
const REFUSED_PAUSE: Duration = Duration::from_millis(500);

/// Runs the attempt of a task that the partition has just counted. Returns the reply, after all
/// output is committed.
///
/// # Errors
/// What the task fails with; `conflict` if it is cancelled; why its output cannot be committed.
pub(super) async fn run_attempt(
    turns: &TurnExecutor,
    partition_id: PartitionId,
    ready: &ReadyMessage,
    class: &LoadedClass,
    mut call: MethodCall<'_>,
) -> Result<Outcome, Problem> {
    let partition = turns.locator.partition(partition_id)?;
    // A hibernating leader would not notice that it has lost its majority.
    let _awake = partition.keep_awake();
    let job = ready.message.job().map(|job| partition.messages().job(job));
    let job = job.transpose()?.flatten();
    let job = job
        .filter(|job| job.ready == Some(ready.key))
        .ok_or_else(cancelled)?;
    let attempt = Attempt {
        partition: &partition,
        output_starts: &turns.output_starts,
        term: partition.leader_term()?,
        ready: ready.key,
        group: ready.message.group,
        class: class.class.id,
        owner: ObjectId::parse(&job.object)?,
        run: TaskRun {
            key: job.name,
            attempt: job.runs,
        },
    };
    let head = partition.reader().head(attempt.class, &attempt.owner)?;
    let current = head.map(|head| head.tag.incarnation);
    let incarnation = ready.message.incarnation.or(current);
    let (output, pieces) = mpsc::channel(WAITING_PIECES_MAX);
    let task = TaskContext {
        id: task_id(&partition, &ready.message, attempt.class)?,
        owner: attempt.owner.clone(),
        incarnation,
        run: attempt.run.clone(),
        retried_since_ms: retried_since_ms(&partition, &ready.message, job.runs)?,
        output,
    };
    call.deadline += Duration::from_millis(class.class.settings.limits.task_wall_ms);
    let revived = ready.message.dead_letter_retries.into();
    // The output of a guest that fails is committed too.
    let guest = async { Ok(run_task(&turns.guests, class, &call, task, revived).await) };
    let output = tokio::select! {
        ended = async { tokio::try_join!(guest, attempt.commit_output(pieces, incarnation == current)) } => ended?.0?,
        () = attempt.until_cancelled() => return Err(cancelled()),
    };
    let value = output.payload.filter(|_| ready.message.reply_to.is_some());
    replies::returned(value.as_ref(), output.form)
}

/// The invocation id, and the time at which the task or its workflow was started.
///
/// An invocation id is a position in a log, which another cluster or a restored one uses too. A
/// payment service that knows both would take a new payment for the repetition of an old one.
fn task_id(partition: &Partition, message: &Message, class: ClassId) -> Result<String, Problem> {
    let reply = message.reply_to.as_ref();
    let started_ms = match reply.and_then(|reply| reply.workflow.as_deref()) {
        Some(workflow) => {
            let workflow = partition.messages().job(JobAddress {
                class,
                kind: JobKind::Workflow,
                object: &message.from_object,
                name: workflow,
            })?;
            workflow.ok_or_else(cancelled)?.sent_ms
        }
        None => message.sent_ms,
    };
    Ok(id_with_time(message, started_ms))
}

fn id_with_time(message: &Message, started_ms: u64) -> String {
    format!("{}-{started_ms:x}", message.invocation_id())
}

/// When a task has begun that has run before. `runs` are those of its message, with this one.
fn retried_since_ms(
    partition: &Partition,
    message: &Message,
    runs: u32,
) -> Result<Option<u64>, Problem> {
    // Each attempt of a step is a new message.
    if let Some(reply) = &message.reply_to
        && let Some(workflow) = &reply.workflow
        && reply.earlier_attempts > 0
    {
        let journal = partition.messages().journal(workflow)?;
        let begun = journal.iter().find(|(_, entry)| entry.step == reply.step);
        return Ok(Some(
            begun.map_or(message.sent_ms, |(_, entry)| entry.at_ms),
        ));
    }
    Ok((runs > 1 || message.dead_letter_retries > 0).then_some(message.sent_ms))
}

struct Attempt<'a> {
    partition: &'a Partition,
    output_starts: &'a OutputStarts,
    term: u64,
    ready: ReadyKey,
    group: Option<u64>,
    class: ClassId,
    owner: ObjectId,
    run: TaskRun,
}

impl Attempt<'_> {
    /// Commits the output in batches, until the guest has ended. A piece after a pause leaves at
    /// once. Output is dropped unless the task still `has_owner`, because the clients of the next
    /// incarnation would get it.
    async fn commit_output(
        &self,
        mut pieces: mpsc::Receiver<Emitted>,
        has_owner: bool,
    ) -> Result<(), Problem> {
        let mut due = Instant::now();
        let mut start = None;
        while let Some(first) = pieces.recv().await {
            if !has_owner {
                continue;
            }
            start.get_or_insert_with(|| {
                let owner = (self.class, self.owner.to_string());
                self.output_starts
                    .record(self.partition, owner, self.ready, self.run.clone())
            });
            let mut bytes = first.payload.len();
            let mut batch = vec![first];
            // The other half of an event's size is for the last piece and the topics.
            while batch.len() < EMITTED_EVENTS_MAX
                && bytes < EMITTED_BYTES_MAX / 2
                && let Ok(Some(piece)) = timeout_at(due, pieces.recv()).await
            {
                bytes += piece.payload.len();
                batch.push(piece);
            }
            due = Instant::now() + BATCH_INTERVAL;
            self.commit(&batch).await?;
        }
        Ok(())
    }

    /// Commits a batch. If it is unknown whether that took effect, the attempt ends, because its
    /// output could have a gap.
    async fn commit(&self, batch: &[Emitted]) -> Result<(), Problem> {
        let owner = (self.class, &self.owner);
        loop {
            match self
                .partition
                .publish(self.term, self.ready, owner, &self.run, self.group, batch)
                .await
            {
                Err(refusal) if matches!(refusal.kind(), Code::Overloaded | Code::DiskFull) => {
                    sleep(REFUSED_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    async fn until_cancelled(&self) {
        while self
            .partition
            .messages()
            .is_ready(self.ready)
            .unwrap_or(true)
        {
            sleep(CANCEL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use oprc_odgm::{MessageKind, ReplyAddress, step_task_key};

    use super::*;

    #[test]
    fn ids_of_messages_steps_and_tasks_never_change() {
        let message = |kind: MessageKind, workflow: Option<&str>| Message {
            id: "ma.1.0".into(),
            kind: kind as i32,
            dead_letter_retries: 2,
            reply_to: Some(Box::new(ReplyAddress {
                workflow: workflow.map(Into::into),
                step: 12,
                ..ReplyAddress::default()
            })),
            ..Message::default()
        };
        let parent = Some("ma.0.0");
        let id = |kind, workflow| message(kind, workflow).invocation_id();
        assert_eq!(id(MessageKind::Plain, None), "ma.1.0+2");
        assert_eq!(id(MessageKind::Plain, parent), "ma.0.0.s12");
        assert_eq!(id(MessageKind::Workflow, parent), "ma.1.0");

        let task_id = |workflow| id_with_time(&message(MessageKind::Task, workflow), 255);
        assert_eq!(task_id(None), "ma.1.0-ff");
        assert_eq!(task_id(parent), "ma.0.0.s12-ff");
        assert_eq!(step_task_key("ma.0.0", "charge"), "ma.0.0/charge");
    }
}
