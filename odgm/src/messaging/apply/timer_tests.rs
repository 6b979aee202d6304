//! What timers do to the messages of a partition.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, PartitionId};
use prost::Message as _;

use super::test_partition::{TestPartition, at, named, outgoing};
use super::*;
use crate::messaging::keys;

#[test]
fn timers_fire_in_order_and_never_early() {
    let mut partition = TestPartition::new(PartitionId(1));
    for (due, payload) in [(30, "c"), (10, "a"), (20, "b1"), (20, "b2"), (900, "late")] {
        partition.send(1, &at(due, outgoing("s", "r", PartitionId(1), payload)));
    }
    assert_eq!(partition.fire_timers(9, 99), MessageReply::Done(0));
    assert_eq!(
        partition.fire_timers(25, 2),
        MessageReply::Done(2),
        "up to the limit"
    );
    assert_eq!(partition.fire_timers(25, 99), MessageReply::Done(1));
    // Sent without a delay, but it must not overtake the timer that is due and has not fired.
    partition.send(40, &outgoing("s", "r", PartitionId(1), "now"));
    partition.send(40, &outgoing("s", "q", PartitionId(1), "other pair"));
    assert_eq!(
        partition.fire_timers(39, 99),
        MessageReply::Done(2),
        "the clock does not go back"
    );
    assert_eq!(
        partition.run_all(99),
        ["a", "other pair", "b1", "b2", "c", "now"]
    );
    assert_eq!(partition.fire_timers(900, 99), MessageReply::Done(1));
    assert_eq!(
        (partition.run_all(900), partition.record_count()),
        (vec!["late".to_owned()], 0)
    );
}

#[test]
fn one_entry_fires_more_timers_than_are_read_at_once() {
    let mut partition = TestPartition::new(PartitionId(1));
    for n in 10..60 {
        partition.send(
            1,
            &at(10, outgoing("s", "r", PartitionId(1), &n.to_string())),
        );
    }
    assert_eq!(partition.fire_timers(10, 45), MessageReply::Done(45));
    assert_eq!(partition.fire_timers(10, 45), MessageReply::Done(5));
    assert_eq!(
        partition.run_all(10),
        (10..60).map(|n| n.to_string()).collect::<Vec<_>>()
    );
}

#[test]
fn deleted_object_loses_its_timers() {
    let mut partition = TestPartition::new(PartitionId(1));
    for from in ["s", "st"] {
        partition.send(
            1,
            &named("a", at(10, outgoing(from, "r", PartitionId(1), from))),
        );
        partition.send(
            1,
            &named("b", at(10, outgoing(from, "r", PartitionId(1), from))),
        );
    }
    partition.send(
        1,
        &at(10, outgoing("s", "r", PartitionId(1), "without a name")),
    );
    partition.entry(2, |messages| {
        // an earlier commit of the same entry has set it
        send(
            messages,
            ClassId(1),
            &named("c", at(10, outgoing("s", "r", PartitionId(1), "s"))),
        )
        .unwrap();
        cancel_all(messages, ClassId(1), "s").unwrap();
    });
    assert_eq!(partition.fire_timers(99, 99), MessageReply::Done(3));
    assert_eq!(partition.run_all(99), ["st", "without a name", "st"]);
    assert_eq!(partition.record_count(), 0);
}

#[test]
fn timers_of_an_object_are_counted_until_they_are_sent_or_cancelled() {
    let mut partition = TestPartition::new(PartitionId(1));
    partition.entry(1, |messages| {
        for name in ["a", "b"] {
            send(
                messages,
                ClassId(1),
                &named(name, at(10, outgoing("s", "r", PartitionId(1), "12345"))),
            )
            .unwrap();
        }
        send(
            messages,
            ClassId(1),
            &outgoing("s", "q", PartitionId(1), "now"),
        )
        .unwrap();
    });
    let totals = |partition: &TestPartition| {
        let stored = &partition.stored[&keys::timer_totals(ClassId(1), "s")];
        TimerTotals::decode(&**stored).unwrap()
    };
    let both = totals(&partition);
    assert!(both.timers == 2 && both.bytes > 10, "{both:?}");
    assert!(partition.cancel_timer(2, ClassId(1), "s", "a"));
    assert_eq!(
        totals(&partition),
        TimerTotals {
            timers: 1,
            bytes: both.bytes / 2
        }
    );
    partition.fire_timers(10, 99);
    assert_eq!(
        (partition.run_all(10).len(), partition.record_count()),
        (2, 0)
    );
}

#[test]
fn named_timer_can_be_replaced_and_cancelled_only_by_its_sender() {
    let mut partition = TestPartition::new(PartitionId(1));
    partition.send(
        1,
        &named("k", at(10, outgoing("s", "r", PartitionId(1), "old"))),
    );
    partition.send(
        1,
        &named(
            "k",
            at(10, outgoing("t", "r", PartitionId(1), "of another")),
        ),
    );
    partition.send(
        2,
        &named("k", at(20, outgoing("s", "r", PartitionId(1), "new"))),
    );
    assert!(
        !partition.cancel_timer(3, ClassId(2), "s", "k"),
        "another class"
    );
    assert!(!partition.cancel_timer(3, ClassId(1), "s", "other"));
    partition.fire_timers(99, 99);
    assert_eq!(partition.run_all(99), ["of another", "new"]);
    assert!(
        !partition.cancel_timer(99, ClassId(1), "s", "k"),
        "it has fired"
    );
    partition.send(
        100,
        &named("k", at(200, outgoing("s", "r", PartitionId(1), "never"))),
    );
    assert!(partition.cancel_timer(101, ClassId(1), "s", "k"));
    assert!(!partition.cancel_timer(102, ClassId(1), "s", "k"));
    assert_eq!(
        (partition.fire_timers(999, 99), partition.record_count()),
        (MessageReply::Done(0), 0)
    );
}

#[test]
fn timers_of_a_locked_object_wait_until_the_lock_ends() {
    let mut partition = TestPartition::new(PartitionId(1));
    for (due, name) in [
        (10, "cancelled"),
        (20, "first"),
        (30, "second"),
        (900, "late"),
    ] {
        partition.send(
            1,
            &named(name, at(due, outgoing("s", "r", PartitionId(1), name))),
        );
    }
    partition.is_locked = true;
    assert_eq!(partition.fire_timers(50, 99), MessageReply::Done(3));
    assert_eq!(
        partition.fire_timers(50, 99),
        MessageReply::Done(0),
        "they are not found again"
    );
    assert_eq!(partition.run_all(50), [""; 0]);
    // The turn was told that these timers exist, and may still cancel them.
    assert!(partition.cancel_timer(60, ClassId(1), "s", "cancelled"));
    partition.is_locked = false;
    partition.entry(70, |messages| {
        send_parked_timers(messages, ClassId(1), "s").unwrap();
    });
    assert_eq!(partition.run_all(70), ["first", "second"]);
    partition.fire_timers(900, 99);
    assert_eq!(
        (partition.run_all(900), partition.record_count()),
        (vec!["late".to_owned()], 0)
    );
}

#[test]
fn entry_reads_no_timer_that_is_not_due() {
    let mut partition = TestPartition::new(PartitionId(1));
    for due in [10, 900, 900, 900] {
        partition.send(1, &at(due, outgoing("s", "r", PartitionId(1), "x")));
    }
    partition.scanned.set(0);
    assert_eq!(partition.fire_timers(10, 99), MessageReply::Done(1));
    assert_eq!(partition.scanned.get(), 1);
}
