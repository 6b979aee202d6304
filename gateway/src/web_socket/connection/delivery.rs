//! Follows the events of a connection's object, and hands out its messages as long as `authorize`
//! admits the client.

use std::future::ready;
use std::mem;

use futures::stream::{self, BoxStream, StreamExt as _};
use oprc_types::error::Code;
use oprc_types::wire::{Event, ObjectAction, Tag};
use tokio::sync::oneshot;

use super::calls::Admitted;
use super::notices::{Data, End, Output, Selection};
use crate::error::ApiError;
use crate::events::{Item, Subscription};
use crate::live::AccessWatch;

/// The outputs of a connection, up to [`Output::End`]. Those of one commit come together.
pub(crate) type Outputs = BoxStream<'static, Vec<Output>>;

/// Messages, and whether the connection ends after them.
type Batch = (Vec<Data>, Option<End>);

/// The outputs of a connection that ends before it is open.
pub(super) fn ended(end: End) -> Outputs {
    stream::once(ready(vec![Output::End(end)])).boxed()
}

/// The receiving side of an admitted connection.
pub(super) struct Delivery {
    events: Subscription,
    selection: Selection,
    /// The object after the last event.
    tag: Tag,
    access: AccessWatch,
    /// See [`Admitted::failure`].
    failure: oneshot::Receiver<ApiError>,
}

impl Delivery {
    pub(super) fn start(admitted: Admitted, events: Subscription, access: AccessWatch) -> Outputs {
        let delivery = Box::new(Self {
            events,
            selection: Selection::new(admitted.id, admitted.incarnation),
            tag: Tag::default(),
            access,
            failure: admitted.failure,
        });
        let batches = stream::unfold(Some(delivery), |delivery| async {
            let mut delivery = delivery?;
            let (messages, end) = delivery.next().await;
            let rest = end.is_none().then_some(delivery);
            let outputs = messages.into_iter().map(Output::Message);
            Some((outputs.chain(end.map(Output::End)).collect(), rest))
        });
        stream::once(ready(vec![Output::Opened(admitted.id)]))
            .chain(batches)
            .boxed()
    }

    async fn next(&mut self) -> Batch {
        let only = |end| (Vec::new(), Some(end));
        loop {
            let item = tokio::select! {
                item = self.events.next() => item,
                failure = &mut self.failure => return only(failure.map_or(End::LOST, End::Failed)),
                refusal = self.access.refused() => return only(End::Failed(refusal)),
            };
            match item {
                Some(Item::Commit(commit)) => {
                    let event = &commit.event;
                    let before = mem::replace(&mut self.tag, event.tag);
                    match self.selection.next(event) {
                        (messages, None) if messages.is_empty() => {}
                        (messages, Some(End::Deleted)) if messages.is_empty() => {
                            return only(End::Deleted);
                        }
                        batch => return Box::pin(self.confirmed(event, before, batch)).await,
                    }
                }
                // The connection has missed nothing since its start, and a new one would find the
                // same gap.
                Some(Item::Gap(gap)) if gap.is_before_start => {}
                Some(Item::Gap(gap)) => return only(End::Interrupted(gap.reason.as_str())),
                Some(Item::End(end)) => return only(End::Interrupted(end.reason())),
                Some(Item::Opened(_) | Item::Heartbeat(_)) => {}
                None => return only(End::LOST),
            }
        }
    }

    /// Returns the batch of an event if the client may have it, and otherwise the end. `before` is
    /// the object that its commit has found.
    async fn confirmed(&mut self, event: &Event, before: Tag, batch: Batch) -> Batch {
        // The object that ends decides about its last messages, and not the one that replaces it.
        let deletion = (event.action() == ObjectAction::Recreate).then(|| Event {
            action: ObjectAction::Delete as i32,
            tag: Tag {
                version: before.version + 1,
                ..before
            },
            ..Event::default()
        });
        match self
            .access
            .confirm(deletion.as_ref().unwrap_or(event))
            .await
        {
            Ok(()) => batch,
            Err(error) if error.problem().kind() == Code::NotFound => {
                (Vec::new(), Some(End::Deleted))
            }
            Err(refusal) => (Vec::new(), Some(End::Failed(refusal))),
        }
    }
}
