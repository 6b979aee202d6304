//! Tests of the measurement of teams, and of its pauses.

#![allow(clippy::unwrap_used)]
use std::cell::Cell;

use oprc_types::access::ClassPattern;

use super::*;
use crate::state_machine::messaging::{AsyncInvocation, Message};

#[tokio::test(flavor = "multi_thread")]
async fn first_team_gives_large_values_blocks_of_their_own() {
    let dir = tempfile::tempdir().unwrap();
    let odgm = Odgm::open(crate::OdgmConfig::new(dir.path()))
        .await
        .unwrap();
    let separates = || {
        odgm.measure_teams(&|_| 1, &mut TimerScan::default())
            .unwrap();
        odgm.state_db().separates_large_values()
    };
    assert!(!separates());
    let red = ClassPatterns::new(ClassPattern::parse("Red*"));
    odgm.add_team_component(&red, Digest::of(b"code"), 1);
    assert!(separates());
    odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_of_a_team_without_classes_begins_the_measurement() {
    let red = ClassPatterns::new(ClassPattern::parse("Red*"));
    let dir = tempfile::tempdir().unwrap();
    let config = crate::OdgmConfig::new(dir.path());
    let odgm = Odgm::open(config).await.unwrap();
    let partition = odgm.partitions().remove(0);
    let ready = async {
        while partition.leader_term().is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let ready = tokio::time::timeout(Duration::from_mins(1), ready);
    ready.await.unwrap();
    let is_measured_after = async |is_from_team: bool, team: Option<ClassPatterns>| {
        let call = AsyncInvocation {
            team,
            ..AsyncInvocation::default()
        };
        let message = Message {
            class: "Audit".into(),
            object: "a".into(),
            async_invocation: Some(call),
            ..Message::default()
        };
        let enqueued = partition.enqueue_invocation(message, is_from_team, 9, u64::MAX);
        enqueued.await.unwrap();
        let mut timers = TimerScan::default();
        odgm.measure_teams(&|_| 0, &mut timers).unwrap();
        odgm.state_db().teams.get(unowned_names()).is_some()
    };
    assert!(!is_measured_after(false, None).await);
    assert!(is_measured_after(true, Some(red)).await);
    assert!(odgm.state_db().guards_large_values());
    odgm.shutdown().await;
}

/// Returns how many compactions are skipped before the next one, which frees `freed_bytes`. One byte is little.
fn skipped(backoff: &mut CompactionBackoff, deletions: u64, freed_bytes: u64) -> usize {
    let cause = || CompactionCause {
        deletions,
        ..CompactionCause::default()
    };
    let skipped = (0..1_000).position(|_| backoff.take_turn(cause()));
    backoff.record(freed_bytes, FREED_DIVISOR);
    skipped.unwrap()
}

#[test]
fn compactions_that_free_little_become_rare_until_a_deletion() {
    let mut backoff = CompactionBackoff::default();
    let idle = [1; 8].map(|freed_bytes| skipped(&mut backoff, 0, freed_bytes));
    assert_eq!(idle, [0, 1, 3, 7, 15, 31, 63, 63]);
    let after_deletion = [0, 2, 0, 0].map(|freed_bytes| skipped(&mut backoff, 1, freed_bytes));
    assert_eq!(after_deletion, [0, 1, 0, 1]);
}

#[test]
fn deletions_that_free_little_do_not_end_the_backoff_forever() {
    let mut backoff = CompactionBackoff::default();
    for deletions in 1..=FRUITLESS_COMPACTIONS_MAX {
        assert_eq!(skipped(&mut backoff, deletions.into(), 1), 0);
    }
    assert_eq!(skipped(&mut backoff, 100, 1), FORCED_SKIPS as usize);
    assert_eq!(skipped(&mut backoff, 101, 2), FORCED_SKIPS as usize);
    assert_eq!(skipped(&mut backoff, 102, 1), 0, "the last one freed much");
}

#[test]
fn slow_scan_of_timers_earns_a_limited_pause_that_growth_ends() {
    let clock = Cell::new(Instant::now());
    let mut timers = TimerScan::default();
    let team = Team::of(&ClassPatterns::default());
    let mut bytes_after = |wait: Duration, stored_bytes: u64| {
        clock.set(clock.get() + wait);
        let scan = || {
            clock.set(clock.get() + PAUSE_MAX);
            Ok([(team, stored_bytes)].into())
        };
        timers
            .repeat_if_due(|| clock.get(), stored_bytes, 10, scan)
            .unwrap();
        timers.bytes_by_team[&team]
    };
    let instant = Duration::from_nanos(1);
    assert_eq!(bytes_after(Duration::ZERO, 1), 1);
    let almost = SCAN_PAUSE_MAX.saturating_sub(instant);
    assert_eq!(bytes_after(almost, 2), 1);
    assert_eq!(bytes_after(instant, 3), 3);
    assert_eq!(bytes_after(instant, 13), 3);
    assert_eq!(bytes_after(instant, 14), 14);
}
