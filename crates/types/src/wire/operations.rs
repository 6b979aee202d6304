//! The operations of a host and their results, as the wire carries them. A new operation also
//! needs its tags in `envelope.rs`, and a line in `pairing.rs`.

use super::activity::{HostActivity, ReadActivity};
use super::audit::{AuditPage, AuditedOperation, ReadAuditLog};
use super::backup::{BackupRequest, BackupResult, RecordBackup};
use super::calls::{AwaitObject, CancelCall, CancelledCall, Invoke, Invoked};
use super::class_config::{ChangeConfig, ConfigRead, ReadConfig};
use super::classes::{
    ChangeSuspension, ChunkRead, ChunkStored, ClassVersions, Deploy, DeployedClasses,
    DeploymentPlan, FetchComponent, ListVersions, PreviewDeployment, Promotion, PruneVersions,
    PutChunk, ReadChunk, RemoveClass, Revision, Rollback,
};
use super::connections::{CloseConnection, ReportConnections};
use super::deployments::{
    DeploymentStatus, MessagesTried, ReadDeployment, TryMessages, TryUpgrade, TryWorkflows,
    UpgradeTried, WorkflowsTried,
};
use super::empty::Empty;
use super::events::{EventPage, ReadEvents};
use super::export::{ExportObjects, ExportPage};
use super::grids::ChangeGrid;
use super::guest_logs::{LogPage, ReadLogs};
use super::host_to_host::{PeerRequest, PeerResponse};
use super::http::{HandleHttp, HttpResponse, ReadResponse, ResponsePiece, WriteUpload};
use super::invocations::{Invocation, ReadInvocation, Submit};
use super::nodes::{
    CatalogRead, Finalize, Finalized, NodeStatus, ReadCatalog, ReadStatus, RecordIssuer, SetHost,
    SplitGroup,
};
use super::objects::{
    FailedWrites, FieldPage, FieldRead, ListFields, ListObjects, Object, ObjectAddress, ObjectPage,
    ReadField, WriteObject, WriteObjects, Written,
};
use super::queries::{QueryCount, QueryObjects, QueryPage};
use super::statistics::{ClassStatistics, ReadStatistics};
use super::task_groups::{FindOutput, FoundOutput};
use super::transactions::{TransactionRequest, TransactionResult};
use super::verification::{BeginVerification, BegunVerifications};
use super::work::{ChangeWork, ListWork, WorkChanged, WorkPage};
use crate::access::ChangeKey;
use crate::limits::{DEADLINE_MS_MAX, DEPLOY_MS_MAX};

// Each layer of a call stores and copies these types, so rare large variants are boxed.
const _: () = assert!(size_of::<Op>() <= 448 && size_of::<Answer>() <= 448);

/// The operations of a host.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Op {
    /// Call a method or function.
    #[prost(message, tag = "10")]
    Invoke(Invoke),
    /// Read an object with all its fields.
    #[prost(message, tag = "11")]
    ReadObject(ObjectAddress),
    /// Write fields of an object, or delete it: a turn without guest code.
    #[prost(message, tag = "12")]
    WriteObject(WriteObject),
    /// Write many objects (`Feature::BulkTransfers`).
    #[prost(message, tag = "147")]
    WriteObjects(WriteObjects),
    /// Read one field.
    #[prost(message, tag = "13")]
    ReadField(ReadField),
    /// List one page of an object's fields.
    #[prost(message, tag = "14")]
    ListFields(ListFields),
    /// List one page of the objects of a class in one partition.
    #[prost(message, tag = "15")]
    ListObjects(ListObjects),
    /// Read one page of an export from the partitions of one group. `Feature::BulkTransfers`.
    #[prost(message, tag = "141")]
    ExportObjects(ExportObjects),
    /// Upload a chunk of a component to the host.
    #[prost(message, tag = "16")]
    PutChunk(PutChunk),
    /// Deploy classes whose components the host has stored.
    #[prost(message, tag = "17")]
    Deploy(Box<Deploy>),
    /// Remove a class.
    #[prost(message, tag = "18")]
    RemoveClass(RemoveClass),
    /// List the deployments of a class, oldest first.
    #[prost(message, tag = "19")]
    ListVersions(ListVersions),
    /// Read the catalog as this host knows it.
    #[prost(message, tag = "20")]
    ReadCatalog(ReadCatalog),
    /// Read the state of this host and its replicas.
    #[prost(message, tag = "21")]
    ReadStatus(ReadStatus),
    /// A request between hosts about the cluster or a group.
    #[prost(message, tag = "22")]
    Peer(PeerRequest),
    /// Change the desired state of a host.
    #[prost(message, tag = "23")]
    SetHost(SetHost),
    /// Change the API keys.
    #[prost(message, tag = "24")]
    ChangeKey(ChangeKey),
    /// Create, update or remove a grid.
    #[prost(message, tag = "25")]
    ChangeGrid(ChangeGrid),
    /// Download a chunk of a component that the host has stored.
    #[prost(message, tag = "30")]
    ReadChunk(ReadChunk),
    /// Store a component durably.
    #[prost(message, tag = "31")]
    FetchComponent(FetchComponent),
    /// Read events of a class's objects in one partition.
    #[prost(message, tag = "44")]
    ReadEvents(ReadEvents),
    /// Find the task output of a call in the event log.
    #[prost(message, tag = "45")]
    FindOutput(FindOutput),
    /// Accept an asynchronous call.
    #[prost(message, tag = "50")]
    Submit(Submit),
    /// Read the state of an asynchronous call.
    #[prost(message, tag = "51")]
    ReadInvocation(ReadInvocation),
    /// Deploy earlier versions of classes again; answered like [`Op::Deploy`].
    #[prost(message, tag = "70")]
    RollBack(Rollback),
    /// Replace classes by their canaries; answered like [`Op::Deploy`].
    #[prost(message, tag = "72")]
    Promote(Promotion),
    /// Forward an HTTP request to the handler of a class.
    #[prost(message, tag = "79")]
    HandleHttp(HandleHttp),
    /// Read the output of a class's guests on this host.
    #[prost(message, tag = "74")]
    ReadLogs(ReadLogs),
    /// Cancel a nested call.
    #[prost(message, tag = "80")]
    CancelCall(CancelCall),
    /// A step of the transaction of an atomic method.
    #[prost(message, tag = "83")]
    Transaction(TransactionRequest),
    /// Begin to verify the replicas of all groups that this host leads.
    #[prost(message, tag = "84")]
    VerifyReplicas(BeginVerification),
    /// Wait until an object is free.
    #[prost(message, tag = "85")]
    AwaitObject(AwaitObject),
    /// End a connection of an object.
    #[prost(message, tag = "170")]
    CloseConnection(CloseConnection),
    /// Renew the leases of a gateway's connections.
    #[prost(message, tag = "171")]
    ReportConnections(ReportConnections),
    /// Split the group of several partitions.
    #[prost(message, tag = "86")]
    SplitGroup(SplitGroup),
    /// Raise the active cluster version.
    #[prost(message, tag = "190")]
    Finalize(Finalize),
    /// Record the first JWT issuer. `Feature::FirstIssuer`.
    #[prost(message, tag = "205")]
    RecordIssuer(RecordIssuer),
    /// End a read session in a group. `Feature::ReadSessions`.
    #[prost(message, tag = "210")]
    EndSession(super::EndSession),
    /// Change the catalog, and record that in the audit log; answered like the operation that it
    /// contains.
    #[prost(message, tag = "90")]
    Audited(Box<AuditedRequest>),
    /// Record an operation in the audit log that does not change the catalog. It begins only
    /// afterwards.
    #[prost(message, tag = "91")]
    RecordOperation(AuditedOperation),
    /// Read one page of the audit log.
    #[prost(message, tag = "92")]
    ReadAuditLog(ReadAuditLog),
    /// A step of a backup.
    #[prost(message, tag = "95")]
    Backup(BackupRequest),
    /// Record the time of a stored backup. Needs `Feature::BackupTimes`.
    #[prost(message, tag = "94")]
    RecordBackup(RecordBackup),
    /// Change the configuration of a class.
    #[prost(message, tag = "96")]
    ChangeConfig(ChangeConfig),
    /// Read the configuration of a class, without its secrets.
    #[prost(message, tag = "97")]
    ReadConfig(ReadConfig),
    /// Find one page of a class's objects in the partitions of one group by the values of their
    /// fields.
    #[prost(message, tag = "98")]
    QueryObjects(QueryObjects),
    /// Count the objects in the partitions of one group that a query finds.
    #[prost(message, tag = "99")]
    CountObjects(QueryObjects),
    /// Read the next piece of an HTTP handler's response.
    #[prost(message, tag = "100")]
    ReadResponse(ReadResponse),
    /// Check a deployment without deploying anything.
    #[prost(message, tag = "102")]
    PreviewDeployment(Box<PreviewDeployment>),
    /// Read what this host has measured of the calls of a class.
    #[prost(message, tag = "101")]
    ReadStatistics(ReadStatistics),
    /// Read the stopped work and the recent calls of all classes on this host.
    #[prost(message, tag = "104")]
    ReadActivity(ReadActivity),
    /// Make a class read-only or quarantine a method, or end that.
    #[prost(message, tag = "103")]
    ChangeSuspension(ChangeSuspension),
    /// List one page of the work of a class in one partition.
    #[prost(message, tag = "110")]
    ListWork(ListWork),
    /// Retry, cancel or purge work.
    #[prost(message, tag = "111")]
    ChangeWork(ChangeWork),
    /// Read the state of a deployment that this host runs.
    #[prost(message, tag = "160")]
    ReadDeployment(ReadDeployment),
    /// Start the HTTP handler of a class for a body that follows in pieces; answered like
    /// [`Op::HandleHttp`].
    #[prost(message, tag = "130")]
    BeginUpload(HandleHttp),
    /// Give the next piece of an upload to its handler.
    #[prost(message, tag = "131")]
    WriteUpload(WriteUpload),
    /// Try the upgrade hook of the next version of a class.
    #[prost(message, tag = "172")]
    TryUpgrade(Box<TryUpgrade>),
    /// Try the waiting workflows in the next version of a class.
    #[prost(message, tag = "180")]
    TryWorkflows(Box<TryWorkflows>),
    /// Check the waiting messages against the next version of a class (`Feature::MessageTrial`).
    #[prost(message, tag = "187")]
    TryMessages(Box<TryMessages>),
    /// Delete the old versions of a class.
    #[prost(message, tag = "173")]
    PruneVersions(PruneVersions),
}

/// An operation that changes the catalog, and its description for the audit log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AuditedRequest {
    /// The description; for an operation on several classes, one for each.
    #[prost(message, repeated, tag = "1")]
    pub descriptions: Vec<AuditedOperation>,
    /// The operation; absent if the sender is newer than this build.
    #[prost(
        oneof = "Op",
        tags = "17, 18, 23, 24, 25, 70, 72, 86, 96, 103, 173, 190, 205"
    )]
    pub op: Option<Op>,
}

impl Op {
    /// The call that the operation runs, also within a transaction.
    pub fn call(&self) -> Option<&Invoke> {
        match self {
            Self::Invoke(invoke)
            | Self::Transaction(TransactionRequest {
                step: Some(super::TransactionStep::Call(invoke)),
                ..
            }) => Some(invoke),
            _ => None,
        }
    }

    /// The longest timeout of the operation in milliseconds. Deployments wait for the compiler.
    pub fn timeout_ms_max(&self) -> u64 {
        match self {
            Self::Deploy(_)
            | Self::FetchComponent(_)
            | Self::PreviewDeployment(_)
            | Self::RollBack(_)
            | Self::Promote(_) => DEPLOY_MS_MAX,
            Self::Audited(request) => request
                .op
                .as_ref()
                .map_or(DEADLINE_MS_MAX, Self::timeout_ms_max),
            _ => DEADLINE_MS_MAX,
        }
    }
}

/// The results of the operations.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Answer {
    /// Of [`Op::Invoke`].
    #[prost(message, tag = "10")]
    Invoked(Invoked),
    /// Of [`Op::ReadObject`].
    #[prost(message, tag = "11")]
    Object(Object),
    /// Of [`Op::WriteObject`].
    #[prost(message, tag = "12")]
    Written(Written),
    /// Of [`Op::WriteObjects`] (`Feature::BulkTransfers`).
    #[prost(message, tag = "147")]
    FailedWrites(FailedWrites),
    /// Of [`Op::ReadField`].
    #[prost(message, tag = "13")]
    Field(FieldRead),
    /// Of [`Op::ListFields`].
    #[prost(message, tag = "14")]
    Fields(FieldPage),
    /// Of [`Op::ListObjects`].
    #[prost(message, tag = "15")]
    Objects(ObjectPage),
    /// Of [`Op::ExportObjects`]. `Feature::BulkTransfers`.
    #[prost(message, tag = "141")]
    Exported(ExportPage),
    /// Of [`Op::PutChunk`].
    #[prost(message, tag = "16")]
    ChunkStored(ChunkStored),
    /// Of [`Op::Deploy`].
    #[prost(message, tag = "17")]
    Deployed(DeployedClasses),
    /// Of [`Op::PreviewDeployment`].
    #[prost(message, tag = "102")]
    DeploymentPlan(Box<DeploymentPlan>),
    /// Of [`Op::RemoveClass`].
    #[prost(message, tag = "18")]
    Removed(Revision),
    /// Of [`Op::ListVersions`].
    #[prost(message, tag = "19")]
    Versions(ClassVersions),
    /// Of [`Op::ReadCatalog`].
    #[prost(message, tag = "20")]
    Catalog(CatalogRead),
    /// Of [`Op::ReadStatus`].
    #[prost(message, tag = "21")]
    Status(NodeStatus),
    /// Of [`Op::Peer`].
    #[prost(message, tag = "22")]
    Peer(PeerResponse),
    /// Of [`Op::SetHost`].
    #[prost(message, tag = "23")]
    HostSet(Revision),
    /// Of [`Op::ChangeKey`].
    #[prost(message, tag = "24")]
    KeyChanged(Revision),
    /// Of [`Op::ChangeGrid`].
    #[prost(message, tag = "25")]
    GridChanged(Revision),
    /// Of [`Op::ReadChunk`].
    #[prost(message, tag = "30")]
    ChunkRead(ChunkRead),
    /// Of [`Op::FetchComponent`]: the component is durable on that host.
    #[prost(message, tag = "31")]
    ComponentFetched(Empty),
    /// Of [`Op::ReadEvents`].
    #[prost(message, tag = "44")]
    Events(EventPage),
    /// Of [`Op::FindOutput`].
    #[prost(message, tag = "45")]
    FoundOutput(FoundOutput),
    /// Of [`Op::Submit`]: the call is durable.
    #[prost(message, tag = "50")]
    Submitted(Invocation),
    /// Of [`Op::ReadInvocation`].
    #[prost(message, tag = "51")]
    Invocation(Invocation),
    /// Of [`Op::HandleHttp`].
    #[prost(message, tag = "79")]
    HttpHandled(HttpResponse),
    /// Of [`Op::ReadLogs`].
    #[prost(message, tag = "74")]
    Logs(LogPage),
    /// Of [`Op::CancelCall`].
    #[prost(message, tag = "80")]
    CallCancelled(CancelledCall),
    /// Of [`Op::Transaction`].
    #[prost(message, tag = "83")]
    Transaction(TransactionResult),
    /// Of [`Op::VerifyReplicas`].
    #[prost(message, tag = "84")]
    VerificationsBegun(BegunVerifications),
    /// Of [`Op::AwaitObject`].
    #[prost(message, tag = "85")]
    ObjectFree(Empty),
    /// Of [`Op::TryUpgrade`].
    #[prost(message, tag = "172")]
    UpgradeTried(UpgradeTried),
    /// Of [`Op::TryWorkflows`].
    #[prost(message, tag = "180")]
    WorkflowsTried(WorkflowsTried),
    /// Of [`Op::TryMessages`] (`Feature::MessageTrial`).
    #[prost(message, tag = "187")]
    MessagesTried(MessagesTried),
    /// Of [`Op::PruneVersions`].
    #[prost(message, tag = "173")]
    VersionsPruned(Revision),
    /// Of [`Op::CloseConnection`].
    #[prost(message, tag = "170")]
    ConnectionClosed(Empty),
    /// Of [`Op::ReportConnections`].
    #[prost(message, tag = "171")]
    ConnectionsReported(Empty),
    /// Of [`Op::Finalize`].
    #[prost(message, tag = "190")]
    Finalized(Finalized),
    /// Of [`Op::RecordIssuer`]. `Feature::FirstIssuer`.
    #[prost(message, tag = "205")]
    IssuerRecorded(Revision),
    /// Of [`Op::EndSession`]. `Feature::ReadSessions`.
    #[prost(message, tag = "210")]
    SessionEnded(super::SessionEnded),
    /// Of [`Op::SplitGroup`].
    #[prost(message, tag = "86")]
    GroupSplit(Revision),
    /// Of [`Op::RecordOperation`]: the record is durable.
    #[prost(message, tag = "91")]
    OperationRecorded(Empty),
    /// Of [`Op::RecordBackup`]. Needs `Feature::BackupTimes`.
    #[prost(message, tag = "94")]
    BackupRecorded(Empty),
    /// Of [`Op::ReadAuditLog`].
    #[prost(message, tag = "92")]
    AuditLog(AuditPage),
    /// Of [`Op::Backup`].
    #[prost(message, tag = "95")]
    Backup(BackupResult),
    /// Of [`Op::ChangeConfig`].
    #[prost(message, tag = "96")]
    ConfigChanged(Revision),
    /// Of [`Op::ReadConfig`].
    #[prost(message, tag = "97")]
    Config(ConfigRead),
    /// Of [`Op::QueryObjects`].
    #[prost(message, tag = "98")]
    Matches(QueryPage),
    /// Of [`Op::CountObjects`].
    #[prost(message, tag = "99")]
    Counted(QueryCount),
    /// Of [`Op::ReadResponse`].
    #[prost(message, tag = "100")]
    ResponseRead(ResponsePiece),
    /// Of [`Op::ReadStatistics`].
    #[prost(message, tag = "101")]
    Statistics(ClassStatistics),
    /// Of [`Op::ReadActivity`].
    #[prost(message, tag = "104")]
    Activity(HostActivity),
    /// Of [`Op::ChangeSuspension`].
    #[prost(message, tag = "103")]
    SuspensionChanged(Revision),
    /// Of [`Op::ListWork`].
    #[prost(message, tag = "110")]
    Work(WorkPage),
    /// Of [`Op::ChangeWork`].
    #[prost(message, tag = "111")]
    WorkChanged(WorkChanged),
    /// Of [`Op::ReadDeployment`], and of a deployment with [`Deploy::respond_async`].
    #[prost(message, tag = "160")]
    Deployment(Box<DeploymentStatus>),
    /// Of [`Op::WriteUpload`]: the piece is queued for the handler.
    #[prost(message, tag = "131")]
    UploadWritten(Empty),
}
