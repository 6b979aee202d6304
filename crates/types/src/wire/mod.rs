//! The messages of the mesh: requests and responses between nodes.
//!
//! They are protobuf. Fields can be added, unknown ones are ignored, and tags never change. The
//! envelope has a version; a node rejects an envelope with a newer version than its own.
//!
//! The type of a request names the type of its answer: see [`Operation`].

mod activity;
mod audit;
mod backup;
mod calls;
mod class_config;
mod class_storage;
mod classes;
mod conditions;
mod connections;
mod consistency;
mod deployments;
mod empty;
mod envelope;
mod events;
mod export;
mod grids;
mod guest_logs;
mod health;
mod host_to_host;
mod http;
mod invocations;
mod jobs;
mod nodes;
mod objects;
mod operations;
mod pairing;
mod queries;
mod query_operators;
mod sessions;
mod statistics;
mod task_groups;
mod trace;
mod transactions;
mod turn_age;
mod turn_effects;
mod verification;
mod work;

pub use crate::access::Admission;
pub use activity::{HostActivity, ReadActivity, RecentCalls, StoppedWork};
pub use audit::{AuditPage, AuditRecord, AuditedOperation, Initiator, ReadAuditLog};
pub use backup::{
    BackupRequest, BackupResult, BackupStep, BackupStepResult, EntriesRead, KeepStates,
    KeptCatalog, KeptState, KeptStates, LogPosition, PauseCommits, PauseForRestorePoint,
    PinEntries, ReadEntries, ReadPiece, RecordBackup, ReportStates, StatePiece,
};
pub use calls::{
    AwaitObject, CancelCall, CancelledCall, CancelledState, Header, Invoke, Invoked, PayloadForm,
    Purpose, TaskOwner, WaitingCaller,
};
pub use class_config::{ChangeConfig, ConfigRead, ReadConfig};
pub use class_storage::{ClassStorage, Quota, StorageLimit};
pub use classes::{
    ChangeSuspension, ChunkRead, ChunkStored, ClassDeployment, ClassVersions, Deploy, Deployed,
    DeployedClasses, DeploymentPlan, FetchComponent, ListVersions, PreviewDeployment, Promotion,
    PruneVersions, PutChunk, ReadChunk, RemoveClass, Revision, Rollback,
};
pub use conditions::{Condition, ConditionOperator};
pub use connections::{
    CloseConnection, ConnectionCall, ConnectionId, ConnectionStep, Notice, NoticeKind,
    ReportConnections,
};
pub use consistency::Consistency;
pub use deployments::{
    DeployAnswer, DeploymentStart, DeploymentState, DeploymentStatus, MessageStage, MessagesTried,
    PathTrial, ReadDeployment, RejectedMessages, TrialProgress, TryMessages, TryUpgrade,
    TryWorkflows, UpgradeTried, WorkflowsTried,
};
pub use empty::Empty;
pub use envelope::{Reply, Request, UNKNOWN_OPERATION};
pub use events::{
    Emitted, Event, EventPage, EventValues, FieldAction, FieldChange, LostValues, ObjectAction,
    OutputStart, ReadEvents,
};
pub use export::{ExportObjects, ExportPage, ExportedObject};
pub use grids::{ChangeGrid, CreateGrid, GridChange, RemoveGrid, UpdateGrid};
pub use guest_logs::{LogLine, LogPage, LogStream, ReadLogs};
pub use health::{ConditionKind, Health, HealthCondition, Severity};
pub use host_to_host::{
    BootstrapVote, Deliver, Delivered, Greeting, LeaveGroup, PeerOperation, PeerRequest,
    PeerResponse, PeerResult, Propose, Proposed, RebuildPermit, RebuildPermits, RequestRebuild,
};
pub use http::{
    AssetRest, BeginUpload, HandleHttp, HttpHeader, HttpResponse, ReadResponse, ReadResponseHead,
    ResponsePiece, ResponseRest, UploadState, WriteUpload,
};
pub use invocations::{
    EndUser, FINGERPRINT_BYTES, Invocation, InvocationState, ReadInvocation, Submit,
};
pub use jobs::{Failure, JobKind, Outcome, OutcomeKind, StepKind, TaskRun};
pub use nodes::{
    CatalogRead, Finalize, Finalized, JoinFault, LeaderAnnouncement, Leadership, NodeStatus,
    OldBacklog, ReadCatalog, ReadStatus, RecordIssuer, ReplicaStatus, SetHost, SplitGroup,
    StalledReplica, StorageStatus, WorkerStatus,
};
pub use objects::{
    AwaitedWorkflow, FailedWrites, Field, FieldPage, FieldRead, FieldWrite, ListFields,
    ListObjects, Object, ObjectAddress, ObjectEntry, ObjectPage, Precondition, ReadField, Tag,
    WriteMode, WriteObject, WriteObjects, Written,
};
pub use operations::{Answer, AuditedRequest, Op};
pub use pairing::{Audited, InBackup, InTransaction, Operation, Protocol, answer_to};
pub use queries::{CountObjects, QueryCount, QueryMatch, QueryObjects, QueryPage, QueryPurpose};
pub use query_operators::{
    Aggregates, ComparedField, Filter, FilterKind, GroupTotals, ListedObject, ListedObjects,
    PartialSum, SortedValue,
};
pub use sessions::{
    EndSession, ProbeKeys, ReadSession, SessionEnded, SessionMode, UniqueChange, Validation,
};
pub use statistics::{
    CallInterval, ClassStatistics, DurationCount, ErrorCount, MethodStatistics, ReadStatistics,
};
pub use task_groups::{FindOutput, FoundOutput, GroupEnd, GroupEndReason, TaskGroup};
pub use trace::Trace;
pub use transactions::{
    Branch, BranchPrepared, CallInTransaction, CalledInTransaction, DrainPartition, FinishBranch,
    PrepareBranch, ReadDecision, Transaction, TransactionDecision, TransactionRequest,
    TransactionResult, TransactionStep, TransactionStepResult,
};
pub use turn_age::TurnAge;
pub use turn_effects::{EffectState, TurnEffect, TurnEffects};
pub use verification::{
    BeginVerification, BegunVerifications, ChecksumRead, QuarantinedReplica, ReadChecksum,
    ReplicaChecksum, SendState, TrustedReplica, Verification, VerificationResult,
};
pub use work::{
    ChangeWork, KeptSignal, ListWork, Timeline, TimelineStep, Work, WorkChanged, WorkFilter,
    WorkKind, WorkPage, WorkState, WorkVerb,
};
