#![allow(clippy::unwrap_used)]

use oprc_types::catalog::{Class, ClassSettings};

use super::*;
use crate::state_machine::holds::BeginHold;
use crate::state_machine::messaging::{Message, OutgoingMessage, SettleMessage, send};
use crate::testing::{TestDataDir, message_entry};

const OWN_GROUP: u64 = 1;

fn message(from_class: &str, class: &str, to_group: u64) -> OutgoingMessage {
    let message = Message {
        from_class: from_class.into(),
        class: class.into(),
        ..Message::default()
    };
    OutgoingMessage {
        message,
        to_group,
        ..OutgoingMessage::default()
    }
}

/// The commit of a call that sends small messages.
fn call(messages: usize, to_group: u64) -> CommitRecord {
    CommitRecord {
        sends: vec![message("Red1", "Red1", to_group); messages],
        ..CommitRecord::default()
    }
}

fn message_turn(messages: usize) -> CommitRecord {
    CommitRecord {
        settle: Some(SettleMessage::default()),
        ..call(messages, OWN_GROUP)
    }
}

/// Whether a commit is admitted while each outbox has delivered `trimmed` of 10 messages.
fn admits(sends: &mut TeamSends, commit: &CommitRecord, trimmed: u64) -> bool {
    admits_at(sends, commit, trimmed, Instant::now())
}

fn admits_at(sends: &mut TeamSends, commit: &CommitRecord, trimmed: u64, now: Instant) -> bool {
    let outbox = |_| {
        Ok(OutboxRecord {
            last: 10,
            trimmed,
            ..OutboxRecord::default()
        })
    };
    sends
        .admit(
            Demand::of(commit, OWN_GROUP),
            commit.hold.as_ref(),
            &outbox,
            now,
        )
        .is_ok()
}

#[test]
fn third_window_begins_when_the_first_has_left_the_outbox() {
    let messages = WINDOW_BYTES / MESSAGE_BYTES_MIN;
    let sends = &mut TeamSends::default();
    for count in [messages, messages - 1, 1] {
        assert!(admits(sends, &call(count, 2), 0));
    }
    assert!(!admits(sends, &call(1, 2), 9));
    assert!(admits(sends, &call(1, 3), 0) && admits(sends, &call(1, OWN_GROUP), 0));
    assert!(admits(sends, &call(1, 2), 10));
}

#[test]
fn backlog_throttles_calls_first_and_never_turns_that_do_not_add_to_it() {
    let expiry = CommitRecord {
        sends: vec![OutgoingMessage::expiry("Red1", "o", OWN_GROUP, 9)],
        ..CommitRecord::default()
    };
    let commits = [call(1, OWN_GROUP), message_turn(2), message_turn(1), expiry];
    for (backlog, expected) in [
        (CALL_BACKLOG_MAX - 1, [true, true, true, true]),
        (CALL_BACKLOG_MAX, [false, true, true, true]),
        (MESSAGE_BACKLOG_MAX - 1, [false, true, true, true]),
        (MESSAGE_BACKLOG_MAX, [false, false, true, true]),
    ] {
        let mut sends = TeamSends {
            backlog,
            throttled_until: Some(Instant::now() + Duration::from_hours(1)),
            ..TeamSends::default()
        };
        let admitted = commits
            .each_ref()
            .map(|commit| admits(&mut sends, commit, 0));
        assert_eq!(admitted, expected, "{backlog}");
    }
}

fn full_backlog() -> TeamSends {
    TeamSends {
        backlog: CALL_BACKLOG_MAX,
        ..TeamSends::default()
    }
}

#[test]
fn team_with_a_full_backlog_sends_at_a_low_rate() {
    let now = Instant::now();
    let sends = &mut full_backlog();
    let one = call(1, OWN_GROUP);
    assert!(admits_at(sends, &call(250, OWN_GROUP), 0, now) && admits_at(sends, &one, 0, now));
    assert!(!admits_at(sends, &one, 0, now));
    assert!(admits_at(sends, &one, 0, now + THROTTLE_STEP));
    assert!(!admits_at(sends, &one, 0, now + THROTTLE_STEP));
}

#[test]
fn held_turn_that_exceeds_a_limit_ends_but_the_next_one_waits() {
    let now = Instant::now();
    let begin = CommitRecord {
        hold: Some(HoldChange::Begin(BeginHold::default())),
        ..CommitRecord::default()
    };
    let end = CommitRecord {
        hold: Some(HoldChange::End(1)),
        ..call(WINDOW_BYTES / MESSAGE_BYTES_MIN, 2)
    };
    assert!(SendLimits::apply_to(&begin) && !SendLimits::apply_to(&call(0, 2)));
    // The backlog needs time, and the window a delivery.
    let later = now + Duration::from_mins(1);
    for (mut sends, trimmed, at) in [(full_backlog(), 10, later), (TeamSends::default(), 0, now)] {
        for commit in [&begin, &end, &end, &end] {
            assert!(admits_at(&mut sends, commit, trimmed, now));
        }
        for _ in 0..2 {
            assert!(!admits_at(&mut sends, &begin, trimmed, now));
        }
        assert!(admits_at(&mut sends, &begin, 10, at));
    }
}

#[test]
fn backlog_is_counted_after_many_messages_and_repeatedly_while_it_is_full() {
    let now = Instant::now();
    let sends = &mut TeamSends::default();
    assert!(admits(
        sends,
        &call(COUNT_AFTER_MESSAGES as usize - 1, OWN_GROUP),
        0
    ));
    assert!(!sends.begin_count(now));
    assert!(admits(sends, &call(1, OWN_GROUP), 0));
    assert!(sends.begin_count(now) && !sends.begin_count(now + COUNT_INTERVAL));
    sends.backlog = CALL_BACKLOG_MAX;
    assert!(
        !sends.begin_count(now + COUNT_INTERVAL / 2) && sends.begin_count(now + COUNT_INTERVAL)
    );
}

#[tokio::test]
async fn backlog_has_the_messages_among_all_classes_of_the_team() {
    let dir = TestDataDir::new();
    let state = dir.group(OWN_GROUP);
    message_entry(&state, 1, 1, |messages| {
        let of_team = [
            ("Red1", "Red1"),
            ("Red1", "Red1"),
            ("Red1", "Red2"),
            ("Red2", "RedUndeployed"),
        ];
        let of_others = [
            ("Blue", "Red1"),
            ("", "Red1"),
            ("Red1", "Blue"),
            ("Red1", "Re"),
        ];
        for (from, to) in of_team.into_iter().chain(of_others) {
            send(messages, 1, &message(from, to, OWN_GROUP)).unwrap();
        }
    });
    let class = Class {
        settings: ClassSettings::of_team("Red*"),
        ..Class::default()
    };
    let teams = ClassTeams::new([&class].into_iter());
    let team = class.settings.team().unwrap();
    let limits = SendLimits::default();
    for commit in [
        call(COUNT_AFTER_MESSAGES as usize, OWN_GROUP),
        call(1, OWN_GROUP),
    ] {
        limits.admit(&state, &teams, team, &commit).await.unwrap();
    }
    assert_eq!(limits.0.lock()[&team].backlog, 4);
    let one_class = ClassSettings::of_team("Red1");
    assert_eq!(
        state
            .team_backlog(one_class.team_classes().unwrap(), 9)
            .unwrap(),
        2
    );
}
