#![allow(clippy::unwrap_used)]

use std::cell::Cell;

use proptest::prelude::*;

use super::*;

fn key(at_ms: u64, index: u64) -> ReadyKey {
    ReadyKey {
        at_ms,
        index,
        nth: 0,
    }
}

fn window_of(size: usize) -> DeliveryWindow {
    DeliveryWindow::new(size, Pool::new(size))
}

/// `receiver` is `CLASS.FUNCTION`, `CLASS/OBJECT`, or `CLASS` for an object with only this message.
fn entry(receiver: &str, key: ReadyKey) -> ReadyEntry {
    let (class, function, object) = match (receiver.split_once('.'), receiver.split_once('/')) {
        (Some((class, function)), _) => (class, Some(function.to_owned()), None),
        (_, Some((class, object))) => (class, None, Some(object.to_owned())),
        _ => (receiver, None, Some(format!("{key:?}"))),
    };
    ReadyEntry {
        key,
        class: ClassName::parse(class).unwrap(),
        function,
        object,
    }
}

thread_local! {
    /// The number of messages that searches have read.
    static READ: Cell<usize> = const { Cell::new(0) };
}

/// The ready messages of a partition, with their receivers.
type Stored = BTreeMap<ReadyKey, &'static str>;

/// Runs a whole search, with pages of `page` messages. Returns the messages to deliver, and when
/// the next one is due.
fn search(
    window: &mut DeliveryWindow,
    stored: &Stored,
    clock_ms: u64,
    now_ms: u64,
    page: usize,
) -> (Vec<ReadyKey>, Option<u64>) {
    let retries = window.take_retries();
    let mut ready: Vec<_> = retries.iter().map(|entry| entry.key).collect();
    let mut search = window.search(clock_ms);
    loop {
        let found = stored
            .range(search.from..)
            .take(page)
            .map(|(key, class)| entry(class, *key));
        let found: Vec<_> = found.collect();
        READ.set(READ.get() + found.len());
        let is_last = found.len() < page;
        let fill = window.fill(search, found, is_last, now_ms);
        ready.extend(fill.ready.into_iter().map(|entry| entry.key));
        let Some(rest) = fill.search else {
            return (ready, fill.next_ms);
        };
        assert_ne!(rest, search, "the search goes on");
        search = rest;
    }
}

#[test]
fn class_alone_gets_half_of_the_window() {
    let mut window = window_of(4);
    let mut stored: Stored = (1..=3).map(|index| (key(1, index), "A")).collect();
    assert_eq!(
        search(&mut window, &stored, 9, 9, 8),
        (vec![key(1, 1), key(1, 2)], None)
    );
    assert_eq!(
        search(&mut window, &stored, 9, 9, 8),
        (vec![], None),
        "none is delivered twice"
    );
    stored.remove(&key(1, 1));
    window.done(DeliveryEnd::Settled(key(1, 1)));
    assert_eq!(
        search(&mut window, &stored, 9, 9, 8),
        (vec![key(1, 3)], None)
    );
}

#[test]
fn backlog_of_a_class_does_not_delay_another_one() {
    let mut window = window_of(4);
    let mut stored: Stored = (1..=1_000).map(|index| (key(1, index), "A")).collect();
    stored.insert(key(1, 1_001), "B");
    assert_eq!(
        search(&mut window, &stored, 1, 9, 8).0,
        [key(1, 1), key(1, 2), key(1, 1_001)]
    );
    stored.insert(key(2, 1), "B");
    stored.remove(&key(1, 2));
    stored.remove(&key(1, 1_001));
    window.done(DeliveryEnd::Settled(key(1, 2)));
    window.done(DeliveryEnd::Settled(key(1, 1_001)));
    assert_eq!(
        search(&mut window, &stored, 2, 9, 8).0,
        [key(1, 3), key(2, 1)]
    );
}

#[test]
fn class_that_is_held_back_does_not_delay_others() {
    let mut window = window_of(4);
    let stored = Stored::from([(key(1, 1), "Red1"), (key(1, 2), "Red2")]);
    window.hold_back(BTreeSet::from([ClassName::parse("Red1").unwrap()]));
    assert_eq!(search(&mut window, &stored, 9, 9, 8).0, [key(1, 2)]);
    assert_eq!(window.search(9).from, key(9, 0), "none is read again");
    window.hold_back(BTreeSet::new());
    assert_eq!(search(&mut window, &stored, 9, 9, 8).0, [key(1, 1)]);
}

#[test]
fn message_is_delivered_when_it_is_due() {
    let mut window = window_of(4);
    let mut stored = Stored::from([(key(5, 1), "A"), (key(20, 2), "A")]);
    assert_eq!(
        search(&mut window, &stored, 6, 10, 8),
        (vec![key(5, 1)], Some(20))
    );
    stored.remove(&key(5, 1));
    window.done(DeliveryEnd::Settled(key(5, 1)));
    assert_eq!(
        search(&mut window, &stored, 6, 20, 8),
        (vec![key(20, 2)], None)
    );
}

#[test]
fn messages_of_a_class_that_is_held_back_wait() {
    let mut window = window_of(4);
    let mut stored = Stored::from([(key(1, 1), "A"), (key(1, 2), "B")]);
    window.hold_back(BTreeSet::from([ClassName::parse("A").unwrap()]));
    assert_eq!(
        search(&mut window, &stored, 9, 9, 8),
        (vec![key(1, 2)], None)
    );
    stored.remove(&key(1, 2));
    window.done(DeliveryEnd::Settled(key(1, 2)));
    assert_eq!(search(&mut window, &stored, 9, 9, 8), (vec![], None));
    window.hold_back(BTreeSet::new());
    assert_eq!(
        search(&mut window, &stored, 9, 9, 8),
        (vec![key(1, 1)], None)
    );
}

#[test]
fn end_of_a_delivery_does_not_read_the_backlog_of_another_class_again() {
    let mut window = window_of(8);
    let mut stored: Stored = (2..=1_000).map(|index| (key(1, index), "B")).collect();
    let stuck = key(1, 1);
    stored.insert(stuck, "A");
    assert_eq!(search(&mut window, &stored, 9, 9, 8).0[0], stuck);
    window.done(DeliveryEnd::Unsettled(entry("A", stuck)));
    assert_eq!(window.take_retries(), [entry("A", stuck)]);
    assert_eq!(window.search(9).from, key(9, 0));
    window.done(DeliveryEnd::Settled(stuck));
    assert_eq!(window.search(9).from, key(9, 0));
}

#[test]
fn unsettled_message_waits_while_its_class_is_held_back() {
    let mut window = window_of(4);
    let stored = Stored::from([(key(1, 1), "Red1")]);
    assert_eq!(search(&mut window, &stored, 1, 9, 8).0, [key(1, 1)]);
    window.done(DeliveryEnd::Unsettled(entry("Red1", key(1, 1))));
    window.hold_back(BTreeSet::from([ClassName::parse("Red1").unwrap()]));
    assert_eq!(search(&mut window, &stored, 1, 9, 8), (vec![], None));
    window.hold_back(BTreeSet::new());
    assert_eq!(search(&mut window, &stored, 1, 9, 8).0, [key(1, 1)]);
}

/// Searches until all that gets a slot is queued, and returns that.
fn queue_all(window: &mut DeliveryWindow, stored: &Stored) -> Vec<ReadyKey> {
    let mut queued = Vec::new();
    loop {
        let (ready, _) = search(window, stored, 9, 9, 8);
        if ready.is_empty() {
            return queued;
        }
        for key in ready {
            window.queue(&entry(stored[&key], key));
            queued.push(key);
        }
    }
}

#[test]
fn function_whose_calls_wait_delays_nothing_else_of_its_class() {
    let mut window = window_of(4);
    let mut stored: Stored = (1..=1_000).map(|index| (key(1, index), "A.f")).collect();
    assert_eq!(queue_all(&mut window, &stored), [key(1, 1), key(1, 2)]);

    stored.extend([(key(9, 1), "A"), (key(9, 2), "A.g")]);
    let (ready, _) = search(&mut window, &stored, 9, 9, 8);
    assert_eq!(ready, [key(9, 1), key(9, 2)]);
}

#[test]
fn start_of_a_task_queues_the_next_one_at_a_cost_that_the_backlog_does_not_change() {
    let read_for_each = [200, 4_000].map(|tasks| {
        let mut window = window_of(4);
        let mut stored: Stored = (1..=tasks).map(|index| (key(1, index), "A.f")).collect();
        let mut queued = Vec::new();
        READ.set(0);
        for index in 1..=tasks {
            queued.extend(queue_all(&mut window, &stored));
            assert!(queued.len() <= 4);
            let next = queued.remove(0);
            assert_eq!(next, key(1, index));
            window.free_place(next);
            stored.remove(&next);
            window.done(DeliveryEnd::Settled(next));
        }
        assert!(window.queued.is_empty() && window.delivering.is_empty());
        READ.get() as u64 / tasks
    });
    assert!(
        read_for_each[1] <= read_for_each[0] + 1,
        "{read_for_each:?}"
    );
}

fn settle(window: &mut DeliveryWindow, stored: &mut Stored, key: ReadyKey) {
    stored.remove(&key);
    window.done(DeliveryEnd::Settled(key));
}

#[test]
fn busy_object_has_one_slot_and_a_bounded_number_of_followers() {
    let mut window = window_of(8);
    let mut stored: Stored = (1..=1_000).map(|index| (key(1, index), "A/hot")).collect();
    let (ready, _) = search(&mut window, &stored, 9, 9, 8);
    let follows: Vec<_> = ready.iter().map(|key| window.is_following(*key)).collect();
    assert_eq!(follows, [false, true, true, true]);

    stored.extend((1..=4).map(|index| (key(9, index), "A")));
    let (ready, _) = search(&mut window, &stored, 9, 9, 8);
    assert_eq!(ready, [key(9, 1), key(9, 2), key(9, 3)]);

    settle(&mut window, &mut stored, key(1, 1));
    let (ready, _) = search(&mut window, &stored, 9, 9, 8);
    assert_eq!(ready, [key(1, 5), key(9, 4)]);
}

#[test]
fn message_of_a_busy_object_has_a_cost_that_the_backlog_does_not_change() {
    // Other partitions can have all followers.
    for followers in [0, 8] {
        let read_for_each = [200, 4_000].map(|messages| {
            let mut window = DeliveryWindow::new(8, Pool::new(followers));
            let mut stored: Stored = (1..=messages)
                .map(|index| (key(1, index), "A/hot"))
                .collect();
            let mut delivering = Vec::new();
            READ.set(0);
            for index in 1..=messages {
                delivering.extend(search(&mut window, &stored, 9, 9, 8).0);
                assert_eq!(delivering.remove(0), key(1, index));
                settle(&mut window, &mut stored, key(1, index));
            }
            assert!(window.queued.is_empty() && window.delivering.is_empty());
            READ.get() as u64 / messages
        });
        assert!(
            read_for_each[1] <= read_for_each[0] + 1,
            "{read_for_each:?}"
        );
    }
}

#[test]
fn many_objects_with_backlogs_need_few_lanes() {
    let mut window = DeliveryWindow::new(4, Pool::new(0));
    let objects: Vec<&str> = (0..100)
        .map(|number| &*format!("A/{number}").leak())
        .collect();
    let mut stored: Stored = (0..300)
        .map(|index| (key(1, index), objects[index as usize % 100]))
        .collect();
    let mut delivering = Vec::new();
    while !stored.is_empty() {
        delivering.extend(search(&mut window, &stored, 9, 9, 128).0);
        assert!(window.waiting.len() <= 8, "{}", window.waiting.len());
        settle(&mut window, &mut stored, delivering.remove(0));
    }
}

proptest! {
    /// Messages become ready, are queued, fail, and are settled in any order: each one is delivered
    /// as soon as its lane has a slot.
    #[test]
    fn every_message_is_delivered(
        steps in proptest::collection::vec((0..9_u8, any::<usize>(), 0..5_u64), 0..200),
        page in 2..6_usize,
    ) {
        let mut window = window_of(6);
        let mut stored = Stored::new();
        let mut delivering = Vec::new();
        let mut clock = 1;
        for (index, (step, which, ms)) in (1..).zip(steps) {
            let nth = which % delivering.len().max(1);
            match step {
                0 | 1 => {
                    clock += ms;
                    let class = ["A", "A.f", "A.f", "A.g", "C", "A/x", "A/y", "C/x"][which % 8];
                    let new = (0..which % 7).map(|nth| ReadyKey { nth: nth as u32, ..key(clock, index) });
                    stored.extend(new.map(|key| (key, class)));
                }
                2 if !delivering.is_empty() => {
                    let done = delivering.swap_remove(nth);
                    stored.remove(&done);
                    window.done(DeliveryEnd::Settled(done));
                }
                3 if !delivering.is_empty() => { // to be delivered again later
                    let done = delivering.swap_remove(nth);
                    let class = stored.remove(&done).unwrap();
                    stored.insert(key(clock + ms, index), class);
                    window.done(DeliveryEnd::Settled(done));
                }
                4 if !delivering.is_empty() => {
                    let done = delivering.swap_remove(nth);
                    window.done(DeliveryEnd::Unsettled(entry(stored[&done], done)));
                }
                5 | 6 if !delivering.is_empty() => {
                    let entry = entry(stored[&delivering[nth]], delivering[nth]);
                    match window.delivering[&entry.key] {
                        Stage::Running { .. } if entry.function.is_some() => window.queue(&entry),
                        _ => window.free_place(entry.key),
                    }
                }
                _ => {
                    let now = clock + ms;
                    delivering.extend(search(&mut window, &stored, clock, now, page).0);
                    let waits = |(key, class): (&ReadyKey, &&str)| {
                        key.at_ms <= now
                            && !delivering.contains(key)
                            && window.slots.check(&entry(class, *key).class).is_ok()
                            && window.has_capacity(&lane_of(&entry(class, *key)))
                    };
                    prop_assert!(!stored.iter().any(waits));
                }
            }
            let is_running = |stage: &&Stage| matches!(stage, Stage::Running { .. });
            prop_assert!(window.delivering.values().filter(is_running).count() <= 6);
            prop_assert!(window.queued.values().all(|count| *count < 6));
        }
        while !stored.is_empty() {
            delivering.extend(search(&mut window, &stored, clock, u64::MAX, page).0);
            prop_assert!(!delivering.is_empty());
            for done in delivering.drain(..) {
                stored.remove(&done);
                window.done(DeliveryEnd::Settled(done));
            }
        }
    }
}
