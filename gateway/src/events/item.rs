//! What a subscription delivers, and the JSON of it that Server-Sent Events and WebSockets share.
//!
//! A *position* is the id of an event, in the form that clients send back to resume after it.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use oprc_types::events::write_members;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::Event;
use serde_json::json;

/// An open stream of events. Its last item is [`Item::End`]. Dropping it unsubscribes.
pub(crate) type Subscription = BoxStream<'static, Item>;

/// Ends `items` after the first [`Item::End`], and frees what it holds at once.
pub(super) fn until_end(items: impl Stream<Item = Item> + Send + 'static) -> Subscription {
    let items = stream::unfold(Some(items.boxed()), |items| async {
        let mut items = items?;
        let item = items.next().await?;
        let rest = (!matches!(item, Item::End(_))).then_some(items);
        Some((item, rest))
    });
    items.fuse().boxed()
}

/// A part of a subscription.
#[derive(Debug, Clone)]
pub(crate) enum Item {
    /// The stream contains all events after this position.
    Opened(String),
    /// The stream is alive, and has reached this position.
    Heartbeat(String),
    Commit(Arc<Commit>),
    Gap(Arc<Gap>),
    /// It has no position, so that the client resumes after the last event that it received.
    End(StreamEnd),
}

impl Item {
    /// The name of the event. Commits have none, so that a browser passes them to `onmessage`.
    pub(crate) fn name(&self) -> Option<&'static str> {
        match self {
            Self::Opened(_) | Self::Heartbeat(_) | Self::Commit(_) => None,
            Self::Gap(_) => Some("gap"),
            Self::End(_) => Some("end"),
        }
    }

    /// The position from which a client resumes that has received this item.
    pub(crate) fn position(&self) -> Option<&str> {
        match self {
            Self::Opened(position) | Self::Heartbeat(position) => Some(position),
            Self::Commit(commit) => Some(&commit.position),
            Self::Gap(gap) => Some(&gap.position),
            Self::End(_) => None,
        }
    }

    /// The data as one line of JSON.
    pub(crate) fn json(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Opened(_) | Self::Heartbeat(_) => None,
            Self::Commit(commit) => Some(commit.json().into()),
            Self::Gap(gap) => Some(gap.json().into()),
            Self::End(end) => Some(
                format!(
                    r#"{{"reason":"{}","detail":"{}"}}"#,
                    end.reason(),
                    end.detail()
                )
                .into(),
            ),
        }
    }

    /// The approximate size, for the limit of a queue.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Commit(commit) => commit.bytes,
            _ => self.position().map_or(0, str::len),
        }
    }
}

/// A commit of an object. All subscribers for which it has the same position share it.
#[derive(Debug)]
pub(crate) struct Commit {
    position: String,
    pub(crate) class: ClassName,
    pub(crate) event: Event,
    bytes: usize,
    /// Encoded by the first subscriber that needs it.
    json: OnceLock<String>,
}

impl Commit {
    pub(crate) fn new(position: String, class: &ClassName, event: Event) -> Arc<Self> {
        let bytes = position.len() + prost::Message::encoded_len(&event);
        Arc::new(Self {
            position,
            class: class.clone(),
            event,
            bytes,
            json: OnceLock::new(),
        })
    }

    fn json(&self) -> &str {
        self.json.get_or_init(|| {
            let mut text = format!(r#"{{"id":"{}""#, self.position).into_bytes();
            write_members(&mut text, self.class.as_str(), &self.event);
            String::from_utf8(text).unwrap_or_default() // JSON is UTF-8
        })
    }
}

/// Events before this position are missing.
#[derive(Debug, Clone)]
pub(crate) struct Gap {
    pub(crate) position: String,
    pub(crate) class: ClassName,
    /// `None` in the stream of a class.
    pub(crate) object: Option<ObjectId>,
    pub(crate) reason: GapReason,
    /// It is in the earlier output of tasks, which precedes the start of the subscription.
    pub(crate) is_before_start: bool,
}

impl Gap {
    fn json(&self) -> String {
        let Self {
            position,
            class,
            object,
            reason,
            ..
        } = self;
        let object = object
            .as_ref()
            .map(|id| format!(r#","object":{}"#, json!(id.as_str())));
        let object = object.unwrap_or_default();
        let reason = reason.as_str();
        format!(r#"{{"id":"{position}","class":"{class}"{object},"reason":"{reason}"}}"#)
    }
}

/// Why events are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapReason {
    /// They are older than the stored events.
    Trimmed,
    /// The position to resume from belongs to another stream, or is no longer valid.
    UnknownId,
}

impl GapReason {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Trimmed => "trimmed",
            Self::UnknownId => "unknown-id",
        }
    }
}

/// Why the gateway ends a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    /// The client reads too slowly.
    Slow,
    /// The gateway shuts down.
    Stopping,
    /// The class was removed.
    Removed,
    /// The class's objects moved to other partitions.
    Moved,
    /// The caller lost its permission.
    Denied,
}

impl StreamEnd {
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Slow => "slow-reader",
            Self::Stopping => "stopping",
            Self::Removed => "class-removed",
            Self::Moved => "class-moved",
            Self::Denied => "denied",
        }
    }

    pub(crate) const fn detail(self) -> &'static str {
        match self {
            Self::Slow => "the client reads events too slowly; reconnect with the last id",
            Self::Stopping => "the gateway is shutting down; reconnect with the last id",
            Self::Removed => "the class was removed",
            Self::Moved => "the class's objects have moved; reconnect with the last id",
            Self::Denied => "the key or token no longer permits this stream",
        }
    }
}
