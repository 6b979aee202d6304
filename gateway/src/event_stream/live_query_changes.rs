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

use super::hubs::{Block, BlockList, MemoryCharge, StreamEnd, SubscriberQueue};

/// Objects in the result of a live query; one more ends the stream.
pub(crate) const LIVE_QUERY_OBJECTS_MAX: usize = 10_000;
/// Approximate memory of an entry in [`MatchingObjects`] besides its id.
const ENTRY_BYTES: usize = 64;

/// How the result changes because of one object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transition {
    Enter,
    Change,
    Leave,
}

/// The result of a query: the version in which each matching object was seen last.
#[derive(Debug, Default)]
struct MatchingObjects {
    versions: HashMap<String, Tag>,
    /// The size of all ids.
    id_bytes: usize,
}

impl MatchingObjects {
    fn memory_bytes(&self) -> usize {
        self.versions.capacity() * ENTRY_BYTES + self.id_bytes
    }

    /// Takes a state of an object into account. `seen` is its version, or zeros if it does not exist.
    fn observe(&mut self, object: &str, seen: Tag, is_match: bool) -> Option<Transition> {
        match self.versions.get_mut(object) {
            // the client knows this version or a newer one
            Some(known) if seen.version > 0 && seen <= *known => None,
            Some(known) if is_match => {
                *known = seen;
                Some(Transition::Change)
            }
            Some(_) => {
                self.versions.remove(object);
                self.id_bytes -= object.len();
                Some(Transition::Leave)
            }
            None if is_match => {
                self.versions.insert(object.to_owned(), seen);
                self.id_bytes += object.len();
                Some(Transition::Enter)
            }
            None => None,
        }
    }
}

/// The state of one live query.
pub(crate) struct LiveQuery {
    matching: MatchingObjects,
    /// The blocks of the initial result, until it is complete.
    initial: BlockList,
    /// The size of these blocks.
    initial_bytes: usize,
    /// Counts `matching` and `initial` for the caller.
    memory: MemoryCharge,
    has_ended: bool,
}

impl LiveQuery {
    /// A query with an empty result.
    pub(crate) fn new(memory: MemoryCharge) -> Self {
        Self {
            matching: MatchingObjects::default(),
            initial: BlockList::of(b"event: reset\ndata: {}\n\n".to_vec()),
            initial_bytes: 0,
            memory,
            has_ended: false,
        }
    }

    /// Adds an object that the query has found.
    ///
    /// # Errors
    /// [`StreamEnd::TooManyObjects`]; [`StreamEnd::Slow`] if the caller exceeds its share of the memory.
    pub(crate) fn add(&mut self, found: &ObjectEntry) -> Result<(), StreamEnd> {
        let mut block = Vec::new();
        self.write_transition(&mut block, &found.id, found.tag, true, found.tag.version)?;
        if !block.is_empty() {
            self.initial_bytes += block.len();
            self.initial.add(block);
        }
        Ok(())
    }

    /// Marks the result as complete. Returns its blocks, which have to precede the events of the class in the stream.
    pub(crate) fn complete(&mut self) -> BlockList {
        let objects = self.matching.versions.len();
        let text = format!("event: ready\ndata: {{\"objects\":{objects}}}\n\n");
        self.initial.add(text.into_bytes());
        self.initial_bytes = 0;
        self.count_memory();
        std::mem::take(&mut self.initial)
    }

    fn count_memory(&mut self) {
        self.memory
            .resize(self.matching.memory_bytes() + self.initial_bytes);
    }

    /// Converts a chunk of the class's events. The blocks of the initial result remain as they are.
    pub(crate) fn convert(&mut self, chunk: &Bytes, queue: &SubscriberQueue) -> Bytes {
        let mut out = Vec::new();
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
            (Some(name @ ("reset" | "enter" | "ready" | "end")), Some(data)) => {
                out.extend_from_slice(format!("event: {name}\ndata: {data}\n\n").as_bytes());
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
        let transition = self.matching.observe(object, seen, is_match);
        self.count_memory();
        let name = match transition {
            None => return Ok(()),
            Some(Transition::Enter) if self.matching.versions.len() > LIVE_QUERY_OBJECTS_MAX => {
                return Err(StreamEnd::TooManyObjects);
            }
            Some(Transition::Enter) if !self.memory.is_within_share() => {
                return Err(StreamEnd::Slow);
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
