//! Reads pages of the event log.

use oprc_types::id::ClassId;
use oprc_types::limits::EVENT_PAGE_BYTES_MAX;
use oprc_types::wire::{Event, EventPage, GroupEnd, GroupEndReason, NoticeKind, ObjectAction};

use super::records::EntryEvents;
use crate::error::OdgmError;
use crate::storage::ReplicaState;
use crate::storage::scan::decode;

/// Events that one page examines at most, including those that the filter rejects.
pub(super) const PAGE_STEPS_MAX: usize = 2_048;

/// Selects events of a partition.
#[derive(Debug, Clone, Copy)]
pub struct EventFilter<'a> {
    /// The class of the objects; `None` for all classes.
    pub class: Option<ClassId>,
    /// The beginning of the objects' ids; empty for all objects.
    pub prefix: &'a str,
    /// Select only the object whose id is equal to `prefix`.
    pub exact: bool,
}

impl EventFilter<'_> {
    fn matches_object(&self, object: &str) -> bool {
        if self.exact {
            object == self.prefix
        } else {
            object.starts_with(self.prefix)
        }
    }
}

/// Returns a page of the events after number `after` that match the filter, oldest first.
///
/// If old events have left the log, or a recovery may have lost some, the page's `gap` is the
/// number of the last one that is missing. It begins with the gap then.
pub(crate) fn read_events(
    state: &ReplicaState,
    filter: EventFilter<'_>,
    after: u64,
) -> Result<EventPage, OdgmError> {
    let newest = state.event_notify.newest();
    let mut page = EventPage {
        read_up_to: after,
        ..EventPage::default()
    };
    if after >= newest {
        return Ok(page);
    }
    let source = state.db().newest();
    let space = state.space();
    let trimmed = source.number(&space.event_log_bounds())?;
    let mut records = source.range(space.event(after.max(trimmed) + 1)..space.event(newest + 1));
    let mut steps = 0;
    let mut bytes = 0;
    'page: while let Some((key, value)) = records.next_record()? {
        let EntryEvents { last, events } = EntryEvents::parse(key, value)?;
        let numbered = (last + 1 - events.len() as u64..).zip(events);
        for (seq, (class, encoded)) in numbered.skip_while(|(seq, _)| *seq <= after) {
            let follows_gap = seq != page.read_up_to + 1;
            if steps == PAGE_STEPS_MAX || (follows_gap && steps > 0) {
                break 'page;
            }
            if follows_gap {
                page.gap = Some(seq - 1);
            }
            if filter.class.is_none_or(|selected| selected == class) {
                let event: Event = decode(encoded)?;
                if filter.matches_object(&event.object)
                    && let Some(event) = readable(
                        state,
                        Event {
                            seq,
                            class,
                            ..event
                        },
                    )?
                {
                    bytes += encoded.len();
                    if bytes > EVENT_PAGE_BYTES_MAX && !page.items.is_empty() {
                        break 'page;
                    }
                    page.items.push(event);
                }
            }
            page.read_up_to = seq;
            steps += 1;
        }
    }
    if steps == 0 {
        // All events up to `newest` have left the log since this read began.
        page.gap = Some(newest);
        page.read_up_to = newest;
    }
    page.more = page.read_up_to < newest;
    Ok(page)
}

/// What readers get of an event. If its object was erased later, that is only what a stream may
/// wait for: the end of an incarnation or of a group of tasks, or the admission of a connection.
fn readable(state: &ReplicaState, event: Event) -> Result<Option<Event>, OdgmError> {
    let erasure = state.space().erasure_event(event.class, &event.object);
    if event.seq >= state.db().newest().number(&erasure)? {
        return Ok(Some(event));
    }

    let is_deletion = matches!(
        event.action(),
        ObjectAction::Delete | ObjectAction::Recreate
    );
    let action = if is_deletion {
        event.action()
    } else {
        ObjectAction::None
    };
    let group_end = event
        .group_end
        .map(|_| GroupEnd::of(GroupEndReason::Deleted));
    let mut to_connections = event.to_connections;
    to_connections.retain(|item| {
        item.notice
            .is_some_and(|notice| notice.kind() == NoticeKind::Opened)
    });

    let is_awaited = is_deletion || group_end.is_some() || !to_connections.is_empty();
    Ok(is_awaited.then(|| Event {
        seq: event.seq,
        class: event.class,
        object: event.object,
        tag: event.tag,
        action: action as i32,
        to_connections,
        group: event.group,
        group_end,
        ..Event::default()
    }))
}

/// Whether the log has the event that ends this group of tasks.
pub(crate) fn has_group_end(state: &ReplicaState, group: u64) -> Result<bool, OdgmError> {
    let source = state.db().newest();
    let space = state.space();
    Ok(source.number(&space.group_end_event(group))? > source.number(&space.event_log_bounds())?)
}
