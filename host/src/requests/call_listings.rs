//! Lists the calls in an inbox or a mailbox, and the stored outcomes of an object.

use bytes::Bytes;
use oprc_odgm::{ListedOutcome, Message, PageRange, Partition, RecordPage, StoredResult};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::wire::{
    CallListing, CallPage, Consistency, FINGERPRINT_BYTES, InboxPurged, InvocationState, ListCalls,
    ListedCall, PurgeInbox, WaitingCaller,
};
use prost::Message as _;
use tokio::time::Instant;

use super::checks::{known_class, led_partition, page_limit};
use crate::executor::TurnExecutor;
use crate::invocations::{InvocationKey, RunningInvocations};
use crate::mailbox::Mailboxes;
use crate::messages::purged_receivers::visible_page;

/// Lists a page of calls.
///
/// # Errors
/// `invalid` for a name, page size or position; `not-found` for the class of an object;
/// `not-leader`, `no-quorum`.
pub(crate) async fn list(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    list: &ListCalls,
    deadline: Instant,
) -> Result<CallPage, Problem> {
    let class = ClassName::parse(&list.class)?;
    let listing = CallListing::try_from(list.listing)
        .map_err(|_| invalid("this host does not know the listing"))?;
    let range = PageRange {
        after: &list.after,
        items: page_limit(list.limit)?,
        bytes: PAGE_BYTES_MAX,
    };
    let object = list.object.as_deref().map(ObjectId::parse).transpose()?;
    let partition = if let Some(object) = &object {
        known_class(turns, &list.class, list.revision, deadline).await?;
        let location = turns.locator.locate(&class, object)?;
        let partition = location.partition;
        partition.confirm_leadership(Consistency::Lease).await?;
        match listing {
            CallListing::Inbox => partition,
            CallListing::Mailbox => {
                return mailbox(&turns.mailboxes, location.class, object, range);
            }
            CallListing::Outcomes => {
                let RecordPage { items, more } =
                    partition.outcome_page(location.class, object, range)?;
                let listed = |(position, stored)| outcome(object, position, &stored);
                let items = items.into_iter().map(listed).collect();
                return Ok(CallPage { items, more });
            }
        }
    } else if listing == CallListing::Inbox {
        led_partition(turns, list.partition).await?
    } else {
        return Err(invalid("only the inbox can be listed without an object"));
    };
    let read_after = |after: Option<&Vec<u8>>| -> Result<_, Problem> {
        let after = after.map_or(range.after, Vec::as_slice);
        let page = partition.messages().inbox_page(
            class.as_str(),
            object.as_ref().map(ObjectId::as_str),
            PageRange { after, ..range },
        )?;
        Ok((page.items, page.more))
    };
    let (items, more) = visible_page(turns, deadline, |message| message, read_after).await?;
    inbox(RecordPage { items, more }, |call, key| {
        set_progress(call, &partition, running, key)
    })
}

/// Lists a page of messages. It ends early if `set_progress` has read large results.
fn inbox(
    page: RecordPage<Message>,
    set_progress: impl Fn(&mut ListedCall, &InvocationKey) -> Result<usize, Problem>,
) -> Result<CallPage, Problem> {
    let mut items = Vec::with_capacity(page.items.len());
    let mut read_bytes = 0;
    for (position, message) in page.items {
        if read_bytes >= PAGE_BYTES_MAX {
            return Ok(CallPage { items, more: true });
        }
        let mut call = ListedCall {
            position: position.into(),
            object: Some(message.object.clone()).filter(|object| !object.is_empty()),
            method: Some(message.method.clone()),
            sender: sender(&message),
            since_ms: Some(message.sent_ms),
            job: message.job().map(|job| job.kind as i32),
            invocation: message.id,
            ..ListedCall::default()
        };
        if let Some(asynchronous) = message.async_invocation {
            let fingerprint = asynchronous
                .fingerprint
                .get(..FINGERPRINT_BYTES)
                .unwrap_or_default();
            call.fingerprint = Bytes::copy_from_slice(fingerprint);
            call.caller = asynchronous.caller;
            let key = InvocationKey {
                class: asynchronous.class,
                object: message.object,
                invocation: asynchronous.invocation,
            };
            read_bytes += set_progress(&mut call, &key)?;
            call.invocation = key.invocation;
        }
        items.push(call);
    }
    Ok(CallPage {
        items,
        more: page.more,
    })
}

/// The object that sent a message. Clients and the timers of expiry are none.
fn sender(message: &Message) -> Option<WaitingCaller> {
    let class = ClassName::parse(&message.from_class).ok()?;
    let object = Some(message.from_object.clone()).filter(|object| !object.is_empty());
    Some(WaitingCaller {
        class: class.as_str().to_owned(),
        object,
        ..WaitingCaller::default()
    })
}

/// Sets the state and the failed attempts of an asynchronous call. Returns the size of the outcome
/// that it has read.
fn set_progress(
    call: &mut ListedCall,
    partition: &Partition,
    running: &RunningInvocations,
    key: &InvocationKey,
) -> Result<usize, Problem> {
    // A cancelled call has an outcome, and stays in its queue until the calls before it are
    // finished.
    if let Some(stored) = key.outcome(partition)? {
        set_result(call, stored.outcome.result.as_ref());
        return Ok(stored.outcome.encoded_len());
    }
    if running.is_running(key) {
        call.set_state(InvocationState::Running);
    }
    let pending = key.pending(partition)?;
    if pending.as_ref().is_some_and(|pending| pending.is_cancelled) {
        call.set_state(InvocationState::Failed); // its outcome has expired
        call.error_code = Some(Code::Conflict.as_str().to_owned());
    } else if let Some(failure) = pending.and_then(|pending| pending.failure) {
        call.attempts = failure.attempts;
        call.error_code = Some(failure.problem.kind().as_str().to_owned());
    } else if call.job.is_some() {
        call.set_state(InvocationState::Running); // a workflow, also while it waits
    }
    Ok(0)
}

fn set_result(call: &mut ListedCall, result: Option<&StoredResult>) {
    if let Some(StoredResult::Failed(problem)) = result {
        call.set_state(InvocationState::Failed);
        call.error_code = Some(problem.kind().as_str().to_owned());
    } else {
        call.set_state(InvocationState::Done);
    }
}

fn outcome(object: &ObjectId, position: Vec<u8>, listed: &ListedOutcome) -> ListedCall {
    let ListedOutcome { stored, stored_ms } = listed;
    let mut call = ListedCall {
        invocation: String::from_utf8_lossy(&position).into_owned(),
        position: position.into(),
        object: Some(object.as_str().to_owned()),
        since_ms: Some(*stored_ms),
        expires_ms: Some(stored_ms.saturating_add(stored.outcome.retention_ms)),
        version: stored.tag.map(|tag| tag.version),
        ..ListedCall::default()
    };
    set_result(&mut call, stored.outcome.result.as_ref());
    call
}

fn mailbox(
    mailboxes: &Mailboxes,
    class: ClassId,
    object: &ObjectId,
    range: PageRange<'_>,
) -> Result<CallPage, Problem> {
    let after = match range.after {
        [] => 0,
        bytes => u64::from_be_bytes(
            bytes
                .try_into()
                .map_err(|_| invalid("the cursor is not from a mailbox"))?,
        ),
    };
    // One more than requested: only then it is known whether others follow.
    let calls = mailboxes.calls(class, object, after, range.items + 1);
    let items = calls
        .iter()
        .take(range.items)
        .map(|(number, call)| ListedCall {
            position: Bytes::copy_from_slice(&number.to_be_bytes()),
            object: Some(object.as_str().to_owned()),
            ..call.listed()
        });
    Ok(CallPage {
        items: items.collect(),
        more: calls.len() > range.items,
    })
}

fn invalid(detail: &str) -> Problem {
    Problem::not_run(Code::Invalid, detail)
}

/// Deletes the messages and asynchronous calls that wait for a class in one partition.
///
/// # Errors
/// `not-leader`, `no-quorum`, `unavailable` or `deadline`. Some may have been deleted before the
/// error.
pub(crate) async fn purge_inbox(
    turns: &TurnExecutor,
    purge: &PurgeInbox,
    deadline: Instant,
) -> Result<InboxPurged, Problem> {
    let class = ClassName::parse(&purge.class)?;
    let partition = led_partition(turns, purge.partition).await?;
    let Ok(count) = tokio::time::timeout_at(deadline, partition.purge_inbox(&class)).await else {
        let problem = Problem::new(
            Code::Deadline,
            "only a part of the messages was deleted in time",
        );
        return Err(
            problem.hint("make the class read-only if it still sends, and repeat the purge")
        );
    };
    Ok(InboxPurged { count: count? })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_odgm::AsyncInvocation;

    use super::*;

    #[test]
    fn inbox_page_ends_after_large_results() {
        let call = Message {
            async_invocation: Some(AsyncInvocation::default()),
            ..Message::default()
        };
        let listed = |result_bytes| {
            let items = vec![(Vec::new(), call.clone()); 3];
            let page = inbox(RecordPage { items, more: false }, |_, _| Ok(result_bytes)).unwrap();
            (page.items.len(), page.more)
        };
        assert_eq!(listed(PAGE_BYTES_MAX / 2 - 1), (3, false));
        assert_eq!(listed(PAGE_BYTES_MAX / 2), (2, true));
    }
}
