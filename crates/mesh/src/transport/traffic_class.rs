//! Separates the messages that keep a cluster running from those that carry the data of classes.

use oprc_types::wire::{Op, PeerOperation};

/// The priority of a request. A reply and a cancellation have the class of their request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TrafficClass {
    /// Pings, the status, the catalog, leases, and what operators need to stop a class or a key.
    /// These overtake data and log entries, so that a busy host or one behind a slow link is not
    /// taken for a dead one, and can still be administered.
    Control,
    /// All other messages.
    Data,
}

impl TrafficClass {
    /// The class of a request. One without an operation is a ping.
    pub(crate) fn of(op: Option<&Op>) -> Self {
        match op {
            Some(Op::Audited(request)) => Self::of(request.op.as_ref()),
            Some(Op::Peer(request)) => match request.operation {
                Some(PeerOperation::Deliver(_)) => Self::Data,
                _ => Self::Control,
            },
            None
            | Some(
                Op::ReadStatus(_)
                | Op::ReadCatalog(_)
                | Op::ReportConnections(_)
                | Op::ChangeKey(_)
                | Op::ChangeSuspension(_)
                | Op::RollBack(_)
                | Op::RemoveClass(_),
            ) => Self::Control,
            Some(_) => Self::Data,
        }
    }
}
