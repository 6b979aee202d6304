//! When the next turn can build on a write set, and the limit of messages that are not due yet.

#![allow(clippy::unwrap_used)]

use oprc_odgm::ReplaceTurn;
use oprc_types::wire::Tag;

use super::*;

const HEAD: Head = Head {
    tag: Tag {
        incarnation: 7,
        version: 3,
    },
    field_generation: 8,
    bytes: 0,
};

fn changing(change: Change) -> WriteSet {
    WriteSet {
        change: ObjectChange::new(change, Vec::new()),
        ..WriteSet::unchanged()
    }
}

#[test]
fn next_head_is_foreseen_unless_the_object_is_recreated() {
    let next = Head {
        tag: Tag {
            incarnation: 7,
            version: 4,
        },
        field_generation: 8,
        bytes: 0,
    };
    for (change, head, expected) in [
        (Change::Merge, Some(HEAD), Some(next)),
        (Change::Keep, Some(HEAD), Some(HEAD)),
        (Change::Merge, None, None),
        (Change::Keep, None, None),
        (Change::Replace, Some(HEAD), None),
        (Change::Delete, Some(HEAD), None),
        (Change::Recreate, Some(HEAD), None),
    ] {
        assert_eq!(changing(change).next_head(head), expected, "{change:?}");
    }
}

#[test]
fn next_turn_waits_for_timers_but_not_for_other_messages() {
    let with = |messages| WriteSet {
        messages,
        ..changing(Change::Keep)
    };
    let send = |key: Option<&str>| {
        let sent = OutgoingMessage {
            key: key.map(str::to_owned),
            ..OutgoingMessage::default()
        };
        with(MessageEffects {
            sends: vec![sent],
            ..MessageEffects::default()
        })
    };
    assert_eq!(send(None).next_head(Some(HEAD)), Some(HEAD));
    assert_eq!(send(Some("timer")).next_head(Some(HEAD)), None);
    let cancel = with(MessageEffects {
        cancels: vec!["timer".into()],
        ..MessageEffects::default()
    });
    assert_eq!(cancel.next_head(Some(HEAD)), None);
}

#[test]
fn messages_of_an_object_that_are_not_due_yet_are_limited() {
    let new = |sends| MessageEffects {
        sends: vec![OutgoingMessage::default(); sends],
        cancels: vec!["timer".into()],
        ..MessageEffects::default()
    };
    let check = |timers, bytes, sends| check_timers(TimerTotals { timers, bytes }, &new(sends));
    assert_eq!(check(OBJECT_TIMERS_MAX, 0, 1), Ok(()));
    assert_eq!(
        check(OBJECT_TIMERS_MAX, 0, 2).unwrap_err().kind(),
        Code::WriteLimit
    );
    assert_eq!(
        check(1, OBJECT_TIMERS_BYTES_MAX, 1).unwrap_err().kind(),
        Code::WriteLimit
    );
    // An object without timers has the same limit.
    assert_eq!(check(0, 0, OBJECT_TIMERS_MAX as usize), Ok(()));
    let refused = check(0, 0, OBJECT_TIMERS_MAX as usize + 1);
    assert_eq!(refused.unwrap_err().kind(), Code::WriteLimit);
}

#[test]
fn next_turn_builds_on_the_end_of_a_lock_but_not_on_its_continuation() {
    let with = |lock_change| WriteSet {
        lock_change: Some(lock_change),
        ..changing(Change::Keep)
    };
    assert_eq!(with(LockChange::End(1)).next_head(Some(HEAD)), Some(HEAD));
    let replace = ReplaceTurn {
        id: 1,
        turn: bytes::Bytes::new(),
    };
    assert_eq!(
        with(LockChange::Replace(replace)).next_head(Some(HEAD)),
        None
    );
}

#[test]
fn cancelled_timers_count_for_the_size_of_a_transaction() {
    let mut write_set = WriteSet::unchanged();
    write_set.messages.cancels = vec!["x".repeat(200); 3];
    assert_eq!(write_set.bytes(), 600);
}
