//! Decides which compilation has priority in the memory budget.
//!
//! Priority rotates in rounds, and a class or team gets it once in each. Within a round, components of deployed classes go
//! first, because calls wait for them. They do not pass the rounds: a team can cause any number of such compilations.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::config::LoadPurpose;
use crate::fairness::Shareholder;

/// A deployment has only this part of its slice if the component of a deployed class waits.
const CALLS_DIVISOR: u32 = 4;

/// The compilation with priority, and those that wait for it.
#[derive(Default)]
pub(super) struct PriorityQueue {
    last_ticket: u64,
    waiting: BTreeMap<Ticket, Claim>,
    grant: Option<Grant>,
    /// The shareholders that have had priority in this round, in that order.
    served: Vec<Shareholder>,
}

/// Identifies a claim. A later claim has a greater ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// A compilation's request for priority.
pub(super) struct Claim {
    pub(super) holder: Shareholder,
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
        if self.grant.is_none() && self.waiting.is_empty() {
            self.served.clear();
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
        if !is_free || self.next_ticket() != Some(ticket) {
            return false;
        }
        let Some(claim) = self.waiting.remove(&ticket) else {
            return false;
        };
        if self.served.contains(&claim.holder) {
            self.served.clear(); // all that wait have had their turn
        }
        self.served.push(claim.holder.clone());
        self.grant = Some(Grant {
            ticket,
            claim,
            start: now,
        });
        true
    }

    fn next_ticket(&self) -> Option<Ticket> {
        let ranks = self.waiting.iter().map(|(ticket, claim)| {
            let is_served = self.served.contains(&claim.holder);
            // otherwise a team could end one round and begin the next
            let was_last = self.served.last() == Some(&claim.holder);
            let is_deployment = claim.purpose == LoadPurpose::Deployment;
            (is_served, was_last, is_deployment, *ticket)
        });
        ranks.min().map(|(.., ticket)| ticket)
    }
}

impl Grant {
    /// Whether the grant must end because `other` waits.
    fn yields_to(&self, other: &Claim, now: Instant) -> bool {
        let held = now.saturating_duration_since(self.start);
        if self.claim.purpose == LoadPurpose::Deployment && other.purpose == LoadPurpose::Calls {
            return held >= self.claim.slice / CALLS_DIVISOR;
        }
        other.holder != self.claim.holder && held >= self.claim.slice
    }
}

#[cfg(test)]
mod tests {
    use super::LoadPurpose::{Calls, Deployment};
    use super::*;

    const SLICE: Duration = Duration::from_secs(8);

    fn claim(class: &str, purpose: LoadPurpose) -> Claim {
        Claim {
            holder: Shareholder::class(class),
            purpose,
            slice: SLICE,
        }
    }

    #[test]
    fn slice_ends_for_another_team_and_earlier_for_calls() {
        for (purpose, other, slice) in [
            (Deployment, claim("B", Deployment), SLICE),
            (Calls, claim("B", Deployment), SLICE),
            (Calls, claim("B", Calls), SLICE),
            (Deployment, claim("B", Calls), SLICE / CALLS_DIVISOR),
            (Deployment, claim("A", Calls), SLICE / CALLS_DIVISOR),
        ] {
            let mut queue = PriorityQueue::default();
            let start = Instant::now();
            let first = queue.add(claim("A", purpose));
            assert!(queue.try_grant(first, start));
            let second = queue.add(other);
            let almost = slice.saturating_sub(Duration::from_nanos(1));
            assert!(!queue.try_grant(second, start + almost));
            assert!(queue.try_grant(second, start + slice));
            queue.remove(first);
            assert_eq!(queue.granted(), Some(second));
        }
    }

    #[test]
    fn compilations_of_one_team_do_not_interrupt_each_other() {
        let mut queue = PriorityQueue::default();
        let start = Instant::now();
        let first = queue.add(claim("A", Deployment));
        let second = queue.add(claim("A", Deployment));
        assert!(!queue.try_grant(second, start));
        assert!(queue.try_grant(first, start));
        assert!(!queue.try_grant(second, start + 2 * SLICE));
        queue.remove(first);
        assert!(queue.try_grant(second, start + 2 * SLICE));
    }

    #[test]
    fn teams_get_priority_in_rounds_that_begin_with_calls() {
        let mut queue = PriorityQueue::default();
        let mut names = BTreeMap::new();
        for (name, purpose) in [("A", Deployment), ("B", Calls), ("C", Calls)] {
            for _ in 0..2 {
                names.insert(queue.add(claim(name, purpose)), name);
            }
        }
        let mut order = String::new();
        while let Some(ticket) = queue.next_ticket() {
            assert!(queue.try_grant(ticket, Instant::now()));
            order.push_str(names[&ticket]);
            queue.remove(ticket);
        }
        assert_eq!(order, "BCABCA");
        assert!(queue.served.is_empty());
    }

    #[test]
    fn team_does_not_get_priority_twice_in_a_row_while_another_waits() {
        let mut queue = PriorityQueue::default();
        let tickets = [
            queue.add(claim("A", Deployment)),
            queue.add(claim("B", Deployment)),
            queue.add(claim("A", Deployment)),
        ];
        for ticket in &tickets[..2] {
            assert!(queue.try_grant(*ticket, Instant::now()));
            queue.remove(*ticket);
        }
        queue.add(claim("B", Calls));
        assert_eq!(queue.next_ticket(), Some(tickets[2]));
    }
}
