//! A method's run on its object: it reads the snapshot below its own writes, and its changes are buffered until the commit.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::limits::{PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::wire::{Emitted, Field};
use oprc_wasm::journal::Journal;
use oprc_wasm::{
    CallContext, CallOutcome, Callee, EffectPermission, GuestMessage, InstanceLease, InstanceReuse,
    ObjectAccess, OutgoingContext, RemoteObjects,
};
use tokio::time::Instant;

use super::buffered_changes::{BufferedChanges, FieldExpirations};
use super::external_access::ExternalAccess;
use super::object_client::ObjectClient;
use super::write_buffer::{Lookup, MergedPage};
use crate::turn::atomic::transaction_scope::TransactionScope;
use crate::turn::durable::state_machine::{DurableTurn, TurnDurability};
use crate::turn::output_gate::OutputGate;
use crate::turn::run_outcome::ExternalEffects;
use crate::turn::snapshot::{SnapshotPage, TurnSnapshot};

/// A method's run on its object.
pub(crate) struct TurnTransaction {
    snapshot: TurnSnapshot,
    mode: RunMode,
    /// The run upgrades the state of its object, before its method.
    is_upgrading: bool,
    changes: BufferedChanges,
    external: ExternalAccess,
    lease: Option<InstanceLease>,
}

/// What becomes of the changes and calls of a run.
enum RunMode {
    /// It is a run of a read-only method: a write is an error.
    ReadOnly,
    /// It commits alone. What it calls commits before, so the turn is finished whatever happens.
    Durable(TurnDurability),
    /// It commits with everything that its transaction calls.
    Atomic {
        scope: Arc<TransactionScope>,
        reads_only: bool,
    },
}

/// A transaction after its run.
pub(crate) struct EndedTransaction {
    /// The object as the run found it.
    pub(crate) snapshot: TurnSnapshot,
    pub(crate) changes: BufferedChanges,
    /// The lease of the instance, if it may run further turns.
    pub(crate) lease: Option<InstanceLease>,
    pub(crate) effects: ExternalEffects,
    /// `None` if the turn did nothing outside its object.
    pub(crate) hold: Option<Arc<DurableTurn>>,
    /// The transaction that the run belongs to, if it is one of an atomic method.
    pub(crate) scope: Option<Arc<TransactionScope>>,
}

impl TurnTransaction {
    /// A method that writes. `durability` finishes its turn whatever happens.
    pub(crate) fn new(
        client: Arc<ObjectClient>,
        mut snapshot: TurnSnapshot,
        durability: TurnDurability,
    ) -> Self {
        if durability.is_resumed() {
            // A replay must see the fields that the first run saw, also if they have expired since.
            snapshot.start_ms = durability.journal().start_ms(snapshot.start_ms);
        }
        let external = ExternalAccess::new(client, EffectPermission::All);
        let mode = RunMode::Durable(durability);
        Self {
            snapshot,
            mode,
            changes: BufferedChanges::default(),
            external,
            is_upgrading: false,
            lease: None,
        }
    }

    /// A method that belongs to the transaction of an atomic method, or is the atomic method itself. `changes` are those of
    /// earlier calls of the object.
    pub(crate) fn in_transaction(
        client: Arc<ObjectClient>,
        snapshot: TurnSnapshot,
        changes: BufferedChanges,
        scope: Arc<TransactionScope>,
        reads_only: bool,
    ) -> Self {
        let permission = if reads_only {
            EffectPermission::ReadOnlyMethod
        } else {
            EffectPermission::AtomicMethod
        };
        let external = ExternalAccess::new(client, permission);
        Self {
            snapshot,
            mode: RunMode::Atomic { scope, reads_only },
            changes,
            external,
            is_upgrading: false,
            lease: None,
        }
    }

    /// A method that only reads.
    pub(crate) fn read_only(client: Arc<ObjectClient>, snapshot: TurnSnapshot) -> Self {
        let external = ExternalAccess::new(client, EffectPermission::ReadOnlyMethod);
        let changes = BufferedChanges::default();
        Self {
            snapshot,
            mode: RunMode::ReadOnly,
            changes,
            external,
            is_upgrading: false,
            lease: None,
        }
    }

    /// Whether the run finishes a held turn.
    pub(crate) fn is_replay(&self) -> bool {
        matches!(&self.mode, RunMode::Durable(durability) if durability.is_resumed())
    }

    /// Whether the run holds its object, or has had effects.
    pub(crate) fn is_held(&self) -> bool {
        matches!(&self.mode, RunMode::Durable(durability) if durability.is_held())
    }

    pub(crate) fn end(self) -> EndedTransaction {
        let Self {
            snapshot,
            mode,
            changes,
            external,
            lease,
            ..
        } = self;
        let effects = external.effects();
        let ended = EndedTransaction {
            snapshot,
            changes,
            lease,
            effects,
            hold: None,
            scope: None,
        };
        match mode {
            RunMode::ReadOnly => ended,
            RunMode::Durable(durability) => EndedTransaction {
                hold: durability.into_hold(),
                ..ended
            },
            // What it called has not taken effect.
            RunMode::Atomic { scope, .. } => EndedTransaction {
                effects: ExternalEffects::default(),
                scope: Some(scope),
                ..ended
            },
        }
    }

    fn durability(&self) -> Option<&TurnDurability> {
        match &self.mode {
            RunMode::Durable(durability) => Some(durability),
            RunMode::ReadOnly | RunMode::Atomic { .. } => None,
        }
    }

    /// How the run of `call` holds its object before it does something outside. `None` for a read-only method, which
    /// sees only committed state.
    fn hold(&self, call: &CallContext) -> Option<Arc<DurableTurn>> {
        let durability = self.durability()?;
        durability.journal().start_ms(self.snapshot.start_ms);
        Some(durability.hold(&self.snapshot, call))
    }

    fn check_writable(&self, operation: &str) -> Result<(), Problem> {
        if self.is_upgrading
            || !matches!(
                self.mode,
                RunMode::ReadOnly
                    | RunMode::Atomic {
                        reads_only: true,
                        ..
                    }
            )
        {
            return Ok(());
        }
        Err(
            Problem::new(Code::Invalid, format!("{operation} in a read-only method"))
                .hint("remove the method from `readonly` in the manifest, or do not write in it"),
        )
    }

    /// See [`ObjectAccess::list`]. The fields that the run has deleted are read too, so this can take several steps.
    async fn list_fields(
        &mut self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<(Vec<Field>, bool), Problem> {
        let limit = limit.min(PAGE_ITEMS_MAX);
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut after = after.to_owned();
        loop {
            tokio::task::coop::consume_budget().await; // the run may have deleted many pages of fields
            // one more than requested: only then it is certain that a field follows which this run has not deleted
            let missing = limit + 1 - found.len();
            let page = if self.changes.fields.shows_committed() {
                self.snapshot.live_fields(prefix, &after, missing)?
            } else {
                SnapshotPage {
                    items: Vec::new(),
                    more: false,
                }
            };
            let MergedPage {
                items,
                more,
                resume,
            } = self
                .changes
                .fields
                .merge(&page.items, page.more, prefix, &after, missing);
            bytes += items
                .iter()
                .map(|field| field.key.len() + field.value.len())
                .sum::<usize>();
            found.extend(items);
            match resume {
                Some(key) if found.is_empty() || bytes < PAGE_BYTES_MAX => after = key,
                _ => {
                    let more = more || found.len() > limit;
                    found.truncate(limit);
                    return Ok((found, more));
                }
            }
        }
    }
}

impl ObjectAccess for TurnTransaction {
    fn object(&self) -> Option<(&ClassName, &ObjectId)> {
        Some((&self.snapshot.class, &self.snapshot.object))
    }

    fn version(&self) -> u64 {
        self.snapshot.base().version
    }

    fn exists(&self) -> bool {
        let fields = &self.changes.fields;
        (self.snapshot.head.is_some() && fields.shows_committed())
            || fields.items() > 0
            || self.changes.expirations.has_time()
    }

    fn set_upgrading(&mut self, is_upgrading: bool) {
        self.is_upgrading = is_upgrading;
    }

    fn get(&mut self, key: &FieldKey) -> Result<Option<Bytes>, Problem> {
        match self.changes.fields.get(key) {
            Lookup::Buffered(value) => Ok(value),
            Lookup::NotBuffered => self.snapshot.live_field(key),
        }
    }

    fn set(&mut self, key: FieldKey, value: Bytes) -> Result<(), Problem> {
        self.check_writable("set")?;
        self.changes
            .fields
            .set(key, value, &self.snapshot.location.limits)
    }

    fn delete(&mut self, key: &FieldKey) -> Result<bool, Problem> {
        self.check_writable("delete")?;
        let exists = self.get(key)?.is_some();
        if exists {
            self.changes
                .fields
                .delete(key.clone(), &self.snapshot.location.limits)?;
        }
        Ok(exists)
    }

    fn list<'a>(
        &'a mut self,
        prefix: &'a str,
        after: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<(Vec<Field>, bool), Problem>> {
        self.list_fields(prefix, after, limit).boxed()
    }

    fn clear(&mut self) -> Result<(), Problem> {
        self.check_writable("clear")?;
        self.changes.fields.clear();
        self.changes.expirations = FieldExpirations::default();
        Ok(())
    }

    fn expire(&mut self, key: FieldKey, after_ms: Option<u64>) -> Result<(), Problem> {
        self.check_writable("expire")?;
        let due_ms = after_ms.map(|ms| self.now_ms().saturating_add(ms));
        self.changes
            .expirations
            .set(key, due_ms, &self.snapshot.location.limits)
    }

    fn emit(&mut self, emitted: Emitted) -> Result<(), Problem> {
        self.check_writable("emit")?;
        self.changes.events.add(emitted)
    }

    fn now_ms(&self) -> u64 {
        self.snapshot.now_ms()
    }

    fn send(&mut self, message: GuestMessage) -> Result<(), Problem> {
        self.check_writable("send")?;
        self.changes
            .messages
            .send(message, &self.snapshot.location.limits)
    }

    fn cancel(&mut self, key: &FieldKey) -> Result<bool, Problem> {
        self.check_writable("cancel")?;
        let mut has_timer = false;
        let limits = &self.snapshot.location.limits;
        let is_cancelled = self.changes.messages.cancel(key, limits, || {
            has_timer = self.snapshot.has_timer(key.as_str())?;
            Ok(has_timer)
        })?;
        if has_timer && let Some(durability) = self.durability() {
            durability.journal().add_found_timer(key.as_str());
        }
        Ok(is_cancelled)
    }

    fn call(
        &mut self,
        call: &CallContext,
        callee: Callee,
        until: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        let hold = self.hold(call);
        let object = Some(&self.snapshot.object);
        if let RunMode::Atomic { scope, .. } = &self.mode {
            return self
                .external
                .call_in_transaction(call, object, callee, until, scope.clone());
        }
        self.external.call(call, object, callee, until, hold)
    }

    fn outgoing_http(&self, call: &CallContext) -> OutgoingContext {
        if let RunMode::Atomic { .. } = &self.mode {
            return self.external.outgoing_reads(OutputGate::of(&self.snapshot));
        }
        self.external.outgoing_http(call, self.hold(call))
    }

    fn journal(&self) -> Option<Arc<Journal>> {
        self.durability().map(TurnDurability::journal)
    }

    fn wait_committed(&self, until: Instant) -> BoxFuture<'static, Result<(), Problem>> {
        // without commits in flight, the snapshot is the committed state
        if self.snapshot.speculative.is_none() {
            return std::future::ready(Ok(())).boxed();
        }
        OutputGate::of(&self.snapshot).pass(until).boxed()
    }

    fn buffered_bytes(&self) -> usize {
        self.changes.memory_bytes() + self.durability().map_or(0, TurnDurability::journal_bytes)
    }

    fn instance_reuse(&self) -> InstanceReuse {
        match &self.mode {
            RunMode::ReadOnly => InstanceReuse::Always,
            RunMode::Durable(durability) if !durability.is_resumed() => InstanceReuse::UntilEffect,
            // A replay must do the same as the first run. A transaction can be rolled back long after the run.
            RunMode::Durable(_) | RunMode::Atomic { .. } => InstanceReuse::Never,
        }
    }

    fn restart(&mut self) {
        self.changes = BufferedChanges::default();
        self.is_upgrading = false;
        if let RunMode::Durable(durability) = &mut self.mode {
            durability.restart();
        }
    }

    fn keep_instance(&mut self, lease: InstanceLease) {
        if matches!(self.mode, RunMode::ReadOnly) {
            lease.release();
        } else {
            self.lease = Some(lease);
        }
    }

    fn record_memory(&self, class: &ClassName, bytes: usize) {
        self.external.record_memory(class, bytes);
    }

    fn remote_objects(&self, call: &CallContext) -> Arc<dyn RemoteObjects> {
        self.external.remote_objects(call, self.journal())
    }
}
