//! The time of a group, for entries that this replica proposes and for work that waits for a
//! certain time.

use std::sync::Arc;

use oprc_types::version::Feature;

use super::handle::Group;
use crate::catalog::audit_log::AuditLog;
use crate::idempotency::RetainedOutcomes as _;
use crate::messaging::Messages;
use crate::storage::ReplicaState;

impl Group {
    /// How far the expiry of stored outcomes stays behind [`Self::now_ms`]. Read it after that
    /// time, so that it includes every step that the time includes.
    pub(crate) fn expiry_lag_ms(&self) -> u64 {
        let rpc = self.rpc();
        if rpc.client().version.get().has(Feature::ExpiryLag) {
            rpc.clock().unconfirmed_ms()
        } else {
            0
        }
    }

    /// The group's time, in milliseconds since the Unix epoch. On a leader, it is at least that of
    /// every stored clock.
    pub(crate) fn now_ms(&self) -> u64 {
        let host = self.rpc().clock().read();
        self.clock().now_ms(self.applied_term(), host, || {
            let stored_ms = |state: &Arc<ReplicaState>| {
                let messages_ms = Messages(state).clock_ms();
                let outcomes_ms = state.outcome_clock_ms();
                let audit_ms = AuditLog(state).bounds().map(|bounds| bounds.last_ms);
                // If the database cannot be read, no entry will be applied either.
                [messages_ms, outcomes_ms, audit_ms]
                    .into_iter()
                    .flatten()
                    .max()
                    .unwrap_or_default()
            };
            self.partitions()
                .values()
                .map(stored_ms)
                .max()
                .unwrap_or_default()
        })
    }
}
