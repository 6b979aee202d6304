//! A workflow whose last commit starts workflows on its own object hands them the signals that it
//! has not taken, and a cancellation that no step has failed with.
//!
//! Each successor gets them at the moment when it is sent. So a signal of the same commit reaches
//! it once and in order, whether that is sent before or after it.

use oprc_types::limits::WORKFLOW_BYTES_MAX;

use super::transaction::MessageTransaction;
use super::{delivery_queues, job_index, journal};
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    JournalEntry, JournalEvent, Message, MessageKind, ReadyRecord, SettleMessage,
};

/// After copies of this size, the further successors of a commit get nothing. It bounds the work of
/// one entry.
const COPIED_BYTES_MAX: u64 = 2 * WORKFLOW_BYTES_MAX;

/// What the last commit of a workflow has to hand over.
pub(super) struct Handover<'a> {
    /// The id of the workflow that ends.
    workflow: String,
    /// The positions of the signals that it has read and not taken.
    signals: &'a [u64],
    read_until: u64,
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
                workflow: delivery_queues::first(messages, &ready)?.id,
                signals: &end.signals,
                read_until: progress.read_until,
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

    fn inputs(&self, messages: &MessageTransaction<'_>) -> Result<Vec<JournalEntry>, OdgmError> {
        let mut positions = self.signals.to_vec();
        positions.sort_unstable();
        positions.extend(self.read_until..journal::index(messages, &self.workflow)?.next);

        let mut inputs = Vec::new();
        for position in positions {
            let key = keys::journal_entry(&self.workflow, position);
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
