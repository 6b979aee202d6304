//! Decides which records of a partition count for a team, for `team_storage.rs`.
//!
//! Timers, outboxes and the ends of held turns become messages without a further check, and all of them can go to one host. So
//! they count as if all hosts stored as many as this one: see [`Spread`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use oprc_types::access::{ClassPattern, Team};
use oprc_types::catalog::{CatalogView, NodeState};
use oprc_types::clock::now_ms;
use oprc_types::limits::MIB_U64;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::catalog::purged_classes::PurgedClasses;
use crate::catalog::teams::TeamClasses;
use crate::error::OdgmError;
use crate::state_machine::holds::HeldTurns as _;
use crate::storage::GroupState;
use crate::storage::commit_growth::HOLD_END_BYTES_MAX;
use crate::storage::quota_usage::{TeamUsage, unowned_names};
use crate::storage::sender_accounts::SenderBytes;
use crate::storage::team_usage::{KeyRange, distinct_patterns};

/// One message of an outbox stands for this part of the quota, and for at least 1 MiB.
const OUTBOX_SAMPLE_DIVISOR: u64 = 256;

/// A team, with everything that counts for it.
pub(crate) struct MeasuredTeam {
    pub(crate) id: Team,
    /// The classes that its key can deploy. No pattern covers another one.
    patterns: Vec<ClassPattern>,
    pub(crate) classes: TeamClasses,
    /// Only for [`unowned_names`]: the patterns of all teams. The messages for all other names count.
    owned_names: Option<Vec<ClassPattern>>,
}

/// A partition on this host.
pub(crate) struct StoredPartition {
    pub(crate) state: Arc<GroupState>,
    pub(crate) grid: String,
    pub(crate) spread: Spread,
}

/// How many hosts the cluster has, and how many of them store a partition.
#[derive(Clone, Copy)]
pub(crate) struct Spread {
    hosts: u64,
    replicas: u64,
}

impl Spread {
    /// `None` if the catalog does not have the partition.
    pub(crate) fn of(view: &CatalogView, group: u64) -> Option<Self> {
        Some(Self {
            hosts: host_count(view),
            replicas: view.partition(group)?.desired_nodes.len() as u64,
        })
    }

    /// What undelivered messages of this size count for. If each host counts at most a limit, all partitions together have at
    /// most this limit.
    pub(crate) fn weigh(self, bytes: u64) -> u64 {
        let weighted = bytes.saturating_mul(self.hosts) / self.replicas.max(1);
        weighted.max(bytes)
    }
}

/// The number of hosts of the cluster, without removed ones.
pub(crate) fn host_count(view: &CatalogView) -> u64 {
    let nodes = view.nodes.iter();
    let hosts = nodes.filter(|node| node.state() != NodeState::Removed);
    hosts.count() as u64
}

impl MeasuredTeam {
    /// These teams and, unless there is none, [`unowned_names`].
    pub(crate) fn all(mut teams: BTreeMap<Team, TeamClasses>) -> Vec<Self> {
        let unowned = unowned_names();
        if !teams.is_empty() {
            teams.entry(unowned).or_default();
        }
        let owned: Vec<_> = teams
            .values()
            .flat_map(|classes| distinct_patterns(&classes.deployable))
            .collect();
        let team = |(id, classes): (Team, TeamClasses)| Self {
            id,
            patterns: distinct_patterns(&classes.deployable),
            classes,
            owned_names: (id == unowned).then(|| owned.clone()),
        };
        teams.into_iter().map(team).collect()
    }

    /// The accounts of these teams and of calling teams that exceed the quota. `bytes` has the usage of each team.
    pub(crate) fn full_accounts(
        teams: &[Self],
        bytes: &[u64],
        senders: &SenderBytes,
        quota_bytes: u64,
    ) -> Vec<TeamUsage> {
        let unowned = teams.iter().position(|team| team.owned_names.is_some());
        let total_bytes = unowned.map_or(0, |index| bytes[index]);
        let of_teams = teams
            .iter()
            .map(|team| senders.of_team(&team.classes.deployable, &team.patterns));
        let mut accounts = senders.with_calls(of_teams);
        for account in &mut accounts {
            // The total shows compression and deletions, and is newer than the count.
            account.bytes = account.bytes.min(total_bytes);
        }
        accounts.retain(|account| account.bytes > quota_bytes);
        accounts
    }
}

impl StoredPartition {
    /// The numbers of a team's classes in the grid of this partition.
    pub(crate) fn classes<'t>(&self, team: &'t MeasuredTeam) -> &'t [u64] {
        let classes = team.classes.by_grid.get(&self.grid);
        classes.map_or(&[], Vec::as_slice)
    }

    /// The records of a team, except for timers and outboxes.
    pub(crate) fn ranges(&self, team: &MeasuredTeam) -> Vec<KeyRange> {
        if let Some(owned) = &team.owned_names {
            return self.state.message_ranges_except(owned);
        }
        let classes = self.classes(team).iter();
        let of_classes = classes.flat_map(|class| self.state.class_ranges(*class));
        let patterns = team.patterns.iter();
        let of_messages = patterns.flat_map(|pattern| self.state.message_ranges(pattern));
        of_classes.chain(of_messages).collect()
    }

    /// The size of a team's records before compression, except for timers, which count in full anyway.
    pub(crate) fn count_uncompressed(
        &self,
        team: &MeasuredTeam,
        stop: &CancellationToken,
    ) -> Result<u64, OdgmError> {
        let state = &self.state;
        let mut bytes = state.count_uncompressed_outboxes(&team.patterns, stop)?;
        for range in self.ranges(team) {
            bytes += state.db().count_uncompressed(range, |_| true, stop)?;
        }
        Ok(bytes)
    }

    /// Adds what each team uses in this partition, except for timers, to its element of `bytes`.
    pub(crate) fn add_usage(
        &self,
        teams: &[MeasuredTeam],
        quota_bytes: u64,
        bytes: &mut [u64],
    ) -> Result<(), OdgmError> {
        let sample_bytes = (quota_bytes / OUTBOX_SAMPLE_DIVISOR).max(MIB_U64);
        let outboxes = self.state.outbox_bytes(sample_bytes)?;
        for (team, bytes) in teams.iter().zip(bytes) {
            for range in self.ranges(team) {
                *bytes += self.state.db().estimate_bytes(&range);
            }
            *bytes += self.state.expiry_bytes(team.id, now_ms())?;
            for (sender, sent_bytes) in &outboxes {
                if team.patterns.iter().any(|pattern| pattern.matches(sender)) {
                    *bytes += self.spread.weigh(*sent_bytes);
                }
            }
            // Each of these turns can end without a check of its own quota.
            let holds = self.state.share_hold_totals(team.id.number());
            *bytes += self.spread.weigh(holds.turns * HOLD_END_BYTES_MAX as u64);
        }
        Ok(())
    }
}

/// What the timers of each team count for.
pub(crate) fn timer_bytes(
    teams: &[MeasuredTeam],
    partitions: &[StoredPartition],
) -> Result<BTreeMap<Team, u64>, OdgmError> {
    let mut bytes_by_team = BTreeMap::new();
    for team in teams {
        let mut bytes = 0;
        for partition in partitions {
            for class in partition.classes(team) {
                bytes += partition.spread.weigh(partition.state.timer_bytes(*class)?);
            }
        }
        bytes_by_team.insert(team.id, bytes);
    }
    Ok(bytes_by_team)
}

/// Forgets the purged classes that have no counted records in any of the `partitions`. Their team stays while its account has
/// messages. Otherwise it could send again after each purge.
pub(crate) fn forget_purged(
    purged: &PurgedClasses,
    partitions: impl FnOnce() -> Vec<StoredPartition>,
    senders: &Mutex<SenderBytes>,
) -> Result<(), OdgmError> {
    // Before the partitions are listed, so that these include all that the classes have used.
    let classes = purged.numbers();
    let partitions = if classes.is_empty() {
        Vec::new()
    } else {
        partitions()
    };
    let mut deleted = BTreeSet::new();
    'classes: for class in classes {
        for partition in &partitions {
            if partition.state.has_counted_records(class)? {
                continue 'classes;
            }
        }
        deleted.insert(class);
    }
    let senders = senders.lock();
    purged.forget(&deleted, |deployable| {
        let account = senders.of_team(deployable, &distinct_patterns(deployable));
        account.bytes > 0
    });
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::access::ClassPatterns;
    use oprc_types::catalog::{Grid, Node, PartitionInfo};

    use super::*;
    use crate::state_machine::messaging::Message;

    /// What 300 bytes count for in a cluster that also has a removed host.
    fn counted(hosts: usize, replicas: u64) -> u64 {
        let mut nodes = vec![Node::default(); hosts + 1];
        nodes[0].set_state(NodeState::Removed);
        let partition = PartitionInfo {
            group: 1,
            desired_nodes: (0..replicas).collect(),
            ..PartitionInfo::default()
        };
        let grid = Grid {
            partitions: vec![partition],
            ..Grid::default()
        };
        let view = CatalogView {
            nodes,
            grids: vec![grid],
            ..CatalogView::default()
        };
        Spread::of(&view, 1).unwrap().weigh(300)
    }

    #[test]
    fn account_is_full_if_it_and_the_total_exceed_the_quota() {
        let deployable = ClassPatterns::new(ClassPattern::parse("Shop*"));
        let shop = (Team::of(&deployable), TeamClasses::new(deployable));
        let teams = MeasuredTeam::all([shop].into());
        let full = |sent_bytes: u64, total_bytes: u64| {
            let mut senders = SenderBytes::default();
            let message = Message {
                from_class: "ShopOrder".into(),
                ..Message::default()
            };
            senders.add(message, sent_bytes);
            let accounts = MeasuredTeam::full_accounts(&teams, &[total_bytes; 2], &senders, 100);
            accounts.first().map(|account| account.bytes)
        };
        assert_eq!([full(100, 900), full(101, 900)], [None, Some(101)]);
        assert_eq!([full(900, 100), full(900, 101)], [None, Some(101)]);
    }

    #[test]
    fn undelivered_messages_count_for_the_whole_cluster() {
        assert_eq!([1, 2, 5].map(|hosts| counted(hosts, 1)), [300, 600, 1_500]);
        assert_eq!([2, 3, 5].map(|hosts| counted(hosts, 3)), [300, 300, 500]);
    }
}
