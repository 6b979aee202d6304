//! Pairs each request with its answer.
//!
//! The wire carries one enum of operations and one of answers, so any answer could follow any
//! request. Clients and servers use [`Operation`] instead. The compiler then checks the pairs, and
//! only [`Operation::parse_answer`] deals with a host that sends a wrong one.
//!
//! Each operation needs a request type of its own. Where two operations send the same message, a
//! wrapper such as [`CountObjects`] tells them apart.

use super::{
    Answer, AuditPage, AuditedOperation, AuditedRequest, AwaitObject, BackupRequest, BackupResult,
    BackupStep, BackupStepResult, BeginUpload, BeginVerification, BegunVerifications,
    BootstrapVote, BranchPrepared, CallInTransaction, CalledInTransaction, CancelCall,
    CancelledCall, CatalogRead, ChangeConfig, ChangeGrid, ChangeSuspension, ChangeWork,
    ChecksumRead, ChunkRead, ChunkStored, ClassStatistics, ClassVersions, CloseConnection,
    ConfigRead, CountObjects, Deliver, Delivered, Deploy, DeployAnswer, DeployedClasses,
    DeploymentPlan, DeploymentStatus, DrainPartition, Empty, EntriesRead, EventPage, ExportObjects,
    ExportPage, FailedWrites, FetchComponent, FieldPage, FieldRead, Finalize, Finalized,
    FindOutput, FinishBranch, FoundOutput, Greeting, HandleHttp, HostActivity, HttpResponse,
    Invocation, Invoke, Invoked, KeepStates, KeptStates, LeaveGroup, ListFields, ListObjects,
    ListVersions, ListWork, LogPage, MessagesTried, NodeStatus, Object, ObjectAddress, ObjectPage,
    Op, PauseCommits, PauseForRestorePoint, PeerOperation, PeerRequest, PeerResponse, PeerResult,
    PinEntries, PrepareBranch, PreviewDeployment, Promotion, Propose, Proposed, PruneVersions,
    PutChunk, QueryCount, QueryObjects, QueryPage, ReadActivity, ReadAuditLog, ReadCatalog,
    ReadChecksum, ReadChunk, ReadConfig, ReadDecision, ReadDeployment, ReadEntries, ReadEvents,
    ReadField, ReadInvocation, ReadLogs, ReadPiece, ReadResponse, ReadResponseHead, ReadStatistics,
    ReadStatus, RebuildPermits, RecordBackup, RecordIssuer, RemoveClass, ReportConnections,
    ReportStates, RequestRebuild, ResponsePiece, Revision, Rollback, SendState, SetHost,
    SplitGroup, StatePiece, Submit, Transaction, TransactionRequest, TransactionResult,
    TransactionStep, TransactionStepResult, TryMessages, TryUpgrade, TryWorkflows, UpgradeTried,
    WorkChanged, WorkPage, WorkflowsTried, WriteObject, WriteObjects, WriteUpload, Written,
};
use crate::access::ChangeKey;
use crate::error::{Code, Execution, Problem};

/// An enum of operations, as the wire carries them.
pub trait Protocol {
    /// The enum of their answers.
    type Answers;
}

/// A request of the protocol `P`, whose type names the type of its answer.
pub trait Operation<P: Protocol = Op>: Clone + Send + Sync + 'static {
    /// What the receiver returns if the operation succeeds.
    type Answer: Send + 'static;

    /// Returns the request as the wire carries it.
    fn into_op(self) -> P;

    /// Returns the answer as the wire carries it. A server uses [`answer_to`] where it can.
    fn wrap_answer(answer: Self::Answer) -> P::Answers;

    /// The inverse of [`Self::wrap_answer`]; `None` for the answer to another operation.
    fn match_answer(answer: P::Answers) -> Option<Self::Answer>;

    /// Returns the answer to this operation from what a host has sent.
    ///
    /// # Errors
    /// `internal` with execution `unknown` if the answer is absent, or that of another operation.
    fn parse_answer(answer: impl Into<Option<P::Answers>>) -> Result<Self::Answer, Problem> {
        answer
            .into()
            .and_then(Self::match_answer)
            .ok_or_else(wrong_answer)
    }
}

fn wrong_answer() -> Problem {
    let detail = "a host answered with the result of another operation";
    Problem::new(Code::Internal, detail)
        .with_execution(Execution::Unknown)
        .hint("check that gateway and hosts run compatible versions")
}

/// Returns the function that wraps the answer to a request for the wire.
///
/// A server writes `answer_to(&request)(serve(request)?)`. It names no variant, and the answer to
/// another operation does not compile. There are two steps so that `serve` can consume the request.
pub fn answer_to<P: Protocol, O: Operation<P>>(_request: &O) -> fn(O::Answer) -> P::Answers {
    O::wrap_answer
}

/// Implements [`Protocol`] for two enums, and [`Operation`] for the request of each line. A line
/// reads `Variant(RequestType) => Variant(AnswerType)`.
macro_rules! protocol {
    (
        $ops:ident => $answers:ident;
        $($op:ident($request:ty) => $variant:ident($answer:ty),)+
    ) => {
        impl Protocol for $ops {
            type Answers = $answers;
        }

        $(impl Operation<$ops> for $request {
            type Answer = $answer;

            fn into_op(self) -> $ops {
                $ops::$op(self.into())
            }

            fn wrap_answer(answer: $answer) -> $answers {
                $answers::$variant(answer)
            }

            fn match_answer(answer: $answers) -> Option<$answer> {
                match answer {
                    $answers::$variant(answer) => Some(answer),
                    _ => None,
                }
            }
        })+
    };
}

protocol! {
    Op => Answer;

    Invoke(Invoke) => Invoked(Invoked),
    ReadObject(ObjectAddress) => Object(Object),
    WriteObject(WriteObject) => Written(Written),
    WriteObjects(WriteObjects) => FailedWrites(FailedWrites),
    ReadField(ReadField) => Field(FieldRead),
    ListFields(ListFields) => Fields(FieldPage),
    ListObjects(ListObjects) => Objects(ObjectPage),
    ExportObjects(ExportObjects) => Exported(ExportPage),
    PutChunk(PutChunk) => ChunkStored(ChunkStored),
    RemoveClass(RemoveClass) => Removed(Revision),
    ListVersions(ListVersions) => Versions(ClassVersions),
    ReadCatalog(ReadCatalog) => Catalog(CatalogRead),
    ReadStatus(ReadStatus) => Status(NodeStatus),
    Peer(PeerRequest) => Peer(PeerResponse),
    SetHost(SetHost) => HostSet(Revision),
    ChangeKey(ChangeKey) => KeyChanged(Revision),
    ChangeGrid(ChangeGrid) => GridChanged(Revision),
    ReadChunk(ReadChunk) => ChunkRead(ChunkRead),
    FetchComponent(FetchComponent) => ComponentFetched(Empty),
    ReadEvents(ReadEvents) => Events(EventPage),
    FindOutput(FindOutput) => FoundOutput(FoundOutput),
    Submit(Submit) => Submitted(Invocation),
    ReadInvocation(ReadInvocation) => Invocation(Invocation),
    RollBack(Rollback) => Deployed(DeployedClasses),
    Promote(Promotion) => Deployed(DeployedClasses),
    HandleHttp(HandleHttp) => HttpHandled(HttpResponse),
    ReadLogs(ReadLogs) => Logs(LogPage),
    CancelCall(CancelCall) => CallCancelled(CancelledCall),
    Transaction(TransactionRequest) => Transaction(TransactionResult),
    VerifyReplicas(BeginVerification) => VerificationsBegun(BegunVerifications),
    AwaitObject(AwaitObject) => ObjectFree(Empty),
    TryUpgrade(TryUpgrade) => UpgradeTried(UpgradeTried),
    TryWorkflows(TryWorkflows) => WorkflowsTried(WorkflowsTried),
    TryMessages(TryMessages) => MessagesTried(MessagesTried),
    PruneVersions(PruneVersions) => VersionsPruned(Revision),
    CloseConnection(CloseConnection) => ConnectionClosed(Empty),
    ReportConnections(ReportConnections) => ConnectionsReported(Empty),
    SplitGroup(SplitGroup) => GroupSplit(Revision),
    Finalize(Finalize) => Finalized(Finalized),
    RecordIssuer(RecordIssuer) => IssuerRecorded(Revision),
    RecordOperation(AuditedOperation) => OperationRecorded(Empty),
    ReadAuditLog(ReadAuditLog) => AuditLog(AuditPage),
    Backup(BackupRequest) => Backup(BackupResult),
    RecordBackup(RecordBackup) => BackupRecorded(Empty),
    ChangeConfig(ChangeConfig) => ConfigChanged(Revision),
    ReadConfig(ReadConfig) => Config(ConfigRead),
    QueryObjects(QueryObjects) => Matches(QueryPage),
    CountObjects(CountObjects) => Counted(QueryCount),
    EndSession(super::EndSession) => SessionEnded(super::SessionEnded),
    ReadResponse(ReadResponse) => ResponseRead(ResponsePiece),
    ReadResponse(ReadResponseHead) => HttpHandled(HttpResponse),
    PreviewDeployment(Box<PreviewDeployment>) => DeploymentPlan(Box<DeploymentPlan>),
    ReadStatistics(ReadStatistics) => Statistics(ClassStatistics),
    ReadActivity(ReadActivity) => Activity(HostActivity),
    ChangeSuspension(ChangeSuspension) => SuspensionChanged(Revision),
    ListWork(ListWork) => Work(WorkPage),
    ChangeWork(ChangeWork) => WorkChanged(WorkChanged),
    ReadDeployment(ReadDeployment) => Deployment(Box<DeploymentStatus>),
    BeginUpload(BeginUpload) => HttpHandled(HttpResponse),
    WriteUpload(WriteUpload) => UploadWritten(Empty),
}

protocol! {
    PeerOperation => PeerResult;

    Hello(Greeting) => Greeting(Greeting),
    BootstrapVote(BootstrapVote) => Greeting(Greeting),
    Propose(Propose) => Proposed(Proposed),
    Leave(LeaveGroup) => Leave(LeaveGroup),
    Deliver(Deliver) => Delivered(Delivered),
    ReadChecksum(ReadChecksum) => Checksum(ChecksumRead),
    SendState(SendState) => Sending(SendState),
    Rebuild(RequestRebuild) => Permits(RebuildPermits),
}

protocol! {
    TransactionStep => TransactionStepResult;

    Call(CallInTransaction) => Called(CalledInTransaction),
    Prepare(PrepareBranch) => Prepared(BranchPrepared),
    Finish(FinishBranch) => Finished(Empty),
    ReadDecision(ReadDecision) => Decision(i32),
    Drain(DrainPartition) => Finished(Empty),
}

protocol! {
    BackupStep => BackupStepResult;

    Pause(PauseCommits) => Paused(Empty),
    KeepStates(KeepStates) => Kept(KeptStates),
    ReadPiece(ReadPiece) => Piece(StatePiece),
    PauseForRestorePoint(PauseForRestorePoint) => Paused(Empty),
    RestorePoint(ReportStates) => Kept(KeptStates),
    ReadEntries(ReadEntries) => Entries(EntriesRead),
    PinEntries(PinEntries) => Pinned(Empty),
}

impl Operation for Box<Deploy> {
    type Answer = DeployAnswer;

    fn into_op(self) -> Op {
        Op::Deploy(self)
    }

    fn wrap_answer(answer: DeployAnswer) -> Answer {
        match answer {
            DeployAnswer::Deployed(deployed) => Answer::Deployed(deployed),
            DeployAnswer::Accepted(status) => Answer::Deployment(status),
        }
    }

    fn match_answer(answer: Answer) -> Option<DeployAnswer> {
        match answer {
            Answer::Deployed(deployed) => Some(DeployAnswer::Deployed(deployed)),
            Answer::Deployment(status) => Some(DeployAnswer::Accepted(status)),
            _ => None,
        }
    }
}

/// An operation with its description for the audit log. It is answered like the operation.
#[derive(Debug, Clone)]
pub struct Audited<O> {
    /// See [`AuditedRequest::descriptions`]; empty if the audit log does not record the operation.
    pub descriptions: Vec<AuditedOperation>,
    /// The operation.
    pub operation: O,
}

impl<O: Operation> Operation for Audited<O> {
    type Answer = O::Answer;

    fn into_op(self) -> Op {
        let op = self.operation.into_op();
        if self.descriptions.is_empty() {
            return op;
        }
        Op::Audited(Box::new(AuditedRequest {
            descriptions: self.descriptions,
            op: Some(op),
        }))
    }

    fn wrap_answer(answer: O::Answer) -> Answer {
        O::wrap_answer(answer)
    }

    fn match_answer(answer: Answer) -> Option<O::Answer> {
        O::match_answer(answer)
    }
}

/// A [`TransactionRequest`] that is answered with the result of its step.
#[derive(Debug, Clone)]
pub struct InTransaction<S> {
    /// See [`TransactionRequest::transaction`].
    pub transaction: Transaction,
    /// What to do.
    pub step: S,
}

impl<S: Operation<TransactionStep>> Operation for InTransaction<S> {
    type Answer = S::Answer;

    fn into_op(self) -> Op {
        Op::Transaction(TransactionRequest {
            transaction: self.transaction,
            step: Some(self.step.into_op()),
        })
    }

    fn wrap_answer(answer: S::Answer) -> Answer {
        let result = Some(S::wrap_answer(answer));
        TransactionRequest::wrap_answer(TransactionResult { result })
    }

    fn match_answer(answer: Answer) -> Option<S::Answer> {
        S::match_answer(TransactionRequest::match_answer(answer)?.result?)
    }
}

/// A [`BackupRequest`] that is answered with the result of its step.
#[derive(Debug, Clone)]
pub struct InBackup<S> {
    /// See [`BackupRequest::backup`].
    pub backup: u64,
    /// What to do.
    pub step: S,
}

impl<S: Operation<BackupStep>> Operation for InBackup<S> {
    type Answer = S::Answer;

    fn into_op(self) -> Op {
        Op::Backup(BackupRequest {
            backup: self.backup,
            step: Some(self.step.into_op()),
        })
    }

    fn wrap_answer(answer: S::Answer) -> Answer {
        let result = Some(S::wrap_answer(answer));
        BackupRequest::wrap_answer(BackupResult { result })
    }

    fn match_answer(answer: Answer) -> Option<S::Answer> {
        S::match_answer(BackupRequest::match_answer(answer)?.result?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_to_another_operation_is_an_error_even_with_the_same_message() {
        let answer = answer_to(&SetHost::default())(Revision { revision: 7 });
        assert_eq!(SetHost::parse_answer(answer.clone()).unwrap().revision, 7);

        let problem = RemoveClass::parse_answer(answer).unwrap_err();
        assert_eq!(problem.kind(), Code::Internal);
        assert_eq!(problem.execution(), Execution::Unknown);
    }

    #[test]
    fn step_accepts_only_its_own_result() {
        let paused = InBackup::<PauseCommits>::wrap_answer(Empty {});
        assert!(InBackup::<PauseCommits>::parse_answer(paused.clone()).is_ok());
        assert!(InBackup::<PinEntries>::parse_answer(paused).is_err());

        let of_newer_host = Answer::Backup(BackupResult { result: None });
        assert!(InBackup::<PauseCommits>::parse_answer(of_newer_host).is_err());
    }
}
