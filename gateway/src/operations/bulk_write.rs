//! Replaces many objects with one request. Each object has a write of its own, which is checked,
//! recorded, admitted and run like a single write, and which succeeds or fails alone.
//!
//! The writes are sent in rounds. A round is one request to each leader, and about one log entry.
//! A write whose leader has changed is sent again alone, with the retries of a single write. All
//! writes have the invocation id of the request, so a write that is sent twice takes effect once.

use std::collections::{BTreeMap, HashSet};
use std::mem::take;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::future::join_all;
use oprc_mesh::cluster_client::{Idempotency, Target, is_retriable};
use oprc_pool::Reservation;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, NodeId, ObjectId};
use oprc_types::json::{self, JsonMembers};
use oprc_types::limits::{BULK_WRITE_OBJECTS_MAX, MIB};
use oprc_types::version::Feature;
use oprc_types::wire::{WriteObject, WriteObjects};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::object_json::{WriteKind, WriteRequest, read_object};
use super::objects::{ObjectWrite, send_write};
use crate::audit::record_write;
use crate::context::Context;
use crate::error::{ApiError, ProblemDocument, Result, retry_after_ms};
use crate::http::IdempotencyKey;
use crate::limits::{CallerSlot, Load};

/// A round ends at this number of objects, of fields, or of bytes. A host begins all its turns
/// without a pause, which takes a few milliseconds.
const ROUND_OBJECTS_MAX: usize = 256;
const ROUND_FIELDS_MAX: usize = 4_096;
const ROUND_BYTES_MAX: usize = MIB;
/// The concurrent calls of a class suffice for this many rounds, so that other callers find slots.
const ROUNDS_PER_CLASS: usize = 4;

/// The objects to write.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct BulkWriteRequest<'a> {
    /// Up to 1,000 objects by their ids. Each is like the body of a PUT of the object.
    #[serde(borrow)]
    #[schema(value_type = HashMap<String, WriteRequest>)]
    objects: JsonMembers<'a>,
}

/// The result of the writes of many objects.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct BulkWriteResult {
    /// The errors by the ids of their objects. All other objects are written.
    #[schema(value_type = HashMap<String, ProblemDocument>)]
    pub failed: BTreeMap<String, Box<RawValue>>,
    /// The longest time that a failed write should wait before its retry.
    #[serde(skip)]
    pub(crate) retry_after_ms: Option<u64>,
}

/// The writes of one request.
struct BulkWrite<'a> {
    context: &'a Context,
    class: &'a ClassName,
    id: &'a IdempotencyKey,
    /// What all writes have in common.
    template: ObjectWrite,
    /// See [`ObjectWrite::in_batch`].
    batch: Option<String>,
    /// The audit log has the record that stands for all writes of `batch`.
    is_recorded: bool,
    round: Round,
    result: BulkWriteResult,
}

/// The admitted writes that are sent next.
#[derive(Default)]
struct Round {
    writes: Vec<(ObjectId, WriteObject)>,
    permits: Vec<(Option<CallerSlot>, Reservation)>,
    fields: usize,
    bytes: usize,
}

/// Replaces the objects in `body`, a [`BulkWriteRequest`], with the options of `template`.
///
/// # Errors
/// Those of [`documents`], [`Context::find_class`] and [`ObjectWrite::check_options`]. No object is
/// written then.
pub(crate) async fn replace_objects(
    context: &Context,
    class: &ClassName,
    body: &Bytes,
    mut template: ObjectWrite,
    id: &IdempotencyKey,
) -> Result<BulkWriteResult> {
    let documents = documents(body)?;
    let (_, deployed) = context.find_class(class).await?;
    template.check_options(context, class).await?;
    // An end user waits for its own calls to end, so a round must not wait for a second permit.
    let round_objects_max = if context.caller.is_user(class) {
        1
    } else {
        let calls_max = context
            .state
            .limits
            .calls_max(deployed.settings.limits.rates());
        let mut writes_max = calls_max as usize / ROUNDS_PER_CLASS;
        // Each write takes a slot of the caller, and a write without a slot counts as rejected.
        let caller_slots = context.caller.rate_limits().concurrency as usize;
        if caller_slots > 0 {
            writes_max = writes_max.min(caller_slots);
        }
        writes_max.clamp(1, ROUND_OBJECTS_MAX)
    };

    let mut bulk = BulkWrite {
        context,
        class,
        id,
        batch: template.batch.take(),
        template,
        is_recorded: false,
        round: Round::default(),
        result: BulkWriteResult {
            failed: BTreeMap::new(),
            retry_after_ms: None,
        },
    };
    for (position, (object, document)) in documents.into_iter().enumerate() {
        if let Err(error) = bulk.add(&object, &document, position == 0).await {
            bulk.fail(&object, error);
        }
        let round = &bulk.round;
        if round.writes.len() >= round_objects_max
            || round.fields >= ROUND_FIELDS_MAX
            || round.bytes >= ROUND_BYTES_MAX
        {
            bulk.send_round().await;
        }
    }
    bulk.send_round().await;
    Ok(bulk.result)
}

/// Splits a [`BulkWriteRequest`] into the documents of its objects.
///
/// # Errors
/// `invalid` for a malformed body, too many objects, and an invalid or repeated id.
fn documents(body: &Bytes) -> Result<Vec<(ObjectId, Bytes)>> {
    let request: BulkWriteRequest<'_> = json::parse_document(body, "objects").map_err(|error| {
        ApiError::invalid(format!("the body has no objects to write: {error}"))
            .hint("send {\"objects\": {\"ID\": {\"fields\": {\"key\": value, ...}}, ...}}")
    })?;
    let JsonMembers(objects) = request.objects;
    if objects.len() > BULK_WRITE_OBJECTS_MAX {
        let count = objects.len();
        let detail = format!("the body has {count} objects; {BULK_WRITE_OBJECTS_MAX} are allowed");
        return Err(ApiError::invalid(detail).hint("send several requests"));
    }

    let mut ids = HashSet::with_capacity(objects.len());
    let mut documents = Vec::with_capacity(objects.len());
    for (id, document) in &objects {
        let object = ObjectId::parse(id)?;
        if !ids.insert(id) {
            return Err(ApiError::invalid(format!(
                "the request contains object {id:?} twice"
            )));
        }
        documents.push((object, body.slice_ref(document.get().as_bytes())));
    }
    Ok(documents)
}

impl BulkWrite<'_> {
    /// Adds a write to the round. If the limits do not admit it beside the others, it begins the
    /// next round.
    async fn add(&mut self, object: &ObjectId, document: &Bytes, is_first: bool) -> Result<()> {
        let (context, class) = (self.context, self.class);
        let parsed = read_object(document, class, object, WriteKind::Replace)?;
        let write = self.template.clone().with_document(parsed);
        let request = write.into_request(context, class, object, self.id);
        if !self.is_recorded {
            record_write(context, class, &request, self.batch.as_deref()).await?;
            self.is_recorded = self.batch.is_some();
        }

        let mut permits = self.admit(is_first).await;
        if permits.is_err() && !self.round.writes.is_empty() {
            self.send_round().await;
            permits = self.admit(is_first).await;
        }
        self.round.permits.push(permits?);
        self.round.fields += request.fields.len();
        self.round.bytes += document.len();
        self.round.writes.push((object.clone(), request));
        Ok(())
    }

    /// Counts a write as a call for the limits of the caller and of the class. The request has
    /// counted for the caller's rate once, and its slot serves the first write of each round.
    async fn admit(&self, is_first: bool) -> Result<(Option<CallerSlot>, Reservation)> {
        let Context { state, caller, .. } = self.context;
        let mut slot = None;
        if !self.round.writes.is_empty() {
            slot = Some(state.limits.admit_caller(caller, Load::Call)?);
        } else if !is_first {
            state.limits.check_caller_rate(caller)?;
        }
        Ok((slot, self.context.admit_call(self.class).await?))
    }

    /// Sends the writes of the round, and waits for their results.
    async fn send_round(&mut self) {
        let Round {
            writes,
            permits: _permits,
            ..
        } = take(&mut self.round);
        let (context, class) = (self.context, self.class);
        let mut sent = Vec::new();
        for writes in by_leader(context, class, writes).into_values() {
            sent.push(send_to_leader(context, class, writes));
        }
        for (object, error) in join_all(sent).await.into_iter().flatten() {
            self.fail(&object, error);
        }
    }

    fn fail(&mut self, object: &ObjectId, error: ApiError) {
        let error = error.on("write", format_args!("{}/{object}", self.class));
        let wait_ms = retry_after_ms(error.problem());
        self.result.retry_after_ms = self.result.retry_after_ms.max(wait_ms);
        let document = self
            .context
            .disclose(Some(self.class), error)
            .embedded_document();
        (self.result.failed).insert(object.to_string(), document.unwrap_or_default());
    }
}

/// Groups writes by the known leaders of their objects.
fn by_leader(
    context: &Context,
    class: &ClassName,
    writes: Vec<(ObjectId, WriteObject)>,
) -> BTreeMap<Option<NodeId>, Vec<(ObjectId, WriteObject)>> {
    let catalog = context.state.catalog();
    let deployed = catalog.class(class.as_str());
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (object, write) in writes {
        let partition = deployed.and_then(|deployed| catalog.locate(deployed, class, &object));
        let leader = partition.and_then(|it| context.state.mesh.directory().leader(it.id));
        groups.entry(leader).or_default().push((object, write));
    }
    groups
}

/// Sends one or more writes to the leader of the first object. Returns the errors.
async fn send_to_leader(
    context: &Context,
    class: &ClassName,
    writes: Vec<(ObjectId, WriteObject)>,
) -> Vec<(ObjectId, ApiError)> {
    let attempts = AtomicUsize::new(0);
    let operation = |revision| {
        attempts.fetch_add(1, Ordering::Relaxed);
        let writes = writes.iter().map(|(_, write)| WriteObject {
            revision,
            ..write.clone()
        });
        WriteObjects {
            writes: writes.collect(),
        }
    };
    let state = &context.state;
    let target = Target::Object(class, &writes[0].0);
    let mut answer = match (state.catalog().version()).require(Feature::BulkTransfers, "a request")
    {
        Ok(()) => {
            (state.call(
                target,
                context.deadline.at,
                Idempotency::Idempotent,
                operation,
            ))
            .await
        }
        Err(problem) => Err(problem.into()),
    };
    let was_repeated = attempts.load(Ordering::Relaxed) > 1;

    let mut errors = Vec::new();
    let mut alone = Vec::new();
    for (position, (object, write)) in (0_u32..).zip(writes) {
        let earlier = match answer.as_mut().map(|it| it.problems.remove(&position)) {
            Ok(None) => continue,
            Ok(Some(problem)) if is_final(&problem) => {
                errors.push((object, after_attempt(problem.into(), was_repeated)));
                continue;
            }
            Ok(Some(problem)) => problem.execution(),
            Err(error) => error.problem().execution(),
        };
        let may_have_run = was_repeated || earlier != Execution::NotRun;
        alone.push(async move {
            let error = send_write(context, class, &object, write).await.err()?;
            Some((object, after_attempt(error, may_have_run)))
        });
    }
    errors.extend(join_all(alone).await.into_iter().flatten());
    errors
}

/// Whether the problem of a write is its result. Otherwise the write is retried, or its outcome
/// is unknown.
fn is_final(problem: &Problem) -> bool {
    !is_retriable(problem, Idempotency::Idempotent)
        && !matches!(problem.kind(), Code::Deadline | Code::Internal)
}

/// An error must not claim that a write has not run, if an earlier attempt `may_have_run`.
fn after_attempt(error: ApiError, may_have_run: bool) -> ApiError {
    if may_have_run && error.problem().execution() == Execution::NotRun {
        return error.execution(Execution::Unknown);
    }
    error
}
