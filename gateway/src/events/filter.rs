//! Which events of a class a subscriber wants.

use std::sync::Arc;

use oprc_types::events::EventCursor;
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::wire::{Event, ObjectAction};

use super::item::{Gap, GapReason, Item};

/// The events of a class that a subscriber wants.
#[derive(Debug, Clone)]
pub(super) struct Filter {
    pub(super) scope: ObjectScope,
    /// Only events that change a field whose key begins with this prefix.
    pub(super) keys: String,
    /// Also the events that are only for connections.
    pub(super) is_for_connection: bool,
    /// Only the output and the end of this group of tasks.
    pub(super) group: Option<u64>,
}

/// The objects that a subscriber wants.
#[derive(Debug, Clone)]
pub(super) enum ObjectScope {
    /// One object, and its partition.
    Object(ObjectId, PartitionId),
    /// Objects whose ids begin with this prefix.
    Prefix(String),
}

impl Filter {
    /// The object, if the subscriber wants only one.
    pub(super) fn object(&self) -> Option<&ObjectId> {
        match &self.scope {
            ObjectScope::Object(object, _) => Some(object),
            ObjectScope::Prefix(_) => None,
        }
    }

    pub(super) fn matches(&self, event: &Event) -> bool {
        let is_in_scope = match &self.scope {
            ObjectScope::Object(object, _) => event.object == object.as_str(),
            ObjectScope::Prefix(prefix) => event.object.starts_with(prefix),
        };
        let is_of_group = match self.group {
            Some(_) => event.group == self.group,
            None => event.group_end.is_none(),
        };
        is_in_scope
            && (self.is_for_connection || !event.is_only_for_connections())
            && is_of_group
            && (self.keys.is_empty() || may_change(event, &self.keys))
    }

    /// The subscriber's part of the hub's position `cursor`.
    pub(super) fn position(&self, cursor: &EventCursor) -> EventCursor {
        match self.scope {
            ObjectScope::Object(_, partition) => {
                EventCursor::single(cursor.class, partition, position_in(cursor, partition))
            }
            ObjectScope::Prefix(_) => cursor.clone(),
        }
    }

    /// Tells the subscriber that it misses events before `cursor`.
    pub(super) fn gap(&self, class: &ClassName, cursor: &EventCursor, reason: GapReason) -> Item {
        let position = self.position(cursor).id();
        Item::Gap(Arc::new(Gap {
            position,
            class: class.clone(),
            object: self.object().cloned(),
            reason,
            is_before_start: false,
        }))
    }
}

/// The number of the last event of `partition` before `cursor`.
pub(super) fn position_in(cursor: &EventCursor, partition: PartitionId) -> u64 {
    cursor.positions.get(&partition).copied().unwrap_or(0)
}

/// Deletions, replacements and events with an incomplete list of changes may concern every key.
fn may_change(event: &Event, prefix: &str) -> bool {
    let is_whole = matches!(
        event.action(),
        ObjectAction::Delete | ObjectAction::Replace | ObjectAction::Recreate
    );
    is_whole
        || event.unlisted > 0
        || event
            .changes
            .iter()
            .any(|change| change.key.starts_with(prefix))
}
