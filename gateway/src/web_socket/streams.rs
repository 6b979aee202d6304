//! The open streams of one WebSocket, by the ids that its client has chosen.
//!
//! Each stream is a task. It waits for the client only between two messages, so a client that does
//! not read keeps no call in progress.

use std::collections::HashMap;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use oprc_types::error::Code;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::server_message;
use crate::error::{ApiError, Result};

/// Streams of one WebSocket; one more is `overloaded`.
const STREAMS_MAX: usize = 256;
/// Messages of all streams that wait for the socket.
const WAITING_MESSAGES_MAX: usize = 8;

/// The text of a message for the client.
pub(super) enum StreamMessage {
    Next(String),
    /// An `end` or an `error`. The client can use the id again as soon as it has this.
    Last(String),
}

/// The messages of one stream, up to [`StreamMessage::Last`].
pub(super) type Messages = BoxStream<'static, StreamMessage>;

/// The id of a stream. Its address tells the stream from an earlier one with the same text.
type StreamId = Arc<str>;

pub(super) struct Streams {
    tasks: HashMap<StreamId, AbortOnDropHandle<()>>,
    sender: mpsc::Sender<(StreamId, StreamMessage)>,
    receiver: mpsc::Receiver<(StreamId, StreamMessage)>,
}

impl Streams {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MESSAGES_MAX);
        Self {
            tasks: HashMap::new(),
            sender,
            receiver,
        }
    }

    /// Adds the stream that `opening` returns. An error of it becomes the only message.
    ///
    /// # Errors
    /// `conflict` if the id is in use; `overloaded`.
    pub(super) fn open(
        &mut self,
        id: &str,
        opening: impl Future<Output = Result<Messages>> + Send + 'static,
    ) -> Result<()> {
        if self.tasks.contains_key(id) {
            let detail = format!("there already is a subscription {id:?}");
            return Err(ApiError::new(Code::Conflict, detail)
                .hint("choose another id, or unsubscribe first"));
        }
        if self.tasks.len() >= STREAMS_MAX {
            let detail =
                format!("the WebSocket has {STREAMS_MAX} subscriptions, which is its limit");
            return Err(ApiError::overloaded(detail));
        }

        let id = StreamId::from(id);
        // boxed, so that an open stream does not keep its memory
        let task = forward(id.clone(), Box::pin(opening), self.sender.clone());
        let task = AbortOnDropHandle::new(tokio::spawn(task));
        self.tasks.insert(id, task);
        Ok(())
    }

    /// Whether a stream has this id, until the client has got its last message.
    pub(super) fn contains(&self, id: &str) -> bool {
        self.tasks.contains_key(id)
    }

    /// Drops a stream with its waiting messages. Returns whether one has this id.
    pub(super) fn close(&mut self, id: &str) -> bool {
        self.tasks.remove(id).is_some()
    }

    /// Waits for the next message of any stream. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<String> {
        loop {
            let (id, message) = self.receiver.recv().await?;
            let open = self.tasks.get_key_value(&id);
            if !open.is_some_and(|(open, _)| Arc::ptr_eq(open, &id)) {
                continue;
            }
            return Some(match message {
                StreamMessage::Next(text) => text,
                StreamMessage::Last(text) => {
                    self.close(&id);
                    text
                }
            });
        }
    }
}

async fn forward(
    id: StreamId,
    opening: impl Future<Output = Result<Messages>>,
    sender: mpsc::Sender<(StreamId, StreamMessage)>,
) {
    let mut messages = opening.await.unwrap_or_else(|error| {
        let text = server_message::error(Some(&id), &error);
        futures::stream::iter([StreamMessage::Last(text)]).boxed()
    });
    while let Some(message) = messages.next().await {
        if sender.send((id.clone(), message)).await.is_err() {
            return;
        }
    }
}
