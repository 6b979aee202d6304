//! The state of a deployment that runs without a request.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::classes::DeployedClasses;
use crate::catalog::{Class, Index};
use crate::error::{Code, Execution, Problem};
use crate::id::{ClassId, PartitionId};

/// When a deployment began. The catalog rejects the deployment if its class has a later change.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DeploymentStart {
    /// The revision of the host's catalog.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The number of the class in that revision; 0 if it had none.
    #[prost(message, required, tag = "2")]
    pub class_id: ClassId,
    /// The clock of the host, in milliseconds since the Unix epoch. It orders concurrent
    /// deployments.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
}

impl DeploymentStart {
    /// The error of a deployment whose class has a later change.
    pub fn replaced() -> Problem {
        let detail = "a later change of the class has replaced this deployment";
        Problem::new(Code::Conflict, detail)
            .with_execution(Execution::NotRun)
            .hint("deploy again if this component should be the current version")
    }
}

/// Reads the state of a deployment on the host that runs it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadDeployment {
    /// A class that the caller may deploy. A deployment without this class is not found.
    #[prost(string, tag = "1")]
    pub class: String,
    /// See [`DeploymentStatus::number`].
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// The answer to a deployment.
#[derive(Debug)]
pub enum DeployAnswer {
    /// The classes are deployed.
    Deployed(DeployedClasses),
    /// The state of a deployment whose request has set `respond_async`.
    Accepted(Box<DeploymentStatus>),
}

/// The state of a deployment, with its result once it has ended.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeploymentStatus {
    /// Identifies the deployment on its host.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// How far it is.
    #[prost(enumeration = "DeploymentState", tag = "2")]
    pub state: i32,
    /// The time from its beginning until now, or until its end.
    #[prost(uint64, tag = "3")]
    pub elapsed_ms: u64,
    /// The result in the state [`DeploymentState::Done`].
    #[prost(message, optional, tag = "4")]
    pub deployed: Option<DeployedClasses>,
    /// The error in the state [`DeploymentState::Failed`].
    #[prost(message, optional, tag = "5")]
    pub problem: Option<Problem>,
    /// The names of its classes; empty if it is lost.
    #[prost(string, repeated, tag = "6")]
    pub classes: Vec<String>,
    /// How far it is in the state [`DeploymentState::TryingUpgrade`].
    #[prost(message, optional, tag = "7")]
    pub trial: Option<TrialProgress>,
}

/// How far the trial of an upgrade hook is.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TrialProgress {
    /// The runs of the hook so far.
    #[prost(uint64, tag = "1")]
    pub objects: u64,
    /// The part of the partitions that are done, 0 to 100.
    #[prost(uint32, tag = "2")]
    pub percent: u32,
}

/// Runs the upgrade hook of a version that is not deployed yet on some objects of a partition. This
/// changes no object, and only prepares their index rows.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TryUpgrade {
    /// The version.
    #[prost(message, required, tag = "1")]
    pub class: Class,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// The index whose outdated objects it takes.
    #[prost(message, required, tag = "3")]
    pub index: Index,
    /// [`UpgradeTried::next`] of the request before; empty for the first one.
    #[prost(bytes = "bytes", tag = "4")]
    pub after: Bytes,
    /// An object whose upgrade fails is skipped. Otherwise the request fails.
    #[prost(bool, tag = "5")]
    pub skips_failures: bool,
    /// The class has this state version already, so the index answers queries.
    #[prost(bool, tag = "6")]
    pub is_serving: bool,
}

/// The answer to [`TryUpgrade`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpgradeTried {
    /// The number of objects whose upgrades the hook has told.
    #[prost(uint64, tag = "1")]
    pub objects: u64,
    /// Where the next request continues; absent at the end.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub next: Option<Bytes>,
}

/// Replays some waiting workflows of a partition in a version that is not deployed yet, without any
/// effect.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TryWorkflows {
    /// The version.
    #[prost(message, required, tag = "1")]
    pub class: Class,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// [`WorkflowsTried::next`] of the request before; empty for the first one.
    #[prost(bytes = "bytes", tag = "3")]
    pub after: Bytes,
    /// The paths that have their sample already. Their workflows are only counted.
    #[prost(fixed64, repeated, tag = "4")]
    pub sampled: Vec<u64>,
}

/// The answer to [`TryWorkflows`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkflowsTried {
    /// By a hash of their method and of the path that they have taken through it.
    #[prost(btree_map = "fixed64, message", tag = "1")]
    pub paths: BTreeMap<u64, PathTrial>,
    /// Where the next request continues; absent at the end.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub next: Option<Bytes>,
}

/// The trial of the workflows that have taken the same path.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PathTrial {
    /// Their number.
    #[prost(uint64, tag = "1")]
    pub workflows: u64,
    /// Those that were replayed.
    #[prost(uint64, tag = "2")]
    pub replayed: u64,
    /// Those whose replay has failed.
    #[prost(uint64, tag = "3")]
    pub failed: u64,
    /// The first failure. Its subject is the object with the method.
    #[prost(message, optional, tag = "4")]
    pub failure: Option<Problem>,
}

impl PathTrial {
    /// After this number of replays, the other workflows of a path are only counted.
    pub const SAMPLE: u64 = 200;
}

/// Checks some waiting messages of a partition against a version that is not deployed yet, without
/// any effect (`Feature::MessageTrial`).
#[derive(Clone, PartialEq, prost::Message)]
pub struct TryMessages {
    /// The class as the deployment would leave it, with its canary.
    #[prost(message, required, tag = "1")]
    pub class: Class,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// Which messages of the partition to check.
    #[prost(enumeration = "MessageStage", tag = "3")]
    pub stage: i32,
    /// [`MessagesTried::next`] of the request before; empty for the first one.
    #[prost(bytes = "bytes", tag = "4")]
    pub after: Bytes,
}

/// Where a message waits (`Feature::MessageTrial`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum MessageStage {
    /// In the sender's partition, because it is not due yet.
    Timer = 0,
    /// In the sender's partition, because a turn has locked the sender.
    Parked = 1,
    /// In the sender's partition, until the receiver's partition has accepted it.
    Outbox = 2,
    /// In a delivery queue of the receiver's partition.
    Queue = 3,
}

impl MessageStage {
    /// All stages, in the order in which a message passes them.
    pub const ALL: [Self; 4] = [Self::Timer, Self::Parked, Self::Outbox, Self::Queue];
}

/// The answer to [`TryMessages`] (`Feature::MessageTrial`).
#[derive(Clone, PartialEq, prost::Message)]
pub struct MessagesTried {
    /// The messages that the deployed version accepts and the next one would reject, by the name of
    /// their method.
    #[prost(btree_map = "string, message", tag = "1")]
    pub rejected: BTreeMap<String, RejectedMessages>,
    /// Where the next request continues; absent at the end.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub next: Option<Bytes>,
}

/// The waiting messages for one method that a version would reject (`Feature::MessageTrial`).
#[derive(Clone, PartialEq, prost::Message)]
pub struct RejectedMessages {
    /// Their number.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// Why the first message would be rejected. The subject describes that message.
    #[prost(message, required, tag = "2")]
    pub example: Problem,
}

/// How far a deployment is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum DeploymentState {
    /// It waits for the compiler.
    Waiting = 0,
    /// The host compiles and checks the component.
    Compiling = 1,
    /// Other hosts copy and compile the components.
    Distributing = 2,
    /// It has taken effect.
    Done = 3,
    /// It has ended with an error.
    Failed = 4,
    /// Its host has restarted or was removed. It may have taken effect.
    Lost = 5,
    /// The partitions build new indexes.
    Indexing = 6,
    /// The upgrade hook runs on all objects, without changing them.
    TryingUpgrade = 7,
    /// Waiting workflows are replayed in the new code, without effects.
    TryingWorkflows = 8,
}

impl DeploymentState {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Compiling => "compiling",
            Self::Distributing => "distributing",
            Self::Indexing => "indexing",
            Self::TryingUpgrade => "trying-upgrade",
            Self::TryingWorkflows => "trying-workflows",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Lost => "lost",
        }
    }
}
