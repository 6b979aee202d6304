//! Lists the calls in an inbox or a mailbox, and the stored outcomes of an object.

use bytes::Bytes;
use oprc_odgm::{ListedOutcome, Message, PageRange, Partition, RecordPage, StoredResult};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::wire::{
    CallListing, CallPage, Consistency, FINGERPRINT_BYTES, InboxPurged, InvocationState, ListCalls,
    ListedCall, PurgeInbox, WaitingCaller,
};
use prost::Message as _;
use tokio::time::Instant;

use super::read_object::page_limit;
use crate::invocations::running_invocations::{InvocationKey, RunningInvocations};
use crate::messages::purged_receivers::visible_page;
use crate::turn::TurnExecutor;
use crate::turn::mailbox::Mailboxes;

/// Lists a page of calls.
///
/// # Errors
/// `invalid` for a name, page size or position; `not-found` for the class of an object; `not-leader`, `no-quorum`.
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
    let Some(object) = list.object.as_deref().map(ObjectId::parse).transpose()? else {
        if listing != CallListing::Inbox {
            return Err(invalid("only the inbox can be listed without an object"));
        }
        let partition = turns.locator.partition(list.group)?;
        partition.confirm_leadership(Consistency::Lease).await?;
        return read_inbox(turns, running, &partition, &class, None, range, deadline).await;
    };
    turns
        .classes
        .wait_for_class(&class, list.revision, deadline)
        .await?;
    let location = turns.locator.locate(&class, &object)?;
    let partition = &location.partition;
    partition.confirm_leadership(Consistency::Lease).await?;
    match listing {
        CallListing::Inbox => {
            read_inbox(
                turns,
                running,
                partition,
                &class,
                Some(&object),
                range,
                deadline,
            )
            .await
        }
        CallListing::Mailbox => mailbox(&turns.mailboxes, location.class, &object, range),
        CallListing::Outcomes => {
            let RecordPage { items, more } =
                partition.outcome_page(location.class, &object, range)?;
            let items = items
                .into_iter()
                .map(|(position, listed)| outcome(&object, position, &listed));
            Ok(CallPage {
                items: items.collect(),
                more,
            })
        }
    }
}

/// Reads a page of the inbox of a class in one partition, or of one of its objects.
async fn read_inbox(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    partition: &Partition,
    class: &ClassName,
    object: Option<&ObjectId>,
    range: PageRange<'_>,
    deadline: Instant,
) -> Result<CallPage, Problem> {
    let read_after = |after: Option<&Vec<u8>>| -> Result<_, Problem> {
        let after = after.map_or(range.after, Vec::as_slice);
        let page = partition.inbox_page(class, object, PageRange { after, ..range })?;
        Ok((page.items, page.more))
    };
    visible_page(
        turns,
        deadline,
        |message: &Message| message,
        read_after,
        |(items, more)| {
            inbox(RecordPage { items, more }, |call, key| {
                set_progress(call, partition, running, key)
            })
        },
    )
    .await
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

/// Sets the state and the failed attempts of an asynchronous call. Returns the size of the outcome that it has read.
fn set_progress(
    call: &mut ListedCall,
    partition: &Partition,
    running: &RunningInvocations,
    key: &InvocationKey,
) -> Result<usize, Problem> {
    let InvocationKey {
        class,
        object,
        invocation,
    } = key;
    // A cancelled call has an outcome, and stays in its queue until the calls before it are finished.
    if let Some(stored) = partition.stored_outcome(*class, object, invocation)? {
        set_result(call, stored.outcome.result.as_ref());
        return Ok(stored.outcome.encoded_len());
    }
    if running.is_running(key) {
        call.set_state(InvocationState::Running);
    }
    let pending = partition.pending_invocation(*class, object, invocation)?;
    if pending.as_ref().is_some_and(|pending| pending.is_cancelled) {
        call.set_state(InvocationState::Failed); // its outcome has expired
        call.error_code = Some(Code::Conflict.as_str().to_owned());
    } else if let Some(failure) = pending.and_then(|pending| pending.failure) {
        call.attempts = failure.attempts;
        call.error_code = Some(failure.problem.kind().as_str().to_owned());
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
    class: u64,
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
    Problem::new(Code::Invalid, detail).with_execution(Execution::NotRun)
}

/// Deletes the messages and asynchronous calls that wait for a class in one partition.
///
/// # Errors
/// `not-leader`, `no-quorum`, `unavailable` or `deadline`. Some may have been deleted before the error.
pub(crate) async fn purge_inbox(
    turns: &TurnExecutor,
    purge: &PurgeInbox,
    deadline: Instant,
) -> Result<InboxPurged, Problem> {
    let class = ClassName::parse(&purge.class)?;
    let partition = turns.locator.partition(purge.group)?;
    partition.confirm_leadership(Consistency::Lease).await?;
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
