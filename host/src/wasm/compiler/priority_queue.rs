//! Decides which compilation has priority in the memory budget.
//!
//! Claims get priority in the order of their arrival. The budget adds one claim at a time for each class or team, so they rotate.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::config::LoadPurpose;

/// A deployment has only this part of its slice if the component of a deployed class waits.
const CALLS_DIVISOR: u32 = 4;

/// The compilation with priority, and those that wait for it.
#[derive(Default)]
pub(super) struct PriorityQueue {
    last_ticket: u64,
    waiting: BTreeMap<Ticket, Claim>,
    grant: Option<Grant>,
}

/// Identifies a claim. A later claim has a greater ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// A compilation's request for priority.
pub(super) struct Claim {
    pub(super) purpose: LoadPurpose,
    /// How long the compilation keeps priority although another class or team waits.
    pub(super) slice: Duration,
}

/// The claim that has priority.
struct Grant {
    ticket: Ticket,
    claim: Claim,
    start: Instant,
}

impl PriorityQueue {
    /// Adds a claim. It stays until [`Self::remove`].
    pub(super) fn add(&mut self, claim: Claim) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.waiting.insert(ticket, claim);
        ticket
    }

    /// Removes a claim, whether it waits, has priority or has lost it.
    pub(super) fn remove(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
        if self.granted() == Some(ticket) {
            self.grant = None;
        }
    }

    /// Returns the claim that has priority.
    pub(super) fn granted(&self) -> Option<Ticket> {
        self.grant.as_ref().map(|grant| grant.ticket)
    }

    /// Gives priority to a waiting claim, if it is the next one and no slice prevents this. Returns whether it did.
    pub(super) fn try_grant(&mut self, ticket: Ticket, now: Instant) -> bool {
        let is_free = self.grant.as_ref().is_none_or(|grant| {
            let mut waiting = self.waiting.values();
            waiting.any(|claim| grant.yields_to(claim, now))
        });
        if !is_free || self.waiting.keys().next() != Some(&ticket) {
            return false;
        }
        let Some(claim) = self.waiting.remove(&ticket) else {
            return false;
        };
        self.grant = Some(Grant {
            ticket,
            claim,
            start: now,
        });
        true
    }
}

impl Grant {
    /// Whether the grant must end because `other` waits.
    fn yields_to(&self, other: &Claim, now: Instant) -> bool {
        let held = now.saturating_duration_since(self.start);
        if self.claim.purpose == LoadPurpose::Deployment && other.purpose == LoadPurpose::Calls {
            return held >= self.claim.slice / CALLS_DIVISOR;
        }
        held >= self.claim.slice
    }
}

#[cfg(test)]
mod tests {
    use super::LoadPurpose::{Calls, Deployment};
    use super::*;

    const SLICE: Duration = Duration::from_secs(8);

    fn claim(purpose: LoadPurpose) -> Claim {
        Claim {
            purpose,
            slice: SLICE,
        }
    }

    #[test]
    fn slice_ends_for_another_claim_and_earlier_for_calls() {
        for (purpose, other, slice) in [
            (Deployment, Deployment, SLICE),
            (Calls, Deployment, SLICE),
            (Calls, Calls, SLICE),
            (Deployment, Calls, SLICE / CALLS_DIVISOR),
        ] {
            let mut queue = PriorityQueue::default();
            let start = Instant::now();
            let first = queue.add(claim(purpose));
            assert!(queue.try_grant(first, start));
            let second = queue.add(claim(other));
            let almost = slice.saturating_sub(Duration::from_nanos(1));
            assert!(!queue.try_grant(second, start + almost));
            assert!(queue.try_grant(second, start + slice));
            queue.remove(first);
            assert_eq!(queue.granted(), Some(second));
        }
    }

    #[test]
    fn claims_get_priority_in_the_order_of_their_arrival() {
        let mut queue = PriorityQueue::default();
        let now = Instant::now();
        let first = queue.add(claim(Deployment));
        let second = queue.add(claim(Calls));
        assert!(!queue.try_grant(second, now));
        assert!(queue.try_grant(first, now));
        queue.remove(first);
        assert!(queue.try_grant(second, now));
    }
}
