#![allow(clippy::unwrap_used)]

use std::slice::from_ref;

use oprc_types::access::ClassPatterns;
use oprc_types::catalog::{Class, ClassSettings};

use super::*;
use crate::state_machine::holds::BeginHold;
use crate::state_machine::messaging::{Message, OutgoingMessage, ReadyKey, SettleMessage, send};
use crate::testing::{TestDataDir, message_entry};

const OWN_GROUP: u64 = 1;
/// The numbers of a class of each team, and of one without a team.
const RED: u64 = 0;
const BLUE: u64 = 1;
const NO_TEAM: u64 = 2;

fn teams() -> ClassTeams {
    let classes = [(RED, "Red*"), (BLUE, "Blue*")].map(|(id, pattern)| Class {
        id,
        settings: ClassSettings::of_team(pattern),
        ..Class::default()
    });
    let without_team = Class {
        id: NO_TEAM,
        ..Class::default()
    };
    ClassTeams::new(classes.iter().chain([&without_team]))
}

fn applies_to(commits: &[CommitRecord]) -> bool {
    SendLimits::apply_to(commits, |class| teams().of(class))
}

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
        class: RED,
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

fn begin_hold(message: Option<ReadyKey>) -> CommitRecord {
    let begin = BeginHold {
        message,
        ..BeginHold::default()
    };
    CommitRecord {
        hold: Some(HoldChange::Begin(begin)),
        ..call(0, OWN_GROUP)
    }
}

/// Whether a commit is admitted while each outbox has delivered `trimmed` of 10 messages.
fn admits(sends: &mut TeamSends, commit: &CommitRecord, trimmed: u64) -> bool {
    admits_at(sends, commit, trimmed, Instant::now())
}

fn admits_at(sends: &mut TeamSends, commit: &CommitRecord, trimmed: u64, now: Instant) -> bool {
    admits_all(sends, from_ref(commit), trimmed, now)
}

fn admits_all(sends: &mut TeamSends, commits: &[CommitRecord], trimmed: u64, now: Instant) -> bool {
    let outbox = |_| {
        Ok(OutboxRecord {
            last: 10,
            trimmed,
            ..OutboxRecord::default()
        })
    };
    let teams = teams();
    let red = teams.of(RED).unwrap();
    let limits = SendLimits::default();
    limits.0.lock().insert(red, std::mem::take(sends));
    let part = PartDemands {
        limits: &limits,
        by_team: Demand::by_team(commits, &teams, OWN_GROUP),
        outbox,
    };
    let admitted = SendLimits::admit_demands(vec![part], now);
    *sends = limits.0.lock().remove(&red).unwrap();
    admitted.is_ok()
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
    let begin = begin_hold(None);
    let end = CommitRecord {
        hold: Some(HoldChange::End(1)),
        ..call(WINDOW_BYTES / MESSAGE_BYTES_MIN, 2)
    };
    assert!(applies_to(from_ref(&begin)) && !applies_to(&[call(0, 2)]));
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
fn end_of_a_hold_waits_when_it_has_exceeded_the_window_too_far() {
    let red = teams().of(RED).unwrap();
    for (bytes, trimmed, expected) in [
        (END_WINDOW_BYTES - 1, 9, true),
        (END_WINDOW_BYTES, 9, false),
        (END_WINDOW_BYTES, 10, true),
    ] {
        let window = Window {
            bytes,
            begun_after: 10,
        };
        let sends = TeamSends {
            windows: HashMap::from([(2, window)]),
            ..TeamSends::default()
        };
        let limits = SendLimits::default();
        limits.0.lock().insert(red, sends);
        let outbox = OutboxRecord {
            last: 10,
            trimmed,
            ..OutboxRecord::default()
        };
        let has_room = limits.has_room_for_end(red, 2, || Ok(outbox)).unwrap();
        assert_eq!(has_room, expected, "{bytes} {trimmed}");
    }
}

#[test]
fn throttled_senders_do_not_keep_turns_from_calling_others() {
    let now = Instant::now();
    let sends = &mut full_backlog();
    sends.backlog = MESSAGE_BACKLOG_MAX;
    assert!(admits_at(sends, &call(251, OWN_GROUP), 0, now));
    assert!(!admits_at(sends, &call(1, OWN_GROUP), 0, now));
    for message in [None, Some(ReadyKey::default())] {
        assert!(admits_at(sends, &begin_hold(message), 0, now));
    }
}

#[test]
fn held_senders_stop_the_holds_of_calls_before_those_of_messages() {
    let now = Instant::now();
    let sends = &mut full_backlog();
    let end = |messages| CommitRecord {
        hold: Some(HoldChange::End(1)),
        ..call(messages, OWN_GROUP)
    };
    assert!(admits_at(sends, &end(250), 0, now) && admits_at(sends, &begin_hold(None), 0, now));
    assert!(admits_at(sends, &end(1), 0, now) && admits_at(sends, &call(1, OWN_GROUP), 0, now));
    let begins = [None, Some(ReadyKey::default())].map(begin_hold);
    for (backlog, expected) in [
        (CALL_BACKLOG_MAX - 1, [true, true]),
        (CALL_BACKLOG_MAX, [false, true]),
        (MESSAGE_BACKLOG_MAX - 1, [false, true]),
        (MESSAGE_BACKLOG_MAX, [false, false]),
    ] {
        sends.backlog = backlog;
        let admitted = begins
            .each_ref()
            .map(|begin| admits_at(sends, begin, 0, now));
        assert_eq!(admitted, expected, "{backlog}");
    }
}

#[test]
fn commits_of_a_part_count_for_the_teams_of_their_own_classes() {
    let messages = WINDOW_BYTES / MESSAGE_BYTES_MIN;
    let sending = |class, messages| CommitRecord {
        class,
        ..call(messages, 2)
    };
    let sends = &mut TeamSends::default();
    let mut admits = |commits: &[CommitRecord]| admits_all(sends, commits, 0, Instant::now());
    for other in [NO_TEAM, BLUE] {
        assert!(admits(&[sending(RED, 0), sending(other, messages)]));
        let of_red = [sending(other, 0), sending(RED, messages)];
        assert!(applies_to(&of_red) && admits(&of_red));
    }
    assert!(!admits(&[sending(NO_TEAM, 0), sending(RED, 1)]));
    assert!(admits(&[sending(RED, 0), sending(BLUE, 1)]));
    assert!(!applies_to(&[sending(RED, 0), sending(NO_TEAM, 1)]));
}

#[test]
fn commit_that_one_team_must_not_send_counts_for_no_team_in_any_partition() {
    let now = Instant::now();
    let teams = teams();
    let commit = CommitRecord {
        class: BLUE,
        ..message_turn(1)
    };
    let commits = [commit, call(1, OWN_GROUP)];
    for class in [RED, BLUE] {
        let throttled = TeamSends {
            backlog: MESSAGE_BACKLOG_MAX,
            throttled_until: Some(now + 2 * THROTTLE_BURST),
            ..TeamSends::default()
        };
        let limits = SendLimits::default();
        limits.0.lock().insert(teams.of(class).unwrap(), throttled);
        let unused = SendLimits::default();
        let parts = [&unused, &limits].map(|limits| PartDemands {
            limits,
            by_team: Demand::by_team(&commits, &teams, OWN_GROUP),
            outbox: |_: u64| Ok(OutboxRecord::default()),
        });
        assert!(SendLimits::admit_demands(parts.into(), now).is_err());
        for partition in [unused, limits] {
            let sends = partition.0.lock();
            assert!(sends.values().all(|sends| sends.sent_since_count == 0));
        }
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
    let teams = teams();
    let team = teams.of(RED).unwrap();
    let limits = SendLimits::default();
    for commit in [
        call(COUNT_AFTER_MESSAGES as usize, OWN_GROUP),
        call(1, OWN_GROUP),
    ] {
        let part = SendingPart {
            limits: &limits,
            state: &state,
            commits: from_ref(&commit),
        };
        SendLimits::admit(vec![part], &teams).await.unwrap();
    }
    assert_eq!(limits.0.lock()[&team].backlog, 4);
    let overlapping = ClassPatterns {
        patterns: ["Red*", "Red1", "Red2*"].map(String::from).into(),
    };
    assert_eq!(state.team_backlog(&overlapping, 99).unwrap(), 4);
    let one_class = ClassSettings::of_team("Red1");
    assert_eq!(
        state
            .team_backlog(one_class.team_classes().unwrap(), 9)
            .unwrap(),
        2
    );
}
