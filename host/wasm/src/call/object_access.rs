//! The interface between a run and the grid: [`ObjectAccess`] and the types of its operations.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use oprc_types::clock;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::QueryRequest;
use oprc_types::key_range::KeyRange;
use oprc_types::wire;
use tokio::time::Instant;

use super::context::CallContext;
use super::jobs::{TaskContext, WorkflowSteps};
use super::messages::{Callee, GuestMessage};
use crate::journal::GeneratedUuids;
use crate::journal::{Answer, ClockReadings, ClockUse, EffectList, Journal, UpgradeInputs};

/// The grid as one run of a guest sees it: its own object with the run's buffered writes, other
/// objects, messages and HTTP.
///
/// The imports check keys, ids, value sizes and page limits. The implementation checks the rest: a
/// write in a read-only method is `invalid`, too many writes are `write-limit`. An error ends the
/// run, and its caller gets it unchanged. The default methods are those of a run that has no object
/// and may reach nothing.
pub trait ObjectAccess: Any + Send {
    /// The object that the method is called on. `None` for a function.
    fn object(&self) -> Option<(&ClassName, &ObjectId)> {
        None
    }
    /// Reports the processor time of the run, when it has ended.
    fn record_processor_time(&mut self, _time: Duration) {}
    /// The version that the turn started from. 0 if the object does not exist.
    fn version(&self) -> u64 {
        0
    }
    /// Whether the object exists, with the writes of this run.
    fn exists(&self) -> bool {
        false
    }

    /// Notes that the result of the run may depend on more than its code, its configuration, its
    /// arguments and the fields of its object, or that the run has an effect such as a log line.
    /// The host does not memoize such a result.
    ///
    /// An import must call this before it gives the guest any other input, unless it gets that
    /// input from another method of this trait. The implementation notes those inputs itself.
    fn note_impure(&self) {}

    /// Begins or ends the upgrade of the object's state. Meanwhile a read-only method can write
    /// too; it commits nothing. And a workflow is not taken to use its state outside a step.
    fn set_upgrading(&mut self, _is_upgrading: bool) {}
    /// Checks the writes of an upgrade hook that has returned.
    fn check_upgrade(&self) -> Result<(), Problem> {
        Ok(())
    }

    /// Begins the run of `authorize`, which may do only what a read-only method may.
    fn begin_authorization(&mut self) {}
    /// Ends it, because it has agreed.
    fn admit(&mut self) {}

    /// A field's value.
    fn get(&mut self, _key: &FieldKey) -> Result<Option<Bytes>, Problem> {
        Err(no_object())
    }
    /// Sets a field.
    fn set(&mut self, _key: FieldKey, _value: Bytes) -> Result<(), Problem> {
        Err(no_object())
    }
    /// Sets a field to its initial value without creating the object. A read-only method may too.
    fn initialize(&mut self, key: FieldKey, value: Bytes) -> Result<(), Problem> {
        if self.exists() {
            self.set(key, value)?;
        }
        Ok(())
    }
    /// Deletes a field. Returns whether it existed.
    fn delete(&mut self, _key: &FieldKey) -> Result<bool, Problem> {
        Err(no_object())
    }
    /// The first fields among `keys`, and whether more follow. A page may have fewer than `limit`
    /// fields, but has at least one if more follow.
    fn scan(
        &mut self,
        _keys: KeyRange,
        _limit: usize,
    ) -> BoxFuture<'_, Result<(Vec<wire::Field>, bool), Problem>> {
        Box::pin(std::future::ready(Err(no_object())))
    }
    /// The number of entries of a collection.
    fn collection_size<'a>(&'a mut self, _name: &'a str) -> BoxFuture<'a, Result<u64, Problem>> {
        Box::pin(std::future::ready(Err(no_object())))
    }
    /// Deletes all entries of a collection. Returns `false` if that has changed nothing.
    fn clear_collection(&mut self, _name: &str) -> Result<bool, Problem> {
        Err(no_object())
    }
    /// Deletes the object.
    fn clear(&mut self) -> Result<(), Problem> {
        Err(no_object())
    }
    /// Deletes the object, and makes its history unreadable.
    fn erase(&mut self) -> Result<(), Problem> {
        Err(no_object())
    }
    /// Sets the time after which a field is deleted, if the turn commits. `None` if the field is to
    /// remain.
    fn expire(&mut self, _key: FieldKey, _after_ms: Option<u64>) -> Result<(), Problem> {
        Err(no_object())
    }
    /// Emits an event if the turn commits.
    fn emit(&mut self, _emitted: wire::Emitted) -> Result<(), Problem> {
        Err(no_object())
    }
    /// The ids and callers of the open connections, oldest first, as the run of `call` has left
    /// them so far.
    fn connections(
        &mut self,
        _call: &CallContext,
    ) -> Result<Vec<(wire::ConnectionId, String)>, Problem> {
        Err(no_object())
    }
    /// The time from which delays of messages are counted, in milliseconds since the Unix epoch.
    fn now_ms(&self) -> u64 {
        clock::now_ms()
    }
    /// Sends a message if the turn commits.
    fn send(&mut self, _message: GuestMessage) -> Result<(), Problem> {
        Err(no_object())
    }
    /// Cancels the object's timer of that name. Returns whether there was one that was not due.
    fn cancel(&mut self, _key: &FieldKey) -> Result<bool, Problem> {
        Err(no_object())
    }

    /// The task that this is a run of.
    fn task(&self) -> Option<&TaskContext> {
        None
    }
    /// The workflow that this is a turn of.
    fn workflow(&mut self) -> Option<&mut dyn WorkflowSteps> {
        None
    }

    /// Reads committed fields of an object of the class of `call`, for a function. `None` if the
    /// object does not exist.
    fn read_bucket(
        &self,
        _call: &CallContext,
        _object: ObjectId,
        _range: PageRange,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<Option<wire::FieldPage>, Problem>> {
        Box::pin(std::future::ready(Err(no_object())))
    }
    /// Commits fields of an object of the class of `call`, for a function. Returns `false` if the
    /// precondition fails.
    fn write_bucket(
        &mut self,
        _call: &CallContext,
        _write: BucketWrite,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<bool, Problem>> {
        Box::pin(std::future::ready(Err(no_object())))
    }

    /// Makes the next nested call of the run of `call`. It ends by `deadline`. An error ends the
    /// run. If the deadline of `call` ends the wait earlier, the result is an error.
    fn call(
        &mut self,
        _call: &CallContext,
        _callee: Callee,
        _deadline: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        no_access()
    }

    /// How the HTTP requests of the run of `call` leave the cluster.
    fn outgoing_http(&self, _call: &CallContext) -> OutgoingContext {
        OutgoingContext {
            permission: EffectPermission::ReadOnlyMethod,
            requests_sent: Arc::default(),
            effects: Arc::default(),
            key_basis: KeyBasis::Position,
            key_salt: Bytes::new(),
            may_be_replayed: false,
            gate: Box::new(|_, _| no_access()),
        }
    }

    /// Where the run notes the times that it reads, if its idempotency keys leave these times out.
    fn clock_readings(&self) -> Option<&ClockReadings> {
        None
    }

    /// Where the run of a task notes the UUIDs that it generates.
    fn generated_uuids(&self) -> Option<&GeneratedUuids> {
        None
    }

    /// Where the run of a live method notes its readings of the clock.
    fn clock_use(&self) -> Option<&ClockUse> {
        None
    }

    /// The clock and the random numbers of an upgrade hook that runs in a dry run, or after one.
    fn upgrade_inputs(&self) -> Option<UpgradeInputs> {
        None
    }

    /// Records what the run is given from outside its object. `None` if the run is never repeated.
    fn journal(&self) -> Option<Arc<Journal>> {
        None
    }

    /// Size of what the run has written and sent so far, and of what others have told it, as far as
    /// the host stores it.
    fn buffered_bytes(&self) -> usize {
        0
    }

    /// Records the peak memory of the run, at its end.
    fn record_memory(&self, _class: &ClassName, _bytes: usize) {}

    /// Whether the run may use an instance that earlier turns have used, if its class allows that.
    fn instance_reuse(&self) -> InstanceReuse {
        InstanceReuse::Never
    }

    /// Forgets what the run has written and recorded, so that it can begin again; see
    /// [`InstanceReuse::UntilEffect`].
    fn restart(&mut self) {}

    /// Takes over the lease of the instance, at the end of a successful run.
    fn keep_instance(&mut self, lease: InstanceLease) {
        lease.release();
    }

    /// Reads committed objects of `class`, if the run of `call` may. They can be on other hosts, so
    /// this takes up to `deadline`. The answer is never older than the state that the turn started
    /// from.
    fn read<'a>(
        &self,
        _call: &'a CallContext,
        _class: &'a ClassName,
        _read: ObjectRead,
        _deadline: Instant,
    ) -> BoxFuture<'a, Result<Answer, Problem>> {
        no_access()
    }
}

/// Whether a run may use an instance that earlier turns have used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InstanceReuse {
    Never,
    /// Only until it calls others or uses HTTP. Then its turn may become durable, and a replay must
    /// do the same, which the memory of earlier turns would prevent. So the run is abandoned before
    /// that, and begins again in a fresh instance.
    UntilEffect,
    Always,
}

/// Keeps other turns out of an instance until its last turn has taken effect. If the lease is
/// dropped first, so is the instance.
#[derive(Debug, Clone, Default)]
pub struct InstanceLease(Arc<AtomicBool>);

impl InstanceLease {
    /// Lets other turns use the instance.
    pub fn release(self) {
        self.0.store(true, Ordering::Release);
    }

    pub(crate) fn is_released(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Returns whether the other clones were dropped without a release.
    pub(crate) fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1 && !self.is_released()
    }
}

/// The access of an instance that runs no call: it is idle, or describes its state to a deployment.
pub(crate) struct NoAccess;

impl ObjectAccess for NoAccess {}

fn no_access<T>() -> BoxFuture<'static, Result<T, Problem>> {
    let detail = "the component used other objects or HTTP while it described its state";
    Box::pin(async move { Err(Problem::new(Code::InvalidComponent, detail)) })
}

fn no_object() -> Problem {
    Problem::new(
        Code::Invalid,
        "no object is bound: this is a function, called without an object",
    )
    .hint("call it as a method of an object, or address another object with `objects`")
}

/// What must be certain before a request leaves a turn, or until the given deadline; see
/// [`OutgoingContext`].
pub type OutputGateCheck =
    Box<dyn Fn(RequestEffect, Instant) -> BoxFuture<'static, Result<(), Problem>> + Send>;

/// Whether a request may change something at its receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestEffect {
    /// GET, HEAD and OPTIONS.
    Reads,
    Changes,
}

/// Whether a run may change something outside its own object that stands if the run fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EffectPermission {
    All,
    /// A read-only method may not.
    ReadOnlyMethod,
    /// A read-only function may not either. It can use sockets, on which the host cannot tell a
    /// read from a write.
    ReadOnlyFunction,
    /// A live method sends no requests, because nothing tells when their responses change.
    LiveMethod,
    /// What an atomic method calls is part of its transaction. It may have no other effects.
    AtomicMethod,
    /// A workflow sends no requests at all, because each of its turns would repeat them.
    Workflow,
}

/// What identifies a request among those of its run, for its `Idempotency-Key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyBasis {
    /// Its position. That suffices if only exact replays share the run's keys, and lets the body be
    /// streamed.
    Position,
    /// Its method, URL and body, and the number of equal requests before it. Another attempt may
    /// send other requests, or the same ones in another order.
    Content,
}

/// How a run's HTTP requests leave the cluster.
pub struct OutgoingContext {
    /// Without it, the run may only send requests that read.
    pub permission: EffectPermission,
    /// Number of requests that the run has sent.
    pub requests_sent: Arc<AtomicU64>,
    /// Lists the requests that may change something.
    pub effects: Arc<EffectList>,
    pub key_basis: KeyBasis,
    /// Distinguishes the turn's idempotency keys from those of other turns with its invocation id.
    /// Can be empty.
    pub key_salt: Bytes,
    /// An earlier run may have sent this run's requests, with the same keys.
    pub may_be_replayed: bool,
    /// Every request passes this before it leaves.
    pub gate: OutputGateCheck,
}

/// Up to `limit` fields or objects, whose keys or ids begin with `prefix` and are greater than
/// `after`.
#[derive(Clone)]
pub struct PageRange {
    pub prefix: String,
    pub after: String,
    pub limit: usize,
}

/// An atomic write of fields. The object's other fields remain.
pub struct BucketWrite {
    pub object: ObjectId,
    pub fields: Vec<wire::FieldWrite>,
    pub precondition: Option<wire::Precondition>,
}

/// The result of a nested call for the guest.
#[derive(Debug)]
pub enum CallOutcome {
    /// The result of the method.
    Returned(Bytes),
    /// The method's own error, or why it did not run to its end.
    Failed(Problem),
}

/// A committed read of the objects of a class.
#[derive(Clone)]
pub enum ObjectRead {
    /// One field of an object. The answer is [`Answer::Field`].
    Field(ObjectId, FieldKey),
    /// The objects whose ids are in a range, in id order. The answer is [`Answer::Objects`].
    List(PageRange),
    /// The objects whose fields match a query, their number, or their aggregates. The answer is
    /// [`Answer::Matches`], [`Answer::Count`] or [`Answer::Groups`].
    Query(Box<QueryRequest>),
}
