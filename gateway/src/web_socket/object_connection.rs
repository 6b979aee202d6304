//! The calls that a WebSocket of an object makes: one method of the class for each kind of event on
//! the connection.

use std::time::Duration;

use axum::extract::ws::Utf8Bytes;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_types::access::Action;
use oprc_types::catalog::{CallTarget, SocketMethods};
use oprc_types::error::Code;
use oprc_types::id::{ClassId, ClassName, MethodName, ObjectId};
use oprc_types::limits::DEADLINE_MS_MAX;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::requests::Client;
use crate::auth::Permission;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result, retry_after_ms};
use crate::http::IdempotencyKey;
use crate::rest::calls::request::MethodAddress;

/// A connection between a client and an object.
pub(super) struct ObjectConnection {
    pub(super) client: Client,
    class: ClassName,
    /// The number of the class at the handshake. After a purge, the next class with its name has
    /// not accepted this client.
    class_id: ClassId,
    object: ObjectId,
    /// By which the object knows the connection. No other connection has it.
    pub(super) id: String,
}

/// What happens on a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ConnectionEvent {
    Connect,
    Text(Utf8Bytes),
    Binary(Bytes),
    Close,
}

/// The arguments of the methods.
#[derive(Serialize)]
struct Arguments<'a> {
    connection: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    /// In base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<String>,
}

impl ObjectConnection {
    pub(super) fn new(
        client: Client,
        class: ClassName,
        class_id: ClassId,
        object: ObjectId,
    ) -> Self {
        Self {
            client,
            class,
            class_id,
            object,
            id: IdempotencyKey::generate().invocation,
        }
    }

    /// Calls the class's method for `event`, if it has one. While the gateway or the class is
    /// overloaded, the call waits and is tried again, until its deadline. For
    /// [`ConnectionEvent::Close`] it waits as long as other calls can keep their slots.
    ///
    /// # Errors
    /// Those of the call; `not-found` for a message without a method.
    pub(super) async fn call(&self, event: &ConnectionEvent) -> Result<()> {
        let Some(method) = self.method(event) else {
            // A deployment can have removed `on_connect` since the handshake.
            if *event == ConnectionEvent::Connect {
                let permission = Permission::InClass(Action::Read, &self.class);
                self.client.context.caller.check(permission)?;
            }
            return without_method(event);
        };
        let address = MethodAddress {
            class: &self.class,
            object: Some(&self.object),
            method: &method,
        };
        let payload = event.arguments(&self.id);
        let start = Instant::now();
        let mut deadline = Deadline::default_from(start);
        let invocation = IdempotencyKey::generate().invocation;
        loop {
            let id = IdempotencyKey {
                invocation: invocation.clone(),
                from_client: false,
            };
            let result = async {
                let (context, _permit) = if *event == ConnectionEvent::Close {
                    // the object has to know that the client has left, even if its key was revoked
                    (
                        Context {
                            deadline,
                            ..self.client.context.clone()
                        },
                        None,
                    )
                } else {
                    let (context, permit) =
                        self.client.admit_call(&self.class, &payload, deadline)?;
                    (context, Some(permit))
                };
                let request = self.client.invocation(&context, address, &payload, id);
                request
                    .run_any_method(&method, None, Some(self.class_id))
                    .await
            };
            let Err(error) = result.await else {
                return Ok(());
            };
            let retry_at = retry_after_ms(error.problem())
                .map(|ms| Instant::now() + Duration::from_millis(ms));
            let waits_until = start + event.overload_wait();
            if let Some(at) = retry_at.filter(|at| *at < waits_until)
                && error.problem().kind() == Code::Overloaded
            {
                deadline = Deadline::default_from(at);
            }
            match retry_at.filter(|at| *at < deadline.at) {
                Some(at) => sleep_until(at).await,
                None => return Err(self.client.failed(error.on("invoke", address))),
            }
        }
    }

    /// The method for `event` in the version of the class that serves the object now.
    fn method(&self, event: &ConnectionEvent) -> Option<MethodName> {
        let view = self.client.context.state.catalog();
        let class = view
            .class(self.class.as_str())?
            .serving(CallTarget::Object(&self.object));
        let SocketMethods {
            connect,
            message,
            close,
            ..
        } = class.settings.socket.as_ref()?;
        let name = match event {
            ConnectionEvent::Connect => connect,
            ConnectionEvent::Text(_) | ConnectionEvent::Binary(_) => message,
            ConnectionEvent::Close => close,
        };
        MethodName::parse(name.as_ref()?).ok()
    }
}

impl ConnectionEvent {
    /// For how long an overload postpones the deadline of its call. No client can repeat `Close`,
    /// and slow calls can use all slots of the class.
    fn overload_wait(&self) -> Duration {
        match self {
            Self::Close => Duration::from_millis(DEADLINE_MS_MAX),
            Self::Connect | Self::Text(_) | Self::Binary(_) => Duration::ZERO,
        }
    }

    /// The arguments of its method, as JSON.
    fn arguments(&self, connection: &str) -> Bytes {
        let arguments = match self {
            Self::Connect | Self::Close => Arguments {
                connection,
                text: None,
                bytes: None,
            },
            Self::Text(text) => Arguments {
                connection,
                text: Some(text.as_str()),
                bytes: None,
            },
            Self::Binary(bytes) => Arguments {
                connection,
                text: None,
                bytes: Some(STANDARD.encode(bytes)),
            },
        };
        // texts always serialize
        serde_json::to_vec(&arguments).unwrap_or_default().into()
    }
}

/// Only messages need a method.
fn without_method(event: &ConnectionEvent) -> Result<()> {
    match event {
        ConnectionEvent::Connect | ConnectionEvent::Close => Ok(()),
        ConnectionEvent::Text(_) | ConnectionEvent::Binary(_) => {
            let detail = "the class accepts no messages from WebSockets";
            Err(ApiError::new(Code::NotFound, detail)
                .hint("add on_message to [class.socket] in the manifest"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_have_the_connection_and_the_message() {
        for (event, arguments) in [
            (ConnectionEvent::Connect, r#"{"connection":"c"}"#),
            (
                ConnectionEvent::Text("a\"".into()),
                r#"{"connection":"c","text":"a\""}"#,
            ),
            (
                ConnectionEvent::Binary(Bytes::from_static(b"\xff")),
                r#"{"connection":"c","bytes":"/w=="}"#,
            ),
            (ConnectionEvent::Close, r#"{"connection":"c"}"#),
        ] {
            assert_eq!(event.arguments("c"), arguments, "{event:?}");
        }
    }

    #[test]
    fn only_messages_need_a_method() {
        assert!(without_method(&ConnectionEvent::Connect).is_ok());
        assert!(without_method(&ConnectionEvent::Close).is_ok());
        let error = without_method(&ConnectionEvent::Text("a".into())).unwrap_err();
        assert_eq!(error.problem().kind(), Code::NotFound);
    }
}
