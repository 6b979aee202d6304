//! The verification of replicas: their checksums after the same log entry are compared.

use std::collections::BTreeSet;

use crate::id::{GroupId, NodeId};

/// Begins to verify the replicas of all groups that the host leads, or of one group with a trusted
/// replica.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BeginVerification {
    /// If present, only its group is verified.
    #[prost(message, optional, tag = "1")]
    pub trusted: Option<TrustedReplica>,
}

/// The replica that an operator trusts; see [`Verification::trusted`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TrustedReplica {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The host.
    #[prost(uint64, tag = "2")]
    pub node: u64,
}

/// Reads the checksum that a host's replica had after the entry that began a verification.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReadChecksum {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The index of the entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// The response to [`ReadChecksum`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ChecksumRead {
    /// The checksum; absent if the replica has none for this entry.
    #[prost(fixed64, optional, tag = "1")]
    pub checksum: Option<u64>,
    /// The replica has not applied the entry yet, or still computes the checksum.
    #[prost(bool, tag = "2")]
    pub is_pending: bool,
    /// See [`ReplicaChecksum::is_independent`].
    #[prost(bool, tag = "3")]
    pub is_independent: bool,
    /// The last entry that the replica has applied, if it has not applied the requested one yet.
    #[prost(uint64, optional, tag = "4")]
    pub applied_index: Option<u64>,
}

/// Asks a group's leader for its state, which replaces that of the requesting host's replica.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SendState {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
}

/// The checksums of a group's replicas after the same log entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Verification {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The index of the entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// When the verification ended, by the group's clock, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// One for each voter.
    #[prost(message, repeated, tag = "4")]
    pub replicas: Vec<ReplicaChecksum>,
    /// The host whose replica an operator trusts. It decides if no majority has the same state, and
    /// all have reported theirs.
    #[prost(uint64, optional, tag = "5")]
    pub trusted: Option<u64>,
}

/// The checksum of one replica.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReplicaChecksum {
    /// Its host.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Absent if the host did not report it.
    #[prost(fixed64, optional, tag = "2")]
    pub checksum: Option<u64>,
    /// The replica has applied each entry itself since a verification found all replicas equal.
    /// Otherwise its state may be a copy of another one, with all damage, so it is no evidence for
    /// that one.
    #[prost(bool, tag = "3")]
    pub is_independent: bool,
}

/// What a verification has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerificationResult {
    /// All replicas have the same state.
    Equal,
    /// Some differ from the majority, or from the trusted replica.
    Differs,
    /// Replicas differ, and nothing tells which one is right.
    Undecided,
    /// A replica did not report its checksum. The others have the same state.
    Incomplete,
}

/// A group on one host that is rebuilt, because its state differed from that of most replicas.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct QuarantinedReplica {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The index of the entry after which the state differed.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// The verifications that a host has begun, in the groups that it leads.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BegunVerifications {
    /// In group order.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<ReadChecksum>,
}

impl Verification {
    /// The checksum of the right state: more than half of all replicas have it independently of
    /// each other, or else the trusted one. `None` if nothing tells which state is right. Replicas
    /// with other states are overwritten.
    pub fn right_checksum(&self) -> Option<u64> {
        let independent = || {
            self.replicas
                .iter()
                .filter(|replica| replica.is_independent)
        };
        let count = |checksum: u64| {
            independent()
                .filter(|replica| replica.checksum == Some(checksum))
                .count()
        };
        let mut reported = independent().filter_map(|replica| replica.checksum);
        let majority = reported.find(|checksum| count(*checksum) * 2 > self.replicas.len());
        // The silent replicas might form a majority with others.
        let is_complete = self
            .replicas
            .iter()
            .all(|replica| replica.checksum.is_some());
        let trusted = self
            .replicas
            .iter()
            .find(|replica| Some(replica.node) == self.trusted);
        majority.or_else(|| trusted.filter(|_| is_complete)?.checksum)
    }

    /// What the checksums mean.
    pub fn result(&self) -> VerificationResult {
        let reported = self.replicas.iter().filter_map(|replica| replica.checksum);
        let are_equal = reported.collect::<BTreeSet<u64>>().len() <= 1;
        let are_complete = self
            .replicas
            .iter()
            .all(|replica| replica.checksum.is_some());
        match (are_equal, are_complete) {
            (true, true) => VerificationResult::Equal,
            (true, false) => VerificationResult::Incomplete,
            (false, _) if self.right_checksum().is_some() => VerificationResult::Differs,
            (false, _) => VerificationResult::Undecided,
        }
    }

    /// The hosts whose replicas differ from the right state. If that is unknown, all that reported
    /// a checksum; none if all have the same state.
    pub fn differing(&self) -> Vec<NodeId> {
        let right = match self.result() {
            VerificationResult::Equal | VerificationResult::Incomplete => return Vec::new(),
            VerificationResult::Differs | VerificationResult::Undecided => self.right_checksum(),
        };
        let differs =
            |replica: &&ReplicaChecksum| replica.checksum.is_some() && replica.checksum != right;
        self.replicas
            .iter()
            .filter(differs)
            .map(|replica| NodeId(replica.node))
            .collect()
    }

    /// The hosts that did not report a checksum.
    pub fn silent(&self) -> Vec<NodeId> {
        let silent = self
            .replicas
            .iter()
            .filter(|replica| replica.checksum.is_none());
        silent.map(|replica| NodeId(replica.node)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verification(checksums: &[Option<u64>]) -> Verification {
        let replica = |(node, checksum): (u64, &Option<u64>)| ReplicaChecksum {
            node,
            checksum: *checksum,
            is_independent: true,
        };
        Verification {
            replicas: (1..).zip(checksums).map(replica).collect(),
            ..Verification::default()
        }
    }

    #[test]
    fn copy_of_a_damaged_replica_does_not_outvote_the_last_good_one() {
        // The last replica has got its state from another one.
        let with_copy = |checksums: &[Option<u64>]| {
            let mut verification = verification(checksums);
            verification.replicas[checksums.len() - 1].is_independent = false;
            verification
        };
        let undecided = with_copy(&[Some(6), Some(5), Some(6)]);
        assert_eq!(undecided.result(), VerificationResult::Undecided);
        assert_eq!(undecided.right_checksum(), None);
        assert_eq!(
            with_copy(&[Some(5), Some(5), Some(5)]).result(),
            VerificationResult::Equal
        );
        // A copy can be wrong itself, and two of three others still decide.
        assert_eq!(
            with_copy(&[Some(5), Some(5), Some(6)]).differing(),
            [NodeId(3)]
        );
        let trusted = Verification {
            trusted: Some(2),
            ..undecided
        };
        assert_eq!(trusted.differing(), [NodeId(1), NodeId(3)]);
    }

    #[test]
    fn majority_of_all_replicas_decides() {
        use VerificationResult::{Differs, Equal, Incomplete, Undecided};
        type Case = (&'static [Option<u64>], VerificationResult, &'static [u64]);
        let cases: &[Case] = &[
            (&[Some(5), Some(5), Some(5)], Equal, &[]),
            (&[Some(5), Some(6), Some(5)], Differs, &[2]),
            (&[Some(5), Some(6), Some(7)], Undecided, &[1, 2, 3]),
            (&[Some(5), Some(6)], Undecided, &[1, 2]),
            (&[Some(5), Some(5), None], Incomplete, &[]),
            (&[Some(5), Some(6), None], Undecided, &[1, 2]),
            (&[Some(5), None, None], Incomplete, &[]),
            (&[Some(5), Some(5), Some(6), None, Some(5)], Differs, &[3]),
            (
                &[Some(5), Some(5), Some(6), None, None],
                Undecided,
                &[1, 2, 3],
            ),
        ];
        for (checksums, result, differing) in cases {
            let verification = verification(checksums);
            assert_eq!(verification.result(), *result, "{checksums:?}");
            let nodes: Vec<u64> = verification.differing().iter().map(|node| node.0).collect();
            assert_eq!(nodes, *differing, "{checksums:?}");
        }
        assert_eq!(verification(&[Some(5), None]).silent(), [NodeId(2)]);
    }

    #[test]
    fn trusted_replica_decides_only_without_a_majority_and_if_no_replica_is_silent() {
        let cases: &[(&[Option<u64>], &[u64])] = &[
            (&[Some(5), Some(6), Some(7)], &[2, 3]),
            (&[Some(5), Some(6)], &[2]),
            (&[Some(5), Some(6), Some(6)], &[1]),
            (&[None, Some(6), Some(7)], &[2, 3]),
            (&[Some(5), Some(6), None], &[1, 2]),
        ];
        for (checksums, differing) in cases {
            let verification = Verification {
                trusted: Some(1),
                ..verification(checksums)
            };
            let nodes: Vec<u64> = verification.differing().iter().map(|node| node.0).collect();
            assert_eq!(nodes, *differing, "{checksums:?}");
            let is_decided = checksums.iter().all(Option::is_some);
            assert_eq!(
                verification.result() == VerificationResult::Differs,
                is_decided,
                "{checksums:?}"
            );
        }
    }
}
