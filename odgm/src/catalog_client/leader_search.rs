//! The order in which a command tries hosts until it finds the leader of the catalog. Pure.

use oprc_types::id::NodeId;

/// The search of one command. A target of `None` is this host's own replica.
pub(super) struct LeaderSearch {
    me: NodeId,
    /// How often another host was tried although no replica had named it.
    guesses: usize,
}

impl LeaderSearch {
    pub(crate) fn new(me: NodeId) -> Self {
        Self { me, guesses: 0 }
    }

    /// The target after `last`, which has named `leader`, or 0 if it knows none. That leader comes
    /// first. Without one, the own replica alternates with each of the `others` in turn.
    pub(crate) fn next(
        &mut self,
        last: Option<NodeId>,
        leader: u64,
        others: &[NodeId],
    ) -> Option<NodeId> {
        if leader != 0 {
            let leader = NodeId(leader);
            return (leader != self.me && Some(leader) != last).then_some(leader);
        }
        if last.is_some() || others.is_empty() {
            return None;
        }
        let guess = others[self.guesses % others.len()];
        self.guesses += 1;
        Some(guess)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hosts that join together know no leader, so they must not ask only each other.
    #[test]
    fn every_host_is_tried_if_none_names_a_leader() {
        for count in 0..=6 {
            let others: Vec<NodeId> = (0..count).map(|number| NodeId(number + 2)).collect();
            let mut search = LeaderSearch::new(NodeId(1));
            let mut target = None;
            let mut tried = Vec::new();
            for _ in 0..2 * count {
                target = search.next(target, 0, &others);
                tried.extend(target);
            }
            assert_eq!(tried, others);
        }
    }

    #[test]
    fn named_leader_is_tried_unless_it_has_just_refused() {
        let mut search = LeaderSearch::new(NodeId(1));
        assert_eq!(search.next(None, 3, &[]), Some(NodeId(3)));
        assert_eq!(search.next(Some(NodeId(3)), 3, &[]), None);
        assert_eq!(search.next(Some(NodeId(3)), 1, &[]), None);
    }
}
