//! Serves the mesh: each operation goes to the part of the host that does it.

use std::sync::Arc;

use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::{Mesh, OperationHandler};
use oprc_odgm::Odgm;
use oprc_types::access::{ChangeKey, KeyChange};
use oprc_types::audit::describe;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::future::pin_in_place;
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{
    Answer, BeginUpload, CatalogRead, ClassStatistics, ClassVersions, CountObjects, Empty,
    Initiator, Invoke, LogPage, NodeStatus, Op, Operation as _, ReadCatalog, ReadLogs,
    ReadResponseHead, ReadStatistics, SessionEnded, TransactionRequest, TransactionStep,
    WorkerStatus, answer_to,
};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::connections::{self, Reports};
use crate::deploy::{self, DeployContext};
use crate::durable::lock_record::decode_prepared;
use crate::events::read_events;
use crate::executor::TurnExecutor;
use crate::executor::participant::run_step;
use crate::executor::reservation::await_object;
use crate::invocations::RunningInvocations;
use crate::requests::activity::read_activity;
use crate::requests::administration::{change_catalog, read_config, unknown_change};
use crate::requests::async_calls::{read_invocation, submit};
use crate::requests::cancel_call::cancel_call;
use crate::requests::class_http::{begin_upload, handle_http};
use crate::requests::export_objects::export_objects;
use crate::requests::find_output::find_output;
use crate::requests::invoke::{callee, invoke};
use crate::requests::query_objects::{count_objects, query_objects};
use crate::requests::read_object::{list_fields, list_objects, read_field, read_object};
use crate::requests::response_streams::ResponseStreams;
use crate::requests::try_messages::try_messages;
use crate::requests::try_upgrade::try_upgrade;
use crate::requests::try_workflows::try_workflows;
use crate::requests::uploads::Uploads;
use crate::requests::work;
use crate::requests::write_object::{write_object, write_objects};

/// Serves the operations that other nodes, and this one, send to the host.
pub(crate) struct Server {
    pub(crate) mesh: Mesh,
    pub(crate) odgm: Arc<Odgm>,
    pub(crate) deployer: DeployContext,
    pub(crate) turns: Arc<TurnExecutor>,
    pub(crate) invocations: Arc<RunningInvocations>,
    /// Cancelled when the host has drained, which ends the waiting requests. Until then, they get
    /// the output of its tasks.
    pub(crate) drained: CancellationToken,
    /// Slow responses of HTTP handlers.
    pub(crate) response_streams: ResponseStreams,
    pub(crate) uploads: Arc<Uploads>,
    /// The connections that gateways hold.
    pub(crate) connections: Arc<Reports>,
}

impl OperationHandler for Server {
    fn handle(&self, op: Op, deadline: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        if let Op::Invoke(call) = op {
            let run = || invoke(&self.turns, call, deadline).map_ok(Invoke::wrap_answer);
            return pin_in_place(run);
        }

        let (operation, subject) = subject_of(&op);
        let describe = move |problem: Problem| problem.on(operation, subject);
        let run = || self.answer(op, deadline).map_err(describe);
        pin_in_place(run)
    }

    fn is_available(&self) -> bool {
        self.odgm.is_available()
    }
}

impl Server {
    async fn answer(&self, op: Op, deadline: Instant) -> Result<Answer, Problem> {
        let turns = &self.turns;
        Ok(match op {
            Op::ReadObject(read) => answer_to(&read)(read_object(turns, &read, deadline).await?),
            Op::WriteObject(write) => {
                answer_to(&write)(write_object(turns, write, deadline).await?)
            }
            Op::ReadField(read) => answer_to(&read)(read_field(turns, &read, deadline).await?),
            Op::ListFields(list) => answer_to(&list)(list_fields(turns, &list, deadline).await?),
            Op::ListObjects(list) => answer_to(&list)(list_objects(turns, &list, deadline).await?),
            // boxed, so that the future of the other operations stays small
            Op::QueryObjects(query) => {
                answer_to(&query)(Box::pin(query_objects(turns, query, deadline)).await?)
            }
            Op::CountObjects(query) => {
                CountObjects::wrap_answer(Box::pin(count_objects(turns, query, deadline)).await?)
            }
            rare => Box::pin(self.answer_rare(rare, deadline)).await?,
        })
    }

    /// The operations that [`Self::answer`] leaves out, so that its future stays small.
    #[allow(clippy::too_many_lines, reason = "one arm for each operation")]
    async fn answer_rare(&self, op: Op, deadline: Instant) -> Result<Answer, Problem> {
        let Self {
            odgm,
            deployer,
            turns,
            invocations: running,
            response_streams: streams,
            drained: ending,
            ..
        } = self;
        let fetcher = &turns.classes.fetcher;
        Ok(match op {
            Op::ListVersions(_) | Op::ReadConfig(_) | Op::PreviewDeployment(_)
                if !odgm.is_ready() =>
            {
                let detail = "this host has not caught up with the catalog since its start";
                return Err(Problem::not_run(Code::Unavailable, detail));
            }
            Op::ExportObjects(export) => {
                answer_to(&export)(export_objects(turns, &export, deadline).await?)
            }
            Op::ReadActivity(read) => {
                answer_to(&read)(read_activity(turns, odgm.partitions()).await?)
            }
            Op::WriteObjects(bulk) => answer_to(&bulk)(write_objects(turns, bulk, deadline).await?),
            Op::ReadStatistics(read) => answer_to(&read)(self.read_statistics(&read)),
            Op::PreviewDeployment(request) => {
                answer_to(&request)(deploy::preview(deployer, &request.deploy, deadline).await?)
            }
            Op::PutChunk(chunk) => answer_to(&chunk)(deploy::upload(deployer, chunk).await?),
            Op::ReadChunk(read) => answer_to(&read)(fetcher.read_chunk(read).await?),
            Op::ReadDeployment(read) => answer_to(&read)(deploy::status(deployer, &read)?),
            Op::FetchComponent(fetch) => {
                answer_to(&fetch)(deploy::receive(deployer, &fetch).await?)
            }
            Op::Audited(request) => {
                let op = request.op.ok_or_else(unknown_change)?;
                change_catalog(deployer, turns, op, request.descriptions, deadline).await?
            }
            Op::RecordOperation(operation) => {
                odgm.catalog().record_operation(&operation).await?;
                answer_to(&operation)(Empty {})
            }
            Op::RecordBackup(stored) => {
                odgm.catalog().record_backup(stored, now_ms()).await?;
                answer_to(&stored)(Empty {})
            }
            Op::ReadAuditLog(read) => answer_to(&read)(odgm.catalog().read_audit_log(&read).await?),
            Op::ListVersions(read) => {
                let items = odgm.catalog().versions(&ClassName::parse(&read.class)?)?;
                answer_to(&read)(ClassVersions { items })
            }
            Op::ReadConfig(read) => answer_to(&read)(read_config(odgm, &read.class)?),
            Op::ReadCatalog(read) => answer_to(&read)(self.read_catalog(read)?),
            Op::ReadStatus(read) => answer_to(&read)(self.status()),
            Op::ReadEvents(read) => {
                answer_to(&read)(read_events(turns, &read, deadline, ending).await?)
            }
            Op::FindOutput(find) => answer_to(&find)(find_output(turns, &find, deadline).await?),
            Op::Submit(request) => {
                answer_to(&request)(submit(turns, running, request, deadline).await?)
            }
            Op::ReadInvocation(read) => {
                answer_to(&read)(read_invocation(turns, running, &read, deadline, ending).await?)
            }
            Op::HandleHttp(request) => {
                answer_to(&request)(handle_http(turns, streams, request, deadline).await?)
            }
            Op::BeginUpload(request) => {
                let begun = begin_upload(turns, streams, &self.uploads, request, deadline);
                BeginUpload::wrap_answer(begun.await?)
            }
            Op::WriteUpload(write) => {
                let answer = answer_to(&write);
                self.uploads.write(write).await?;
                answer(Empty {})
            }
            Op::ReadResponse(read) if read.cancels => {
                answer_to(&read)(streams.abandon(read.stream).await)
            }
            Op::ReadResponse(read) if read.wants_head => {
                ReadResponseHead::wrap_answer(streams.read_head(read.stream).await?)
            }
            Op::ReadResponse(read) => answer_to(&read)(streams.read(read.stream).await?),
            Op::ReadLogs(read) => answer_to(&read)(self.read_logs(read, deadline).await?),
            Op::CancelCall(request) => {
                answer_to(&request)(cancel_call(turns, request, deadline).await?)
            }
            Op::ListWork(list) => {
                answer_to(&list)(work::list(turns, running, &list, deadline).await?)
            }
            Op::ChangeWork(change) => {
                answer_to(&change)(work::change(turns, running, &change, deadline).await?)
            }
            Op::Transaction(request) => {
                answer_to(&request)(run_step(turns, request, deadline).await?)
            }
            Op::EndSession(request) => {
                let partition = turns.locator.partition(request.partition)?;
                let conflicts = partition.conflicts(decode_prepared);
                let ended = timeout_at(deadline, conflicts.end_session(&request)).await;
                let is_valid = ended.unwrap_or(Ok(false))?;
                answer_to(&request)(SessionEnded { is_valid })
            }
            Op::AwaitObject(request) => {
                let answer = answer_to(&request);
                await_object(turns, request).await?;
                answer(Empty {})
            }
            Op::TryUpgrade(request) => {
                answer_to(&*request)(try_upgrade(turns, *request, deadline).await?)
            }
            Op::TryMessages(request) => {
                answer_to(&*request)(Box::pin(try_messages(turns, &request)).await?)
            }
            Op::TryWorkflows(request) => {
                answer_to(&*request)(Box::pin(try_workflows(turns, &request, deadline)).await?)
            }
            Op::CloseConnection(request) => {
                connections::close(turns, &request).await?;
                answer_to(&request)(Empty {})
            }
            Op::ReportConnections(report) => {
                let answer = answer_to(&report);
                self.connections.record(report);
                answer(Empty {})
            }
            Op::VerifyReplicas(begin) => {
                answer_to(&begin)(odgm.verify_replicas(begin.trusted).await?)
            }
            Op::Backup(request) => answer_to(&request)(odgm.back_up(request).await?),
            Op::Peer(request) => {
                answer_to(&request)(odgm.handle_peer_request(request, deadline).await?)
            }
            // A change of the catalog without a description for the audit log.
            op => {
                let descriptions = describe(&op, &Initiator::default());
                change_catalog(deployer, turns, op, descriptions, deadline).await?
            }
        })
    }

    async fn read_logs(&self, mut read: ReadLogs, deadline: Instant) -> Result<LogPage, Problem> {
        // The gateway's catalog may still have a purged class of this name.
        if let Some(class) = self.odgm.catalog().view().class(&read.class) {
            read.class_id = read.class_id.max(class.id);
        }
        let logs = &self.turns.guests.logs;
        logs.read(&read, deadline, &self.drained).await
    }

    fn read_statistics(&self, read: &ReadStatistics) -> ClassStatistics {
        let calls = &self.turns.metrics.calls;
        ClassStatistics {
            storage: self.odgm.class_storage(&read.class),
            ..calls.recent_calls(&self.odgm.catalog().view(), &read.class)
        }
    }

    fn read_catalog(&self, read: ReadCatalog) -> Result<CatalogRead, Problem> {
        if !self.odgm.has_found_cluster() {
            return Err(Problem::not_run(
                Code::Unavailable,
                "this host has not joined a cluster yet",
            ));
        }
        // before the catalog, which is then at least as new
        let is_catching_up = !self.odgm.is_ready();
        let selected = read.select(&self.odgm.catalog().view());
        Ok(CatalogRead {
            leaderships: self.odgm.leadership().borrow().clone(),
            is_catching_up,
            ..selected
        })
    }

    fn status(&self) -> NodeStatus {
        let log = self.odgm.log_stats();
        NodeStatus {
            replicas: self
                .odgm
                .partitions()
                .iter()
                .map(|partition| partition.status())
                .collect(),
            health: self.odgm.health(),
            log_fsyncs: log.fsyncs,
            log_entries: log.entries,
            log_bytes: log.bytes,
            commits: self.turns.metrics.committed.get(),
            catalog: Some(self.odgm.catalog_status()),
            catalog_voters: self.odgm.catalog_voters().iter().map(|id| id.0).collect(),
            verifications: self.odgm.verifications(),
            stalled: self.odgm.stalled_replicas().borrow().clone(),
            rolled_back_hosts: self.odgm.rolled_back_hosts(),
            unheard: self.odgm.unheard_hosts(),
            join_faults: self.mesh.join_faults(),
            workers: self.mesh.workers().into_iter().map(worker_status).collect(),
            reached_limits: self.odgm.reached_limits(),
            storage: self.odgm.storage_status(),
            processor_percent: self.odgm.processor_percent(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

fn worker_status(worker: oprc_mesh::Worker) -> WorkerStatus {
    let functions = worker.functions.iter();
    WorkerStatus {
        serves: functions
            .map(|(class, name)| format!("{class}.{name}"))
            .collect(),
        id: worker.id,
        capacity: worker.capacity,
    }
}

/// The operation's name and subject, for problems.
fn subject_of(op: &Op) -> (&'static str, String) {
    let object = |class: &str, object: &str| format!("{class}/{object}");
    match op {
        Op::Invoke(invoke)
        | Op::Transaction(TransactionRequest {
            step: Some(TransactionStep::Call(invoke)),
            ..
        }) => ("invoke", callee(invoke)),
        Op::Submit(submit) => ("submit", callee(&submit.invoke)),
        Op::HandleHttp(request) | Op::BeginUpload(request) => {
            ("serve", format!("{}.http", request.class))
        }
        Op::WriteUpload(_) => ("write", "an upload".to_owned()),
        Op::ReadResponse(_) => ("read", "the response of an HTTP handler".to_owned()),
        Op::AwaitObject(request) => ("wait for", object(&request.class, &request.object)),
        Op::TryUpgrade(request) => ("deploy", request.class.name.clone()),
        Op::TryMessages(request) => ("deploy", request.class.name.clone()),
        Op::TryWorkflows(request) => ("deploy", request.class.name.clone()),
        Op::PruneVersions(prune) => ("delete versions of", prune.class.clone()),
        Op::CloseConnection(close) => ("disconnect from", object(&close.class, &close.object)),
        Op::ReportConnections(_) => ("report", "connections".to_owned()),
        Op::CancelCall(call) => ("withdraw a call of", object(&call.class, &call.object)),
        Op::ReadInvocation(read) => ("read invocation", read.invocation.clone()),
        Op::ReadObject(address) => ("get", object(&address.class, &address.object)),
        Op::WriteObject(write) => ("write", object(&write.class, &write.object)),
        Op::WriteObjects(_) => ("write", "many objects".to_owned()),
        Op::ReadField(read) => (
            "get",
            format!("{}/{} {}", read.class, read.object, read.key),
        ),
        Op::ListFields(list) => ("list fields of", object(&list.class, &list.object)),
        Op::ListObjects(list) => ("list objects of", list.class.clone()),
        Op::ExportObjects(export) => ("export", export.class.clone()),
        Op::QueryObjects(query) => ("query", query.class.clone()),
        Op::CountObjects(query) => ("count", query.class.clone()),
        Op::PutChunk(_) => ("upload", "a component".to_owned()),
        Op::ReadChunk(_) | Op::FetchComponent(_) => ("fetch", "a component".to_owned()),
        Op::ReadDeployment(read) => ("read deployment", read.class.clone()),
        Op::ReadActivity(_) => ("read", "the activity of the classes".to_owned()),
        Op::ReadStatistics(read) => ("read the statistics of", read.class.clone()),
        Op::Deploy(deploy) => ("deploy", deploy.subject()),
        Op::PreviewDeployment(request) => ("deploy", request.deploy.subject()),
        Op::RollBack(request) => ("roll back", request.classes.join(", ")),
        Op::Promote(request) => ("promote", request.classes.join(", ")),
        Op::RemoveClass(remove) => ("remove", remove.class.clone()),
        Op::ListVersions(read) => ("list versions of", read.class.clone()),
        Op::ChangeConfig(change) => ("configure", change.class.clone()),
        Op::ChangeSuspension(change) => ("suspend", change.class.clone()),
        Op::ReadConfig(read) => ("read the configuration of", read.class.clone()),
        Op::ReadCatalog(_) => ("read", "the catalog".to_owned()),
        Op::ReadStatus(_) => ("read", "the status".to_owned()),
        Op::ReadEvents(read) => ("watch", read.class.clone()),
        Op::FindOutput(find) => ("read output of", format!("{}/{}", find.class, find.object)),
        Op::ReadLogs(read) => ("read logs of", read.class.clone()),
        Op::ListWork(list) => ("list work of", list.filter.class.clone()),
        Op::ChangeWork(change) => ("change work of", change.filter.class.clone()),
        Op::SetHost(set) => ("change host", NodeId(set.node).to_string()),
        Op::VerifyReplicas(_) => ("verify", "the replicas".to_owned()),
        Op::Backup(_) | Op::RecordBackup(_) => ("back up", "the cluster".to_owned()),
        Op::Audited(request) => request
            .op
            .as_ref()
            .map_or_else(|| ("change", "the catalog".to_owned()), subject_of),
        Op::RecordOperation(operation) => ("record", operation.name.clone()),
        Op::ReadAuditLog(_) => ("read", "the audit log".to_owned()),
        Op::ChangeGrid(change) => ("change grid", change.name.clone()),
        Op::SplitGroup(split) => ("split", format!("group {}", split.group)),
        Op::ChangeKey(change) => ("change key", key_name(change).to_owned()),
        Op::Transaction(request) => ("end the transaction", request.transaction.id.clone()),
        Op::EndSession(request) => ("validate the reads of", request.id.clone()),
        Op::RecordIssuer(record) => ("record the issuer", record.issuer.clone()),
        Op::Finalize(_) => ("finalize", "the cluster".to_owned()),
        // requests between hosts: the part that sends them names the operation
        Op::Peer(_) => ("", String::new()),
    }
}

fn key_name(change: &ChangeKey) -> &str {
    match &change.change {
        Some(KeyChange::Create(key)) => &key.name,
        Some(KeyChange::Rotate(rotate)) => &rotate.name,
        Some(KeyChange::Revoke(name) | KeyChange::Confirm(name)) => name,
        None => "",
    }
}
