//! Tests of the distribution: who receives which events in which order.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::events::EventCursor;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Emitted, Event, EventPage, FieldAction, FieldChange, ObjectAction, Tag};
use proptest::prelude::*;

use super::filter::{Filter, ObjectScope};
use super::hub::{EventContent, Hub, HubKey};
use super::item::{Item, StreamEnd};
use super::queue::{QUEUE_BYTES_MAX, QUEUE_EVENTS_MAX, Queue};
use super::registry::Hubs;

const CLASS_ID: ClassId = ClassId(7);

fn key(content: EventContent) -> HubKey {
    HubKey {
        class: "C".parse().unwrap(),
        class_id: CLASS_ID,
        partitions: vec![PartitionId(1), PartitionId(2)],
        content,
    }
}

/// A hub with the partitions 1 and 2.
fn hub() -> Hub {
    let hub = Hub::new(key(EventContent::Changes));
    hub.add_partition(PartitionId(1), 0);
    hub.add_partition(PartitionId(2), 0);
    hub
}

fn event(seq: u64, object: &str, key: &str) -> Event {
    let changes = vec![FieldChange {
        key: key.into(),
        action: FieldAction::Update as i32,
    }];
    Event {
        seq,
        object: object.into(),
        tag: Tag {
            incarnation: 1,
            version: seq,
        },
        action: ObjectAction::Update as i32,
        changes,
        ..Event::default()
    }
}

fn page(items: Vec<Event>) -> EventPage {
    let upto = items.last().map_or(0, |event| event.seq);
    EventPage {
        items,
        read_up_to: upto,
        ..EventPage::default()
    }
}

fn by_prefix(prefix: &str) -> Filter {
    Filter {
        scope: ObjectScope::Prefix(prefix.into()),
        keys: String::new(),
        group: None,
        is_for_connection: false,
    }
}

fn by_object(object: &str, partition: PartitionId) -> Filter {
    Filter {
        scope: ObjectScope::Object(object.parse().unwrap(), partition),
        keys: String::new(),
        group: None,
        is_for_connection: false,
    }
}

fn subscribe(hub: &Hub, filter: &Filter) -> Arc<Queue> {
    let queue = Arc::new(Queue::new(filter.clone()));
    hub.join(&queue).unwrap();
    queue
}

/// The queued items: a description (object and version of an event, or name and reason) and the
/// position.
fn blocks(queue: &Queue) -> Vec<(String, String)> {
    let mut blocks = Vec::new();
    while let Some(item) = queue.try_pop() {
        let description = match &item {
            Item::Commit(commit) => format!("{}{}", commit.event.object, commit.event.tag.version),
            Item::Gap(gap) => format!("gap {}", gap.reason.as_str()),
            Item::End(end) => format!("end {}", end.reason()),
            _ => "heartbeat".to_owned(),
        };
        blocks.push((description, item.position().unwrap_or_default().to_owned()));
        if matches!(item, Item::End(_)) {
            break;
        }
    }
    blocks
}

fn received(queue: &Queue) -> Vec<String> {
    blocks(queue)
        .into_iter()
        .map(|(description, _)| description)
        .collect()
}

#[test]
fn subscribers_receive_matching_events_in_order() {
    let hub = hub();
    let all = subscribe(&hub, &by_prefix(""));
    let some = subscribe(&hub, &by_prefix("a"));
    let one = subscribe(&hub, &by_object("a", PartitionId(1)));
    let by_key = subscribe(
        &hub,
        &Filter {
            keys: "x".into(),
            ..by_prefix("")
        },
    );
    hub.deliver(
        PartitionId(1),
        &page(vec![
            event(1, "a", "k"),
            event(2, "ab", "x/1"),
            event(4, "b", "k"),
        ]),
    );
    hub.deliver(PartitionId(2), &page(vec![event(1, "c", "k")]));
    let deleted = Event {
        action: ObjectAction::Delete as i32,
        changes: Vec::new(),
        ..event(5, "a", "k")
    };
    hub.deliver(PartitionId(1), &page(vec![deleted]));
    assert_eq!(received(&all), ["a1", "ab2", "b4", "c1", "a5"]);
    assert_eq!(received(&some), ["a1", "ab2", "a5"]);
    assert_eq!(received(&one), ["a1", "a5"]);
    assert_eq!(
        received(&by_key),
        ["ab2", "a5"],
        "a deletion concerns every key"
    );
    assert_eq!(received(&all), [""; 0]);
}

#[test]
fn filter_finds_its_prefix_among_many_keys() {
    let hub = hub();
    let wanted = ["a", "b", "b/", "b/2", "c", "d", "e"];
    let subscribers = wanted.map(|keys| {
        subscribe(
            &hub,
            &Filter {
                keys: keys.into(),
                ..by_prefix("")
            },
        )
    });
    let changes = ["d", "b/1", "b-"]
        .into_iter()
        .flat_map(|key| event(1, "a", key).changes)
        .collect();
    hub.deliver(
        PartitionId(1),
        &page(vec![Event {
            changes,
            ..event(1, "a", "")
        }]),
    );
    assert_eq!(
        subscribers.map(|subscriber| received(&subscriber).len()),
        [0, 1, 1, 0, 0, 1, 0]
    );
}

#[test]
fn heartbeats_contain_the_position_and_do_not_accumulate() {
    let hub = hub();
    let all = subscribe(&hub, &by_prefix(""));
    let one = subscribe(&hub, &by_object("a", PartitionId(1)));
    hub.deliver(PartitionId(1), &page(vec![event(9, "b", "k")]));
    received(&all);
    for _ in 0..3 {
        hub.send_heartbeat();
    }
    assert_eq!(
        blocks(&one),
        [(
            "heartbeat".to_owned(),
            EventCursor::single(CLASS_ID, PartitionId(1), 9).id()
        )]
    );
    let position = EventCursor {
        class: CLASS_ID,
        positions: BTreeMap::from([(PartitionId(1), 9), (PartitionId(2), 0)]),
    };
    assert_eq!(blocks(&all), [("heartbeat".to_owned(), position.id())]);
}

#[test]
fn gap_is_sent_to_subscribers_of_its_partition() {
    let hub = hub();
    let all = subscribe(&hub, &by_prefix(""));
    let one = subscribe(&hub, &by_object("a", PartitionId(1)));
    let other = subscribe(&hub, &by_object("b", PartitionId(2)));
    hub.deliver(
        PartitionId(1),
        &EventPage {
            gap: Some(50),
            ..page(vec![event(51, "a", "k")])
        },
    );
    assert_eq!(
        blocks(&one)[0],
        (
            "gap trimmed".to_owned(),
            EventCursor::single(CLASS_ID, PartitionId(1), 50).id()
        )
    );
    assert_eq!(received(&all), ["gap trimmed", "a51"]);
    assert_eq!(received(&other), [""; 0]);
}

#[test]
fn subscribers_with_different_filters_share_an_event() {
    let hub = hub();
    let queues = ["", "a"].map(|prefix| subscribe(&hub, &by_prefix(prefix)));
    hub.deliver(PartitionId(1), &page(vec![event(1, "a", "k")]));
    let [Some(Item::Commit(first)), Some(Item::Commit(second))] =
        queues.map(|queue| queue.try_pop())
    else {
        panic!("both get the commit");
    };
    assert!(Arc::ptr_eq(&first, &second));
}

#[test]
fn only_the_stalled_subscriber_is_disconnected() {
    let hub = hub();
    let [stalled, reading] = [(); 2].map(|()| subscribe(&hub, &by_prefix("")));
    for seq in 1..=QUEUE_EVENTS_MAX as u64 + 1 {
        hub.deliver(PartitionId(1), &page(vec![event(seq, "a", "k")]));
        assert_eq!(received(&reading), [format!("a{seq}")]);
    }
    assert_eq!(received(&stalled), ["end slow-reader"]);
}

#[test]
fn queue_past_its_size_in_bytes_is_dropped_unless_it_was_empty() {
    let hub = hub();
    let [stalled, reading] = [(); 2].map(|()| subscribe(&hub, &by_prefix("")));
    let emitted = vec![Emitted {
        topic: "t".into(),
        payload: vec![b'7'; QUEUE_BYTES_MAX].into(),
        notice: None,
    }];
    hub.deliver(
        PartitionId(1),
        &page(vec![Event {
            emitted,
            ..event(1, "a", "k")
        }]),
    );
    assert_eq!(received(&reading), ["a1"]);
    hub.deliver(PartitionId(1), &page(vec![event(2, "a", "k")]));
    assert_eq!(received(&reading), ["a2"]);
    assert_eq!(received(&stalled), ["end slow-reader"]);
}

#[test]
fn end_follows_queued_events_and_prevents_subscriptions() {
    let hub = hub();
    let queue = subscribe(&hub, &by_prefix(""));
    hub.deliver(PartitionId(1), &page(vec![event(1, "a", "k")]));
    hub.end(StreamEnd::Removed);
    hub.deliver(PartitionId(1), &page(vec![event(2, "a", "k")]));
    hub.end(StreamEnd::Stopping);
    assert_eq!(received(&queue), ["a1", "end class-removed"]);
    assert_eq!(hub.join(&queue), Err(StreamEnd::Removed));
}

#[test]
fn unsubscribed_queue_receives_nothing() {
    let hub = hub();
    for filter in [by_prefix(""), by_object("a", PartitionId(1))] {
        let queue = subscribe(&hub, &filter);
        hub.leave(&queue);
        hub.deliver(PartitionId(1), &page(vec![event(1, "a", "k")]));
        assert_eq!(received(&queue), [""; 0]);
    }
}

#[test]
fn hub_stops_with_its_last_lease() {
    let hubs = Hubs::default();
    let lease = |class_id| {
        hubs.lease(
            HubKey {
                class_id,
                ..key(EventContent::Changes)
            },
            drop,
        )
    };
    let first = lease(ClassId(1));
    let second = lease(ClassId(1));
    let other = lease(ClassId(2));
    assert!(Arc::ptr_eq(&first.hub, &second.hub));
    assert!(
        !Arc::ptr_eq(&first.hub, &other.hub),
        "a new class with the same name"
    );
    let hub = first.hub.clone();
    drop(first);
    assert!(!hub.stop.is_cancelled());
    drop(second);
    assert!(hub.stop.is_cancelled() && !other.hub.stop.is_cancelled());
    other.hub.end(StreamEnd::Moved);
    assert!(
        !Arc::ptr_eq(&lease(ClassId(2)).hub, &other.hub),
        "an ended hub is replaced"
    );
}

#[test]
fn each_content_has_a_hub_of_its_own() {
    let hubs = Hubs::default();
    let contents = [EventContent::Changes, EventContent::Values];
    let leases = contents.map(|content| hubs.lease(key(content), drop));
    let again = hubs.lease(key(EventContent::Values), drop);
    assert!(Arc::ptr_eq(&again, &leases[1]));

    let has_values = leases.map(|lease| lease.hub.read_request(PartitionId(1)).values);
    assert_eq!(has_values, [false, true]);
}

proptest! {
    /// The id of an event contains the position in each partition. So a client that resumes after
    /// any event gets exactly the events that it has not received.
    #[test]
    fn every_event_id_is_a_position_to_resume_from(
        pages in proptest::collection::vec((1_u64..3, 1_usize..4), 1..12),
        prefix in "[ab]{0,1}",
    ) {
        let hub = hub();
        let stream = subscribe(&hub, &by_prefix(&prefix));
        let mut last = BTreeMap::from([(PartitionId(1), 0), (PartitionId(2), 0)]);
        let mut all = Vec::new();
        for (partition, count) in pages {
            let partition = PartitionId(partition);
            let items: Vec<Event> = (0..count).map(|n| {
                let seq = last.entry(partition).or_default();
                *seq += 1;
                let object = format!("{}{partition}", ["a", "b"][(*seq as usize + n) % 2]);
                all.push((partition, *seq, object.clone()));
                event(*seq, &object, "k")
            }).collect();
            hub.deliver(partition, &page(items));
        }
        let expected: Vec<_> = all.iter().filter(|(.., object)| object.starts_with(&prefix)).collect();
        let received = blocks(&stream);
        prop_assert_eq!(received.len(), expected.len());
        for (index, ((description, id), (_, seq, object))) in received.iter().zip(&expected).enumerate() {
            prop_assert_eq!(description, &format!("{object}{seq}"));
            let position = EventCursor::parse(id).unwrap();
            let later: Vec<_> =
                expected.iter().filter(|(partition, seq, _)| *seq > position.positions[partition]).collect();
            prop_assert_eq!(later, expected[index + 1..].iter().collect::<Vec<_>>());
        }
    }
}
