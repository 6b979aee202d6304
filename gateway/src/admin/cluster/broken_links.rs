//! The links between working hosts that carry no heartbeats.
//!
//! A host alone cannot tell a broken link from a dead peer, so the gateway compares the reports.
//! Both ends may be healthy and follow the same leader, but they cannot form a majority together
//! once that leader is lost.

use std::collections::BTreeSet;

use oprc_types::id::NodeId;
use oprc_types::wire::Severity;

use super::hosts::Reports;

/// The receiver and the sender of each broken direction.
pub(super) struct BrokenLinks(BTreeSet<(NodeId, NodeId)>);

impl BrokenLinks {
    /// Leaves out the links of hosts that are lost, isolated, failed or stopping, because their
    /// state explains the silence.
    pub(super) fn of(reported: &Reports, is_alive: impl Fn(NodeId) -> bool) -> Self {
        let works = |node| {
            let severity = reported.get(&node).map(|it| it.health.severity(None));
            is_alive(node) && severity.is_some_and(|severity| severity < Severity::Unavailable)
        };
        let links = reported.iter().flat_map(|(receiver, status)| {
            let senders = status.unheard.iter();
            senders.map(|sender| (*receiver, NodeId(*sender)))
        });
        Self(
            links
                .filter(|&(to, from)| works(to) && works(from))
                .collect(),
        )
    }

    /// A clause that names the hosts which `node` does not hear; `None` if it hears all.
    pub(super) fn reason(&self, node: NodeId) -> Option<String> {
        let incoming = self.0.iter().filter(|(to, _)| *to == node);
        let senders: Vec<_> = incoming.map(|(_, from)| from.to_string()).collect();
        (!senders.is_empty()).then(|| format!("it gets no heartbeats from {}", senders.join(", ")))
    }

    /// Whether `node` counts as lost in a group with these `replicas`. One end of each broken link
    /// between them does, so that the rest are fully connected. That is the end with more broken
    /// links, which is the likely cause.
    pub(super) fn counts_as_lost(
        &self,
        node: NodeId,
        mut replicas: impl Iterator<Item = NodeId>,
    ) -> bool {
        let rank = |node| {
            let links = self.0.iter();
            (
                links
                    .filter(|(to, from)| *to == node || *from == node)
                    .count(),
                node,
            )
        };
        replicas.any(|other| {
            let is_broken = self.0.contains(&(node, other)) || self.0.contains(&(other, node));
            is_broken && rank(node) > rank(other)
        })
    }
}
