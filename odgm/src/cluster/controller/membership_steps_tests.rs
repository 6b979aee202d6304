//! The order of the steps, and the conditions under which they must wait.

#![allow(clippy::unwrap_used)]

use super::membership_steps::*;
use crate::raft::Members;

fn set(ids: &[u64]) -> std::collections::BTreeSet<u64> {
    ids.iter().copied().collect()
}

/// Host 1 leads. All hosts are alive and have caught up.
fn observed(voters: &[u64], learners: &[u64]) -> ObservedState {
    ObservedState {
        me: 1,
        members: Members {
            voters: set(voters),
            learners: set(learners),
            joint: false,
            committed: true,
        },
        last_index: 10_000,
        progress: (1..=9).map(|id| (id, 10_000)).collect(),
        alive: (1..=9).collect(),
    }
}

fn desired(voters: &[u64]) -> DesiredState {
    DesiredState {
        voters: set(voters),
        learners: set(&[]),
        record: Some(RecordedMembers {
            held: (1..=9).collect(),
            founded: true,
        }),
    }
}

#[test]
fn completed_change_is_reported_to_the_catalog_once() {
    assert_eq!(
        next_step(&desired(&[1, 2, 3]), &observed(&[1, 2, 3], &[])),
        Some(MembershipStep::ReportMembers(set(&[1, 2, 3])))
    );
    let record = RecordedMembers {
        held: set(&[1, 2, 3]),
        founded: true,
    };
    let settled = DesiredState {
        record: Some(record.clone()),
        ..desired(&[1, 2, 3])
    };
    assert_eq!(next_step(&settled, &observed(&[1, 2, 3], &[])), None);
    let unfounded = DesiredState {
        record: Some(RecordedMembers {
            founded: false,
            ..record
        }),
        ..settled
    };
    assert_eq!(
        next_step(&unfounded, &observed(&[1, 2, 3], &[])),
        Some(MembershipStep::ReportMembers(set(&[1, 2, 3])))
    );
}

#[test]
fn new_hosts_become_learners_and_then_voters_when_they_have_caught_up() {
    let desired_state = desired(&[1, 2, 3]);
    assert_eq!(
        next_step(&desired_state, &observed(&[1], &[])),
        Some(MembershipStep::AddLearner(2))
    );
    assert_eq!(
        next_step(&desired_state, &observed(&[1], &[2])),
        Some(MembershipStep::AddLearner(3))
    );
    let mut behind = observed(&[1], &[2, 3]);
    behind.progress.insert(3, 100);
    assert_eq!(next_step(&desired_state, &behind), None);
    behind.progress.remove(&3);
    assert_eq!(next_step(&desired_state, &behind), None);
    let ready = observed(&[1], &[2, 3]);
    assert_eq!(
        next_step(&desired_state, &ready),
        Some(MembershipStep::ChangeVoters(set(&[1, 2, 3])))
    );
    let mut unreachable = ready.clone();
    unreachable.alive.remove(&3);
    assert_eq!(next_step(&desired_state, &unreachable), None);
}

#[test]
fn uncommitted_change_blocks_the_next_one() {
    let mut uncommitted = observed(&[1], &[2, 3]);
    uncommitted.members.committed = false;
    assert_eq!(next_step(&desired(&[1, 2, 3]), &uncommitted), None);
}

#[test]
fn interrupted_joint_change_is_completed() {
    let mut joint = observed(&[1, 2, 3, 4], &[]);
    joint.members.joint = true;
    assert_eq!(
        next_step(&desired(&[1, 2, 4]), &joint),
        Some(MembershipStep::ChangeVoters(set(&[1, 2, 4])))
    );
    assert_eq!(
        next_step(&desired(&[1, 2, 3, 4]), &joint),
        Some(MembershipStep::ChangeVoters(set(&[1, 2, 3, 4])))
    );
    assert_eq!(
        next_step(&desired(&[1, 2, 5]), &joint),
        Some(MembershipStep::AddLearner(5))
    );
}

#[test]
fn leaving_leader_transfers_its_leadership_first() {
    assert_eq!(
        next_step(&desired(&[2, 3, 4]), &observed(&[1, 2, 3], &[4])),
        Some(MembershipStep::Transfer(2))
    );
    let mut without_2 = observed(&[1, 2, 3], &[4]);
    without_2.alive.remove(&2);
    assert_eq!(
        next_step(&desired(&[2, 3, 4]), &without_2),
        Some(MembershipStep::Transfer(3))
    );
    // No remaining host has a vote yet.
    assert_eq!(
        next_step(&desired(&[2]), &observed(&[1], &[2])),
        Some(MembershipStep::ChangeVoters(set(&[1, 2])))
    );
    assert_eq!(
        next_step(&desired(&[2]), &observed(&[1, 2], &[])),
        Some(MembershipStep::Transfer(2))
    );
}

#[test]
fn neither_a_leaving_voter_nor_a_learner_is_a_successor() {
    let desired = desired(&[1, 2, 4]);
    let observed = observed(&[1, 2, 3], &[4]);
    assert!(successors(&desired, &observed).eq([1, 2]));
}

#[test]
fn voters_change_only_if_a_majority_of_the_new_ones_is_alive() {
    let mut one_alive = observed(&[1, 2, 3], &[]);
    one_alive.alive = set(&[1]);
    assert_eq!(next_step(&desired(&[1, 2]), &one_alive), None);
    let mut two_alive = observed(&[1, 2, 3], &[4]);
    two_alive.alive.remove(&2);
    assert_eq!(
        next_step(&desired(&[1, 2, 4]), &two_alive),
        Some(MembershipStep::ChangeVoters(set(&[1, 2, 4])))
    );
}

#[test]
fn surplus_learners_are_removed() {
    let mut desired_state = desired(&[1, 2, 3]);
    assert_eq!(
        next_step(&desired_state, &observed(&[1, 2, 3], &[4, 5])),
        Some(MembershipStep::DropLearners(set(&[4, 5])))
    );
    desired_state.learners = set(&[4]);
    assert_eq!(
        next_step(&desired_state, &observed(&[1, 2, 3], &[4, 5])),
        Some(MembershipStep::DropLearners(set(&[5])))
    );
    desired_state.learners = set(&[4, 6]);
    assert_eq!(
        next_step(&desired_state, &observed(&[1, 2, 3], &[4])),
        Some(MembershipStep::AddLearner(6))
    );
}

#[test]
fn unrecorded_member_is_reported_first() {
    let record = RecordedMembers {
        held: set(&[1, 2]),
        founded: true,
    };
    let desired_state = DesiredState {
        record: Some(record),
        ..desired(&[1, 2])
    };
    assert_eq!(
        next_step(&desired_state, &observed(&[1, 2, 3], &[])),
        Some(MembershipStep::ReportMembers(set(&[1, 2, 3])))
    );
}

#[test]
fn catalog_group_needs_no_record() {
    let desired_state = DesiredState {
        record: None,
        ..desired(&[1, 2, 3])
    };
    assert_eq!(next_step(&desired_state, &observed(&[1, 2, 3], &[])), None);
    assert_eq!(
        next_step(&DesiredState::default(), &observed(&[1, 2, 3], &[])),
        None
    );
}
