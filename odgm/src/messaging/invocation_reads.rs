//! A group's pending asynchronous calls in the state database.

use bytes::Bytes;

use super::apply::{DeadLetterRecord, InvocationFailure, InvocationRecord, message_keys};
use crate::error::OdgmError;
use crate::storage::group_state::GroupState;
use crate::storage::read_meter;

/// An accepted asynchronous call without an outcome.
#[derive(Debug, Clone, PartialEq)]
pub struct PendingInvocation {
    /// Distinguishes the call from another one with the same id.
    pub fingerprint: Bytes,
    /// The dead letter, if the call has used up its attempts. Otherwise the call waits for its turn or runs.
    pub dead: Option<DeadLetterRecord>,
    /// The last failed attempt, if the call waits for another one.
    pub failure: Option<InvocationFailure>,
    /// The call was cancelled, and only waits to leave its queue.
    pub is_cancelled: bool,
    /// The id of the workflow that the call runs, unless it is a dead letter.
    pub workflow: Option<String>,
}

impl GroupState {
    /// The pending asynchronous call with this id. `object` is empty for a function.
    pub(crate) fn pending_invocation(
        &self,
        class: u64,
        object: &str,
        invocation: &str,
    ) -> Result<Option<PendingInvocation>, OdgmError> {
        let key = message_keys::invocation(class, object, invocation);
        while let Some(record) =
            self.message_record::<InvocationRecord>(&key, "an asynchronous call")?
        {
            let fingerprint = record.fingerprint.clone();
            let Some(letter) = record.dead else {
                return Ok(Some(PendingInvocation {
                    fingerprint,
                    dead: None,
                    failure: record.failure,
                    is_cancelled: record.is_cancelled,
                    workflow: record.workflow,
                }));
            };
            // The letter contains the arguments, whose size is unknown here. So a read with a limit stops before it.
            read_meter::stop();
            read_meter::check()?;
            if let Some(letter) = self.message_record(
                &message_keys::dead_letter(&record.class, letter),
                "a dead letter",
            )? {
                return Ok(Some(PendingInvocation {
                    fingerprint,
                    dead: Some(letter),
                    failure: None,
                    is_cancelled: false,
                    workflow: None,
                }));
            }
            // One write deletes the letter and changes this record: the call was retried or deleted between
            // the two reads.
            if self
                .message_record(&key, "an asynchronous call")?
                .is_some_and(|now: InvocationRecord| now == record)
            {
                return Err(OdgmError::corrupt(
                    "an asynchronous call",
                    "its dead letter is missing",
                ));
            }
        }
        Ok(None)
    }
}
