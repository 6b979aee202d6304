//! Streams the output of the tasks that one of the client's own calls has started.
//!
//! The stored outcome of the call names its group of tasks. The id of a call contains its caller,
//! so a client finds only its own groups. The stream subscribes to the events of that group, from
//! before the call up to the event that ends the group. It stores nothing, so it can be resumed at
//! any gateway. It ends when `authorize` no longer agrees to the method of the call.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::events::EventCursor;
use oprc_types::json::write_value;
use oprc_types::wire::{Event, FindOutput, FoundOutput, GroupEnd};
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::output_request::{OutputPosition, OutputRequest};
use super::requests::Client;
use super::server_message;
use super::streams::{Messages, StreamMessage};
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::events::{GapReason, Hubs, Item, Subscription, SubscriptionRequest, subscribe};
use crate::http::IdempotencyKey;
use crate::limits::Load;
use crate::live::AccessWatch;

/// The data of the last message.
#[derive(Serialize)]
struct EndDocument {
    reason: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<Box<RawValue>>,
}

/// Opens the stream with this id.
///
/// # Errors
/// `not-found` if the client has no such call, or its output has expired; those of [`subscribe`].
pub(super) async fn open(
    client: Arc<Client>,
    hubs: Arc<Hubs>,
    id: String,
    request: OutputRequest,
) -> Result<Messages> {
    let caller = client.context.caller.name();
    let key = IdempotencyKey::parse(&request.idempotency_key, caller)?;
    let reader = Reader {
        client,
        id,
        request,
        invocation: key.invocation,
    };
    let output = match reader.start(&hubs).await {
        Ok(Start::Events(output)) => output,
        Ok(Start::Ended(end)) => return Ok(stream::iter([reader.end(&end)]).boxed()),
        Err(error) => return Err(reader.failed(error)),
    };

    let batches = stream::unfold(Some((reader, output)), |open| async move {
        let (reader, mut output) = open?;
        let messages = match output.next().await? {
            Ok(item) => reader.messages(&item).await,
            Err(refusal) => vec![reader.last_error(refusal)],
        };
        let is_over = matches!(messages.last(), Some(StreamMessage::Last(_)));
        Some((
            stream::iter(messages),
            (!is_over).then_some((reader, output)),
        ))
    });
    Ok(batches.flatten().boxed())
}

/// How a stream begins.
#[allow(
    clippy::large_enum_variant,
    reason = "it is returned once, and taken apart"
)]
enum Start {
    Events(Output),
    /// The call has no output.
    Ended(GroupEnd),
}

/// The events of a group of tasks, and the right of their reader.
struct Output {
    items: Subscription,
    access: AccessWatch,
}

impl Output {
    /// Waits for the next item that the reader may get.
    async fn next(&mut self) -> Option<Result<Item>> {
        loop {
            let item = tokio::select! {
                item = self.items.next() => item?,
                refusal = self.access.refused() => return Some(Err(refusal)),
            };
            let Item::Commit(commit) = &item else {
                return Some(Ok(item));
            };
            let end = commit.event.group_end.as_ref();
            if end.is_some_and(|end| end.problem.is_none()) {
                return Some(Ok(item));
            }
            match self.access.confirm(&commit.event).await {
                // The end of the group follows the deletion of its object.
                Err(error) if error.problem().kind() == Code::NotFound && end.is_none() => {}
                confirmed => return Some(confirmed.map(|()| item)),
            }
        }
    }
}

struct Reader {
    client: Arc<Client>,
    /// The id of the stream.
    id: String,
    request: OutputRequest,
    /// The id of the call.
    invocation: String,
}

impl Reader {
    async fn start(&self, hubs: &Arc<Hubs>) -> Result<Start> {
        let class = &self.request.class;
        let deadline = Deadline::default_from(Instant::now());
        let (context, _permit) = self
            .client
            .admit(Load::Stream, Action::Call, class, deadline)?;

        let found = self.find().await?;
        let Some(group) = found.group else {
            return Ok(Start::Ended(found.end));
        };

        let object = &self.request.object;
        let access = AccessWatch::open(&context, hubs, class, object, &group.method).await?;

        // The client may have only a part of its last event.
        let after = group.after.max(self.request.since.seq.saturating_sub(1));
        let after = EventCursor::single(found.class, found.partition, after);
        let request = SubscriptionRequest::for_group(group.id, after);
        let items = subscribe(&context, hubs, class, Some(object), request).await?;
        Ok(Start::Events(Output { items, access }))
    }

    async fn find(&self) -> Result<FoundOutput> {
        let OutputRequest { class, object, .. } = &self.request;
        let operation = |revision| FindOutput {
            class: class.to_string(),
            object: object.to_string(),
            invocation: self.invocation.clone(),
            revision,
        };
        let deadline = Deadline::default_from(Instant::now());
        let context = self.client.context.until(deadline.at);
        let target = Target::Object(class, object);
        context.call(target, Idempotency::Safe, operation).await
    }

    async fn messages(&self, item: &Item) -> Vec<StreamMessage> {
        match item {
            Item::Commit(commit) => match &commit.event.group_end {
                Some(end) => vec![self.end(end)],
                None => self.pieces(&commit.event),
            },
            // boxed, so that a stream uses little memory
            Item::Gap(gap) => vec![Box::pin(self.gap(gap.reason)).await],
            Item::End(_) => vec![StreamMessage::Last(server_message::item(&self.id, item))],
            Item::Opened(_) | Item::Heartbeat(_) => Vec::new(),
        }
    }

    /// A message for each piece of an event that the client does not have yet.
    fn pieces(&self, event: &Event) -> Vec<StreamMessage> {
        let Some(run) = &event.task else {
            return Vec::new();
        };
        let seq = event.seq;
        let task = json!(run.key);
        let attempt = run.attempt;

        let mut messages = Vec::new();
        for (piece, emitted) in event.emitted.iter().enumerate() {
            let position = OutputPosition { seq, piece };
            if position <= self.request.since {
                continue;
            }

            let topic = json!(emitted.topic);
            let mut payload = Vec::new();
            write_value(&mut payload, &emitted.payload);
            let payload = String::from_utf8_lossy(&payload);
            let data = format!(
                r#"{{"task":{task},"attempt":{attempt},"topic":{topic},"payload":{payload}}}"#
            );
            let position = position.to_string();
            let text = server_message::event(&self.id, "output", Some(&position), Some(&data));
            messages.push(StreamMessage::Next(text));
        }
        messages
    }

    /// Reports missing events. If the end of the group is among them, the stream ends here.
    async fn gap(&self, reason: GapReason) -> StreamMessage {
        match self.find().await {
            Ok(found) if found.group.is_none() => self.end(&found.end),
            Ok(_) => {
                let data = json!({ "reason": reason.as_str() }).to_string();
                StreamMessage::Next(server_message::event(&self.id, "gap", None, Some(&data)))
            }
            Err(error) => self.last_error(error),
        }
    }

    fn last_error(&self, error: ApiError) -> StreamMessage {
        StreamMessage::Last(server_message::error(Some(&self.id), &self.failed(error)))
    }

    fn end(&self, end: &GroupEnd) -> StreamMessage {
        let problem = end.problem.as_deref().cloned();
        let error = problem.map(|problem| self.failed(problem.into()));
        let document = EndDocument {
            reason: end.reason().as_str(),
            problem: error.and_then(|error| error.embedded_document()),
        };
        let data = serde_json::to_string(&document).unwrap_or_default();
        StreamMessage::Last(server_message::event(&self.id, "end", None, Some(&data)))
    }

    /// What the client may know of an error.
    fn failed(&self, error: ApiError) -> ApiError {
        let OutputRequest { class, object, .. } = &self.request;
        let error = error.on("read output of", format!("{class}/{object}"));
        let error = error.invocation(&self.invocation);
        self.client
            .failed(self.client.context.disclose(Some(class), error))
    }
}
