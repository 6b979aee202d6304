//! `.../inbox`, `.../mailbox` and `.../outcomes`: lists calls that wait, and calls whose outcomes are stored.
//!
//! The scope `read` suffices, so the listings contain neither arguments nor results. A result belongs to its caller.

use bytes::Bytes;
use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::{Action, JWT_CALLER_PREFIX, KEY_CALLER_PREFIX};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::invocation_id::split_invocation_id;
use oprc_types::wire::{Answer, CallListing, CallPage, ListCalls, ListedCall, Op};
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;

use crate::auth::{Caller, Permission};
use crate::handlers::async_invocation_id::AsyncInvocationId;
use crate::handlers::dead_letters::partition_groups;
use crate::handlers::page_json::Listing;
use crate::http::api_error::ApiError;
use crate::http::request::page_token::{self, ListingKind};
use crate::http::request::query_params::{Query, page_parameters};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// A call, a write or a message, without its arguments and its result.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ListedCall")]
pub(crate) struct ListedCallDocument {
    /// The id of the call or message, or the client's `Idempotency-Key`.
    invocation: String,
    /// The id for `POST /api/v1/invocations/{id}/cancel`. Only an asynchronous call in the inbox has one, and only for clients that
    /// may cancel it.
    id: Option<String>,
    /// Null for a function.
    object: Option<String>,
    /// Null for a write, and for a stored outcome.
    method: Option<String>,
    /// The authenticated client, if it is known.
    caller: Option<String>,
    /// The sender of a message, or the caller of a nested call. Null for a stored outcome.
    sender: Option<CallSenderDocument>,
    /// A message in the inbox is `pending` also while it runs.
    #[schemars(extend("enum" = ["pending", "running", "done", "failed"]))]
    state: &'static str,
    /// The error code of a failed call, or of the last attempt of a pending asynchronous call.
    code: Option<String>,
    /// The failed attempts of a pending asynchronous call; otherwise 0.
    attempts: u32,
    /// When it was sent, reached the mailbox, or got its outcome, in milliseconds since the Unix epoch.
    since_ms: Option<u64>,
    /// When a stored outcome expires, in milliseconds since the Unix epoch.
    expires_at_ms: Option<u64>,
    /// The object's version after the call of a stored outcome.
    version: Option<u64>,
}

/// The class that has sent a message or made a call.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "CallSender")]
struct CallSenderDocument {
    class: String,
    /// Null for a function, and for a message in a mailbox.
    object: Option<String>,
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
            state: call.state().as_str(),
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

/// The id of an asynchronous call, if `reader` may cancel it. Others must not get it: it contains a hash of the arguments.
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

/// The place after which a page begins.
#[derive(Default)]
struct Cursor {
    /// The partition; 0 in the listings of an object.
    group: u64,
    /// See [`ListedCall::position`].
    position: Bytes,
}

impl Cursor {
    fn parse(kind: ListingKind, text: &str) -> Result<Self, ApiError> {
        let bytes = page_token::decode_position(kind, text)?;
        let (group, position) = bytes
            .split_first_chunk()
            .ok_or_else(page_token::other_listing)?;
        Ok(Self {
            group: u64::from_be_bytes(*group),
            position: Bytes::copy_from_slice(position),
        })
    }

    fn text(&self, kind: ListingKind) -> String {
        page_token::encode_position(
            kind,
            &[&self.group.to_be_bytes()[..], &self.position].concat(),
        )
    }
}

/// `GET .../inbox` of a class or an object, and `GET .../mailbox` and `.../outcomes` of an object.
pub(crate) async fn list(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: Option<&ObjectId>,
    listing: CallListing,
) -> Result<ApiResponse, ApiError> {
    let kind = match (listing, object) {
        (CallListing::Inbox, None) => ListingKind::ClassInbox,
        (CallListing::Inbox, Some(_)) => ListingKind::ObjectInbox,
        (CallListing::Mailbox, _) => ListingKind::Mailbox,
        (CallListing::Outcomes, _) => ListingKind::Outcome,
    };
    let query = Query::parse(context.query(), page_parameters(kind))?;
    let limit = query.page_limit()?;
    let after = query
        .one("cursor")?
        .map(|text| Cursor::parse(kind, text))
        .transpose()?
        .unwrap_or_default();
    // A message to a function stays in the partition of its sender, which can be in any grid.
    let groups = if object.is_some() {
        vec![0]
    } else {
        partition_groups(context).await?
    };
    let mut items = Vec::new();
    let mut bytes = 0;
    let mut next = None;
    for group in groups.into_iter().filter(|group| *group >= after.group) {
        let request = ListCalls {
            listing: listing as i32,
            class: class.as_str().to_owned(),
            object: object.map(|object| object.as_str().to_owned()),
            group,
            after: if group == after.group {
                after.position.clone()
            } else {
                Bytes::new()
            },
            limit: (limit - items.len()) as u32,
            revision: 0,
        };
        let target = object.map_or(Target::Group(group), |object| Target::Object(class, object));
        let page = read(context, target, &request).await?;
        let last = page.items.last().map(|last| Cursor {
            group,
            position: last.position.clone(),
        });
        bytes += page.encoded_len();
        items.extend(
            page.items
                .into_iter()
                .map(|call| ListedCallDocument::new(class, context.caller, call)),
        );
        // Each partition is read once, also if large messages end its page early. This bounds the work of a request.
        if page.more || (object.is_none() && items.len() >= limit) {
            next = last.map(|last| last.text(kind));
            break;
        }
    }
    let encode = move || Ok(json(StatusCode::OK, &Listing::with_cursor(items, next))?);
    context.encode(bytes, encode).await
}

async fn read(
    context: &RequestContext<'_>,
    target: Target<'_>,
    request: &ListCalls,
) -> Result<CallPage, ApiError> {
    let operation = |revision| {
        Op::ListCalls(ListCalls {
            revision,
            ..request.clone()
        })
    };
    // without the limits of the class: an operator needs these listings most when the class is overloaded
    match context
        .state
        .call_admitted(target, context.deadline.at, Idempotency::Natural, operation)
        .await?
    {
        Answer::Calls(page) => Ok(page),
        _ => Err(ApiError::unexpected_answer()),
    }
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
