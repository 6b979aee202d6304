//! Selects what a new subscriber of an object gets from before its start: the output of the tasks
//! that still run.
//!
//! The subscriber joins its hub, and then asks the partition's leader where that output begins. It
//! replays the log from there like one that resumes, so the ids are ordinary positions.

use std::sync::Arc;

use oprc_types::events::EventCursor;
use oprc_types::id::{ObjectId, PartitionId};
use oprc_types::wire::{OutputStart, ReadEvents};

use super::filter::position_in;
use super::hub::Hub;
use super::item::Item;
use super::partition_reader::read_events;
use crate::context::Context;
use crate::error::Result;

/// The running tasks of an object at the start of a subscription.
pub(super) struct EarlierOutput {
    partition: PartitionId,
    /// The number of the last event before the start.
    end: u64,
    running: Vec<OutputStart>,
}

impl EarlierOutput {
    /// Asks the leader of `partition`, for a subscriber that has joined its hub at `joined`.
    ///
    /// # Errors
    /// The leader does not respond before the deadline.
    pub(super) async fn find(
        context: &Context,
        hub: &Hub,
        object: &ObjectId,
        partition: PartitionId,
        joined: &EventCursor,
    ) -> Result<Self> {
        let read = ReadEvents {
            prefix: object.to_string(),
            exact: true,
            ..hub.read_request(partition)
        };
        let page = read_events(&context.state, &hub.key.class, &read, context.deadline.at).await?;
        Ok(Self {
            partition,
            end: page.read_up_to.max(position_in(joined, partition)),
            running: page.running,
        })
    }

    /// The position before all the output, and not after `joined`.
    pub(super) fn start(&self, joined: &EventCursor) -> EventCursor {
        let starts = self.running.iter().map(|start| start.after);
        let first = starts.fold(position_in(joined, self.partition), u64::min);
        EventCursor::single(joined.class, self.partition, first)
    }

    /// Whether the subscriber gets an item. Items from its queue can be old too, because the hub is
    /// behind the leader.
    pub(super) fn keeps(&self, item: &Item) -> bool {
        let Item::Commit(commit) = item else {
            return true;
        };
        let event = &commit.event;
        let is_output = |start: &OutputStart| {
            event.seq > start.after && event.task.as_ref() == Some(&start.task)
        };
        event.seq > self.end || self.running.iter().any(is_output)
    }

    /// Reduces a replayed page to the output, and marks a gap in it.
    pub(super) fn select(&self, page: &mut Vec<Item>) {
        page.retain(|item| self.keeps(item));
        if let Some(Item::Gap(gap)) = page.first_mut() {
            let end = EventCursor::parse(&gap.position)
                .map_or(u64::MAX, |end| position_in(&end, self.partition));
            Arc::make_mut(gap).is_before_start = self.running.iter().any(|start| start.after < end);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::ClassId;
    use oprc_types::wire::{Event, TaskRun};

    use super::super::item::Commit;
    use super::*;

    #[test]
    fn old_events_are_kept_only_if_they_are_output_of_a_running_attempt() {
        let run = |key: &str, attempt| TaskRun {
            key: key.into(),
            attempt,
        };
        let running = [(run("a", 2), 5), (run("b", 1), 2)];
        let earlier = EarlierOutput {
            partition: PartitionId(1),
            end: 9,
            running: running
                .map(|(task, after)| OutputStart { task, after })
                .into(),
        };
        let at = |seq| EventCursor::single(ClassId(7), PartitionId(1), seq);
        assert_eq!(earlier.start(&at(8)), at(2));
        assert_eq!(earlier.start(&at(1)), at(1));
        for (seq, task, is_kept) in [
            (3, Some(run("b", 1)), true),
            (4, Some(run("a", 1)), false),
            (5, Some(run("a", 2)), false), // of an earlier task with this key
            (6, Some(run("a", 2)), true),
            (7, Some(run("c", 1)), false),
            (9, None, false),
            (10, None, true),
        ] {
            let event = Event {
                seq,
                task,
                ..Event::default()
            };
            let commit = Commit::new(at(seq).id(), &"C".parse().unwrap(), event);
            assert_eq!(earlier.keeps(&Item::Commit(commit)), is_kept, "{seq}");
        }
    }
}
