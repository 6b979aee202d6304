//! A method's run on its object: it reads the snapshot below its own writes, and its changes are
//! buffered until the commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::key_range::{KeyRange, collection_of};
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::read_set::Dependency;
use oprc_types::wire::{ConnectionId, ConnectionStep, Emitted, Field, Notice};
use oprc_wasm::journal::{Answer, ClockReadings, ClockUse, Journal, UpgradeInputs};
use oprc_wasm::{
    CallContext, CallOutcome, Callee, GuestMessage, InstanceLease, InstanceReuse, ObjectAccess,
    ObjectRead, OutgoingContext, WorkflowSteps,
};
use tokio::time::Instant;

use super::external_access::{AuthorizationState, ExternalAccess, RunMode};
use super::field_scans;
use super::message_checks::check_message;
use super::purity::Purity;
use super::value_expiry::{ValueExpiry, time_of};
use crate::changes::buffered_changes::{BufferedChanges, FieldExpirations};
use crate::changes::write_buffer::{Lookup, WriteBuffer};
use crate::durable::state_machine::LazyTurn;
use crate::grid::object_client::ObjectClient;
use crate::grid::running_writes::OwnWrite;
use crate::grid::sessions::SessionKind;
use crate::turn::dry_run::DryRun;
use crate::turn::snapshot::TurnSnapshot;
use crate::workflows::replay::Replay;

/// A method's run on its object.
pub(crate) struct MethodAccess {
    /// The object as the run found it.
    pub(crate) snapshot: Box<TurnSnapshot>,
    pub(crate) changes: BufferedChanges,
    pub(crate) external: ExternalAccess,
    /// The lease of the instance after the run, if it may run further turns.
    pub(crate) lease: Option<InstanceLease>,
    /// The steps, if the method is a workflow.
    pub(crate) workflow: Option<Box<Replay>>,
    /// The run has set an initial value. Its result is valid only if its changes commit, even if
    /// the method is read-only.
    pub(crate) has_initialized: bool,
    /// Whether the host may memoize the result, if the method is read-only.
    pub(crate) purity: Purity,
    /// The fields with their initial values, while the object does not exist. They become changes
    /// only if a write creates it.
    tentative: Option<Box<WriteBuffer>>,
    /// The run upgrades the state of its object, before its method.
    is_upgrading: bool,
    /// The number of entries of the collections whose size the run has asked for. Its writes keep
    /// them current, so that a loop can ask after each one.
    sizes: BTreeMap<String, u64>,
    expiry: ValueExpiry,
}

impl MethodAccess {
    /// A run without changes so far. With `reads_only`, a write is an error.
    pub(crate) fn new(
        client: Arc<ObjectClient>,
        snapshot: Box<TurnSnapshot>,
        mode: RunMode,
        reads_only: bool,
    ) -> Box<Self> {
        Box::new(Self {
            snapshot,
            changes: BufferedChanges {
                has_writing_call: !reads_only,
                ..BufferedChanges::default()
            },
            external: ExternalAccess::new(client, mode, reads_only),
            lease: None,
            workflow: None,
            has_initialized: false,
            purity: Purity::default(),
            tentative: None,
            is_upgrading: false,
            sizes: BTreeMap::new(),
            expiry: ValueExpiry::default(),
        })
    }

    /// Whether `authorize` was asked, and has agreed.
    pub(crate) fn is_admitted(&self) -> bool {
        self.external.authorization == AuthorizationState::Admitted
    }

    /// Shows the writes of the run to the reads of `session`, while the run waits for `waited`.
    fn showing_writes<'a, T: 'a>(
        &self,
        session: &str,
        waited: BoxFuture<'a, T>,
    ) -> BoxFuture<'a, T> {
        let Some(write) = OwnWrite::new(&self.snapshot, &self.changes.fields) else {
            return waited;
        };
        let shown = self.external.client.running_writes.show(session, write);
        Box::pin(async move {
            let _shown = shown;
            waited.await
        })
    }

    /// Keeps the initial values that the run has used, because it now creates the object.
    fn adopt_tentative(&mut self) {
        if let Some(fields) = self.tentative.take() {
            self.changes.fields = *fields;
            self.sizes.clear();
        }
    }

    /// Precedes a write, after which the field exists or not.
    fn count_write(&mut self, key: &FieldKey, exists: bool) -> Result<(), Problem> {
        let Some(entries) = collection_of(key.as_str()).and_then(|name| self.sizes.get_mut(name))
        else {
            return Ok(());
        };
        let existed = match self.changes.fields.get(key) {
            Lookup::Buffered(value) => value.is_some(),
            Lookup::NotBuffered => self.snapshot.live_field(key)?.is_some(),
        };
        *entries = (*entries + u64::from(exists)).saturating_sub(existed.into());
        Ok(())
    }

    /// Notes that the guest has got a value, on which it may base a write. The reads of `authorize`
    /// do not count, because the method does not see them.
    fn note_value(&mut self, key: &str, value: &[u8]) {
        if self.external.authorization != AuthorizationState::Asking {
            self.expiry.read(key, value);
        }
    }

    /// Buffers the write of a field.
    fn store(&mut self, key: FieldKey, value: Bytes) -> Result<(), Problem> {
        self.count_write(&key, true)?;
        self.expiry
            .before_set(&self.snapshot, &mut self.changes, &key, &value)?;
        self.changes
            .fields
            .set(key, value, &self.snapshot.location.limits)
    }

    /// A workflow must not depend on what it reads outside its steps.
    fn note_read(&mut self, operation: &str, subject: &str) {
        if let Some(workflow) = self.workflow.as_mut().filter(|_| !self.is_upgrading) {
            workflow.note_access(&|| format!("{operation}({subject})"));
        }
    }

    /// Records a read of the own object, if the run is one of a live method.
    fn depend_on(&self, read: impl FnOnce(&ClassName, &str) -> Dependency) {
        if let Some(live) = &self.external.live {
            live.add(read(&self.snapshot.class, self.snapshot.object.as_str()));
        }
    }

    /// Records when a field of the own object expires, if the run is one of a live method.
    fn depend_on_expiry(&self, key: &str) -> Result<(), Problem> {
        if let Some(live) = &self.external.live
            && let Some(at_ms) = self.snapshot.field_time(key)?
        {
            live.add_expiry_at(at_ms, self.snapshot.start_ms);
        }
        Ok(())
    }

    /// A scan of a live method. It depends on the keys up to the last one that it returns.
    async fn scan_live(
        &mut self,
        keys: KeyRange,
        limit: usize,
    ) -> Result<(Vec<Field>, bool), Problem> {
        // One more, because its deletion can change whether more follow.
        let written = &self.changes.fields;
        let (mut fields, more) =
            field_scans::page(&self.snapshot, written, keys.clone(), limit + 1).await?;
        for field in &fields {
            self.depend_on_expiry(&field.key)?;
        }
        let next = (fields.len() > limit).then(|| fields.pop()).flatten();
        let read = match &next {
            Some(next) if keys.is_reversed() => keys.starting_at(&next.key),
            Some(next) => keys.before(&format!("{}\0", next.key)),
            None => keys,
        };
        self.depend_on(|class, id| Dependency::on_fields(class, id, &read));
        Ok((fields, more || next.is_some()))
    }

    /// Checks that the run may change `subject`, which is a key, a topic or a method.
    fn check_writable(&mut self, operation: &str, subject: &str) -> Result<(), Problem> {
        let change = || format!("{operation}({subject})");
        if self.external.authorization == AuthorizationState::Asking {
            let detail = format!(
                "{} in `authorize`, which may only read; do it in the method",
                change()
            );
            return Err(Problem::new(Code::Invalid, detail));
        }
        if let Some(workflow) = self.workflow.as_mut().filter(|_| !self.is_upgrading) {
            workflow.note_change(&change);
        }
        if self.is_upgrading || !self.external.reads_only {
            return Ok(());
        }
        let detail = format!("{} in a read-only method", change());
        Err(Problem::new(Code::Invalid, detail).hint(
            "do not write in the method, or remove its annotation @readonly or its entry in `readonly` \
             in the manifest; in Rust, let it take `&mut self`",
        ))
    }
}

impl ObjectAccess for MethodAccess {
    fn object(&self) -> Option<(&ClassName, &ObjectId)> {
        Some((&self.snapshot.class, &self.snapshot.object))
    }

    fn version(&self) -> u64 {
        self.depend_on(Dependency::on_object);
        self.snapshot.base().version
    }

    fn exists(&self) -> bool {
        let fields = &self.changes.fields;
        (self.snapshot.head.is_some() && fields.shows_committed())
            || fields.items() > 0
            || self.changes.expirations.has_time()
    }

    fn note_impure(&self) {
        self.purity.lose();
    }

    fn set_upgrading(&mut self, is_upgrading: bool) {
        self.is_upgrading = is_upgrading;
        self.expiry.set_upgrading(&self.snapshot, is_upgrading);
    }

    fn check_upgrade(&self) -> Result<(), Problem> {
        self.expiry.check_renames()
    }

    fn begin_authorization(&mut self) {
        self.external.authorization = AuthorizationState::Asking;
    }

    fn admit(&mut self) {
        self.external.authorization = AuthorizationState::Admitted;
    }

    fn get(&mut self, key: &FieldKey) -> Result<Option<Bytes>, Problem> {
        self.note_read("get", key.as_str());
        self.depend_on(|class, id| Dependency::on_field(class, id, key.as_str()));
        self.depend_on_expiry(key.as_str())?;
        let fields = self.tentative.as_deref().unwrap_or(&self.changes.fields);
        let value = match fields.get(key) {
            Lookup::Buffered(value) => value,
            Lookup::NotBuffered => self.snapshot.live_field(key)?,
        };
        if let Some(value) = &value {
            self.note_value(key.as_str(), value);
        }
        Ok(value)
    }

    fn set(&mut self, key: FieldKey, value: Bytes) -> Result<(), Problem> {
        self.check_writable("set", key.as_str())?;
        self.adopt_tentative();
        self.store(key, value)
    }

    fn initialize(&mut self, key: FieldKey, value: Bytes) -> Result<(), Problem> {
        if !self.exists() {
            let fields = self
                .tentative
                .get_or_insert_with(|| Box::new(self.changes.fields.clone()));
            return fields.set(key, value, &self.snapshot.location.limits);
        }
        self.has_initialized = true;
        self.note_impure();
        self.store(key, value)
    }

    fn delete(&mut self, key: &FieldKey) -> Result<bool, Problem> {
        self.check_writable("delete", key.as_str())?;
        let was_used = self.expiry.has_used(key);
        let value = self.get(key)?;
        let exists = value.is_some();
        if let Some(value) = value {
            self.count_write(key, false)?;
            self.expiry
                .before_delete(&self.snapshot, &mut self.changes, key, &value, was_used)?;
            self.tentative
                .as_deref_mut()
                .unwrap_or(&mut self.changes.fields)
                .delete(key.clone(), &self.snapshot.location.limits)?;
        }
        Ok(exists)
    }

    fn scan(
        &mut self,
        keys: KeyRange,
        limit: usize,
    ) -> BoxFuture<'_, Result<(Vec<Field>, bool), Problem>> {
        self.note_read("scan", keys.start());
        let limit = limit.min(PAGE_ITEMS_MAX);
        if self.external.live.is_some() {
            return Box::pin(self.scan_live(keys, limit));
        }
        Box::pin(async move {
            let written = &self.changes.fields;
            let (fields, more) = field_scans::page(&self.snapshot, written, keys, limit).await?;
            if self.is_upgrading || !self.external.reads_only {
                for field in &fields {
                    self.note_value(&field.key, &field.value);
                }
            }
            Ok((fields, more))
        })
    }

    fn collection_size<'a>(&'a mut self, name: &'a str) -> BoxFuture<'a, Result<u64, Problem>> {
        self.note_read("size", name);
        self.depend_on(|class, id| {
            Dependency::on_fields(class, id, &KeyRange::of_collection(name))
        });
        Box::pin(async move {
            if let Some(entries) = self.sizes.get(name) {
                return Ok(*entries);
            }
            if let Some(live) = &self.external.live {
                let keys = KeyRange::of_collection(name);
                for (_, at_ms) in self.snapshot.field_times(keys.start())? {
                    live.add_expiry_at(at_ms, self.snapshot.start_ms);
                }
            }
            let written = &self.changes.fields;
            let entries = field_scans::collection_entries(&self.snapshot, written, name).await?;
            // A run that asks for many collections must not grow the host's memory.
            if self.sizes.len() == PAGE_ITEMS_MAX {
                self.sizes.clear();
            }
            self.sizes.insert(name.to_owned(), entries);
            Ok(entries)
        })
    }

    fn clear_collection(&mut self, name: &str) -> Result<bool, Problem> {
        self.check_writable("clear-collection", name)?;
        let keys = KeyRange::of_collection(name);
        let is_stored = !self.snapshot.live_fields(&keys, 1)?.0.is_empty();
        self.expiry
            .before_clear(&self.snapshot, &mut self.changes, name)?;

        let fields = self.tentative.as_deref_mut();
        let fields = fields.unwrap_or(&mut self.changes.fields);
        let is_change = (is_stored && fields.shows_collection(name))
            || fields.writes_in(&keys).next().is_some();
        fields.clear_collection(name, is_stored)?;
        self.sizes.remove(name);
        Ok(is_change)
    }

    fn clear(&mut self) -> Result<(), Problem> {
        self.check_writable("clear", "")?;
        self.changes.fields.clear();
        self.sizes.clear();
        self.tentative = None;
        self.changes.expirations = FieldExpirations::default();
        Ok(())
    }

    fn erase(&mut self) -> Result<(), Problem> {
        self.clear()?;
        self.changes.erases = true;
        Ok(())
    }

    fn expire(&mut self, key: FieldKey, after_ms: Option<u64>) -> Result<(), Problem> {
        // An SDK removes the time of each field that is assigned, and few fields have one.
        if after_ms.is_none() && time_of(&self.snapshot, &self.changes, &key)?.is_none() {
            return Ok(());
        }
        self.check_writable("expire", key.as_str())?;
        self.expiry.timed(&key);
        if after_ms.is_some() {
            self.adopt_tentative();
        }
        let due_ms = after_ms.map(|ms| self.now_ms().saturating_add(ms));
        self.changes
            .expirations
            .set(key, due_ms, &self.snapshot.location.limits)
    }

    fn emit(&mut self, emitted: Emitted) -> Result<(), Problem> {
        let operation = emitted.notice.map_or("emit", |_| "connections.send");
        self.check_writable(operation, &emitted.topic)?;
        self.changes.events.add(emitted)
    }

    fn connections(&mut self, call: &CallContext) -> Result<Vec<(ConnectionId, String)>, Problem> {
        self.note_impure();
        self.note_read("connections.list", "");
        self.depend_on(Dependency::on_connections);

        let stored = self.snapshot.connections()?.into_iter();
        let mut open: Vec<_> = stored
            .filter(|connection| !connection.is_closed)
            .map(|connection| (connection.id, connection.caller))
            .collect();

        if let Some(own) = &call.connection {
            match own.step() {
                ConnectionStep::Open => open.push((own.id, call.caller.clone())),
                ConnectionStep::Message => {}
                ConnectionStep::Close => open.retain(|(id, _)| *id != own.id),
            }
        }
        let emitted = self.changes.events.items.iter();
        for close in emitted
            .filter_map(|item| item.notice)
            .filter(Notice::is_change)
        {
            open.retain(|(id, _)| !close.is_for(*id));
        }
        Ok(open)
    }

    fn now_ms(&self) -> u64 {
        self.note_impure();
        self.snapshot.now_ms()
    }

    fn send(&mut self, message: GuestMessage) -> Result<(), Problem> {
        self.check_writable("send", message.method.as_str())?;
        check_message(&self.external.client.receivers, &self.snapshot, &message)?;
        self.changes
            .messages
            .send(message, &self.snapshot.location.limits)
    }

    fn cancel(&mut self, key: &FieldKey) -> Result<bool, Problem> {
        self.check_writable("cancel", key.as_str())?;
        let mut has_timer = false;
        let limits = &self.snapshot.location.limits;
        let is_cancelled = self.changes.messages.cancel(key, limits, || {
            has_timer = self.snapshot.has_timer(key.as_str())?;
            Ok(has_timer)
        })?;
        if has_timer && let Some(journal) = self.journal() {
            journal.add_found_timer(key.as_str());
        }
        Ok(is_cancelled)
    }

    fn workflow(&mut self) -> Option<&mut dyn WorkflowSteps> {
        Some(self.workflow.as_deref_mut()?)
    }

    fn call(
        &mut self,
        call: &CallContext,
        callee: Callee,
        until: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        self.note_impure();
        if self.workflow.is_some() {
            let detail = format!(
                "the workflow called {callee} directly, which each of its turns would repeat"
            );
            let problem =
                Problem::new(Code::Invalid, detail).hint("make the call a step of the workflow");
            return Box::pin(std::future::ready(Err(problem)));
        }
        let outcome = (self.external).call(call, Some(&self.snapshot), callee, until);
        match self.external.mode.scope() {
            Some(scope) => self.showing_writes(&scope.transaction.id, outcome),
            None => outcome,
        }
    }

    fn outgoing_http(&self, call: &CallContext) -> OutgoingContext {
        self.note_impure();
        self.external.outgoing_http(call, Some(&self.snapshot))
    }

    fn clock_readings(&self) -> Option<&ClockReadings> {
        self.external.readings.as_ref()
    }

    fn clock_use(&self) -> Option<&ClockUse> {
        Some(&self.external.live.as_ref()?.clock)
    }

    fn upgrade_inputs(&self) -> Option<UpgradeInputs> {
        let (location, object) = (&self.snapshot.location, &self.snapshot.object);
        if let Some(dry_run) = &location.dry_run {
            return Some(dry_run.inputs(object));
        }
        let catalog = location.catalog();
        let class = catalog.class(self.snapshot.class.as_str())?;
        // If the database cannot be read, the commit of the upgrade fails too.
        let earlier = DryRun::of_object(&location.partition, class, object).ok()??;
        Some(earlier.inputs(object))
    }

    fn journal(&self) -> Option<Arc<Journal>> {
        self.external.mode.durable().map(LazyTurn::journal)
    }

    fn buffered_bytes(&self) -> usize {
        let durable = self.external.mode.durable();
        let journal = durable.and_then(|turn| turn.journal.get());
        let tentative = self.tentative.as_deref().map_or(0, WriteBuffer::bytes);
        let steps = self.workflow.as_deref().map_or(0, Replay::buffered_bytes);
        self.changes.memory_bytes()
            + tentative
            + steps
            + journal.map_or(0, |journal| journal.bytes())
    }

    fn instance_reuse(&self) -> InstanceReuse {
        self.external.mode.instance_reuse()
    }

    fn restart(&mut self) {
        self.changes = BufferedChanges::default();
        self.sizes.clear();
        self.has_initialized = false;
        self.tentative = None;
        self.is_upgrading = false;
        self.external.authorization = AuthorizationState::NotAsked;
        if let RunMode::Durable(turn) = &mut self.external.mode {
            turn.restart();
        }
    }

    fn keep_instance(&mut self, lease: InstanceLease) {
        if matches!(self.external.mode, RunMode::Plain) {
            lease.release();
        } else {
            self.lease = Some(lease);
        }
    }

    fn record_processor_time(&mut self, time: Duration) {
        *self.snapshot.processor_time.get_or_insert_default() += time;
    }

    fn record_memory(&self, class: &ClassName, bytes: usize) {
        self.external.client.record_memory(class, bytes);
    }

    fn read<'a>(
        &self,
        call: &'a CallContext,
        class: &'a ClassName,
        read: ObjectRead,
        until: Instant,
    ) -> BoxFuture<'a, Result<Answer, Problem>> {
        self.note_impure();
        let answer = (self.external).read(call, Some(&self.snapshot), class, read, until);
        let session = self.external.opened_session();
        match session.filter(|it| it.kind != SessionKind::Reader && *class == self.snapshot.class) {
            Some(session) => self.showing_writes(session.id(), answer),
            None => answer,
        }
    }
}
