//! Streams the output of the tasks that one of the client's own calls has started.
//!
//! The stored outcome of the call names its group of tasks. The id of a call contains its caller,
//! so a client finds only its own groups. The stream subscribes to the events of that group, from
//! before the call up to the event that ends the group. It stores nothing, so it can be resumed at
//! any gateway.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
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
    let items = match reader.start(&hubs).await {
        Ok(Start::Events(items)) => items,
        Ok(Start::Ended(end)) => return Ok(stream::iter([reader.end(&end)]).boxed()),
        Err(error) => return Err(reader.failed(error)),
    };

    let batches = stream::unfold((reader, items), |(reader, mut items)| async move {
        let item = items.next().await?;
        let messages = reader.messages(&item).await;
        Some((stream::iter(messages), (reader, items)))
    });
    Ok(batches.flatten().boxed())
}

/// How a stream begins.
enum Start {
    Events(Subscription),
    /// The call has no output.
    Ended(GroupEnd),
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
    async fn start(&self, hubs: &Hubs) -> Result<Start> {
        let class = &self.request.class;
        let deadline = Deadline::default_from(Instant::now());
        let (context, _permit) = self
            .client
            .admit(Load::Stream, Action::Call, class, deadline)?;

        let found = self.find().await?;
        let Some(group) = found.group else {
            return Ok(Start::Ended(found.end));
        };

        // The client may have only a part of its last event.
        let after = group.after.max(self.request.since.seq.saturating_sub(1));
        let after = EventCursor::single(found.class, found.partition, after);
        let request = SubscriptionRequest::for_group(group.id, after);
        let items = subscribe(&context, hubs, class, Some(&self.request.object), request);
        items.await.map(Start::Events)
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
            Err(error) => {
                StreamMessage::Last(server_message::error(Some(&self.id), &self.failed(error)))
            }
        }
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
