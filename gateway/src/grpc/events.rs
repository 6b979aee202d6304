//! `oprc.v1.EventService`: the same streams and event ids as in REST.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use oprc_types::access::Action;
use oprc_types::error::{Code, Execution};
use oprc_types::id::ObjectId;
use oprc_types::wire::{FieldAction, ObjectAction};
use tonic::{Request, Response, Status};

use super::pb::event_service_server::EventService;
use super::pb::watch_request::Scope;
use super::pb::watch_response::Content;
use super::request_parsing::authorize;
use super::status::{respond, status_of, subject};
use super::{object_messages, pb};
use crate::error::{ApiError, Result};
use crate::events::{
    Commit, GapReason, Hubs, Item, StreamEnd, Subscription, SubscriptionRequest, subscribe,
};

/// The implementation of the service.
pub(super) struct Events(pub(super) Arc<Hubs>);

#[tonic::async_trait]
impl EventService for Events {
    type WatchStream = BoxStream<'static, Result<pb::WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<pb::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let class = &request.get_ref().class_name;
        let subject = match &request.get_ref().scope {
            Some(Scope::Object(object)) => subject(&[class, "/", object]),
            Some(Scope::Prefix(_)) | None => subject(&[class]),
        };
        let response = respond(open(&self.0, request).await, "watch", &subject)?;
        let failed = move |error: ApiError| status_of(error.on("watch", &subject));
        let convert = move |item| message(&item).map_err(&failed);
        Ok(response.map(|items| items.map(convert).boxed()))
    }
}

async fn open(hubs: &Hubs, request: Request<pb::WatchRequest>) -> Result<Subscription> {
    let (_, extensions, message) = request.into_parts();
    let (context, class) = authorize(&extensions, Action::Read, &message.class_name)?;
    let (object, prefix) = match message.scope {
        None => (None, String::new()),
        Some(Scope::Prefix(prefix)) => (None, prefix),
        Some(Scope::Object(object)) => (Some(ObjectId::parse(&object)?), String::new()),
    };
    let request = SubscriptionRequest::new(prefix, message.keys, &message.since)?;
    let request = request.with_values(message.values);
    subscribe(context, hubs, &class, object.as_ref(), request).await
}

/// The message for an item. The end of the stream becomes an error with its reason.
fn message(item: &Item) -> Result<pb::WatchResponse> {
    let content = match item {
        Item::Opened(_) | Item::Heartbeat(_) => Content::Heartbeat(pb::Heartbeat {}),
        Item::Commit(commit) => Content::Event(event_message(commit)),
        Item::Gap(gap) => {
            let reason = match gap.reason {
                GapReason::Trimmed => pb::GapReason::Trimmed,
                GapReason::UnknownId => pb::GapReason::UnknownId,
            };
            Content::Gap(pb::Gap {
                reason: reason as i32,
            })
        }
        Item::End(end) => {
            let code = match end {
                StreamEnd::Slow => Code::Overloaded,
                StreamEnd::Removed => Code::NotFound,
                StreamEnd::Denied => Code::Unauthenticated,
                _ => Code::Unavailable,
            };
            return Err(ApiError::new(code, end.detail()).execution(Execution::NotRun));
        }
    };
    Ok(pb::WatchResponse {
        id: item.position().unwrap_or_default().to_owned(),
        content: Some(content),
    })
}

fn event_message(commit: &Commit) -> pb::Event {
    let event = &commit.event;
    let action = match event.action() {
        ObjectAction::Update => pb::ObjectAction::Update,
        ObjectAction::Create => pb::ObjectAction::Create,
        ObjectAction::Replace => pb::ObjectAction::Replace,
        ObjectAction::Delete => pb::ObjectAction::Delete,
        ObjectAction::Recreate => pb::ObjectAction::Recreate,
        ObjectAction::None => pb::ObjectAction::None,
    };
    let changes = event.changes.iter().map(|change| {
        let action = match change.action() {
            FieldAction::Update => pb::FieldAction::Update,
            FieldAction::Create => pb::FieldAction::Create,
            FieldAction::Delete => pb::FieldAction::Delete,
        };
        pb::FieldChange {
            key: change.key.clone(),
            action: action as i32,
        }
    });
    let emitted = event.emitted.iter().map(|emitted| pb::Emitted {
        topic: emitted.topic.clone(),
        payload: emitted.payload.clone(),
    });
    let values = event.values.clone().map(|values| pb::EventValues {
        version: values.tag.version,
        incarnation: values.tag.incarnation,
        fields: object_messages::fields(values.fields),
        omitted: values.omitted,
    });
    pb::Event {
        class_name: commit.class.to_string(),
        object: event.object.clone(),
        version: event.tag.version,
        incarnation: event.tag.incarnation,
        action: action as i32,
        changes: changes.collect(),
        unlisted: event.unlisted,
        emitted: emitted.collect(),
        values,
        task: event.task.clone().map(|task| pb::TaskRun {
            key: task.key,
            attempt: task.attempt,
        }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::events::Gap;
    use oprc_types::wire::{Emitted, Event, EventValues, Field, FieldChange, Tag, TaskRun};

    #[test]
    fn items_become_equivalent_messages() {
        let class = "C".parse().unwrap();
        let commit = Commit::new("Ag".into(), &class, event_with_all_parts());
        let gap = Gap {
            is_before_start: false,
            position: "Aw".into(),
            class,
            object: None,
            reason: GapReason::Trimmed,
        };
        let items = [
            Item::Opened("AQ".into()),
            Item::Commit(commit),
            Item::Gap(gap.into()),
            Item::End(StreamEnd::Removed),
        ];
        let mut messages = items.iter().map(message);
        let first = messages.next().unwrap().unwrap();
        assert_eq!(
            (first.id.as_str(), first.content),
            ("AQ", Some(Content::Heartbeat(pb::Heartbeat {})))
        );
        let second = messages.next().unwrap().unwrap();
        let Some(Content::Event(event)) = second.content else {
            panic!("not an event")
        };
        assert_eq!(
            (
                second.id.as_str(),
                event.class_name.as_str(),
                event.object.as_str()
            ),
            ("Ag", "C", "o\"1")
        );
        assert_eq!(
            (event.version, event.incarnation, event.unlisted),
            (3, 7, 2)
        );
        assert_eq!(event.action(), pb::ObjectAction::Recreate);
        let changes: Vec<_> = event
            .changes
            .iter()
            .map(|change| (change.key.as_str(), change.action()))
            .collect();
        assert_eq!(
            changes,
            [
                ("k\\", pb::FieldAction::Create),
                ("l", pb::FieldAction::Delete)
            ]
        );
        let task = event.task.unwrap();
        assert_eq!((task.key.as_str(), task.attempt), ("job", 2));
        let values = event.values.unwrap();
        assert_eq!(
            (values.version, values.incarnation, &*values.omitted[0]),
            (4, 7, "m")
        );
        assert_eq!(
            (values.fields[0].key.as_str(), &values.fields[0].value[..]),
            ("k\\", &b"\xff"[..])
        );
        let payloads: Vec<_> = event
            .emitted
            .iter()
            .map(|emitted| &emitted.payload[..])
            .collect();
        assert_eq!(
            payloads,
            [
                &b"{\"a\":1}"[..],
                b"plain",
                b"\xff\n\n",
                b"{\"$text\":\"x\"}"
            ]
        );
        let third = messages.next().unwrap().unwrap();
        assert_eq!(
            third.content,
            Some(Content::Gap(pb::Gap {
                reason: pb::GapReason::Trimmed as i32
            }))
        );
        assert_eq!(
            messages.next().unwrap().unwrap_err().problem().kind(),
            Code::NotFound
        );
        assert!(messages.next().is_none());
    }

    fn event_with_all_parts() -> Event {
        let change = |key: &str, action: FieldAction| FieldChange {
            key: key.into(),
            action: action as i32,
        };
        let emit = |payload: &'static [u8]| Emitted {
            topic: "t\"1".into(),
            payload: payload.into(),
            notice: None,
        };
        Event {
            object: "o\"1".into(),
            tag: Tag {
                incarnation: 7,
                version: 3,
            },
            action: ObjectAction::Recreate as i32,
            changes: vec![
                change("k\\", FieldAction::Create),
                change("l", FieldAction::Delete),
            ],
            unlisted: 2,
            task: Some(TaskRun {
                key: "job".into(),
                attempt: 2,
            }),
            values: Some(EventValues {
                tag: Tag {
                    incarnation: 7,
                    version: 4,
                },
                fields: vec![Field {
                    key: "k\\".into(),
                    value: b"\xff".as_slice().into(),
                }],
                omitted: vec!["m".into()],
            }),
            emitted: vec![
                emit(b"{\"a\":1}"),
                emit(b"plain"),
                emit(b"\xff\n\n"),
                emit(b"{\"$text\":\"x\"}"),
            ],
            ..Event::default()
        }
    }

    #[test]
    fn end_of_a_stream_becomes_an_error() {
        let code = |end| message(&Item::End(end)).unwrap_err().problem().kind();
        assert_eq!(code(StreamEnd::Slow), Code::Overloaded);
        assert_eq!(code(StreamEnd::Stopping), Code::Unavailable);
        assert_eq!(code(StreamEnd::Moved), Code::Unavailable);
    }
}
