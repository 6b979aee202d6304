//! Backups: each host keeps the states of the groups that it leads, as of one time, and clients
//! read them in pieces. An archiver reads the entries after them, from one restore point to the
//! next.

use bytes::Bytes;

use super::empty::Empty;
use crate::id::GroupId;

/// A step of a backup on one host.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BackupRequest {
    /// The number of the backup, which the gateway chooses.
    #[prost(uint64, tag = "1")]
    pub backup: u64,
    /// What to do. Absent if the sender is newer than this build.
    #[prost(oneof = "BackupStep", tags = "10, 11, 12, 13, 14, 15, 16")]
    pub step: Option<BackupStep>,
}

/// One step of a backup.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum BackupStep {
    /// Commit nothing until the next step, but for a second at most.
    #[prost(message, tag = "10")]
    Pause(PauseCommits),
    /// Keep the states of the groups that the host leads, and commit again. All hosts must have
    /// paused before.
    #[prost(message, tag = "11")]
    KeepStates(KeepStates),
    /// Read a piece of a kept state.
    #[prost(message, tag = "12")]
    ReadPiece(ReadPiece),
    /// Like [`Self::Pause`], for a restore point of the archive. A backup in progress continues.
    #[prost(message, tag = "13")]
    PauseForRestorePoint(PauseForRestorePoint),
    /// Like [`Self::KeepStates`], but only report the states.
    #[prost(message, tag = "14")]
    RestorePoint(ReportStates),
    /// Read committed entries of a log.
    #[prost(message, tag = "15")]
    ReadEntries(ReadEntries),
    /// Keep the entries that are not archived yet.
    #[prost(message, tag = "16")]
    PinEntries(PinEntries),
}

/// Pauses the commits of a host for a backup.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PauseCommits {}

/// Ends the pause, and keeps the states as they were during it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct KeepStates {}

/// Pauses the commits of a host for a restore point of the archive.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PauseForRestorePoint {}

/// Ends the pause, and only reports the states as they were during it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReportStates {}

/// Reads the records of a group's state that follow a key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadPiece {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The last key of the piece before; empty for the first piece.
    #[prost(bytes = "bytes", tag = "2")]
    pub after: Bytes,
    /// SHA-256 of a piece that the client has already. If this is the piece, the response does not
    /// repeat it.
    #[prost(bytes = "bytes", tag = "3")]
    pub known: Bytes,
}

/// The result of a step.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BackupResult {
    /// Absent if the sender is newer than this build.
    #[prost(oneof = "BackupStepResult", tags = "10, 11, 12, 13, 14")]
    pub result: Option<BackupStepResult>,
}

/// The result of a [`BackupStep`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum BackupStepResult {
    /// Of [`BackupStep::Pause`] and [`BackupStep::PauseForRestorePoint`].
    #[prost(message, tag = "10")]
    Paused(Empty),
    /// Of [`BackupStep::KeepStates`] and [`BackupStep::RestorePoint`].
    #[prost(message, tag = "11")]
    Kept(KeptStates),
    /// Of [`BackupStep::ReadPiece`].
    #[prost(message, tag = "12")]
    Piece(StatePiece),
    /// Of [`BackupStep::ReadEntries`].
    #[prost(message, tag = "13")]
    Entries(EntriesRead),
    /// Of [`BackupStep::PinEntries`].
    #[prost(message, tag = "14")]
    Pinned(Empty),
}

/// The states that a host keeps for a backup.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeptStates {
    /// The groups that it leads.
    #[prost(message, repeated, tag = "1")]
    pub groups: Vec<KeptState>,
    /// Absent if it does not lead the catalog.
    #[prost(message, optional, tag = "2")]
    pub catalog: Option<KeptCatalog>,
}

/// The state of one group.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct KeptState {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The term of the last entry that the state contains.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The index of this entry.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

/// What else belongs to a backup, by its state of the catalog.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeptCatalog {
    /// All Raft groups, that of the catalog included.
    #[prost(message, repeated, tag = "1")]
    pub groups: Vec<GroupId>,
    /// The digests of all components.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub components: Vec<Bytes>,
    /// The cluster version of the host, which is the format of the states.
    #[prost(uint32, tag = "3")]
    pub cluster_version: u32,
    /// The id of the cluster.
    #[prost(uint64, tag = "4")]
    pub cluster: u64,
    /// The host's clock at the end of its pause, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub time_ms: u64,
}

/// Records of a state, in key order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StatePiece {
    /// The encoded records; empty if the client has them already.
    #[prost(bytes = "bytes", tag = "1")]
    pub records: Bytes,
    /// The key of the last record; empty if there are none.
    #[prost(bytes = "bytes", tag = "2")]
    pub last_key: Bytes,
}

/// Reads the first entries of a range of a log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReadEntries {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The index of the first entry of the range.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    /// The index of its last entry.
    #[prost(uint64, tag = "3")]
    pub last: u64,
    /// If set, the entry before the range must have this term.
    #[prost(uint64, optional, tag = "4")]
    pub term_before: Option<u64>,
}

/// At least one entry of a log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EntriesRead {
    /// The entries, as an archive stores them.
    #[prost(bytes = "bytes", tag = "1")]
    pub entries: Bytes,
    /// The index of the last of them.
    #[prost(uint64, tag = "2")]
    pub last: u64,
}

/// Keeps the entries that are not archived yet, for a limited time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PinEntries {
    /// The last archived entries. All entries of other logs are kept.
    #[prost(message, repeated, tag = "1")]
    pub archived: Vec<LogPosition>,
}

/// An entry of a log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LogPosition {
    /// The Raft group.
    #[prost(message, required, tag = "1")]
    pub group: GroupId,
    /// The index of the entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// Reports that a client has stored a backup completely. Needs `Feature::BackupTimes`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordBackup {
    /// The client has stored a segment of the archive instead.
    #[prost(bool, tag = "1")]
    pub is_archive: bool,
}
