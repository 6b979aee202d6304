//! Which events a client subscribes to, and where the stream begins.

use std::collections::BTreeMap;

use oprc_types::access::Action;
use oprc_types::events::EventCursor;
use oprc_types::id::{ClassId, FieldKey, ObjectId, PartitionId};

use super::hub::EventContent;
use crate::error::{ApiError, Result};

/// The value of `since` that stands for the oldest stored event.
const OLDEST: &str = "oldest";

/// The options of a subscription.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SubscriptionRequest {
    /// Only objects whose ids begin with this prefix.
    pub(super) prefix: String,
    /// Only events that change a field whose key begins with this prefix.
    pub(super) keys: String,
    /// Only the output and the end of this group of tasks.
    pub(super) group: Option<u64>,
    pub(super) since: StartPosition,
    pub(super) content: EventContent,
    /// The stream ends when its caller may no longer do this in the class.
    pub(super) action: Action,
    /// It also has the events that are only for connections.
    pub(super) is_for_connection: bool,
}

/// Where a stream begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StartPosition {
    Now,
    Oldest,
    After(EventCursor),
}

impl SubscriptionRequest {
    /// Parses the options. `since` is the id of an event, `oldest`, or empty to begin now.
    ///
    /// # Errors
    /// `invalid` for a prefix that no id or key can have, and for an invalid event id.
    pub(crate) fn new(prefix: String, keys: String, since: &str) -> Result<Self> {
        ObjectId::check_prefix(&prefix)?;
        // each prefix of a key is itself valid
        if !keys.is_empty() {
            FieldKey::parse(&keys)?;
        }
        Ok(Self {
            prefix,
            keys,
            group: None,
            since: StartPosition::parse(since)?,
            content: EventContent::Changes,
            action: Action::Read,
            is_for_connection: false,
        })
    }

    /// A subscription for the WebSocket of an object, which passes on only the messages for its
    /// client.
    pub(crate) const fn for_socket() -> Self {
        Self {
            prefix: String::new(),
            keys: String::new(),
            group: None,
            since: StartPosition::Now,
            content: EventContent::Changes,
            action: Action::Call,
            is_for_connection: true,
        }
    }

    /// A subscription to the tasks of a call that the subscriber has made.
    pub(crate) const fn for_group(group: u64, after: EventCursor) -> Self {
        Self {
            prefix: String::new(),
            keys: String::new(),
            group: Some(group),
            since: StartPosition::After(after),
            content: EventContent::Changes,
            action: Action::Call,
            is_for_connection: false,
        }
    }

    /// Selects whether the events contain the values of the changed fields. By default they do not.
    pub(crate) fn with_values(self, with_values: bool) -> Self {
        let content = if with_values {
            EventContent::Values
        } else {
            EventContent::Changes
        };
        Self { content, ..self }
    }
}

impl StartPosition {
    fn parse(text: &str) -> Result<Self> {
        match text {
            "" => Ok(Self::Now),
            OLDEST => Ok(Self::Oldest),
            id => EventCursor::parse(id)
                .map(Self::After)
                .map_err(|_| invalid_event_id()),
        }
    }

    /// The position in `partitions` of the class with the number `class`; `None` to begin now.
    pub(super) fn cursor(self, class: ClassId, partitions: &[PartitionId]) -> Option<EventCursor> {
        match self {
            Self::Now => None,
            Self::Oldest => {
                let positions: BTreeMap<PartitionId, u64> =
                    partitions.iter().map(|partition| (*partition, 0)).collect();
                Some(EventCursor { class, positions })
            }
            Self::After(mut cursor) => {
                // the position of a stream of the whole class is also valid for one object
                cursor
                    .positions
                    .retain(|partition, _| partitions.contains(partition));
                Some(cursor)
            }
        }
    }
}

/// The error for an event id that cannot be parsed.
pub(super) fn invalid_event_id() -> ApiError {
    ApiError::invalid("the position to resume from is not the id of an event")
        .hint("send the id of the last received event unchanged, or omit it to begin now")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn request(prefix: &str, keys: &str, since: &str) -> Result<SubscriptionRequest, ApiError> {
        SubscriptionRequest::new(prefix.into(), keys.into(), since)
    }

    #[test]
    fn since_is_an_event_id_or_oldest() {
        let since = |text: &str| request("", "", text).map(|request| request.since);
        let cursor = EventCursor::single(ClassId(1), PartitionId(2), 3);
        assert_eq!(since("").unwrap(), StartPosition::Now);
        assert_eq!(since("oldest").unwrap(), StartPosition::Oldest);
        assert_eq!(since(&cursor.id()).unwrap(), StartPosition::After(cursor));
        for invalid in ["x", "AQ", "Oldest", "no id"] {
            assert!(since(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn impossible_prefixes_are_rejected() {
        assert!(request("\n", "", "").is_err() && request("", "\n", "").is_err());
        let request = request("a", "b/", "").unwrap();
        assert_eq!(
            (request.prefix.as_str(), request.keys.as_str()),
            ("a", "b/")
        );
    }

    #[test]
    fn class_position_is_valid_for_an_object() {
        let of_class = EventCursor {
            class: ClassId(1),
            positions: BTreeMap::from([(PartitionId(2), 5), (PartitionId(3), 6)]),
        };
        assert_eq!(
            StartPosition::After(of_class).cursor(ClassId(1), &[PartitionId(3)]),
            Some(EventCursor::single(ClassId(1), PartitionId(3), 6))
        );
        assert_eq!(
            StartPosition::Oldest.cursor(ClassId(1), &[PartitionId(3)]),
            Some(EventCursor::single(ClassId(1), PartitionId(3), 0))
        );
        assert_eq!(
            StartPosition::Now.cursor(ClassId(1), &[PartitionId(3)]),
            None
        );
    }
}
