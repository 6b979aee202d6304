//! Passes the client of a call on to the messages, steps and tasks that the call starts.
//!
//! Otherwise a user could reach any object through a method that takes its id as an argument and
//! sends it a message. A message of an object to itself has the client too, because it can pass
//! such an id on, but the object's own `authorize` is not asked again. Timers, triggers and replies
//! have no client, and so keep the rights of their class.

use oprc_odgm::{Message, MessageClient, MessageKind, OutgoingMessage};
use oprc_types::catalog::{Class, ClassSettings};
use oprc_types::version::Feature;
use oprc_types::wire::{Admission, Invoke};

use super::request::MethodCall;
use super::snapshot::TurnSnapshot;

/// The client that the messages of `call` are sent for, if any.
pub(crate) fn client_of(call: &MethodCall<'_>) -> Option<MessageClient> {
    call.is_for_client().then(|| MessageClient {
        caller: call.invoke.caller.clone(),
        claims: call.invoke.claims.clone(),
        admission: call.client_admission() as i32,
        is_as_class: false,
    })
}

/// Adds `client` to the messages of the object of `snapshot`, whose code is that of `sender`.
pub(crate) fn add_client(
    sends: &mut [OutgoingMessage],
    client: &MessageClient,
    sender: &Class,
    snapshot: &TurnSnapshot,
) {
    let version = snapshot.location.catalog().version();
    if !version.has(Feature::NestedAuthorization) {
        return;
    }

    let access = sender.settings.access.as_ref();
    for sent in sends {
        let message = &mut sent.message;
        let is_to_sender =
            message.class == snapshot.class.as_str() && message.object == snapshot.object.as_str();
        let is_timer = sent.due_ms > 0 || (is_to_sender && sent.key.is_some());
        let has_client = match message.kind() {
            MessageKind::Task => true,
            MessageKind::Plain | MessageKind::Workflow => !is_timer && !message.triggered,
            _ => false,
        };
        if has_client {
            let is_as_class = is_to_sender
                || access.is_some_and(|it| it.calls_as_class(&message.class, &message.method));
            message.client = Some(Box::new(MessageClient {
                is_as_class,
                ..client.clone()
            }));
        }
    }
}

/// Makes the call that delivers `message` a call for its client, if it has one.
pub(crate) fn with_client(invoke: Invoke, message: &Message) -> Invoke {
    let Some(client) = &message.client else {
        return invoke;
    };
    Invoke {
        caller: client.caller.clone(),
        claims: client.claims.clone(),
        client_admission: Some(client.admission),
        is_for_client: true,
        ..invoke
    }
}

/// How a receiver with these `settings` admits a message. As in a nested call, its `authorize`
/// decides about each method that users can call directly. A workflow that has begun runs to its
/// end.
pub(crate) fn admission_of(message: &Message, settings: &ClassSettings) -> Admission {
    let Some(client) = message.client.as_ref().filter(|client| !client.is_as_class) else {
        return Admission::Trusted;
    };
    let is_guarded = matches!(message.kind(), MessageKind::Plain | MessageKind::Workflow)
        && !message.object.is_empty()
        && settings.is_open_to_users(&message.method, false);
    if !is_guarded {
        Admission::Trusted
    } else if client.admission == Admission::Visitor as i32 {
        Admission::Visitor
    } else {
        Admission::User
    }
}
