//! The connection to the client of a WebSocket. It bounds what clients cost that do not read, have left, or whose
//! credentials are no longer valid.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, close_code};
use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::requests::Client;
use crate::admission::StreamBuffer;
use crate::event_stream::hubs::MessagePacer;
use crate::http::counted_io::ByteCounts;
use crate::http::upgraded_sessions::UpgradedSession;

/// Size of a client's message; a larger one ends the connection. Requests up to this size need no share of the memory for
/// request bodies, in REST either.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// The same with the headers of its frames. The library accepts any number of empty frames in a message.
const FRAMED_MESSAGE_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;
/// The gateway disconnects a client that does not read a message for this time.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the gateway waits until the client has read why the socket is closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Size of the header of a client's ping or pong, with its mask (RFC 6455, section 5.2).
const CONTROL_HEADER_BYTES: usize = 6;
/// The pings and pongs that a client may send between two heartbeats. No rate limit of its key counts them.
const CONTROL_FRAMES_MAX: u32 = 300;

/// The client has left, or does not read.
pub(super) struct Disconnected;

/// What [`ClientSocket::receive`] returns.
pub(super) enum Received {
    Message(Message),
    /// The caller has no memory for the message that is arriving, or the connection has lost its place.
    Overloaded,
    /// The message that is arriving exceeds [`FRAMED_MESSAGE_BYTES_MAX`].
    TooManyFrames,
    /// The connection has ended or failed.
    End,
}

/// An open WebSocket.
pub(super) struct ClientSocket {
    socket: WebSocket,
    send_buffer: StreamBuffer,
    receive_buffer: StreamBuffer,
    byte_counts: Arc<ByteCounts>,
    place_lost: CancellationToken,
    /// The bytes read from the connection that belong to complete messages. The others are in the receive buffer.
    consumed_bytes: u64,
    pacer: MessagePacer,
    /// The bytes read from the connection for which the socket has waited at the pacer.
    paced_bytes: u64,
    /// The client has sent something since the last ping.
    is_alive: bool,
    /// The pings and pongs of the client since the last ping.
    control_frames: u32,
}

impl ClientSocket {
    pub(super) fn new(socket: WebSocket, client: &Client, session: &UpgradedSession) -> Self {
        let buffer = || StreamBuffer::new(&client.state.stream_buffers, client.caller.name());
        Self {
            socket,
            send_buffer: buffer(),
            receive_buffer: buffer(),
            consumed_bytes: session.byte_counts.read(),
            pacer: client.state.hubs.message_pacer(client.caller.name()),
            paced_bytes: session.byte_counts.read(),
            byte_counts: session.byte_counts.clone(),
            place_lost: session.place_lost.clone(),
            is_alive: true,
            control_frames: 0,
        }
    }

    /// Waits for a message, for [`Self::accept`]. Cancel safe.
    pub(super) async fn receive(&mut self) -> Received {
        let place_lost = self.place_lost.clone();
        tokio::select! {
            biased;
            () = place_lost.cancelled() => Received::Overloaded,
            received = poll_fn(|cx| self.poll_receive(cx)) => received,
        }
    }

    /// Counts a message while it arrives, because a client could leave it incomplete. The library does not show the
    /// size of its buffer, so this uses the bytes that the connection has read.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Received> {
        let polled = self.socket.poll_next_unpin(cx);
        let read_bytes = self.byte_counts.read();
        let buffered_bytes = read_bytes.saturating_sub(self.consumed_bytes) as usize;
        if buffered_bytes > FRAMED_MESSAGE_BYTES_MAX {
            return Poll::Ready(Received::TooManyFrames);
        }
        if self.receive_buffer.reserve(buffered_bytes).is_err() {
            return Poll::Ready(Received::Overloaded);
        }
        polled.map(|received| {
            let Some(Ok(message)) = received else {
                return Received::End;
            };
            match &message {
                // these can arrive between the fragments of a message
                Message::Ping(data) | Message::Pong(data) => {
                    self.consumed_bytes += (CONTROL_HEADER_BYTES + data.len()) as u64;
                }
                Message::Text(_) | Message::Binary(_) | Message::Close(_) => {
                    self.consumed_bytes = read_bytes;
                }
            }
            Received::Message(message)
        })
    }

    /// Waits until the pacer of the caller lets the last message pass.
    async fn pace(&mut self) {
        let read_bytes = self.byte_counts.read();
        let paced_bytes = std::mem::replace(&mut self.paced_bytes, read_bytes);
        self.pacer.wait(read_bytes - paced_bytes).await;
    }

    /// Returns a received message when the pacer of its caller lets it pass. The answer to a ping is sent before.
    ///
    /// # Errors
    /// The client has left, or does not read. Or its caller has no memory for the message or no place for the connection; the
    /// client then gets the code 1013. Or it has sent too many pings and pongs, and gets the code 1008.
    /// Or the message has too many frames; the code is then 1009.
    pub(super) async fn accept(&mut self, received: Received) -> Result<Message, Disconnected> {
        let message = match received {
            Received::Message(message) => message,
            Received::Overloaded => return Err(self.abort(close_code::AGAIN, "overloaded").await),
            Received::TooManyFrames => {
                return Err(self.abort(close_code::SIZE, "too many frames").await);
            }
            Received::End => return Err(Disconnected),
        };
        self.pace().await;
        self.is_alive = true;
        if matches!(message, Message::Ping(_) | Message::Pong(_)) {
            self.control_frames += 1;
            if self.control_frames > CONTROL_FRAMES_MAX {
                return Err(self
                    .abort(close_code::POLICY, "too many pings or pongs")
                    .await);
            }
        }
        if matches!(message, Message::Ping(_)) {
            // sends the pong: pongs for a client that does not read would fill the memory
            in_time(self.socket.flush()).await?;
        }
        Ok(message)
    }

    /// Sends a message.
    ///
    /// # Errors
    /// Those of [`Self::send_all`].
    pub(super) async fn send(&mut self, message: Message) -> Result<(), Disconnected> {
        self.send_all([message]).await
    }

    /// Sends messages. All of them count in the send buffer, because they wait in memory for a slow client.
    ///
    /// # Errors
    /// The client has left, or does not read. Or its caller has no memory for the messages; the client then gets
    /// the code 1013.
    pub(super) async fn send_all(
        &mut self,
        messages: impl AsRef<[Message]> + IntoIterator<Item = Message>,
    ) -> Result<(), Disconnected> {
        if self
            .send_buffer
            .reserve(messages.as_ref().iter().map(payload_bytes).sum())
            .is_err()
        {
            drop(messages);
            return Err(self.abort(close_code::AGAIN, "overloaded").await);
        }
        for message in messages {
            in_time(self.socket.feed(message)).await?;
        }
        in_time(self.socket.flush()).await
    }

    /// Sends a close frame, and reads no more. It waits only briefly, because the socket may hold memory that is not counted.
    async fn abort(&mut self, code: u16, reason: &'static str) -> Disconnected {
        let reason = CloseFrame {
            code,
            reason: Utf8Bytes::from_static(reason),
        };
        let sent = self.socket.send(Message::Close(Some(reason)));
        let _ = timeout(CLOSE_TIMEOUT, sent).await; // the connection ends either way
        Disconnected
    }

    /// Sends a ping. If the credentials of `client` are no longer valid, returns the reason to close the socket instead. The
    /// caller must do this at each heartbeat. `is_reading` is false while it receives no messages, and so no pongs.
    ///
    /// # Errors
    /// The client has left, or does not read.
    pub(super) async fn ping(
        &mut self,
        client: &Client,
        is_reading: bool,
    ) -> Result<Option<CloseFrame>, Disconnected> {
        self.control_frames = 0;
        // a client that has not even answered the last ping has left
        if !std::mem::take(&mut self.is_alive) && is_reading {
            return Err(Disconnected);
        }
        if !client.is_authenticated() {
            return Ok(Some(credentials_revoked()));
        }
        self.send(Message::Ping(Bytes::new())).await?;
        Ok(None)
    }

    /// Closes the socket, and reads until the client has done so too. With unread messages, the operating system could
    /// discard the reason.
    pub(super) async fn close(mut self, reason: CloseFrame) {
        if self.send(Message::Close(Some(reason))).await.is_ok() {
            let closed = async {
                while let Received::Message(_) = self.receive().await {
                    self.pace().await;
                }
            };
            let _ = timeout(CLOSE_TIMEOUT, closed).await; // it may have left
        }
    }
}

/// Why the gateway closes the socket of a client whose credentials are no longer valid.
pub(super) fn credentials_revoked() -> CloseFrame {
    let reason = Utf8Bytes::from_static("the credentials have expired or were revoked");
    CloseFrame {
        code: close_code::POLICY,
        reason,
    }
}

/// The size of a message with data. Control frames have at most 125 bytes.
fn payload_bytes(message: &Message) -> usize {
    match message {
        Message::Text(text) => text.len(),
        Message::Binary(bytes) => bytes.len(),
        Message::Ping(_) | Message::Pong(_) | Message::Close(_) => 0,
    }
}

/// Waits until the client has read enough for more to be sent.
async fn in_time(sent: impl Future<Output = Result<(), axum::Error>>) -> Result<(), Disconnected> {
    match timeout(SEND_TIMEOUT, sent).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(Disconnected),
    }
}
