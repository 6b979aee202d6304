//! Decides which groups are verified, and when.

use std::time::Duration;

use oprc_types::id::GroupId;
use oprc_types::wire::VerificationResult;

use crate::records::VerificationRecord;

/// After a verification that found a difference, the next one is due after this time.
const RECHECK: Duration = Duration::from_hours(1);
/// Each interval is shorter or longer by up to this part, so that groups do not stay in step.
const SPREAD_PERCENT: u64 = 10;
/// Verifications that one leader runs at the same time. Until a replica has its checksum, its
/// database keeps all versions that the computation reads, so many at a time would fill the disk.
const RUNNING_MAX: usize = 2;

/// A group that this host leads.
#[derive(Debug, Clone, Copy)]
pub(super) struct ScheduledGroup {
    pub(crate) group: GroupId,
    /// A verification runs. It is never replaced by another one, because then none might end.
    pub(super) is_running: bool,
    /// An operator has demanded a verification.
    pub(super) is_demanded: bool,
    /// If a scheduled verification is due: when the last one ended; 0 if there was none.
    pub(super) due_since_ms: Option<u64>,
}

/// The groups whose verifications begin now: those that operators demand, or else the one that has
/// been due for longest if no verification runs.
pub(super) fn next_groups(led: &[ScheduledGroup]) -> Vec<GroupId> {
    let running = led.iter().filter(|group| group.is_running).count();
    let idle = || led.iter().filter(|group| !group.is_running);
    let demanded = idle()
        .filter(|group| group.is_demanded)
        .map(|group| group.group);
    let next: Vec<GroupId> = demanded.take(RUNNING_MAX.saturating_sub(running)).collect();
    if running > 0 || !next.is_empty() {
        return next;
    }
    let due = idle()
        .filter_map(|group| Some((group.due_since_ms?, group.group)))
        .min();
    due.map(|(_, group)| group).into_iter().collect()
}

/// Whether a verification is due at `now_ms`, by the group's clock. `applied` is the group's last
/// applied entry. A group that has not changed since a successful verification needs no other one.
pub(super) fn is_due(
    last: Option<&VerificationRecord>,
    applied: u64,
    now_ms: u64,
    interval: Duration,
) -> bool {
    let Some(VerificationRecord {
        result, ended_at, ..
    }) = last
    else {
        return true;
    };
    let is_equal = result.result() == VerificationResult::Equal;
    let interval = match result.result() {
        // A host may be down for days, and then each group would lack a replica.
        VerificationResult::Equal | VerificationResult::Incomplete => interval,
        VerificationResult::Differs | VerificationResult::Undecided => interval.min(RECHECK),
    };
    // Differs between groups, and between verifications of a group.
    let percent =
        100 - SPREAD_PERCENT + (result.group.0 * 8 + result.index) % (2 * SPREAD_PERCENT + 1);
    let wait_ms = interval.as_millis() as u64 * percent / 100;
    now_ms >= result.at_ms.saturating_add(wait_ms) && (!is_equal || applied > *ended_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oprc_types::wire::{ReplicaChecksum, Verification};

    const DAY: Duration = Duration::from_hours(24);
    const DAY_MS: u64 = 86_400_000;

    fn record(checksums: [Option<u64>; 3]) -> VerificationRecord {
        let replica = |(node, checksum)| ReplicaChecksum {
            node,
            checksum,
            is_independent: true,
        };
        let replicas = (1..).zip(checksums).map(replica).collect();
        let result = Verification {
            group: GroupId(3),
            index: 90,
            at_ms: DAY_MS,
            replicas,
            trusted: None,
        };
        VerificationRecord {
            result,
            ended_at: 91,
            equal_at: 0,
        }
    }

    #[test]
    fn changed_group_is_verified_once_in_an_interval() {
        let equal = record([Some(5); 3]);
        let due = |applied, now_ms| is_due(Some(&equal), applied, now_ms, DAY);
        assert!(is_due(None, 1, 0, DAY), "it was never verified");
        assert!(!due(92, DAY_MS + DAY_MS * 89 / 100));
        assert!(due(92, DAY_MS + DAY_MS * 111 / 100));
        assert!(!due(91, 9 * DAY_MS), "nothing has changed");
    }

    #[test]
    fn difference_is_checked_again_soon() {
        for checksums in [[Some(5), Some(6), Some(5)], [Some(5), Some(6), Some(7)]] {
            let last = record(checksums);
            assert!(
                !is_due(Some(&last), 91, DAY_MS + 50 * 60_000, DAY),
                "{checksums:?}"
            );
            assert!(
                is_due(Some(&last), 91, DAY_MS + 70 * 60_000, DAY),
                "{checksums:?}"
            );
        }
    }

    #[test]
    fn group_with_a_silent_replica_is_verified_in_the_usual_interval() {
        let last = record([Some(5), Some(5), None]);
        assert!(!is_due(Some(&last), 92, DAY_MS + DAY_MS * 89 / 100, DAY));
        assert!(
            is_due(Some(&last), 91, DAY_MS + DAY_MS * 111 / 100, DAY),
            "even if nothing has changed"
        );
    }

    const IDLE: ScheduledGroup = ScheduledGroup {
        group: GroupId(1),
        is_running: false,
        is_demanded: false,
        due_since_ms: None,
    };

    #[test]
    fn scheduled_verification_begins_only_if_none_runs() {
        let due = |group, at_ms| ScheduledGroup {
            group: GroupId(group),
            due_since_ms: Some(at_ms),
            ..IDLE
        };
        let running = ScheduledGroup {
            group: GroupId(4),
            is_running: true,
            due_since_ms: Some(0),
            ..IDLE
        };
        assert!(next_groups(&[IDLE]).is_empty());
        assert_eq!(
            next_groups(&[IDLE, due(2, 9), due(3, 8)]),
            [GroupId(3)],
            "it has been due for longest"
        );
        assert!(next_groups(&[due(2, 9), running]).is_empty());
    }

    #[test]
    fn demanded_verifications_begin_up_to_the_limit() {
        let demanded = |group| ScheduledGroup {
            group: GroupId(group),
            is_demanded: true,
            ..IDLE
        };
        let running = |group| ScheduledGroup {
            is_running: true,
            ..demanded(group)
        };
        let due = ScheduledGroup {
            group: GroupId(9),
            due_since_ms: Some(0),
            ..IDLE
        };
        assert_eq!(
            next_groups(&[due, demanded(2), demanded(3), demanded(4)]),
            [2, 3].map(GroupId)
        );
        assert_eq!(
            next_groups(&[due, running(2), demanded(3), demanded(4)]),
            [GroupId(3)]
        );
        assert!(next_groups(&[due, running(2), running(3), demanded(4)]).is_empty());
    }

    #[test]
    fn intervals_differ_between_groups() {
        let wait_of = |group| {
            let mut last = record([Some(5); 3]);
            last.result.group = GroupId(group);
            (0..200).find(|percent| is_due(Some(&last), 92, DAY_MS + DAY_MS * percent / 100, DAY))
        };
        let waits: std::collections::BTreeSet<_> = (1..=20).map(wait_of).collect();
        assert!(waits.len() > 10, "{waits:?}");
    }
}
