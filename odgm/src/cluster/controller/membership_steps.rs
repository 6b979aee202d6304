//! Decides the next step that brings the members of a Raft group to the desired ones. The group's
//! leader decides again after each step.
//!
//! New hosts join as learners. When they have caught up, one joint change replaces all voters. Then
//! surplus learners are removed, and the leader reports the members to the catalog. The number of
//! voters never falls meanwhile. A leader that will leave the group transfers its leadership first,
//! so that no election is needed.

use std::collections::{BTreeMap, BTreeSet};

use crate::raft::{CAUGHT_UP_ENTRIES, Members};

/// The desired members of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DesiredState {
    pub(super) voters: BTreeSet<u64>,
    pub(super) learners: BTreeSet<u64>,
    /// What the catalog has recorded. `None` for the catalog's own group, which needs no record.
    pub(super) record: Option<RecordedMembers>,
}

/// The members of a group, as the catalog has recorded them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RecordedMembers {
    /// The hosts that may hold a replica.
    pub(super) held: BTreeSet<u64>,
    pub(super) founded: bool,
}

/// The current state of a group, as its leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ObservedState {
    /// The leader.
    pub(super) me: u64,
    pub(super) members: Members,
    /// The leader's last log index.
    pub(super) last_index: u64,
    /// The last log index of each replica.
    pub(super) progress: BTreeMap<u64, u64>,
    /// Live hosts, as far as the leader knows.
    pub(super) alive: BTreeSet<u64>,
}

/// One step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MembershipStep {
    AddLearner(u64),
    ChangeVoters(BTreeSet<u64>),
    DropLearners(BTreeSet<u64>),
    /// Transfer the leadership to this host.
    Transfer(u64),
    /// Report the members to the catalog.
    ReportMembers(BTreeSet<u64>),
}

impl ObservedState {
    /// Whether a host is alive and its log is nearly complete.
    pub(super) fn is_caught_up(&self, id: u64) -> bool {
        let is_near = |index: &u64| index + CAUGHT_UP_ENTRIES >= self.last_index;
        id == self.me || (self.alive.contains(&id) && self.progress.get(&id).is_some_and(is_near))
    }
}

/// Returns the next step; `None` if there is none, or if it must wait.
pub(super) fn next_step(
    desired: &DesiredState,
    observed: &ObservedState,
) -> Option<MembershipStep> {
    let members = &observed.members;
    if !members.committed || desired.voters.is_empty() {
        return None;
    }
    if let Some(step) = report_unrecorded_members(desired, members) {
        return Some(step);
    }
    let is_member = |id: &u64| members.voters.contains(id) || members.learners.contains(id);
    let is_alive = |id: &&u64| observed.alive.contains(id);
    let mut new_members = desired
        .voters
        .union(&desired.learners)
        .filter(is_alive)
        .filter(|id| !is_member(id));
    if let Some(new) = new_members.next() {
        return Some(MembershipStep::AddLearner(*new));
    }
    if members.joint || members.voters != desired.voters {
        return change_voters(desired, observed);
    }
    let surplus: BTreeSet<u64> = members
        .learners
        .difference(&desired.learners)
        .copied()
        .collect();
    if !surplus.is_empty() {
        return Some(MembershipStep::DropLearners(surplus));
    }
    let record = desired.record.as_ref()?;
    let is_recorded = record.founded && record.held == desired.voters;
    (!is_recorded).then(|| MembershipStep::ReportMembers(members.voters.clone()))
}

/// Reports the members at once if the catalog does not know that the group is founded, or does not
/// know a member. Until then, the group does not serve requests, or the member's host does not run
/// it.
fn report_unrecorded_members(desired: &DesiredState, members: &Members) -> Option<MembershipStep> {
    let record = desired.record.as_ref()?;
    let all: BTreeSet<u64> = members.voters.union(&members.learners).copied().collect();
    (!record.founded || !all.is_subset(&record.held)).then_some(MembershipStep::ReportMembers(all))
}

fn change_voters(desired: &DesiredState, observed: &ObservedState) -> Option<MembershipStep> {
    let members = &observed.members;
    let mut new_voters = desired.voters.difference(&members.voters);
    if new_voters.any(|id| !observed.is_caught_up(*id)) || !has_majority(&desired.voters, observed)
    {
        return None;
    }
    // A joint change that an earlier leader has begun is completed directly with the desired
    // voters.
    if members.joint || desired.voters.contains(&observed.me) {
        return Some(MembershipStep::ChangeVoters(desired.voters.clone()));
    }
    Some(match successors(desired, observed).next() {
        Some(successor) => MembershipStep::Transfer(successor),
        // No remaining host has a vote yet. They get one, and this host keeps its own until it can
        // transfer the leadership.
        None => MembershipStep::ChangeVoters(
            desired
                .voters
                .iter()
                .copied()
                .chain([observed.me])
                .collect(),
        ),
    })
}

/// The voters that have caught up and stay in the group. One that leaves would have to pass the
/// leadership on again.
pub(super) fn successors<'s>(
    desired: &'s DesiredState,
    observed: &'s ObservedState,
) -> impl Iterator<Item = u64> {
    let staying = desired.voters.intersection(&observed.members.voters);
    staying.copied().filter(|id| observed.is_caught_up(*id))
}

/// Whether a majority of these voters has caught up, so that the group can commit entries after the
/// change.
fn has_majority(voters: &BTreeSet<u64>, observed: &ObservedState) -> bool {
    voters
        .iter()
        .filter(|id| observed.is_caught_up(**id))
        .count()
        * 2
        > voters.len()
}
