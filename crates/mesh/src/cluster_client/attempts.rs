//! Which host a request asks next, and how long it waits for that host. Every request that more
//! than one host could serve follows these rules:
//!
//! 1. Hosts that are not [healthy](PeerNetwork::is_healthy) are asked last.
//! 2. An attempt is cancelled once a better host is known: another one leads, or the request needs
//!    no particular host, and its own is sick while another one is healthy.
//! 3. An attempt that may not be repeated is never cancelled. So it goes to a sick host only if
//!    that leads, or if there is no healthy one.
//!
//! The duration of a call says nothing about its host, because a method may run for minutes. Pings
//! do, and they overtake calls. So a long queue causes no retries, and neither does an overload
//! that makes all hosts look sick. A request never has two attempts in flight.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use oprc_types::Backoff;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use tokio::time::{Instant, timeout};

use super::retry::{Idempotency, no_host};
use crate::peer_network::PeerNetwork;

/// How often an attempt that waits looks for a better host.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The time that a sick host has for its answer. It doubles whenever it has run out, so that a
/// request gets through if only a sick and slow host can serve it.
const GRACE: Backoff = Backoff::new(Duration::from_millis(300), Duration::MAX);

/// The hosts that can serve a request, as far as its sender knows.
#[derive(Debug, Clone)]
pub enum Candidates {
    /// Only this leader.
    Leader(NodeId),
    /// Each of these can serve it, or may name the leader.
    AnyOf(Vec<NodeId>),
}

/// The attempts of one request. The caller decides which errors are worth another one.
pub struct Attempts<'a> {
    network: &'a dyn PeerNetwork,
    /// Selects among equally good hosts.
    offset: usize,
    /// The hosts that have had their turn in this round.
    chosen: BTreeSet<NodeId>,
    /// How often the [`GRACE`] has run out.
    expired_graces: u32,
}

impl<'a> Attempts<'a> {
    /// A request that prefers the first of equally good hosts.
    pub fn new(network: &'a dyn PeerNetwork) -> Self {
        Self::with_offset(network, 0)
    }

    /// Requests with consecutive offsets are distributed evenly over equally good hosts.
    pub(super) fn with_offset(network: &'a dyn PeerNetwork, offset: usize) -> Self {
        Self {
            network,
            offset,
            chosen: BTreeSet::new(),
            expired_graces: 0,
        }
    }

    /// The host for the next attempt: each of `hosts` in turn, and in each round the sick ones
    /// last. `None` if `hosts` is empty.
    pub fn choose(&mut self, hosts: &[NodeId], idempotency: Idempotency) -> Option<NodeId> {
        let rank = |host: NodeId| {
            let is_sick = !self.network.is_healthy(host);
            let is_last_resort = is_sick && idempotency == Idempotency::None;
            (is_last_resort, self.chosen.contains(&host), is_sick)
        };
        let mut ranked: Vec<_> = hosts.iter().map(|host| (rank(*host), *host)).collect();
        let (best, _) = *ranked.iter().min()?;
        ranked.retain(|(rank, _)| *rank == best);

        let (_, host) = ranked[self.offset % ranked.len()];
        if !self.chosen.insert(host) {
            self.chosen = BTreeSet::from([host]); // the next round begins
        }
        Some(host)
    }

    /// Waits for the `response` of `host`, while the current `candidates` contain no better host.
    ///
    /// # Errors
    /// `unavailable` with execution `unknown` if the attempt was cancelled.
    pub async fn wait<T>(
        &mut self,
        host: NodeId,
        idempotency: Idempotency,
        candidates: impl Fn() -> Candidates,
        response: impl Future<Output = T>,
    ) -> Result<T, Problem> {
        let mut response = pin!(response);
        if idempotency == Idempotency::None {
            return Ok(response.await);
        }

        let mut waited = Duration::ZERO;
        let reason = loop {
            if let Ok(result) = timeout(CHECK_INTERVAL, &mut response).await {
                return Ok(result);
            }
            waited += CHECK_INTERVAL;
            match candidates() {
                Candidates::Leader(leader) if leader != host => break "another host leads now",
                Candidates::AnyOf(all)
                    if waited >= GRACE.delay(self.expired_graces) && self.is_worse(host, &all) =>
                {
                    self.expired_graces += 1;
                    break "is unhealthy";
                }
                Candidates::Leader(_) | Candidates::AnyOf(_) => {}
            }
        };
        let detail = format!("host {host} did not respond, and {reason}");
        Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::Unknown))
    }

    /// Asks one of `hosts` after another, and the leaders that they name, until one succeeds. It is
    /// for requests that change nothing and run no guest code. `ask` gets the deadline of its
    /// attempt: half of the remaining time, and for the last host all of it.
    ///
    /// # Errors
    /// That of the last host; `unavailable` if none was asked.
    pub async fn first_success<T, F: Future<Output = Result<T, Problem>>>(
        mut self,
        mut hosts: Vec<NodeId>,
        deadline: Instant,
        ask: impl Fn(NodeId, Instant) -> F,
    ) -> Result<T, Problem> {
        let mut known: BTreeSet<NodeId> = hosts.iter().copied().collect();
        let mut last_problem = no_host();
        while Instant::now() < deadline
            && let Some(host) = self.choose(&hosts, Idempotency::Safe)
        {
            let reserve = match hosts.len() {
                1 => Duration::ZERO,
                _ => deadline.duration_since(Instant::now()) / 2,
            };
            let response = Box::pin(ask(host, deadline - reserve));
            let candidates = || Candidates::AnyOf(hosts.clone());
            let result = self
                .wait(host, Idempotency::Safe, candidates, response)
                .await;
            last_problem = match result {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(problem)) => {
                    hosts.retain(|other| *other != host);
                    problem
                }
                // The host keeps its turn after the others: it may be the only one with an answer.
                Err(cancelled) => cancelled,
            };

            let leader = NodeId(last_problem.leader);
            if leader.0 != 0 && known.insert(leader) {
                hosts.insert(0, leader);
            }
        }
        Err(last_problem)
    }

    /// Whether `host` is sick, and one of `others` is not.
    fn is_worse(&self, host: NodeId, others: &[NodeId]) -> bool {
        !self.network.is_healthy(host) && others.iter().any(|it| self.network.is_healthy(*it))
    }
}

#[cfg(test)]
#[path = "attempts_tests.rs"]
mod tests;
