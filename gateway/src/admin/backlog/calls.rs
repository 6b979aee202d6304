//! `.../inbox`, `.../mailbox` and `.../outcomes`: lists calls that wait, and calls whose outcomes
//! are stored.
//!
//! The scope `read` suffices, so the listings contain neither arguments nor results. A result
//! belongs to its caller.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::{Action, JWT_CALLER_PREFIX, KEY_CALLER_PREFIX};
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::invocation_id::split_invocation_id;
use oprc_types::wire::{CallListing, ListCalls, ListedCall, PurgeInbox};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::pager::Pager;
use crate::admin::requests::{partition_ids, send_changes};
use crate::audit::record;
use crate::auth::{Caller, Permission};
use crate::context::Context;
use crate::error::Result;
use crate::http::{Json, Listing, ListingKind, PageParams, Path, Query};
use crate::rest::calls::async_id::AsyncInvocationId;
use crate::rest::objects::whole::ObjectPath;

type CallsResult = Result<Json<Listing<ListedCallDocument>>>;

/// A call, a write or a message, without its arguments and its result.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = ListedCall)]
pub struct ListedCallDocument {
    /// The id of the call or message, or the client's `Idempotency-Key`.
    pub invocation: String,
    /// The id for `POST /api/v1/invocations/{id}/cancel`. Only an asynchronous call in the inbox
    /// has one, and only for clients that may cancel it.
    pub id: Option<String>,
    /// Null for a function.
    pub object: Option<String>,
    /// Null for a write, and for a stored outcome.
    pub method: Option<String>,
    /// `task` or `workflow` for a message in the inbox that runs one. It stays there until that has
    /// ended.
    pub job: Option<String>,
    /// The authenticated client, if it is known.
    pub caller: Option<String>,
    /// The sender of a message, or the caller of a nested call. Null for a stored outcome.
    pub sender: Option<CallSenderDocument>,
    /// A message in the inbox is `pending` also while it runs.
    #[schema(pattern = "^(pending|running|done|failed)$")]
    pub state: String,
    /// The error code of a failed call, or of the last attempt of a pending asynchronous call.
    pub code: Option<String>,
    /// The failed attempts of a pending asynchronous call; otherwise 0.
    pub attempts: u32,
    /// When it was sent, reached the mailbox, or got its outcome, in milliseconds since the Unix
    /// epoch.
    pub since_ms: Option<u64>,
    /// When a stored outcome expires, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
    /// The object's version after the call of a stored outcome.
    pub version: Option<u64>,
}

/// The class that has sent a message or made a call.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = CallSender)]
pub struct CallSenderDocument {
    pub class: String,
    /// Null for a function, and for a message in a mailbox.
    pub object: Option<String>,
}

impl ListedCallDocument {
    fn new(class: &ClassName, reader: &Caller, call: ListedCall) -> Self {
        let (key, owner) = key_and_owner(&call.invocation);
        let caller = [call.caller.as_str(), owner]
            .into_iter()
            .find(|name| !name.is_empty());
        Self {
            invocation: key.to_owned(),
            id: id_to_cancel(class, reader, &call),
            caller: caller.map(str::to_owned),
            state: call.state().as_str().to_owned(),
            job: call.job.map(|_| call.job().as_str().to_owned()),
            object: call.object,
            method: call.method,
            sender: call.sender.map(|sender| CallSenderDocument {
                class: sender.class,
                object: sender.object,
            }),
            code: call.error_code,
            attempts: call.attempts,
            since_ms: call.since_ms,
            expires_at_ms: call.expires_ms,
            version: call.version,
        }
    }
}

/// Splits the id of a client's call. That of a nested call has a space too, but names no client.
fn key_and_owner(invocation: &str) -> (&str, &str) {
    let (key, owner) = split_invocation_id(invocation);
    if owner.starts_with(KEY_CALLER_PREFIX) || owner.starts_with(JWT_CALLER_PREFIX) {
        (key, owner)
    } else {
        (invocation, "")
    }
}

/// The id of an asynchronous call, if `reader` may cancel it. Others must not get it: it contains a
/// hash of the arguments.
fn id_to_cancel(class: &ClassName, reader: &Caller, call: &ListedCall) -> Option<String> {
    let object = call
        .object
        .as_deref()
        .map(ObjectId::parse)
        .transpose()
        .ok()?;
    let id = AsyncInvocationId::new(class, object.as_ref(), &call.invocation, &call.fingerprint)?;
    let permission = if id.belongs_to(reader.name()) {
        Permission::InClass(Action::Call, class)
    } else {
        Permission::Everywhere(Action::Admin)
    };
    reader.check(permission).is_ok().then(|| id.to_string())
}

/// List the messages and asynchronous calls that wait for a class
#[utoipa::path(get, path = "/api/v1/classes/{class}/inbox", operation_id = "listClassInbox", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<ListedCallDocument>)))]
pub(crate) async fn class_inbox(
    context: Context,
    Path(class): Path<ClassName>,
    Query(page): Query<PageParams>,
) -> CallsResult {
    list(&context, &class, None, CallListing::Inbox, &page).await
}

/// List the messages and asynchronous calls that wait for an object
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/inbox", operation_id = "listObjectInbox", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<ListedCallDocument>)))]
pub(crate) async fn inbox(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(page): Query<PageParams>,
) -> CallsResult {
    list(&context, &class, Some(&object), CallListing::Inbox, &page).await
}

/// List the calls that run on an object or wait for their turn
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/mailbox", operation_id = "listMailbox", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<ListedCallDocument>)))]
pub(crate) async fn mailbox(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(page): Query<PageParams>,
) -> CallsResult {
    list(&context, &class, Some(&object), CallListing::Mailbox, &page).await
}

/// List the stored outcomes of an object, without their results
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/outcomes", operation_id = "listOutcomes", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<ListedCallDocument>)))]
pub(crate) async fn outcomes(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(page): Query<PageParams>,
) -> CallsResult {
    list(
        &context,
        &class,
        Some(&object),
        CallListing::Outcomes,
        &page,
    )
    .await
}

async fn list(
    context: &Context,
    class: &ClassName,
    object: Option<&ObjectId>,
    listing: CallListing,
    page: &PageParams,
) -> CallsResult {
    let (kind, partitions) = match (listing, object) {
        // a message to a function stays in the partition of its sender, which can be in any grid
        (_, None) => (ListingKind::ClassInbox, partition_ids(context).await?),
        // the object selects its partition
        (CallListing::Inbox, _) => (ListingKind::ObjectInbox, vec![PartitionId::default()]),
        (CallListing::Mailbox, _) => (ListingKind::Mailbox, vec![PartitionId::default()]),
        (CallListing::Outcomes, _) => (ListingKind::Outcome, vec![PartitionId::default()]),
    };
    let mut pager = Pager::new(kind, page, partitions)?;
    while let Some(read) = pager.next_read() {
        let list = |revision| ListCalls {
            listing: listing as i32,
            class: class.to_string(),
            object: object.map(ObjectId::to_string),
            partition: read.partition,
            after: read.after.clone(),
            limit: read.limit,
            revision,
        };
        let target = object.map_or(Target::Partition(read.partition), |id| {
            Target::Object(class, id)
        });
        let state = &context.state;
        let deadline = context.deadline.at;
        let found = state
            .call(target, deadline, Idempotency::Safe, list)
            .await?;
        let document = |call| ListedCallDocument::new(class, &context.caller, call);
        let item = |call: ListedCall| (call.position.clone(), document(call));
        let bytes = found.encoded_len();
        let items = found.items.into_iter().map(item).collect();
        pager.add(read.partition, bytes, found.more, items);
    }
    Ok(Json(pager.finish()))
}

/// The result of a purge of an inbox.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct PurgedCount {
    /// The number of deleted messages and asynchronous calls.
    pub count: u64,
}

/// Delete the messages and asynchronous calls that wait for a class
///
/// They never run. Timers, dead letters and the messages for locked objects remain.
#[utoipa::path(post, path = "/api/v1/classes/{class}/inbox/purge", operation_id = "purgeClassInbox",
    responses((status = 200, description = "The number of deleted messages and calls.", body = PurgedCount)))]
pub(crate) async fn purge_inbox(
    context: Context,
    Path(class): Path<ClassName>,
) -> Result<Json<PurgedCount>> {
    let op = |partition| PurgeInbox {
        class: class.to_string(),
        partition,
    };
    let partitions = partition_ids(&context).await?;
    // the audit log gets one record for all partitions
    record(&context, &op(PartitionId::default())).await?;
    let requests = partitions
        .into_iter()
        .map(|partition| (Target::Partition(partition), op(partition)));
    let answers = send_changes(&context, requests.collect()).await?;
    let count = answers.iter().map(|purged| purged.count).sum();
    // Messages can wait for a class that is not deployed. Without any, its name is probably
    // mistyped.
    if count == 0 {
        context.find_class(&class).await?;
    }
    Ok(Json(PurgedCount { count }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_of_a_nested_call_names_no_client() {
        assert_eq!(key_and_owner("nested 0f"), ("nested 0f", ""));
        assert_eq!(key_and_owner("nested key:ci"), ("nested", "key:ci"));
        assert_eq!(key_and_owner("k jwt:alice"), ("k", "jwt:alice"));
    }
}
