//! Selects what one connection gets of its object's events. Pure.
//!
//! The subscription is older than the connection, whose own events begin with the notice of its
//! admission. Of the earlier ones it gets only what the tasks of the same object have sent.

use axum::extract::ws::Utf8Bytes;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use oprc_types::wire::{ConnectionId, Event, NoticeKind, ObjectAction};
use serde_json::{Value, json};

use crate::error::ApiError;

/// A message in either direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Data {
    Text(Utf8Bytes),
    Binary(Bytes),
}

impl Data {
    /// An object with `text`, or with `bytes` in base64.
    pub(crate) fn json(&self) -> Value {
        match self {
            Self::Text(text) => json!({ "text": text.as_str() }),
            Self::Binary(bytes) => json!({ "bytes": STANDARD.encode(bytes) }),
        }
    }
}

/// What a connection has for its client.
#[derive(Debug)]
pub(crate) enum Output {
    Opened(ConnectionId),
    Message(Data),
    /// Nothing follows.
    End(End),
}

/// Why a connection ends.
#[derive(Debug)]
pub(crate) enum End {
    /// The object has closed it with this reason.
    Closed(String),
    Deleted,
    /// It cannot go on for this reason, but a new one may.
    Interrupted(&'static str),
    /// A method has failed, or the client is no longer admitted.
    Failed(ApiError),
}

impl End {
    /// The object no longer has the connection, although the gateway does.
    pub(super) const LOST: Self = Self::Interrupted("lost");
}

/// The position of a connection in the events of its object.
pub(super) struct Selection {
    id: ConnectionId,
    /// See [`super::calls::Admitted::incarnation`].
    incarnation: u64,
    /// The event of the admission has arrived.
    has_begun: bool,
}

impl Selection {
    pub(super) const fn new(id: ConnectionId, incarnation: u64) -> Self {
        Self {
            id,
            incarnation,
            has_begun: false,
        }
    }

    /// Returns the messages in the next event, and whether the connection ends after them.
    pub(super) fn next(&mut self, event: &Event) -> (Vec<Data>, Option<End>) {
        let mut notices = event.to_connections.iter().filter_map(|item| item.notice);
        self.has_begun |=
            notices.any(|notice| notice.kind() == NoticeKind::Opened && notice.is_for(self.id));

        // A task can send before its object has fields.
        let is_same_life = [0, self.incarnation].contains(&event.tag.incarnation);
        let is_of_own_task = event.task.is_some() && is_same_life;
        if !self.has_begun && !is_of_own_task {
            return (Vec::new(), None);
        }

        let mut messages = Vec::new();
        for item in &event.to_connections {
            let Some(notice) = item.notice else { continue };
            let text = || String::from_utf8_lossy(&item.payload).into_owned();
            match notice.kind() {
                _ if !notice.is_for(self.id) => {}
                NoticeKind::Text => {
                    messages.extend(item.payload.clone().try_into().ok().map(Data::Text));
                }
                NoticeKind::Binary => messages.push(Data::Binary(item.payload.clone())),
                NoticeKind::Close if self.has_begun => {
                    return (messages, Some(End::Closed(text())));
                }
                NoticeKind::Removed => return (messages, Some(End::LOST)),
                NoticeKind::Opened | NoticeKind::Close => {}
            }
        }

        let is_deleted = matches!(
            event.action(),
            ObjectAction::Delete | ObjectAction::Recreate
        );
        (messages, is_deleted.then_some(End::Deleted))
    }
}

#[cfg(test)]
mod tests {
    use NoticeKind::{Binary, Close, Opened, Removed, Text};
    use oprc_types::wire::{Emitted, TaskRun};

    use super::*;

    const OWN: ConnectionId = ConnectionId {
        gateway: 1,
        number: 1,
    };
    const OTHER: ConnectionId = ConnectionId { number: 2, ..OWN };
    const INCARNATION: u64 = 7;

    fn event(notices: &[(Option<ConnectionId>, NoticeKind, &'static str)]) -> Event {
        let items = notices
            .iter()
            .map(|&(to, kind, text)| Emitted::for_connections(to, kind, text.into()));
        Event {
            to_connections: items.collect(),
            ..Event::default()
        }
    }

    fn begun() -> Selection {
        let mut selection = Selection::new(OWN, INCARNATION);
        selection.next(&event(&[(Some(OWN), Opened, "")]));
        selection
    }

    fn text(text: &str) -> Data {
        Data::Text(text.into())
    }

    #[test]
    fn connection_gets_what_is_for_all_and_for_itself_until_its_close() {
        let (messages, end) = begun().next(&event(&[
            (Some(OTHER), Removed, ""),
            (None, Text, "all"),
            (Some(OTHER), Text, "other"),
            (Some(OWN), Binary, "own"),
            (Some(OWN), Close, "bye"),
            (None, Text, "late"),
        ]));
        assert_eq!(messages, [text("all"), Data::Binary("own".into())]);
        assert!(matches!(end, Some(End::Closed(reason)) if reason == "bye"));
    }

    #[test]
    fn deletion_ends_only_the_connections_that_were_admitted_before() {
        for action in [ObjectAction::Delete, ObjectAction::Recreate] {
            let mut last = event(&[(Some(OTHER), Opened, ""), (None, Text, "bye")]);
            last.set_action(action);
            let (messages, end) = begun().next(&last);
            assert_eq!(messages, [text("bye")]);
            assert!(matches!(end, Some(End::Deleted)));

            let (messages, end) = Selection::new(OWN, INCARNATION).next(&last);
            assert!(messages.is_empty() && end.is_none());
        }
    }

    #[test]
    fn new_connection_gets_earlier_messages_only_of_tasks_of_its_own_object() {
        let mut output = event(&[(None, Text, "sent"), (None, Close, "")]);
        output.task = Some(TaskRun {
            key: "a\"".into(),
            attempt: 2,
        });
        output.emitted.push(Emitted {
            topic: "token".into(),
            payload: "plain".into(),
            notice: None,
        });
        let mut selection = Selection::new(OWN, INCARNATION);

        output.tag.incarnation = INCARNATION - 1;
        assert_eq!(selection.next(&output).0, []);
        output.tag.incarnation = INCARNATION;
        let (messages, end) = selection.next(&output);
        assert_eq!(messages, [text("sent")]);
        assert!(end.is_none());
    }
}
