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
    tasks_max: usize,
    sender: mpsc::Sender<(StreamId, StreamMessage)>,
    receiver: mpsc::Receiver<(StreamId, StreamMessage)>,
}

impl Streams {
    /// Each stream counts for the limits of the gateway and its caller. `tasks_max` bounds only
    /// those that are still opening.
    pub(super) fn new(tasks_max: usize) -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MESSAGES_MAX);
        Self {
            tasks: HashMap::new(),
            tasks_max,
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
        if self.tasks.len() >= self.tasks_max {
            let detail = format!(
                "the WebSocket has {} streams, which is its limit",
                self.tasks_max
            );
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
            let message = self.receiver.recv().await?;
            if let Some(text) = self.take(message) {
                return Some(text);
            }
        }
    }

    /// Returns the messages that wait already.
    pub(super) fn waiting(&mut self) -> Vec<String> {
        let mut texts = Vec::new();
        for _ in 0..self.receiver.len() {
            let message = self.receiver.try_recv().ok();
            texts.extend(message.and_then(|message| self.take(message)));
        }
        texts
    }

    /// Returns `None` if the stream of the message is closed.
    fn take(&mut self, (id, message): (StreamId, StreamMessage)) -> Option<String> {
        let (open, _) = self.tasks.get_key_value(&id)?;
        if !Arc::ptr_eq(open, &id) {
            return None;
        }
        Some(match message {
            StreamMessage::Next(text) => text,
            StreamMessage::Last(text) => {
                self.close(&id);
                text
            }
        })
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
