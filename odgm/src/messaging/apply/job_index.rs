//! Finds tasks and workflows by their objects and names. All functions ignore messages that run no
//! job.

use oprc_types::wire::JobKind;

use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{JobRecord, Message};

/// Adds the job of a message, unless it is known.
pub(super) fn add(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
    let Some(job) = message.job() else {
        return Ok(());
    };

    let key = keys::job(job);
    let mut record = JobRecord {
        object: job.object.to_owned(),
        name: job.name.to_owned(),
        method: message.method.clone(),
        sent_ms: message.sent_ms,
        dead: None,
        ..messages.get(&key)?.unwrap_or_default()
    };
    if let (JobKind::Task, Some(reply)) = (job.kind, &message.reply_to) {
        record.step.clone_from(&reply.key);
    }

    messages.put(key, &record);
    Ok(())
}

/// The key of the record of a message's job.
pub(super) fn key_of(message: &Message) -> Option<Vec<u8>> {
    message.job().map(keys::job)
}

/// Removes the job of a message, with its journal.
pub(super) fn remove(
    messages: &mut MessageTransaction<'_>,
    message: &Message,
) -> Result<(), OdgmError> {
    let Some(job) = message.job() else {
        return Ok(());
    };
    let key = keys::job(job);
    let record: JobRecord = messages.get(&key)?.unwrap_or_default();
    for position in 0..record.entries {
        messages.delete(keys::JOURNAL.text(job.name).number(position));
    }
    messages.count_bytes(job.class, -record.bytes.cast_signed());
    messages.delete(key);
    Ok(())
}
