//! Converts the events of a class to the changes of a query's result: which objects enter it, change, and leave.
//!
//! A live query subscribes to the class first, and then finds the matching objects. Each event says whether its object
//! meets the conditions, in a version that is at least as new as the event. So an object that changes while the
//! query runs is in its result, or its event arrives afterwards. Versions tell which of both is newer.

use std::borrow::Cow;
use std::collections::HashMap;

use bytes::Bytes;
use oprc_types::json::write_string;
use oprc_types::wire::{ObjectEntry, Tag};
use serde::Deserialize;

use super::hubs::{Block, StreamEnd, SubscriberQueue};

/// Objects in the result of a live query; one more ends the stream.
pub(crate) const LIVE_QUERY_OBJECTS_MAX: usize = 10_000;

/// How the result changes because of one object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transition {
    Enter,
    Change,
    Leave,
}

/// The result of a query: the version in which each matching object was seen last.
#[derive(Debug, Default)]
struct MatchingObjects(HashMap<String, Tag>);

impl MatchingObjects {
    /// Takes a state of an object into account. `seen` is its version, or zeros if it does not exist.
    fn observe(&mut self, object: &str, seen: Tag, is_match: bool) -> Option<Transition> {
        match self.0.get_mut(object) {
            // the client knows this version or a newer one
            Some(known) if seen.version > 0 && seen <= *known => None,
            Some(known) if is_match => {
                *known = seen;
                Some(Transition::Change)
            }
            Some(_) => {
                self.0.remove(object);
                Some(Transition::Leave)
            }
            None if is_match => {
                self.0.insert(object.to_owned(), seen);
                Some(Transition::Enter)
            }
            None => None,
        }
    }
}

/// The state of one live query.
#[derive(Debug)]
pub(crate) struct LiveQuery {
    matching: MatchingObjects,
    /// Text that precedes the next chunk.
    pending: Vec<u8>,
    has_ended: bool,
}

impl LiveQuery {
    /// A query with an empty result.
    pub(crate) fn new() -> Self {
        let pending = b"event: reset\ndata: {}\n\n".to_vec();
        Self {
            matching: MatchingObjects::default(),
            pending,
            has_ended: false,
        }
    }

    /// Adds an object that the query has found.
    ///
    /// # Errors
    /// [`StreamEnd::TooManyObjects`]
    pub(crate) fn add(&mut self, found: &ObjectEntry) -> Result<(), StreamEnd> {
        let mut text = std::mem::take(&mut self.pending);
        let added = self.write_transition(&mut text, &found.id, found.tag, true, found.tag.version);
        self.pending = text;
        added
    }

    /// Marks the result as complete. From now on it follows the events of the class.
    pub(crate) fn complete(&mut self) {
        let objects = self.matching.0.len();
        let text = format!("event: ready\ndata: {{\"objects\":{objects}}}\n\n");
        self.pending.extend_from_slice(text.as_bytes());
    }

    /// Converts a chunk of the class's events.
    pub(crate) fn convert(&mut self, chunk: &Bytes, queue: &SubscriberQueue) -> Bytes {
        let mut out = std::mem::take(&mut self.pending);
        for block in Block::split(std::str::from_utf8(chunk).unwrap_or_default()) {
            if let Err(end) = self.write_block(&mut out, &block) {
                self.has_ended = true;
                queue.end(end);
            }
        }
        out.into()
    }

    fn write_block(&mut self, out: &mut Vec<u8>, block: &Block<'_>) -> Result<(), StreamEnd> {
        match (block.field("event"), block.field("data")) {
            (Some("end"), Some(data)) => {
                out.extend_from_slice(format!("event: end\ndata: {data}\n\n").as_bytes());
                Ok(())
            }
            _ if self.has_ended => Ok(()),
            // a gap
            (Some(_), _) => Err(StreamEnd::Outdated),
            (None, Some(data)) => {
                // hosts of an older version do not compare objects with conditions
                let event: ObjectEvent<'_> =
                    serde_json::from_str(data).map_err(|_| StreamEnd::Outdated)?;
                let ObservedState {
                    version,
                    incarnation,
                    is_match,
                } = event.values;
                let seen = Tag {
                    incarnation,
                    version,
                };
                let shown = if version > 0 { version } else { event.version };
                self.write_transition(out, &event.object, seen, is_match, shown)
            }
            // the ids in the class's stream are no positions of this one
            (None, None) => {
                let retry = block
                    .field("retry")
                    .map(|retry| format!("retry: {retry}\n"));
                out.extend_from_slice(retry.unwrap_or_default().as_bytes());
                out.extend_from_slice(b": alive\n\n");
                Ok(())
            }
        }
    }

    /// Writes how the result changes, if it does. `shown` is the version for the client.
    fn write_transition(
        &mut self,
        out: &mut Vec<u8>,
        object: &str,
        seen: Tag,
        is_match: bool,
        shown: u64,
    ) -> Result<(), StreamEnd> {
        let name = match self.matching.observe(object, seen, is_match) {
            None => return Ok(()),
            Some(Transition::Enter) if self.matching.0.len() > LIVE_QUERY_OBJECTS_MAX => {
                return Err(StreamEnd::TooManyObjects);
            }
            Some(Transition::Enter) => "enter",
            Some(Transition::Change) => "change",
            Some(Transition::Leave) => "leave",
        };
        out.extend_from_slice(format!("event: {name}\ndata: {{\"id\":").as_bytes());
        write_string(out, object);
        out.extend_from_slice(format!(",\"version\":{shown}}}\n\n").as_bytes());
        Ok(())
    }
}

/// The members of an event that a live query needs.
#[derive(Deserialize)]
struct ObjectEvent<'a> {
    #[serde(borrow)]
    object: Cow<'a, str>,
    version: u64,
    values: ObservedState,
}

#[derive(Deserialize)]
struct ObservedState {
    /// 0 if the object does not exist.
    version: u64,
    incarnation: u64,
    #[serde(rename = "match")]
    is_match: bool,
}

#[cfg(test)]
#[path = "live_query_changes_tests.rs"]
mod tests;
