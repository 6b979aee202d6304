//! The call that a turn executes: its arguments, its caller and its limits.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_types::access::Team;
use oprc_types::catalog::{ClassAccess, ClassLimits, ExportChoice, GivenUpFields, MethodKind};
use oprc_types::egress::EgressPolicy;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, MethodName};
use oprc_types::limits::{LIMIT_SETTINGS, NESTED_CALL_MS_MAX, WORKFLOW_CPU_FACTOR};
use oprc_types::text::SharedText;
use oprc_types::wire::{
    Admission, ConnectionCall, Header, PayloadForm, TaskOwner, TurnAge, WaitingCaller,
};
use tokio::time::Instant;

use crate::admission::ClientCall;
use crate::configuration::ClassConfig;
use crate::logs::GuestLogContext;

/// The most time that a turn keeps for itself while it waits for a call.
const RESERVE_MAX: Duration = Duration::from_millis(500);
/// The least time that a replay gets in addition to `wall_ms`.
const REPLAY_EXTRA_MIN: Duration = Duration::from_millis(250);
/// Between two recorded waits, the replay of a workflow has this multiple of the times of a turn.
/// One turn has run that code within its limits, but perhaps on a faster host.
pub(crate) const WORKFLOW_REPLAY_FACTOR: u32 = 2;

/// One call of a method or function.
#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct CallContext {
    /// The class.
    pub class: ClassName,
    /// The number of the class, which the next class with its name does not share. 0 if no catalog
    /// has the class.
    pub class_id: ClassId,
    /// The team of the class, if it has one.
    pub team: Option<Team>,
    /// The version of the class whose code runs.
    pub class_version: u64,
    /// The state version of the class. 0 if it does not declare its state.
    pub state_version: u32,
    /// The fields that the upgrade hook may delete without reading them. `None` allows all.
    pub given_up: Option<GivenUpFields>,
    /// The exports that the manifest chooses for the class. `None` if it does not choose.
    pub exports: Option<Arc<ExportChoice>>,
    /// The method's or function's name.
    pub method: MethodName,
    /// The [`crate::fair_queue::flow_key`] of the object's id.
    pub object_key: u64,
    /// How it runs. For a task, `wall_ms` and `cpu_ms` of `limits` are those of tasks.
    pub kind: MethodKind,
    /// The arguments. Empty for no arguments.
    pub payload: Bytes,
    /// The encoding of `payload`.
    pub form: PayloadForm,
    /// The encoding of a `list<u8>` result.
    pub accept: PayloadForm,
    /// The id of the invocation.
    pub invocation: SharedText,
    /// A random id, if this run must not share the ids of its effects with other runs of the
    /// invocation.
    pub run_id: Option<String>,
    /// The authenticated caller. Empty without one.
    pub caller: String,
    /// The claims of its JWT, as a JSON object. Empty without a JWT.
    pub claims: Bytes,
    /// `None` if the call runs without `authorize`.
    pub authorization: Option<Authorization>,
    /// That of the client that the outermost call came from. A run without a client has the least
    /// rights, which are those of a visitor.
    pub client_admission: Admission,
    /// The run is made for a client that `authorize` decides about. Messages, timers, triggers and
    /// tasks have no client.
    pub is_for_client: bool,
    /// Subscribers of a live method share the run, so it has neither a caller nor headers.
    pub is_shared: bool,
    /// Request headers that the guest may read.
    pub headers: Vec<Header>,
    /// The limits of the class.
    pub limits: ClassLimits,
    /// The deadline of the caller.
    pub deadline: Instant,
    /// `Some` if the run is for a client. It then waits for its permit, and can be shed.
    pub client: Option<Arc<ClientCall>>,
    /// The call has an idempotency key.
    pub keyed: bool,
    /// A retry under that key may arrive hours later.
    pub has_lasting_key: bool,
    /// The attempt number if the call delivers a message. It stays unique if the message was a dead
    /// letter in between.
    pub attempts: u64,
    /// The run finishes a durable turn.
    pub is_replay: bool,
    /// For a task, the incarnation that it belongs to.
    pub task_owner: Option<TaskOwner>,
    /// The callers that wait for this call, from the outermost to the direct one.
    pub chain: Vec<WaitingCaller>,
    /// The age of the outermost caller in `chain`. `None` if there is none.
    pub age: Option<TurnAge>,
    /// The class whose code made this call or sent this message. `None` if a client did.
    pub calling_class: Option<String>,
    /// The connection that the method runs for, if it is one of `[class.socket]`.
    pub connection: Option<Box<ConnectionCall>>,
    /// The classes that the guest may use.
    pub access: Arc<ClassAccess>,
    /// Where the guest may connect.
    pub egress: Arc<EgressPolicy>,
    /// The configuration that the guest may read.
    pub config: Arc<ClassConfig>,
    /// The calls with which this one may share an instance. `None` if each gets a fresh one.
    pub reuse: Option<Arc<ClassRevision>>,
    /// Where the guest's log lines go.
    pub log: GuestLogContext,
}

/// How a run asks the class's `authorize`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Authorization {
    /// The question is `$connect`, and not the name of the method.
    pub is_for_connection: bool,
    /// The method runs if `authorize` agrees. Otherwise the run ends with the answer.
    pub runs_method: bool,
    /// The caller has no token, and the method has the mark for that.
    pub is_for_visitor: bool,
}

/// A class or its canary at one revision. Each change of code, settings, configuration or secrets
/// makes another one.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct ClassRevision {
    pub class: ClassName,
    pub revision: u64,
    pub version: u64,
}

impl CallContext {
    /// Returns a call without arguments, caller and time, and with the default limits.
    ///
    /// # Errors
    /// `invalid` if a name is not valid.
    pub fn blank(class: &str, method: &str) -> Result<Self, Problem> {
        Ok(Self {
            class: ClassName::parse(class)?,
            class_id: ClassId::NONE,
            team: None,
            class_version: 0,
            state_version: 0,
            given_up: None,
            exports: None,
            method: MethodName::parse(method)?,
            object_key: 0,
            kind: MethodKind::Plain,
            payload: Bytes::new(),
            form: PayloadForm::Json,
            accept: PayloadForm::Json,
            invocation: SharedText::default(),
            run_id: None,
            caller: String::new(),
            claims: Bytes::new(),
            authorization: None,
            client_admission: Admission::Visitor,
            is_for_client: false,
            is_shared: false,
            headers: Vec::new(),
            limits: ClassLimits::from_values(LIMIT_SETTINGS.map(|setting| setting.default)),
            deadline: Instant::now(),
            client: None,
            keyed: false,
            has_lasting_key: false,
            attempts: 0,
            is_replay: false,
            task_owner: None,
            chain: Vec::new(),
            age: None,
            calling_class: None,
            connection: None,
            access: Arc::default(),
            egress: Arc::default(),
            config: Arc::default(),
            reuse: None,
            log: GuestLogContext::default(),
        })
    }

    /// Sets [`Self::is_replay`].
    #[must_use]
    pub fn replay_if(self, is_replay: bool) -> Self {
        Self { is_replay, ..self }
    }

    /// Returns whether the run asks `authorize`, and runs no method.
    pub fn only_authorizes(&self) -> bool {
        self.authorization.is_some_and(|asked| !asked.runs_method)
    }

    /// Precedes each use of the caller.
    ///
    /// # Errors
    /// `needs-caller` if the run is shared.
    pub fn check_has_caller(&self) -> Result<(), Problem> {
        if self.is_shared {
            return Err(Problem::not_run(
                Code::NeedsCaller,
                "a shared run has read its caller",
            ));
        }
        Ok(())
    }

    /// Returns how much processor time the run may use.
    pub(crate) fn cpu_time(&self) -> Duration {
        let cpu = Duration::from_millis(self.limits.cpu_ms);
        if self.kind == MethodKind::Workflow {
            return cpu * WORKFLOW_CPU_FACTOR;
        }
        cpu
    }

    /// Returns how long the run may take. A replay gets a quarter more than `wall_ms`, so that a
    /// turn near its limit can finish. A workflow gets twice its processor time in addition.
    pub(crate) fn wall_time(&self) -> Duration {
        let wall = Duration::from_millis(self.limits.wall_ms);
        if self.kind == MethodKind::Workflow {
            return wall + self.cpu_time() * 2;
        }
        if !self.is_replay {
            return wall;
        }
        wall + REPLAY_EXTRA_MIN.max(wall / 4)
    }

    /// Returns how long the replay of a workflow with this number of steps may take at most.
    pub fn workflow_replay_time(&self, steps: usize) -> Duration {
        self.wall_time() * WORKFLOW_REPLAY_FACTOR * (steps as u32 + 1)
    }

    /// Returns what precedes `wall_ms` and `cpu_ms` in the manifest's keys for this run.
    pub fn limit_prefix(&self) -> &'static str {
        if self.kind == MethodKind::Task {
            "task_"
        } else {
            ""
        }
    }

    /// Returns the id that the ids of nested calls and the keys of HTTP requests are derived from.
    pub fn effects_id(&self) -> &str {
        self.run_id.as_deref().unwrap_or(&self.invocation)
    }

    /// Returns the payload as far as those ids and keys depend on it. A task is identified by its
    /// id alone, so it repeats no effect if a workflow retries it with corrected arguments.
    pub fn identifying_payload(&self) -> &[u8] {
        if self.kind == MethodKind::Task {
            return &[];
        }
        &self.payload
    }

    /// Returns the waiting callers, innermost first, up to the first one of another team. Such a
    /// team can repeat an id with other arguments, like a client. Classes without a team are
    /// trusted.
    pub fn trusted_callers(&self) -> impl Iterator<Item = &WaitingCaller> {
        let trusted = [0, self.team.map_or(0, Team::number)];
        let callers = self.chain.iter().rev();
        callers.take_while(move |caller| trusted.contains(&caller.team))
    }

    /// Returns whether this run, or one that waits for it, finishes a durable turn.
    pub(crate) fn is_part_of_recovery(&self) -> bool {
        self.is_replay || self.chain.iter().any(|caller| caller.is_replay)
    }
}

/// When a call ends that begins now, in a turn with this deadline. The turn keeps some time, to
/// cancel the call and to go on.
pub fn call_deadline(turn_deadline: Instant) -> Instant {
    let now = Instant::now();
    let left = turn_deadline.saturating_duration_since(now);
    let usable = left.saturating_sub((left / 8).min(RESERVE_MAX));
    now + usable.min(Duration::from_millis(NESTED_CALL_MS_MAX))
}
