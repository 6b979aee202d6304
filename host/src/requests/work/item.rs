//! What the sources of work read from, and what they return.

use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::{DeadLetterKey, JobAddress, Message, Partition, ReadyKey, RecordPage};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId, PartitionId};
use oprc_types::wire::{JobKind, WaitingCaller, Work, WorkFilter, WorkState, WorkVerb};
use tokio::time::Instant;

use crate::durable::registry::LockKey;
use crate::executor::TurnExecutor;
use crate::invocations::RunningInvocations;
use crate::messages::external_work::external_function;
use crate::requests::checks::{known_class, led_partition};

/// A filter, in a partition that this host leads.
pub(super) struct Selection<'a> {
    pub(super) turns: &'a TurnExecutor,
    pub(super) running: &'a RunningInvocations,
    pub(super) filter: &'a WorkFilter,
    pub(super) partition: Arc<Partition>,
    pub(super) name: ClassName,
    /// [`ClassId::NONE`] if the class is not deployed.
    pub(super) class: ClassId,
    /// The object of the filter, if it belongs to this partition.
    pub(super) local_object: Option<ObjectId>,
    pub(super) deadline: Instant,
}

impl<'a> Selection<'a> {
    /// Finds the class and the partition.
    ///
    /// # Errors
    /// `invalid` for a name; `stale-class`, `not-leader`, `no-quorum`.
    pub(super) async fn new(
        turns: &'a TurnExecutor,
        running: &'a RunningInvocations,
        filter: &'a WorkFilter,
        partition: PartitionId,
        deadline: Instant,
    ) -> Result<Self, Problem> {
        let object = filter.object.as_deref().map(ObjectId::parse).transpose()?;
        let name = known_class(turns, &filter.class, filter.revision, deadline).await?;
        let partition = led_partition(turns, partition).await?;

        let catalog = turns.locator.catalog();
        let class = catalog
            .class(name.as_str())
            .map_or(ClassId::NONE, |class| class.id);
        let local_object = object.filter(|object| {
            let location = turns.locator.locate(&name, object);
            location.is_ok_and(|location| location.partition.id() == partition.id())
        });
        Ok(Self {
            turns,
            running,
            filter,
            partition,
            name,
            class,
            local_object,
            deadline,
        })
    }

    /// The address of an item that is a task or a workflow.
    pub(super) fn job<'w>(&self, kind: JobKind, work: &'w Work) -> JobAddress<'w> {
        JobAddress {
            class: self.class,
            kind,
            object: work.object(),
            name: &work.id,
        }
    }

    /// Shows whether a worker runs a message that is due, if its function is external. The log
    /// does not record the wait for a worker.
    pub(super) fn show_worker(&self, message: &Message, work: &mut Work) {
        let Some(function) = external_function(self.turns, message) else {
            return;
        };
        let workers = &self.turns.guests.workers;
        if workers.is_reserved(&function, message.invocation_id()) {
            work.set_state(WorkState::Running);
            return;
        }

        work.set_state(WorkState::Pending);
        work.due_ms = None;
        if let Err(problem) = workers.check_served(&function) {
            work.problem = Some(problem);
        }
    }

    pub(super) fn lock_key(&self, object: &str) -> Result<LockKey, Problem> {
        Ok(LockKey {
            partition: self.partition.id(),
            class: self.class,
            name: self.name.clone(),
            object: ObjectId::parse(object)?,
        })
    }
}

/// An item of work, and the record that verbs change.
pub(super) struct Item {
    pub(super) work: Work,
    pub(super) record: Record,
}

/// What is stored of an [`Item`]. `backoff` is the key of a message that waits for another attempt.
pub(super) enum Record {
    Workflow,
    EndedWorkflow,
    Task {
        backoff: Option<ReadyKey>,
    },
    Message {
        backoff: Option<ReadyKey>,
    },
    Call {
        backoff: Option<ReadyKey>,
        fingerprint: Bytes,
    },
    DeadLetter {
        key: DeadLetterKey,
        is_synchronous: bool,
        is_signal: bool,
    },
    Lock,
    Timer,
    /// No verb applies.
    ReadOnly,
}

impl Item {
    /// Makes an item, and sets the verbs that apply to it.
    pub(super) fn new(mut work: Work, record: Record) -> Self {
        use WorkVerb::{Cancel, Purge, Retry};

        let has_failed = matches!(work.state(), WorkState::Retrying | WorkState::Paused);
        let verbs: &[WorkVerb] = match record {
            Record::Workflow if has_failed => &[Retry, Cancel],
            Record::Lock
            | Record::Task { backoff: Some(_) }
            | Record::Call {
                backoff: Some(_), ..
            } => &[Retry, Cancel],
            Record::Workflow | Record::Task { .. } | Record::Call { .. } | Record::Timer => {
                &[Cancel]
            }
            Record::Message { backoff: Some(_) } => &[Retry],
            // The caller of a synchronous call has got its failure, so the call must not run.
            Record::EndedWorkflow
            | Record::DeadLetter {
                is_synchronous: true,
                ..
            } => &[Purge],
            Record::DeadLetter { .. } => &[Retry, Purge],
            Record::Message { .. } | Record::ReadOnly => &[],
        };
        work.verbs = verbs.iter().map(|verb| *verb as i32).collect();
        Self { work, record }
    }
}

/// A page of one source. `None` is a record that is not shown, and only advances the position.
pub(super) type Batch = RecordPage<Option<Item>>;

/// Turns records with their positions into a batch.
pub(super) fn batch<T>(
    records: impl IntoIterator<Item = (Vec<u8>, T)>,
    more: bool,
    item: impl Fn(&[u8], T) -> Result<Option<Item>, Problem>,
) -> Result<Batch, Problem> {
    let mut items = Vec::new();
    for (position, record) in records {
        let item = item(&position, record)?;
        items.push((position, item));
    }
    Ok(Batch { items, more })
}

/// A sender or a receiver. `object` is empty for a function.
pub(super) fn party(class: &str, object: &str) -> WaitingCaller {
    WaitingCaller {
        class: class.to_owned(),
        object: (!object.is_empty()).then(|| object.to_owned()),
        ..WaitingCaller::default()
    }
}

pub(super) fn invalid_cursor() -> Problem {
    Problem::not_run(Code::Invalid, "the cursor is not from this listing")
}
