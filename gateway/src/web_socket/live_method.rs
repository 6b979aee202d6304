//! A subscription to a live method: the outcome of each run that differs from the last one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use oprc_types::id::{ClassName, Digest};
use oprc_types::limits::KIB;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::client_message::LiveRequest;
use super::requests::Client;
use super::server_message;
use super::streams::{Messages, StreamMessage};
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::events::Hubs;
use crate::limits::StreamPermit;
use crate::live::{LiveCall, LiveResult, SharedRuns, Subscription, Update, Validity};
use crate::state::GatewayState;

/// How long a reply waits for the live methods of its socket, which may be failing.
const SYNC_TIME_MAX: Duration = Duration::from_secs(3);

/// The validity of the last outcome that a subscription has passed to its socket.
pub(super) type Shown = watch::Sender<Option<Validity>>;

/// Those of all subscriptions of one socket.
#[derive(Default)]
pub(super) struct LiveValues(parking_lot::Mutex<Vec<Weak<Shown>>>);

/// What the client has got last. Digests, because a result can be large.
#[derive(PartialEq)]
enum Sent {
    Nothing,
    /// Its tag, and the version of its class.
    Result(String, Option<u64>),
    Failure(i32, Digest),
}

struct LiveStream {
    client: Arc<Client>,
    id: String,
    class: ClassName,
    subscription: Subscription,
    sent: Sent,
    wants_patches: bool,
    /// The last result, if the client wants patches and the gateway has the memory.
    base: Option<Arc<LiveResult>>,
    /// That of the last message, until the socket has taken it.
    validity: Option<Validity>,
    shown: Arc<Shown>,
    _permit: StreamPermit,
}

impl LiveValues {
    /// Adds a subscription, until the returned sender is dropped.
    pub(super) fn add(&self) -> Arc<Shown> {
        let shown = Arc::default();
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|shown| shown.strong_count() > 0);
        }
        all.push(Arc::downgrade(&shown));
        shown
    }

    /// Waits until each subscription has passed on an outcome with all commits so far, or has
    /// ended. Gives up after [`SYNC_TIME_MAX`].
    pub(super) async fn sync(&self, state: &GatewayState) {
        let now = Instant::now();
        let wait = |mut shown: watch::Receiver<Option<Validity>>| async move {
            loop {
                let validity = shown.borrow_and_update().clone();
                if let Some(validity) = validity
                    && validity.is_as_new_as(state, now).await
                {
                    return;
                }
                if shown.changed().await.is_err() {
                    return;
                }
            }
        };
        let follow = |shown: &Weak<Shown>| Some(wait(shown.upgrade()?.subscribe()));
        let waits: Vec<_> = self.0.lock().iter().filter_map(follow).collect();
        drop(timeout(SYNC_TIME_MAX, join_all(waits)).await);
    }
}

/// Opens the subscription. It goes on only when its last message has been taken, so a slow client
/// skips results.
pub(super) async fn subscribe(
    client: Arc<Client>,
    (hubs, shared): (Arc<Hubs>, Arc<SharedRuns>),
    id: String,
    request: LiveRequest,
    shown: Arc<Shown>,
) -> Result<Messages> {
    let address = request.call.address();
    let failed = |error: ApiError| client.failed(error.on("subscribe to", address));
    let deadline = Deadline::default_from(Instant::now());
    let (context, _) = client
        .admit_call(address.class, &request.call.payload, deadline)
        .map_err(failed)?;
    let permit = context
        .state
        .limits
        .admit_stream(&context.caller)
        .map_err(failed)?;

    let call = LiveCall {
        class: address.class.clone(),
        object: address.object.cloned(),
        method: address.method.clone(),
        payload: request.call.payload.clone(),
    };
    let subscription = Subscription::new(&context, hubs, shared, call, client.headers.clone());
    let stream = Box::new(LiveStream {
        subscription: subscription.await.map_err(failed)?,
        class: address.class.clone(),
        client,
        id,
        sent: Sent::Nothing,
        wants_patches: request.wants_patches,
        base: None,
        validity: None,
        shown,
        _permit: permit,
    });

    let messages = stream::unfold(Some(stream), |open| async move {
        let mut stream = open?;
        let message = stream.next().await;
        let is_open = matches!(message, StreamMessage::Next(_));
        Some((message, is_open.then_some(stream)))
    });
    Ok(messages.boxed())
}

impl LiveStream {
    async fn next(&mut self) -> StreamMessage {
        loop {
            self.shown.send_replace(self.validity.take());
            let (outcome, validity) = match self.subscription.next().await {
                Update::Outcome(outcome, validity) => (outcome, validity),
                Update::Refused(error) => {
                    let error = self.disclose(error);
                    return StreamMessage::Last(server_message::error(Some(&self.id), &error));
                }
                Update::Deleted => {
                    return StreamMessage::Last(self.event("end", r#"{"reason":"deleted"}"#));
                }
            };

            self.validity = Some(validity);
            let text = match outcome {
                Ok(result) => Box::pin(self.result(result)).await,
                Err(error) => self.failure(error),
            };
            if let Some(text) = text {
                return StreamMessage::Next(text);
            }
        }
    }

    async fn result(&mut self, result: Arc<LiveResult>) -> Option<String> {
        if !self.is_new(Sent::Result(result.tag.clone(), result.class_version)) {
            return None;
        }
        let base = self.base.take();
        self.base = self.keep(&result);

        let mut about = format!(r#""class_version":{}"#, json!(result.class_version));
        about.extend(
            result
                .version
                .map(|version| format!(r#","version":{version}"#)),
        );
        about.extend(
            self.wants_patches
                .then(|| format!(r#","tag":"{}""#, result.tag)),
        );
        if let Some(base) = base
            && let Some(patch) = result.patch_from(&base).await
        {
            let data = format!(r#"{{"base":"{}","patch":{patch},{about}}}"#, base.tag);
            return Some(self.event("patch", &data));
        }
        Some(self.event(
            "result",
            &format!(r#"{{"result":{},{about}}}"#, result.json),
        ))
    }

    /// Returns the result if it can be the base of the next patch.
    fn keep(&self, result: &Arc<LiveResult>) -> Option<Arc<LiveResult>> {
        let context = &self.client.context;
        let take = || {
            let memory = &context.state.limits.kept_results;
            let kib = result.json.len() / KIB;
            memory.take(context.caller.consumer(), kib).ok()
        };
        (self.wants_patches && result.kept.get_or_init(take).is_some()).then(|| result.clone())
    }

    /// The text of a problem does not count as a difference, because it can name the run.
    fn failure(&mut self, error: ApiError) -> Option<String> {
        let problem = error.problem();
        let digest = Digest::of(problem.error.as_bytes());
        if !self.is_new(Sent::Failure(problem.code, digest)) {
            return None;
        }
        let document = self.disclose(error).embedded_document();
        Some(self.event("failure", &server_message::to_text(&document)))
    }

    /// The error of a shared run is not redacted yet.
    fn disclose(&self, error: ApiError) -> ApiError {
        let error = self.client.context.disclose(Some(&self.class), error);
        self.client.failed(error)
    }

    /// Records what the client gets. Returns false if it has that already.
    fn is_new(&mut self, sent: Sent) -> bool {
        std::mem::replace(&mut self.sent, sent) != self.sent
    }

    fn event(&self, name: &str, data: &str) -> String {
        server_message::event(&self.id, name, None, Some(data))
    }
}
