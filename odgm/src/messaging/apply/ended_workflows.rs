//! Keeps the record and the journal of a workflow for a while after its end. They have keys of
//! their own, so that they are not in the way of signals and of listings of unfinished work.

use oprc_types::id::ClassId;
use prost::Message as _;

use super::journal;
use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    EndState, JobAddress, JobEnd, JobRecord, JobReference, Progress, ReadyKey, WorkflowEnd,
};

/// One entry deletes no further workflow after journals of this size.
const FORGOTTEN_BYTES_MAX: u64 = 512 * 1024;

/// Applies the last turn of a workflow, and copies its record to the ended ones.
pub(super) fn add(
    messages: &mut MessageTransaction<'_>,
    workflow: JobAddress<'_>,
    progress: &Progress,
    end: &WorkflowEnd,
) -> Result<(), OdgmError> {
    let JobAddress { class, name, .. } = workflow;
    let journal = journal::write(messages, class, name, &progress.obsolete, &progress.entries)?;

    let mut job: JobRecord = messages.get(&keys::job(workflow))?.unwrap_or_default();
    let at_ms = messages.now_ms()?;
    let end = JobEnd {
        at_ms,
        outcome: end.outcome.clone(),
        expiry: messages.new_key(at_ms.saturating_add(end.retention_ms)),
        is_cancellation_late: job.is_cancelled && !end.has_got_cancellation,
    };
    let reference = JobReference {
        job: keys::ended_workflow(workflow, end.state()),
        class,
    };
    messages.put(keys::WORKFLOW_EXPIRY.at(end.expiry), &reference);

    // With its end, the unfinished record leaves the journal behind when it is removed.
    job.end = Some(end);
    messages.put(keys::job(workflow), &job);

    let ended = JobRecord {
        ready: None,
        own_failure: None,
        step_failure: None,
        step: progress.step.clone(),
        bytes: journal.bytes,
        ..job
    };
    messages.count_bytes(class, record_bytes(&reference, &ended));
    messages.put(reference.job, &ended);
    Ok(())
}

/// Deletes the workflows with the first of these expiries. Returns how many keys it has handled.
pub(super) fn forget(
    messages: &mut MessageTransaction<'_>,
    expiries: &[ReadyKey],
) -> Result<u64, OdgmError> {
    // The leader's next search begins at the clock, behind the tombstones of this entry.
    messages.now_ms()?;

    let mut handled = 0;
    let mut bytes = 0;
    for expiry in expiries {
        let key = keys::WORKFLOW_EXPIRY.at(*expiry);
        if let Some(reference) = messages.get::<JobReference>(&key)?
            && let Some(job) = messages.get::<JobRecord>(&reference.job)?
        {
            journal::delete(messages, reference.class, &job.name)?;
            messages.count_bytes(reference.class, -record_bytes(&reference, &job));
            messages.delete(reference.job);
            bytes += job.bytes;
        }
        messages.delete(key);

        handled += 1;
        if bytes >= FORGOTTEN_BYTES_MAX {
            break;
        }
    }
    Ok(handled)
}

/// Deletes the ended workflows of an object. Those that are too much for one entry move to keys
/// where no reader finds them, and expire now.
pub(super) fn forget_of_object(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    object: &str,
) -> Result<(), OdgmError> {
    let mut expiries = Vec::new();
    for state in EndState::ALL {
        for key in messages.keys(&keys::ended_workflows(class, state).text(object))? {
            let end = messages.get::<JobRecord>(&key)?.and_then(|job| job.end);
            expiries.extend(end.map(|end| end.expiry));
        }
    }
    if expiries.is_empty() {
        return Ok(());
    }

    let forgotten = forget(messages, &expiries)? as usize;
    let at_ms = messages.now_ms()?;
    for &expiry in &expiries[forgotten..] {
        let old_expiry = keys::WORKFLOW_EXPIRY.at(expiry);
        if let Some(mut reference) = messages.get::<JobReference>(&old_expiry)?
            && let Some(job) = messages.get::<JobRecord>(&reference.job)?
        {
            // The key keeps its length, and so the record counts the same for its class.
            let hidden = keys::HIDDEN_WORKFLOW.raw(&reference.job[keys::ENDED_WORKFLOW.0.len()..]);
            messages.put(hidden.clone(), &job);
            messages.delete(std::mem::replace(&mut reference.job, hidden));

            messages.delete(old_expiry);
            let now = ReadyKey { at_ms, ..expiry };
            messages.put(keys::WORKFLOW_EXPIRY.at(now), &reference);
        }
    }
    Ok(())
}

/// What an ended workflow counts for its class, besides its journal.
fn record_bytes(reference: &JobReference, job: &JobRecord) -> i64 {
    ((reference.encoded_len() + job.encoded_len()) as u64).cast_signed()
}
