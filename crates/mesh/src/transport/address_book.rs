//! The addresses of the hosts to which this process has had a link.
//!
//! A host declares a liveliness token for each of its addresses. So an address is *linked* while
//! its token is present, and *lost* afterwards. It is forgotten when its host has a link under
//! other addresses, or leaves the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_types::id::NodeId;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tokio::time::Instant;

/// The tokens of all addresses.
pub(crate) const ADDRESS_TOKENS: &str = "oprc/a/*/*";

/// An endpoint at which a host listens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address {
    pub(crate) node: NodeId,
    pub(crate) endpoint: String,
}

impl Address {
    /// The key of its token.
    pub(crate) fn key(&self) -> String {
        let endpoint = utf8_percent_encode(&self.endpoint, NON_ALPHANUMERIC);
        format!("oprc/a/{}/{endpoint}", self.node)
    }

    pub(crate) fn from_key(key: &str) -> Option<Self> {
        let (node, endpoint) = key.strip_prefix("oprc/a/")?.split_once('/')?;
        Self::parse(node, &percent_decode_str(endpoint).decode_utf8().ok()?)
    }

    fn parse(node: &str, endpoint: &str) -> Option<Self> {
        Some(Self {
            node: NodeId(u64::from_str_radix(node, 16).ok()?),
            endpoint: endpoint.to_owned(),
        })
    }
}

/// The known addresses, each with the time at which it was lost; `None` while it is linked.
#[derive(Default)]
pub(crate) struct AddressBook(BTreeMap<Address, Option<Instant>>);

impl AddressBook {
    /// Reads the result of [`Self::to_text`], and ignores damaged lines. All addresses are lost.
    pub(crate) fn from_text(text: &str) -> Self {
        let entry = |line: &str| {
            let (node, endpoint) = line.split_once(' ')?;
            Some((Address::parse(node, endpoint)?, Some(Instant::now())))
        };
        Self(text.lines().filter_map(entry).collect())
    }

    /// One line for each address: the id of the host, a space, and the endpoint.
    pub(crate) fn to_text(&self) -> String {
        let line = |address: &Address| format!("{} {}\n", address.node, address.endpoint);
        self.0.keys().map(line).collect()
    }

    /// Records that the token of `address` has appeared or disappeared.
    pub(crate) fn update(&mut self, address: Address, is_linked: bool) {
        self.0.insert(address, (!is_linked).then(Instant::now));
    }

    /// Forgets the lost addresses of hosts that have moved or are no members.
    pub(crate) fn prune(&mut self, is_member: impl Fn(NodeId) -> bool) {
        let linked = self.linked_hosts();
        self.0.retain(|address, lost| {
            lost.is_none() || (is_member(address.node) && !linked.contains(&address.node))
        });
    }

    pub(crate) fn linked_hosts(&self) -> BTreeSet<NodeId> {
        let linked = self.0.iter().filter(|(_, lost)| lost.is_none());
        linked.map(|(address, _)| address.node).collect()
    }

    pub(crate) fn is_linked(&self, endpoint: &str) -> bool {
        let mut entries = self.0.iter();
        entries.any(|(address, lost)| address.endpoint == endpoint && lost.is_none())
    }

    pub(crate) fn has_endpoint(&self, endpoint: &str) -> bool {
        self.0.keys().any(|address| address.endpoint == endpoint)
    }

    /// The addresses that have been lost for at least `time`.
    pub(crate) fn lost_for(&self, time: Duration) -> Vec<Address> {
        let lost = self
            .0
            .iter()
            .filter(|(_, lost)| lost.is_some_and(|since| since.elapsed() >= time));
        lost.map(|(address, _)| address.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_moved_and_removed_hosts_are_forgotten() {
        let mut book =
            AddressBook::from_text("1 tcp/old:1\n2 tcp/removed:1\ndamaged line\n3 tcp/lost:1\n");
        let moved = Address::parse("1", "tcp/[::1]:1").unwrap();
        book.update(Address::from_key(&moved.key()).unwrap(), true);
        book.prune(|node| node != NodeId(2));
        let lost = Address::parse("3", "tcp/lost:1").unwrap();
        assert_eq!(book.lost_for(Duration::ZERO), std::slice::from_ref(&lost));
        let restarted = AddressBook::from_text(&book.to_text());
        assert_eq!(restarted.lost_for(Duration::ZERO), [moved, lost]);
    }
}
