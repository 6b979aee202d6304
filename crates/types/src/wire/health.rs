//! The health of a host: the conditions that keep it, or one of its replicas, from doing its work.
//!
//! A component reports a condition through its own state, which the grid of the host reads: the
//! failure latch, the level of the disk, the quarantine of a replica. Leadership, status, readiness
//! and metrics all follow from the result.

use crate::id::GroupId;

/// What is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ConditionKind {
    /// A write has failed, so the content of the disk is unknown.
    StorageFailed = 0,
    /// A read or write does not end.
    DiskStuck = 1,
    /// The free space is below the reserve.
    DiskFull = 2,
    /// The free space limits a class, for which the other hosts have capacity.
    DiskLimitsClass = 3,
    /// Writes take much longer than on the other hosts.
    DiskSlow = 4,
    /// In none of its Raft groups does the host exchange messages with a majority, in both
    /// directions.
    Isolated = 5,
    /// The system clock differs from those of most hosts.
    WrongClock = 6,
    /// The host hands over its leaderships before it stops.
    Stopping = 7,
    /// A replica cannot apply its next entry.
    GroupHalted = 8,
    /// A replica is quarantined until it is rebuilt from the others.
    StateDamaged = 9,
    /// A file of a database has a checksum error. Other data can still be read and written.
    FileDamaged = 10,
    /// Round trips to most other hosts take longer than a cluster supports.
    LinksSlow = 11,
    /// The host has started without the machine code of deployed classes, and compiles them.
    Compiling = 12,
}

/// How much a condition impairs a leader, in ascending order. The least impaired replica of a group
/// should lead it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Severity {
    /// There is no condition.
    Healthy = 0,
    /// It serves reads and writes, but worse than a healthy host.
    Degraded = 1,
    /// Calls may wait for its compiler. Unlike a degraded host, it is fully well afterwards.
    Compiling = 2,
    /// It serves only reads and deletions.
    ReadOnly = 3,
    /// It commits nothing.
    Unavailable = 4,
    /// It is about to stop.
    Stopping = 5,
}

impl ConditionKind {
    /// All kinds.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..i32::MAX).map_while(|number| Self::try_from(number).ok())
    }

    /// The name in metrics and in the status.
    pub fn name(self) -> &'static str {
        match self {
            Self::StorageFailed => "storage-failed",
            Self::DiskStuck => "disk-stuck",
            Self::DiskFull => "disk-full",
            Self::DiskLimitsClass => "disk-limits-class",
            Self::DiskSlow => "disk-slow",
            Self::LinksSlow => "links-slow",
            Self::Isolated => "isolated",
            Self::WrongClock => "wrong-clock",
            Self::Stopping => "stopping",
            Self::GroupHalted => "group-halted",
            Self::StateDamaged => "state-damaged",
            Self::FileDamaged => "file-damaged",
            Self::Compiling => "compiling",
        }
    }

    /// How much it impairs the replicas that it concerns.
    pub fn severity(self) -> Severity {
        match self {
            Self::DiskLimitsClass
            | Self::DiskSlow
            | Self::LinksSlow
            | Self::WrongClock
            | Self::FileDamaged => Severity::Degraded,
            Self::Compiling => Severity::Compiling,
            Self::DiskFull => Severity::ReadOnly,
            Self::StorageFailed
            | Self::DiskStuck
            | Self::Isolated
            | Self::GroupHalted
            | Self::StateDamaged => Severity::Unavailable,
            Self::Stopping => Severity::Stopping,
        }
    }

    /// What an operator should do on the host.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::StorageFailed => "check its disk and its log; if the disk is full, free space",
            Self::DiskStuck | Self::DiskSlow => "check its disk, and other programs that use it",
            Self::DiskFull | Self::DiskLimitsClass => "free space on its disk, or enlarge the disk",
            Self::Isolated => {
                "start the other hosts, or check its links to them in both directions"
            }
            Self::LinksSlow => "check its network, and other programs that use it",
            Self::WrongClock => "correct its clock",
            Self::Stopping => "start it again",
            Self::Compiling => "wait until it has compiled them",
            Self::GroupHalted => "restart it with the version that the other hosts run",
            Self::FileDamaged => {
                "check its disk; it is rebuilt if the other replicas are a majority, otherwise restore a backup"
            }
            Self::StateDamaged => "wait until the replica is rebuilt, and check its disk",
        }
    }
}

/// One thing that is wrong with a host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HealthCondition {
    /// What is wrong.
    #[prost(enumeration = "ConditionKind", tag = "1")]
    pub kind: i32,
    /// The Raft group whose replica is concerned; `None` for the whole host.
    #[prost(message, optional, tag = "2")]
    pub group: Option<GroupId>,
    /// A clause for operators, such as "its disk has only 90 MiB left".
    #[prost(string, tag = "3")]
    pub detail: String,
}

/// The conditions of a host; none if it is healthy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Health {
    /// Those of the whole host, and those of single replicas.
    #[prost(message, repeated, tag = "1")]
    pub conditions: Vec<HealthCondition>,
}

impl Health {
    /// Adds a condition of the replica of `group`, or with `None` of the whole host.
    pub fn add(&mut self, kind: ConditionKind, group: Option<GroupId>, detail: impl Into<String>) {
        self.conditions.push(HealthCondition {
            kind: kind as i32,
            group,
            detail: detail.into(),
        });
    }

    /// The conditions of one kind.
    pub fn of_kind(&self, kind: ConditionKind) -> impl Iterator<Item = &HealthCondition> {
        self.conditions.iter().filter(move |one| one.kind() == kind)
    }

    /// Whether there is a condition of this kind.
    pub fn has(&self, kind: ConditionKind) -> bool {
        self.of_kind(kind).next().is_some()
    }

    /// The highest severity among the conditions of the whole host, and those of the replica of
    /// `group`.
    pub fn severity(&self, group: Option<GroupId>) -> Severity {
        let applies = |one: &&HealthCondition| one.group.is_none() || one.group == group;
        let conditions = self.conditions.iter().filter(applies);
        let severities = conditions.map(|one| one.kind().severity());
        severities.max().unwrap_or(Severity::Healthy)
    }
}
