//! A subscription to a live method: the outcome of each run that differs from the last one.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_types::id::Digest;
use oprc_types::wire::Invoked;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::requests::Client;
use super::server_message;
use super::streams::{Messages, StreamMessage};
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::events::Hubs;
use crate::limits::StreamPermit;
use crate::live::{LiveCall, Outcome, Runs};
use crate::operations::async_calls::ResultDocument;
use crate::operations::call_document::ParsedCall;

/// From one run to the next, so that the commits of a busy object share runs.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(20);

#[derive(Serialize)]
struct ResultData {
    result: Option<ResultDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    class_version: Option<u64>,
}

/// What the client has got last. Digests, because a result can be large.
#[derive(PartialEq)]
enum Sent {
    Nothing,
    Result(Digest),
    Failure(i32, Digest),
}

struct Subscription {
    client: Arc<Client>,
    id: String,
    runs: Runs,
    sent: Sent,
    not_before: Instant,
    _permit: StreamPermit,
}

/// Opens the subscription. It runs only when its last message has been taken, so a slow client
/// skips results.
pub(super) async fn subscribe(
    client: Arc<Client>,
    hubs: Arc<Hubs>,
    id: String,
    call: ParsedCall,
) -> Result<Messages> {
    let address = call.address();
    let failed = |error: ApiError| client.failed(error.on("subscribe to", address));
    let deadline = Deadline::default_from(Instant::now());
    let (context, _) = client
        .admit_call(address.class, &call.payload, deadline)
        .map_err(failed)?;
    let permit = context
        .state
        .limits
        .admit_stream(&context.caller)
        .map_err(failed)?;

    let live = LiveCall {
        class: address.class.clone(),
        object: address.object.cloned(),
        method: address.method.clone(),
        payload: Some(call.payload.clone()),
        headers: client.headers.clone(),
    };
    let runs = Runs::new(&context, hubs, live).await.map_err(failed)?;
    let subscription = Box::new(Subscription {
        client,
        id,
        runs,
        sent: Sent::Nothing,
        not_before: Instant::now(),
        _permit: permit,
    });

    let messages = stream::unfold(Some(subscription), |open| async move {
        let mut subscription = open?;
        let message = subscription.next().await;
        let is_open = matches!(message, StreamMessage::Next(_));
        Some((message, is_open.then_some(subscription)))
    });
    Ok(messages.boxed())
}

impl Subscription {
    async fn next(&mut self) -> StreamMessage {
        loop {
            sleep_until(self.not_before).await;
            self.runs.due().await;
            self.not_before = Instant::now() + RUN_INTERVAL_MIN;

            let text = match self.runs.run().await {
                Outcome::Returned(invoked) => self.result(&invoked),
                Outcome::Failed(error) => self.failure(error),
                Outcome::Refused(error) => {
                    let error = self.client.failed(error);
                    return StreamMessage::Last(server_message::error(Some(&self.id), &error));
                }
                Outcome::Deleted => {
                    return StreamMessage::Last(self.event("end", r#"{"reason":"deleted"}"#));
                }
            };
            if let Some(text) = text {
                return StreamMessage::Next(text);
            }
        }
    }

    fn result(&mut self, invoked: &Invoked) -> Option<String> {
        let payload = invoked.payload.as_deref().unwrap_or_default();
        if !self.is_new(Sent::Result(Digest::of(payload))) {
            return None;
        }
        let data = ResultData {
            result: ResultDocument::new(invoked),
            version: invoked.version,
            class_version: invoked.class_version,
        };
        Some(self.event("result", &server_message::to_text(&data)))
    }

    /// The text of a problem does not count as a difference, because it can name the run.
    fn failure(&mut self, error: ApiError) -> Option<String> {
        let problem = error.problem();
        if !self.is_new(Sent::Failure(
            problem.code,
            Digest::of(problem.error.as_bytes()),
        )) {
            return None;
        }
        let document = self.client.failed(error).embedded_document();
        Some(self.event("failure", &server_message::to_text(&document)))
    }

    /// Records what the client gets. Returns false if it has that already.
    fn is_new(&mut self, sent: Sent) -> bool {
        std::mem::replace(&mut self.sent, sent) != self.sent
    }

    fn event(&self, name: &str, data: &str) -> String {
        server_message::event(&self.id, name, None, Some(data))
    }
}
