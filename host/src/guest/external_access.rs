//! What a run does outside its own object before it is committed: nested calls, HTTP requests, and
//! reads of other objects.
//!
//! Nothing of this is undone if the turn is not committed. So a turn locks its object before its
//! first effect ([`crate::durable`]), and is finished whatever happens to this run.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_telemetry::failpoint::failpoint;
use oprc_types::catalog::MethodKind;
use oprc_types::clock::now_ms;
use oprc_types::error::Problem;
use oprc_types::read_set::Dependency;
use oprc_types::wire::{Invoke, Purpose};
use oprc_wasm::journal::{ClockReadings, EffectList};
use oprc_wasm::{
    CallContext, CallOutcome, Callee, EffectPermission, GeneratedUuids, InstanceReuse, KeyBasis,
    OutgoingContext, OutputGateCheck, RequestEffect,
};
use tokio::time::Instant;

use super::atomic_calls;
use super::call_log::CallLog;
use super::durable_calls::{DurableCall, state_of};
use super::effect_claim::EffectClaim;
use super::function_calls::{FunctionCalls, check_outcome_is_kept};
use super::live_reads::LiveReads;
use super::nested_calls::{CallPlan, CallingRun, OutgoingCall, arguments_digest, send};
use crate::atomic::transaction_scope::TransactionScope;
use crate::durable::state_machine::{DurableTurn, LazyTurn, TurnState};
use crate::grid::object_client::ObjectClient;
use crate::grid::sessions::{LazySession, RunSession, SessionKind};
use crate::problems::ExternalEffects;
use crate::turn::output_gate::OutputGate;
use crate::turn::request::TurnSource;
use crate::turn::snapshot::TurnSnapshot;

/// What becomes of the calls and HTTP requests of a run.
pub(crate) enum RunMode {
    /// The host does not replay the run: it is one of a function, a read-only method or a workflow.
    Plain,
    /// What the run calls commits before the run does, so its turn is finished whatever happens.
    Durable(LazyTurn),
    /// The run commits together with everything that its transaction calls.
    Atomic(Arc<TransactionScope>),
}

impl RunMode {
    pub(super) fn durable(&self) -> Option<&LazyTurn> {
        match self {
            Self::Durable(lazy) => Some(lazy),
            Self::Plain | Self::Atomic(_) => None,
        }
    }

    /// The transaction that the run belongs to.
    pub(crate) fn scope(&self) -> Option<&Arc<TransactionScope>> {
        match self {
            Self::Atomic(scope) => Some(scope),
            Self::Plain | Self::Durable(_) => None,
        }
    }

    /// The durable turn of a run that has used others.
    pub(crate) fn turn(&self) -> Option<&Arc<DurableTurn>> {
        self.durable()?.turn.get()
    }

    pub(crate) fn state(&self) -> TurnState {
        self.turn().map_or(TurnState::Unlocked, |turn| turn.state())
    }

    /// A replay must do the same as the first run, and a transaction can be rolled back long after
    /// the run. So neither shares its instance with other turns.
    pub(super) fn instance_reuse(&self) -> InstanceReuse {
        match self {
            Self::Plain => InstanceReuse::Always,
            Self::Durable(_) if !self.state().is_replay() => InstanceReuse::UntilEffect,
            Self::Durable(_) | Self::Atomic(_) => InstanceReuse::Never,
        }
    }
}

/// How far a run has come with the class's `authorize`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AuthorizationState {
    NotAsked,
    /// `authorize` runs, or the run has ended in it.
    Asking,
    Admitted,
}

/// The way of one run to everything outside its own object. In its methods, `own` is that object,
/// and `None` for a function.
pub(crate) struct ExternalAccess {
    pub(super) client: Arc<ObjectClient>,
    pub(crate) mode: RunMode,
    /// The run is one of a read-only method or function.
    pub(super) reads_only: bool,
    pub(super) authorization: AuthorizationState,
    /// When the task has begun, if the run is not its first attempt.
    pub(super) retried_since_ms: Option<u64>,
    /// Set if the ids of the run's calls and requests leave out its readings of the clock.
    pub(super) readings: Option<ClockReadings>,
    /// What a function must acquire before its first effect.
    pub(super) claim: Option<Arc<EffectClaim>>,
    /// Set if the writing calls of a function or task must agree with those of its earlier runs.
    pub(super) log: Option<Arc<CallLog>>,
    /// Set for a task. The attempts of a task may make different calls, so its `log` gets only the
    /// calls that contain one of these UUIDs, which no other attempt can repeat.
    pub(super) uuids: Option<GeneratedUuids>,
    /// Set if the run is one of a live method.
    pub(super) live: Option<LiveReads>,
    /// The session of a run outside a transaction.
    pub(crate) session: LazySession,
    calls: u64,
    pub(super) has_read: AtomicBool,
    function_calls: FunctionCalls,
    /// Computed once, because the arguments can be large.
    arguments_digest: OnceLock<u128>,
    /// Created at its first use, because few runs send HTTP requests.
    requests: OnceLock<Arc<AtomicU64>>,
    /// The effects of a run without a journal.
    list: OnceLock<Arc<EffectList>>,
}

impl ExternalAccess {
    pub(super) fn new(client: Arc<ObjectClient>, mode: RunMode, reads_only: bool) -> Self {
        Self {
            client,
            mode,
            reads_only,
            authorization: AuthorizationState::NotAsked,
            retried_since_ms: None,
            readings: None,
            claim: None,
            log: None,
            uuids: None,
            live: None,
            session: LazySession::default(),
            calls: 0,
            has_read: AtomicBool::new(false),
            function_calls: FunctionCalls::default(),
            arguments_digest: OnceLock::new(),
            requests: OnceLock::new(),
            list: OnceLock::new(),
        }
    }

    /// If the call is live, restricts the run to reads, and returns their record.
    pub(crate) fn record_if_live(&mut self, invoke: &Invoke) -> Option<LiveReads> {
        self.reads_only |= invoke.is_live();
        self.live = invoke.is_live().then(LiveReads::default);
        self.live.clone()
    }

    /// Returns the session of the run's reads, and begins it if necessary.
    ///
    /// # Errors
    /// Those of [`LazySession::open_after`].
    pub(super) fn open_session(
        &self,
        own: Option<&TurnSnapshot>,
    ) -> Result<Option<Arc<RunSession>>, Problem> {
        Ok(match self.mode.scope() {
            Some(scope) => scope.open_session().cloned(),
            None => self.session.open_after(&self.client, own)?.cloned(),
        })
    }

    /// The session of the run's reads, if it has begun.
    pub(crate) fn opened_session(&self) -> Option<Arc<RunSession>> {
        match self.mode.scope() {
            Some(scope) => scope.session().cloned(),
            None => self.session.opened().cloned(),
        }
    }

    /// Makes a call of a reader a part of its session.
    fn pass_session(&self, own: Option<&TurnSnapshot>, plan: &mut CallPlan) -> Result<(), Problem> {
        if let CallPlan::Send(outgoing) = plan
            && self.session.kind() == Some(SessionKind::Reader)
            && let Some(opened) = self.open_session(own)?
        {
            outgoing.invoke.session = Some(Box::new(opened.session.request().clone()));
            outgoing.session = Some(opened);
        }
        Ok(())
    }

    /// Whether the run has read or called other objects or a function, or has used the network.
    pub(crate) fn has_read_others(&self) -> bool {
        self.calls > 0 || self.has_read.load(Ordering::Relaxed) || self.requests.get().is_some()
    }

    /// The effects so far. A transaction has none before its commit.
    pub(crate) fn effects(&self) -> ExternalEffects {
        if self.mode.scope().is_some() {
            return ExternalEffects::default();
        }
        let requests = self.requests.get();
        ExternalEffects {
            calls: self.calls,
            requests: requests.map_or(0, |sent| sent.load(Ordering::Relaxed)),
        }
    }

    /// The calls and requests that may have changed something.
    pub(super) fn effect_list(&self) -> &Arc<EffectList> {
        match self.mode.turn() {
            Some(turn) => turn.journal.effects(),
            None => self.list.get_or_init(Arc::default),
        }
    }

    fn turn(&self, call: &CallContext, own: Option<&TurnSnapshot>) -> Option<Arc<DurableTurn>> {
        Some(self.mode.durable()?.get(own?, call))
    }

    /// Notes the run's readings of the clock, if it is an attempt of work that was created at
    /// `begun_ms`.
    pub(crate) fn record_clock(&mut self, begun_ms: Option<u64>) {
        let begun_ms = begun_ms.filter(|ms| self.client.catalog().has_timeless_keys(*ms));
        self.readings = begun_ms.map(ClockReadings::since);
    }

    /// Adds a call to the run's log if it belongs there, and then returns the log.
    fn log_call(&self, outgoing: &OutgoingCall) -> Option<Arc<CallLog>> {
        let log = self.log.as_ref().filter(|_| !outgoing.reads_only())?;
        let object = outgoing.invoke.object.as_deref().unwrap_or_default();
        let is_logged = self.uuids.as_ref().is_none_or(|uuids| {
            uuids.occur_in(object.as_bytes()) || uuids.occur_in(&outgoing.callee.payload)
        });
        is_logged.then(|| {
            log.add(outgoing);
            log.clone()
        })
    }

    /// Makes the next nested call of the run.
    pub(super) fn call(
        &mut self,
        call: &CallContext,
        own: Option<&TurnSnapshot>,
        callee: Callee,
        until: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        let client = self.client.clone();
        // `authorize` reads outside the transaction, so that a refused caller locks no object.
        let is_authorizing = self.authorization == AuthorizationState::Asking;
        let scope = self.mode.scope().filter(|_| !is_authorizing).cloned();
        let is_function = own.is_none() && scope.is_none();
        let from = CallingRun {
            call,
            object: own.map(|own| &own.object),
            reads_only: self.reads_only || is_authorizing,
            is_atomic: scope.is_some(),
            is_for_client: call.is_for_client && !is_authorizing,
            number: if is_function { 0 } else { self.calls },
        };
        self.calls += 1;
        // A rejected call can succeed only after a deployment of the callee's class.
        if let Some((live, object)) = self.live.as_ref().zip(callee.object.as_ref()) {
            live.add(Dependency::on_field(&callee.class, object.as_str(), ""));
        }

        let durable = self
            .turn(call, own)
            .map(|turn| DurableCall::new(&client, turn, &from, &callee, until));
        let mut plan = from.plan(callee, &client.catalog());
        plan = client.check_not_purged(call.class_id).and(plan);
        plan = plan.and_then(|mut plan| self.pass_session(own, &mut plan).map(|()| plan));
        if let Ok(CallPlan::Send(outgoing)) = &mut plan {
            outgoing.invoke.purpose = if call.is_shared {
                Some(Purpose::SharedLive(()))
            } else {
                self.live.as_ref().map(|_| Purpose::Live(()))
            };
            outgoing.live.clone_from(&self.live);
        }
        if let Ok(CallPlan::Send(outgoing)) = &mut plan
            && from.is_outside_turns()
        {
            // A function stores no outcome, so nothing rejects its key with other arguments.
            // Without their digest in the ids, such a run would skip the calls that it shares with
            // an earlier one, and make the others.
            let digest = self.arguments_digest.get_or_init(|| arguments_digest(call));
            outgoing.salt_id(&digest.to_le_bytes());
        }
        if let Ok(CallPlan::Send(outgoing)) = &mut plan
            && is_function
        {
            self.function_calls
                .identify(call.kind, self.readings.as_ref(), outgoing);
            if let Some(since_ms) = self.retried_since_ms.filter(|_| !outgoing.reads_only()) {
                let age_ms = now_ms().saturating_sub(since_ms);
                let checked = check_outcome_is_kept(&outgoing.callee, age_ms, &client.catalog());
                plan = checked.and(plan);
            }
        }

        let listed = match (&plan, &self.mode) {
            (Ok(CallPlan::Send(outgoing)), RunMode::Plain) if !outgoing.reads_only() => Some(
                self.effect_list()
                    .begin(&outgoing.callee.to_string(), &outgoing.invoke.invocation),
            ),
            _ => None,
        };

        // The futures with requests are large, so a call within a transaction has one of its own.
        let plan = match (plan, scope) {
            (Ok(CallPlan::Send(mut outgoing)), Some(scope)) => {
                return Box::pin(async move {
                    let outcome = atomic_calls::call(&client, &mut outgoing, until, &scope).await;
                    failpoint("after-call");
                    outcome
                });
            }
            (plan, _) => plan,
        };

        let claim = self.claim.clone().filter(|_| listed.is_some());
        let log = match &plan {
            Ok(CallPlan::Send(outgoing)) => self.log_call(outgoing),
            _ => None,
        };
        Box::pin(async move {
            if let Some(log) = log {
                Box::pin(log.flush(until)).await?;
            }
            if let Some(claim) = claim {
                Box::pin(claim.acquire()).await?;
            }
            let outcome = match (plan?, durable) {
                (plan, Some(durable)) => Box::pin(durable.run(plan)).await,
                (CallPlan::Reject(problem), None) => Ok(CallOutcome::Failed(problem)),
                (CallPlan::Send(outgoing), None) => Box::pin(send(client, outgoing, until)).await,
            };
            if let (Some(listed), Ok(outcome)) = (listed, &outcome) {
                listed.set_state(state_of(outcome));
            }
            failpoint("after-call");
            outcome
        })
    }

    /// How the run's HTTP requests leave the cluster: those of a turn behind its output gate, and
    /// those that may change something only after its object is locked.
    pub(super) fn outgoing_http(
        &self,
        call: &CallContext,
        own: Option<&TurnSnapshot>,
    ) -> OutgoingContext {
        let permission = match self.mode {
            _ if call.kind == MethodKind::Workflow => EffectPermission::Workflow,
            _ if self.live.is_some() => EffectPermission::LiveMethod,
            _ if self.reads_only && own.is_none() => EffectPermission::ReadOnlyFunction,
            _ if self.reads_only => EffectPermission::ReadOnlyMethod,
            RunMode::Atomic(_) => EffectPermission::AtomicMethod,
            RunMode::Plain | RunMode::Durable(_) => EffectPermission::All,
        };

        let turn = self.turn(call, own);
        let is_turn = !matches!(self.mode, RunMode::Plain);
        let gate = own.filter(|_| is_turn).map(OutputGate::of);
        let may_be_replayed = match &turn {
            // The retry of an asynchronous call's dead letter has a new lock, but the same keys.
            Some(turn) => turn.state().is_replay() || call.attempts > 0,
            None if gate.is_some() => false,
            // A function does not know whether its caller has run before.
            None => call.keyed || call.chain.iter().any(|caller| caller.object.is_some()),
        };
        let key_basis = match turn.as_ref().map(|turn| turn.record.source()) {
            Some(TurnSource::Message { .. } | TurnSource::AsyncInvocation { .. }) => {
                KeyBasis::Content
            }
            None if may_be_replayed => KeyBasis::Content,
            // Only the replays of a caller's turn have its salt.
            Some(TurnSource::Caller) | None => KeyBasis::Position,
        };
        let key_salt = turn.as_ref().map(|turn| turn.record.key_salt());

        let claim = self.claim.clone();
        let gate: OutputGateCheck =
            Box::new(move |effect, until| match (effect, turn.clone(), &gate) {
                (RequestEffect::Changes, Some(turn), _) => {
                    Box::pin(async move { turn.begin_effect(false, until).await })
                }
                (_, _, Some(gate)) => gate.clone().pass(until).boxed(),
                (_, _, None) => match claim.clone().filter(|_| effect == RequestEffect::Changes) {
                    Some(claim) => Box::pin(async move { claim.acquire().await }),
                    None => std::future::ready(Ok(())).boxed(),
                },
            });

        OutgoingContext {
            permission,
            requests_sent: self.requests.get_or_init(Arc::default).clone(),
            effects: self.effect_list().clone(),
            key_basis,
            key_salt: key_salt.unwrap_or_default(),
            may_be_replayed,
            gate,
        }
    }
}
