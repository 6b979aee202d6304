//! Which replica should lead a group, by the health of the replicas and their hosts.

use std::collections::BTreeSet;

use oprc_types::wire::Severity;

use super::handle::Group;
use super::membership::CAUGHT_UP_ENTRIES;

impl Group {
    /// How much this replica is impaired.
    pub(crate) fn severity(&self) -> Severity {
        let of_replica = if self.check_quarantine().is_err() {
            Severity::Unavailable
        } else if self.state().db().disk.is_short() {
            // Writes are refused from this moment on, which is before the next report.
            Severity::ReadOnly
        } else {
            Severity::Healthy
        };
        self.rpc().health().severity().max(of_replica)
    }

    /// The same for any replica, as far as this leader knows.
    pub(crate) fn severity_of(&self, node: u64) -> Severity {
        if node == self.node() {
            self.severity()
        } else if self.peers().is_quarantined(node) {
            Severity::Unavailable
        } else {
            self.rpc().health().severity_of(node)
        }
    }

    /// Whether another host may get the leadership from this one: it is healthy, or at least
    /// healthier.
    pub(crate) fn may_lead(&self, node: u64) -> bool {
        let severity = self.severity_of(node);
        severity == Severity::Healthy || severity < self.severity()
    }

    /// Whether this replica leads although a healthier one can take over now. A group commits
    /// nothing during a transfer, so the other replica must have caught up, and a majority must be
    /// able to store their votes.
    pub(crate) fn should_hand_over(&self) -> bool {
        let own = self.severity();
        if own == Severity::Healthy || self.leader() != Some(self.node()) || self.has_lost_quorum()
        {
            return false;
        }
        let reports = self.rpc().health();
        let mut hosts = reports.reachable();
        hosts.insert(self.node(), reports.report_for(self.node()));
        hosts.retain(|_, report| report.severity() < Severity::Unavailable);
        let voters = self.members().voters;
        let able: BTreeSet<u64> = &hosts.into_keys().collect() & &voters;
        let can_take_over = |(node, index): (u64, u64)| {
            node != self.node()
                && able.contains(&node)
                && self.may_lead(node)
                && index + CAUGHT_UP_ENTRIES >= self.last_index()
        };
        able.len() > voters.len() / 2 && self.responsive_progress().into_iter().any(can_take_over)
    }
}
