//! The connection to the client of a WebSocket. It notices clients that have left, or whose
//! credentials are no longer valid.
//!
//! Sending needs no timeout here: the connection below fails a write that makes no progress.

use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, close_code};
use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _};
use tokio::time::{sleep, timeout};
use tungstenite::error::{Error, ProtocolError};

use crate::context::Context;

/// How long the gateway waits until the client has read why the socket is closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pings and pongs that a client may send between two heartbeats. No rate limit of its key
/// counts them.
const CONTROL_FRAMES_MAX: u32 = 300;

/// Why the exchange of messages ends.
pub(super) enum Ending {
    /// The client has left, or does not read.
    Disconnected,
    /// The gateway closes the socket, and tells the client this reason.
    Close(CloseFrame),
}

impl Ending {
    pub(super) fn close(code: u16, reason: &str) -> Self {
        Self::Close(CloseFrame {
            code,
            reason: reason.into(),
        })
    }

    /// The close code for a message that cannot be read (RFC 6455, 7.4.1).
    fn of_read_error(error: axum::Error) -> Self {
        match error.into_inner().downcast_ref() {
            Some(Error::Capacity(_)) => Self::close(close_code::SIZE, "the message is too large"),
            Some(Error::Utf8(_)) => Self::close(close_code::INVALID, "the text is not UTF-8"),
            Some(Error::Protocol(error))
                if *error != ProtocolError::ResetWithoutClosingHandshake =>
            {
                Self::close(close_code::PROTOCOL, "the frame is malformed")
            }
            _ => Self::Disconnected,
        }
    }

    pub(super) fn credentials_revoked() -> Self {
        Self::close(
            close_code::POLICY,
            "the credentials have expired or were revoked",
        )
    }
}

impl From<axum::Error> for Ending {
    fn from(_: axum::Error) -> Self {
        Self::Disconnected
    }
}

/// An open WebSocket.
pub(super) struct ClientSocket {
    socket: WebSocket,
    /// The client has sent something since the last ping.
    is_alive: bool,
    /// The pings and pongs of the client since the last ping.
    control_frames: u32,
    /// A read has failed, after which the library reads no more.
    is_unreadable: bool,
}

impl ClientSocket {
    pub(super) fn new(socket: WebSocket) -> Self {
        Self {
            socket,
            is_alive: true,
            control_frames: 0,
            is_unreadable: false,
        }
    }

    /// Waits for a text or binary message. The library answers pings, and ends after a close frame.
    /// Cancel safe.
    pub(super) async fn receive(&mut self) -> Result<Message, Ending> {
        loop {
            let message = self.socket.next().await.ok_or(Ending::Disconnected)?;
            let message = message.map_err(|error| {
                self.is_unreadable = true;
                Ending::of_read_error(error)
            })?;
            self.is_alive = true;
            if matches!(message, Message::Text(_) | Message::Binary(_)) {
                return Ok(message);
            }
            self.control_frames += 1;
            if self.control_frames > CONTROL_FRAMES_MAX {
                return Err(Ending::close(close_code::POLICY, "too many pings or pongs"));
            }
        }
    }

    /// Sends messages, the small ones in a single write.
    pub(super) async fn send(
        &mut self,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<(), Ending> {
        for message in messages {
            self.socket.feed(message).await?;
        }
        Ok(self.socket.flush().await?)
    }

    /// Checks the client and its credentials, and sends a ping. Call this at each heartbeat.
    /// `is_reading` is false while the gateway receives no messages, and so no pongs.
    pub(super) async fn ping(&mut self, context: &Context, is_reading: bool) -> Result<(), Ending> {
        self.control_frames = 0;
        // a client that has not even answered the last ping has left
        if !std::mem::take(&mut self.is_alive) && is_reading {
            return Err(Ending::Disconnected);
        }
        context
            .present_caller()
            .map_err(|_| Ending::credentials_revoked())?;
        self.send([Message::Ping(Bytes::new())]).await
    }

    /// Closes the socket, and reads until the client has done so too. With unread messages, the
    /// operating system could discard the reason.
    pub(super) async fn close(mut self, ending: Ending) {
        if let Ending::Close(reason) = ending
            && self.send([Message::Close(Some(reason))]).await.is_ok()
        {
            if self.is_unreadable {
                return sleep(CLOSE_TIMEOUT).await;
            }
            let closed = async { while let Some(Ok(_)) = self.socket.next().await {} };
            let _ = timeout(CLOSE_TIMEOUT, closed).await; // it may have left
        }
    }
}
