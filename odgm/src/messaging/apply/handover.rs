//! A workflow whose last commit starts workflows on its own object hands them the signals that it
//! has not taken, and a cancellation that no step has failed with.
//!
//! Each successor gets them at the moment when it is sent. So a signal of the same commit reaches
//! it once and in order, whether that is sent before or after it.
//!
//! Without a successor, the signals that the workflow had a use for become dead letters. They may
//! tell of a payment that has come just after its timeout.

use oprc_types::limits::WORKFLOW_BYTES_MAX;
use oprc_types::wire::PayloadForm;

use super::transaction::MessageTransaction;
use super::{dead_letters, delivery_queues, job_index, journal};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    JournalEntry, JournalEvent, Message, MessageKind, ReadyRecord, SettleMessage, WorkflowEnd,
};

/// After copies of this size, the further successors of a commit get nothing. It bounds the work of
/// one entry.
const COPIED_BYTES_MAX: u64 = 2 * WORKFLOW_BYTES_MAX;
/// The dead letters of one workflow's end, for the same reason. Its timeline shows all its signals.
const LETTERS_MAX: usize = 100;

/// What the last commit of a workflow has to hand over.
pub(super) struct Handover<'a> {
    /// The message of the workflow that ends.
    workflow: Message,
    end: &'a WorkflowEnd,
    read_until: u64,
    has_successor: bool,
    copied_bytes: u64,
}

impl<'a> Handover<'a> {
    /// `None` unless `settle` ends a workflow.
    pub(super) fn of(
        messages: &MessageTransaction<'_>,
        settle: Option<&'a SettleMessage>,
    ) -> Result<Option<Self>, OdgmError> {
        if let Some(settle) = settle
            && let Some(progress) = &settle.progress
            && let Some(end) = &progress.end
            && let Some(ready) = messages.get::<ReadyRecord>(&keys::READY_MESSAGE.at(settle.key))?
        {
            return Ok(Some(Self {
                workflow: delivery_queues::first(messages, &ready)?,
                end,
                read_until: progress.read_until,
                has_successor: false,
                copied_bytes: 0,
            }));
        }
        Ok(None)
    }

    /// Hands over to a message that has just been sent, if it starts a successor. One with a delay
    /// has no record yet, and finds its journal when it is due.
    pub(super) fn offer(
        &mut self,
        messages: &mut MessageTransaction<'_>,
        sent: &Message,
    ) -> Result<(), OdgmError> {
        let is_successor = sent.kind() == MessageKind::Workflow
            && sent.is_to_sender()
            && sent.sending_step().is_none()
            && self.copied_bytes < COPIED_BYTES_MAX;
        let Some(successor) = sent.job().filter(|_| is_successor) else {
            return Ok(());
        };

        self.has_successor = true;
        let inputs = self.inputs(messages)?;
        let journal = journal::write(messages, successor.class, successor.name, &[], &inputs)?;
        self.copied_bytes += journal.bytes;

        let is_cancellation =
            |input: &JournalEntry| matches!(input.event, Some(JournalEvent::Cancel(_)));
        job_index::update(messages, &keys::job(successor), |job| {
            job.bytes = journal.bytes;
            job.is_cancelled = inputs.iter().any(is_cancellation);
        })
    }

    /// Keeps the signals that no successor has got as dead letters.
    pub(super) fn finish(self, messages: &mut MessageTransaction<'_>) -> Result<(), OdgmError> {
        if self.has_successor || self.end.awaited_signals.is_empty() {
            return Ok(());
        }

        let inputs = self.inputs(messages)?.into_iter();
        let awaited = inputs.filter(|input| self.end.awaited_signals.contains(&input.name));
        for input in awaited.take(LETTERS_MAX) {
            let Some(JournalEvent::Signal(payload)) = input.event else {
                continue;
            };
            let Message { id, method, .. } = &self.workflow;
            let name = input.name;
            let detail = format!("the workflow {id} has ended without taking the signal `{name}`");
            let signal = Message {
                kind: MessageKind::Signal as i32,
                class: self.workflow.class.clone(),
                class_number: self.workflow.bound_class(),
                object: self.workflow.object.clone(),
                method: method.clone(),
                key: name,
                form: PayloadForm::Json as i32,
                payload,
                ..Message::default()
            };
            dead_letters::add_signal(messages, signal, detail)?;
        }
        Ok(())
    }

    fn inputs(&self, messages: &MessageTransaction<'_>) -> Result<Vec<JournalEntry>, OdgmError> {
        let mut positions = self.end.signals.clone();
        positions.sort_unstable();
        positions.extend(self.read_until..journal::index(messages, &self.workflow.id)?.next);

        let mut inputs = Vec::new();
        for position in positions {
            let key = keys::journal_entry(&self.workflow.id, position);
            if let Some(entry) = messages.get::<JournalEntry>(&key)?
                && matches!(
                    entry.event,
                    Some(JournalEvent::Signal(_) | JournalEvent::Cancel(_))
                )
            {
                inputs.push(entry);
            }
        }
        Ok(inputs)
    }
}
