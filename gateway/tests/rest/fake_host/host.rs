//! The fake host: it stores objects in a map, and answers the operations of the gateway.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::{Mesh, OperationHandler};
use oprc_types::access::{ApiKey, CONNECT_METHOD};
use oprc_types::catalog::{CatalogView, Class, Grid, Node, PartitionInfo};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{Digest, GroupId, NodeId, PartitionId};
use oprc_types::manifest::Manifest;
use oprc_types::wire::{
    Answer, BeginVerification, BegunVerifications, CatalogRead, ChunkStored, ClassVersions,
    Consistency, Deploy, DeployedClasses, DeploymentPlan, Emitted, Empty, Event, EventPage,
    HandleHttp, HostActivity, HttpResponse, Invocation, Invoke, Invoked, NodeStatus, Op,
    PayloadForm, PutChunk, QueryCount, QueryPage, ReadChecksum, ReadEvents, ReadLogs,
    ReplicaStatus, Revision, Tag, WorkChanged, WorkPage,
};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::audit_log;
use super::classes::{config, log_page, statistics};

pub(crate) const NODE: NodeId = NodeId(0xa1);
pub(crate) const PARTITIONS: u32 = 4;

type Objects = BTreeMap<(String, String), (Tag, BTreeMap<String, Bytes>)>;

/// A host without storage and WebAssembly.
pub(crate) struct FakeHost {
    node: NodeId,
    mesh: Mesh,
    pub(super) view: Mutex<CatalogView>,
    pub(super) history: Mutex<Vec<Class>>,
    pub(super) objects: Mutex<Objects>,
    upload: Mutex<(String, Vec<u8>)>,
    pub(super) clock: AtomicU64,
    /// All received operations, without the data of chunks.
    pub(crate) received: Mutex<Vec<Op>>,
    /// The deadline of the last deployment.
    pub(crate) deploy_deadline: Mutex<Option<Instant>>,
    /// The next operations fail with these errors, in order. `None` lets one run.
    pub(crate) errors: Mutex<VecDeque<Option<Problem>>>,
    /// Each call of the method `hang` waits for a permit.
    pub(crate) hang_permits: Semaphore,
    /// All operations but reads of the catalog hang.
    pub(crate) is_stuck: AtomicBool,
    /// Answers to pings say that the host can commit nothing.
    pub(crate) reports_sick: AtomicBool,
    /// Maximum number of items in a page of a listing or of events.
    pub(crate) page_items_max: AtomicU64,
    /// Do not announce new catalogs, so that the gateway has to request them.
    pub(crate) hides_catalog: AtomicBool,
    /// The events of partition 1.
    events: watch::Sender<Vec<Event>>,
    /// Do not store operations in `received`.
    pub(crate) records_nothing: AtomicBool,
}

impl FakeHost {
    pub(crate) fn new(mesh: Mesh) -> Self {
        Self::in_cluster(mesh, NODE, &[NODE])
    }

    /// One of several hosts with replicas of all partitions.
    pub(crate) fn in_cluster(mesh: Mesh, node: NodeId, all: &[NodeId]) -> Self {
        let bound = |n: u32| n * 4_096 / PARTITIONS;
        let partitions = (0..PARTITIONS)
            .map(|n| PartitionInfo {
                id: PartitionId(u64::from(n) + 1),
                group: GroupId(u64::from(n) + 1),
                slot_first: bound(n),
                slot_last: bound(n + 1) - 1,
                desired_nodes: all.iter().map(|node| node.0).collect(),
                ..PartitionInfo::default()
            })
            .collect();
        let view = CatalogView {
            revision: 1,
            nodes: all
                .iter()
                .map(|node| Node {
                    id: node.0,
                    zone: "here".into(),
                    ..Node::default()
                })
                .collect(),
            grids: vec![Grid {
                name: "default".into(),
                replicas: 1,
                partitions,
                ..Grid::default()
            }],
            ..CatalogView::default()
        };
        Self {
            node,
            mesh,
            view: Mutex::new(view),
            history: Mutex::default(),
            objects: Mutex::default(),
            upload: Mutex::default(),
            deploy_deadline: Mutex::default(),
            clock: AtomicU64::new(100),
            received: Mutex::default(),
            errors: Mutex::default(),
            hang_permits: Semaphore::new(0),
            is_stuck: false.into(),
            reports_sick: false.into(),
            page_items_max: AtomicU64::new(u64::MAX),
            hides_catalog: false.into(),
            events: watch::Sender::default(),
            records_nothing: false.into(),
        }
    }

    pub(crate) fn view(&self) -> CatalogView {
        self.view.lock().unwrap().clone()
    }

    pub(crate) fn invocations(&self) -> Vec<Invoke> {
        let received = self.received.lock().unwrap();
        received
            .iter()
            .filter_map(|op| {
                if let Op::Invoke(invoke) = op {
                    Some(invoke.clone())
                } else {
                    None
                }
            })
            .collect()
    }

    pub(crate) fn fail_with(&self, problems: impl IntoIterator<Item = Problem>) {
        self.fail_after(0, problems);
    }

    /// Lets this many operations run, and fails the following ones.
    pub(crate) fn fail_after(
        &self,
        operations: usize,
        problems: impl IntoIterator<Item = Problem>,
    ) {
        let mut errors = self.errors.lock().unwrap();
        errors.extend(vec![None; operations]);
        errors.extend(problems.into_iter().map(Some));
    }

    /// Adds an API key to the catalog, and announces it.
    pub(crate) fn add_key(&self, key: ApiKey) {
        {
            let mut view = self.view.lock().unwrap();
            view.revision += 1;
            view.keys.push(key);
        }
        self.announce();
    }

    pub(super) fn announce(&self) {
        if !self.hides_catalog.load(Ordering::Relaxed) {
            self.mesh.announce_catalog(self.view().into());
        }
    }

    async fn invoke(&self, invoke: Invoke) -> Result<Answer, Problem> {
        let mut invoked = Invoked {
            payload: Some(invoke.payload.clone()),
            form: invoke.result_form,
            ..Invoked::default()
        };
        invoked.stale_ms = stale(invoke.consistency());
        invoked.version = invoke.object.as_ref().map(|_| 7);
        invoked.class_version = Some(3);
        match &*invoke.method {
            "echo" => {}
            "reset" | CONNECT_METHOD => invoked.payload = None,
            "hang" => self.hang_permits.acquire().await.unwrap().forget(),
            "panic" => panic!("panic for a test"),
            "refuse" => {
                return Err(Problem {
                    error: r#"{"insufficient": 5}"#.into(),
                    ..Problem::new(Code::FunctionError, "the method returned an error")
                });
            }
            other => return Err(Problem::new(Code::NotFound, format!("no method {other}"))),
        }
        Ok(Answer::Invoked(invoked))
    }

    /// Waits for events like a real host, but without a timeout.
    async fn read_events(&self, read: &ReadEvents) -> EventPage {
        let in_partition = |events: &Vec<Event>| {
            if read.partition == PartitionId(1) {
                events.clone()
            } else {
                Vec::new()
            }
        };
        let mut events = self.events.subscribe();
        let Some(after) = read.after else {
            let upto = in_partition(&events.borrow()).len() as u64;
            return EventPage {
                read_up_to: upto,
                ..EventPage::default()
            };
        };
        loop {
            let mut items: Vec<Event> = in_partition(&events.borrow_and_update());
            items.retain(|event| event.seq > after);
            items.truncate(self.page_items_max.load(Ordering::Relaxed) as usize);
            if let Some(last) = items.last() {
                return EventPage {
                    read_up_to: last.seq,
                    items,
                    ..EventPage::default()
                };
            }
            events.changed().await.unwrap();
        }
    }

    /// Adds an event of an object in partition 1.
    pub(crate) fn emit_event(&self, object: &str, payload: Bytes) {
        self.events.send_modify(|events| {
            let seq = events.len() as u64 + 1;
            let tag = Tag {
                incarnation: 1,
                version: seq,
            };
            let emitted = Emitted {
                topic: "t".into(),
                payload,
                notice: None,
            };
            events.push(Event {
                seq,
                object: object.into(),
                tag,
                emitted: vec![emitted],
                ..Event::default()
            });
        });
    }

    /// Checks chunks like a real host: their order, and the digest of the whole component.
    fn put_chunk(&self, chunk: &PutChunk) -> Result<Answer, Problem> {
        let digest = Digest::from_bytes(&chunk.digest)?;
        let mut upload = self.upload.lock().unwrap();
        if chunk.offset == 0 {
            *upload = (chunk.upload.clone(), Vec::new());
        }
        let in_order = upload.0 == chunk.upload && upload.1.len() as u64 == chunk.offset;
        if !in_order || chunk.data.is_empty() || chunk.data.len() > 1 << 20 {
            return Err(Problem::new(
                Code::Invalid,
                "the chunk does not continue the upload",
            ));
        }
        upload.1.extend_from_slice(&chunk.data);
        let complete = upload.1.len() as u64 == chunk.size;
        if complete && Digest::of(&upload.1) != digest {
            return Err(Problem::new(Code::Invalid, "the digest is wrong"));
        }
        Ok(Answer::ChunkStored(ChunkStored { complete }))
    }

    fn deploy(&self, deploy: Deploy) -> Result<Answer, Problem> {
        if self.upload.lock().unwrap().1.starts_with(b"bad") {
            return Err(Problem::new(Code::InvalidComponent, "not a component"));
        }
        let mut items = Vec::new();
        for part in deploy.classes {
            let digest = Digest::from_bytes(&part.digest)?;
            items.push(match deploy.canary_percent {
                Some(share) => self.put_canary(&part, share)?,
                None => self.put_class(&part.class, digest, part.settings),
            });
        }
        self.announce();
        Ok(Answer::Deployed(DeployedClasses { items }))
    }

    async fn read_logs(&self, read: &ReadLogs) -> Answer {
        if read.after.is_some() {
            std::future::pending::<()>().await; // there are no further lines
        }
        let last_call = self.invocations().pop().unwrap_or_default();
        Answer::Logs(log_page(&read.class, last_call.invocation.to_string()))
    }

    fn status(&self) -> NodeStatus {
        let replica = |partition: &PartitionInfo| ReplicaStatus {
            partition: partition.id,
            term: 3,
            leader: self.node.0,
            last_index: 42,
            applied_index: 40,
            commits_per_minute: 90,
            size_bytes: Some(4096),
        };
        let replicas = self.view().grids[0]
            .partitions
            .iter()
            .map(replica)
            .collect();
        let catalog = ReplicaStatus {
            term: 2,
            leader: self.node.0,
            last_index: 9,
            applied_index: 9,
            ..ReplicaStatus::default()
        };
        NodeStatus {
            replicas,
            catalog: Some(catalog),
            ..NodeStatus::default()
        }
    }

    #[allow(clippy::too_many_lines, reason = "one arm for each operation")]
    async fn answer(&self, op: Op) -> Result<Answer, Problem> {
        let revision = || Revision {
            revision: self.view.lock().unwrap().revision,
        };
        Ok(match op {
            Op::Invoke(invoke) => self.invoke(invoke).await?,
            Op::ReadObject(at) => self.answer_object(&at)?,
            Op::WriteObject(write) => self.write(write)?,
            Op::ReadField(read) => self.read_field(&read)?,
            Op::ListFields(list) => self.list_fields(&list).await?,
            Op::ListObjects(list) => self.list_objects(&list),
            Op::PutChunk(chunk) => self.put_chunk(&chunk)?,
            Op::Deploy(deploy) => self.deploy(*deploy)?,
            Op::PreviewDeployment(request) => Answer::DeploymentPlan(Box::new(DeploymentPlan {
                classes: vec![self.preview(&request.deploy.classes[0])],
                ..DeploymentPlan::default()
            })),
            Op::ReadActivity(_) => Answer::Activity(HostActivity::default()),
            Op::ReadStatistics(_) => Answer::Statistics(statistics()),
            Op::Promote(promote) => Answer::Deployed(DeployedClasses {
                items: vec![self.promote(&promote.classes[0])?],
            }),
            Op::ReadLogs(read) => self.read_logs(&read).await,
            Op::RollBack(rollback) => Answer::Deployed(DeployedClasses {
                items: vec![self.roll_back(&rollback)?],
            }),
            Op::RemoveClass(remove) => Answer::Removed(self.remove_class(&remove.class)?),
            Op::ListVersions(_) => Answer::Versions(ClassVersions {
                items: self.history.lock().unwrap().clone(),
            }),
            Op::ReadCatalog(_) => Answer::Catalog(CatalogRead {
                catalog: self.view(),
                ..CatalogRead::default()
            }),
            Op::ChangeKey(_) => Answer::KeyChanged(revision()),
            Op::VerifyReplicas(begin) => verifications(&begin),
            Op::CloseConnection(_) => Answer::ConnectionClosed(Empty {}),
            Op::ReportConnections(_) => Answer::ConnectionsReported(Empty {}),
            Op::SetHost(_) => Answer::HostSet(revision()),
            Op::RecordBackup(_) => Answer::BackupRecorded(Empty {}),
            Op::RecordOperation(_) => Answer::OperationRecorded(Empty {}),
            Op::ChangeConfig(_) => Answer::ConfigChanged(revision()),
            Op::PruneVersions(_) => Answer::VersionsPruned(revision()),
            Op::ChangeSuspension(_) => Answer::SuspensionChanged(revision()),
            Op::ReadConfig(_) => Answer::Config(config()),
            Op::ReadAuditLog(read) => Answer::AuditLog(audit_log::read(&read)),
            Op::ChangeGrid(_) => Answer::GridChanged(revision()),
            Op::Finalize(_) => Answer::Finalized(oprc_types::wire::Finalized::default()),
            Op::RecordIssuer(_) => Answer::IssuerRecorded(revision()),
            Op::EndSession(_) => {
                Answer::SessionEnded(oprc_types::wire::SessionEnded { is_valid: true })
            }
            Op::SplitGroup(_) => Answer::GroupSplit(revision()),
            Op::Peer(_)
            | Op::CancelCall(_)
            | Op::Transaction(_)
            | Op::AwaitObject(_)
            | Op::TryUpgrade(_)
            | Op::TryWorkflows(_)
            | Op::TryMessages(_)
            | Op::WriteObjects(_)
            | Op::Backup(_) => {
                return Err(Problem::new(Code::Invalid, "this host has no grid"));
            }
            Op::QueryObjects(query) => {
                let is_built = query.index.name == "by-status"; // Others are being built.
                Answer::Matches(QueryPage {
                    is_built,
                    ..QueryPage::default()
                })
            }
            Op::CountObjects(_) => Answer::Counted(QueryCount::default()),
            Op::ExportObjects(_) => Answer::Exported(oprc_types::wire::ExportPage::default()),
            Op::ListWork(_) => Answer::Work(WorkPage::default()),
            Op::ChangeWork(_) => Answer::WorkChanged(WorkChanged {
                count: 2,
                ..WorkChanged::default()
            }),
            Op::ReadStatus(_) => Answer::Status(self.status()),
            Op::ReadEvents(read) => Answer::Events(self.read_events(&read).await),
            Op::Submit(_) => Answer::Submitted(Invocation {
                fingerprint: Bytes::from_static(&FINGERPRINT),
                ..Invocation::default()
            }),
            Op::HandleHttp(request) => {
                // returns the request's headers and body
                let HandleHttp { headers, body, .. } = request;
                Answer::HttpHandled(HttpResponse {
                    status: 200,
                    headers,
                    body,
                    rest: None,
                    asset_rest: None,
                })
            }
            Op::BeginUpload(_) | Op::WriteUpload(_) => {
                return Err(Problem::new(
                    Code::Invalid,
                    oprc_types::wire::UNKNOWN_OPERATION,
                ));
            }
            Op::ReadResponse(_) => {
                return Err(Problem::new(
                    Code::NotFound,
                    "this host keeps no responses and no calls",
                ));
            }
            Op::ReadInvocation(_) => Answer::Invocation(Invocation::default()),
            Op::FindOutput(_) => return Err(Problem::new(Code::NotFound, "no such call")),
            Op::ReadChunk(_) => {
                return Err(Problem::new(Code::NotFound, "this host has no components"));
            }
            Op::ReadDeployment(_) => {
                return Err(Problem::new(Code::NotFound, "this host has no deployments"));
            }
            Op::FetchComponent(_) | Op::Audited(_) => {
                return Err(Problem::new(
                    Code::Internal,
                    "gateways do not send this operation",
                ));
            }
        })
    }
}

/// Tests see in the index which host is trusted.
fn verifications(begin: &BeginVerification) -> Answer {
    Answer::VerificationsBegun(BegunVerifications {
        items: vec![ReadChecksum {
            group: begin.trusted.map_or(GroupId(1), |trusted| trusted.group),
            index: begin.trusted.map_or(9, |trusted| trusted.node),
        }],
    })
}

/// The age that stale reads report.
pub(crate) const STALE_MS: u64 = 41;

pub(super) fn stale(consistency: Consistency) -> Option<u64> {
    (consistency == Consistency::Stale).then_some(STALE_MS)
}

/// The fingerprint of all asynchronous calls.
pub(crate) const FINGERPRINT: [u8; 8] = *b"12345678";

impl OperationHandler for FakeHost {
    fn handle(&self, op: Op, deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        if !self.records_nothing.load(Ordering::Relaxed) {
            let mut record = op.clone();
            if let Op::PutChunk(chunk) = &mut record {
                chunk.data = Bytes::new();
            }
            self.received.lock().unwrap().push(record);
        }
        let error = if matches!(op, Op::ReadCatalog(_)) {
            None
        } else if self.is_stuck.load(Ordering::Relaxed) {
            return std::future::pending().boxed();
        } else {
            self.errors.lock().unwrap().pop_front().flatten()
        };
        let op = match op {
            Op::Audited(request) => request.op.expect("the operation is known"),
            op => op,
        };
        if matches!(op, Op::Deploy(_)) {
            *self.deploy_deadline.lock().unwrap() = Some(deadline);
        }
        async move {
            match error {
                Some(problem) => Err(problem),
                None => self.answer(op).await,
            }
        }
        .boxed()
    }

    fn is_available(&self) -> bool {
        !self.reports_sick.load(Ordering::Relaxed)
    }
}

/// An error of an operation that did not run.
pub(crate) fn not_run(code: Code) -> Problem {
    Problem::new(code, "error for a test").with_execution(Execution::NotRun)
}

/// An error of an operation that may have run.
pub(crate) fn unknown(code: Code) -> Problem {
    Problem::new(code, "error for a test").with_execution(Execution::Unknown)
}

/// The default settings.
pub(crate) fn settings() -> oprc_types::catalog::ClassSettings {
    Manifest::default().settings
}

/// The number of a payload form in messages.
pub(crate) fn form(form: PayloadForm) -> i32 {
    form as i32
}
