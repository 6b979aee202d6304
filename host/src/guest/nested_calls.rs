//! Calls that a run makes of other objects and of functions, and waits for.
//!
//! A turn may run again, after a crash or because its commit was rejected. Its n-th call then has
//! the same id, and the callee's stored outcome answers it. So the guest only gets what is certain:
//! a result, or a failure that is the callee's own. If the outcome is unknown, the calling run ends
//! without an outcome, and is repeated until it is known. Calls of turns are sent by
//! [`super::durable_calls`], which adds what keeps this true after any failure.

use std::sync::Arc;
use std::time::Duration;

use oprc_telemetry::trace::{TRACEPARENT, TRACESTATE};
use oprc_types::access::Team;
use oprc_types::catalog::{CallTarget, CatalogView, Class, ClassUse, MethodKind};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;
use oprc_types::limits::KIB;
use oprc_types::loose_names;
use oprc_types::text::SharedText;
use oprc_types::version::Feature;
use oprc_types::wire::{Admission, Consistency, Invoke, Invoked, PayloadForm, WaitingCaller};
use oprc_wasm::{CallContext, CallOutcome, Callee, call_deadline};
use tokio::time::{Instant, sleep};

use super::live_reads::LiveReads;
use super::standing_effects::NESTED_ID_PREFIX;
use crate::components::class_registry::find_class;
use crate::grid::object_client::{ObjectClient, receive_until};
use crate::grid::sessions::RunSession;
use crate::problems::is_outcome;
use crate::turn::idempotency::fingerprint;
use crate::turn::request::payload_form;

/// The pause before an overloaded callee is called again.
pub(super) const OVERLOADED_PAUSE: Duration = Duration::from_millis(20);
/// A call pauses that long again for each such part of its payload.
const BYTES_PER_PAUSE: usize = 256 * 1024;

/// A run of a method or function that makes a call.
pub(super) struct CallingRun<'a> {
    pub(super) call: &'a CallContext,
    /// `None` for a function.
    pub(super) object: Option<&'a ObjectId>,
    /// The run is one of a read-only method or function.
    pub(super) reads_only: bool,
    /// The run belongs to the transaction of an atomic method.
    pub(super) is_atomic: bool,
    /// See [`CallContext::is_for_client`]. False while `authorize` runs: its calls decide about the
    /// client, and their results do not reach the client.
    pub(super) is_for_client: bool,
    /// Number of calls that it made before. 0 where [`super::function_calls`] counts them.
    pub(super) number: u64,
}

/// What becomes of a call that a guest wants to make.
#[allow(
    clippy::large_enum_variant,
    reason = "almost every plan is a call, so a box would only add an allocation"
)]
pub(super) enum CallPlan {
    Send(OutgoingCall),
    /// The call is not made, and the guest sees why.
    Reject(Problem),
}

/// A call to be sent.
pub(super) struct OutgoingCall {
    pub(super) callee: Callee,
    pub(super) invoke: Invoke,
    /// The end of the wait that the deadline of the run's caller allows. If it comes before the
    /// call's own deadline, a timeout ends the run. The guest must not see it, because the caller
    /// could then choose which call fails.
    pub(super) caller_limit: Instant,
    /// Gets the reads of the callee, if a live method waits for it.
    pub(super) live: Option<LiveReads>,
    /// The session that the callee joins, if the caller only reads.
    pub(super) session: Option<Arc<RunSession>>,
}

impl OutgoingCall {
    /// Whether the callee cannot write.
    pub(super) fn reads_only(&self) -> bool {
        self.invoke.readonly == Some(true)
    }

    /// Makes the id of the call depend on `salt` too.
    pub(super) fn salt_id(&mut self, salt: &[u8]) {
        self.invoke.invocation = nested_id(&[salt, self.invoke.invocation.as_bytes()]);
    }
}

impl CallingRun<'_> {
    /// Whether the run is one of a function that no method of its team waits for. The ids of other
    /// runs are unique to a turn.
    pub(super) fn is_outside_turns(&self) -> bool {
        let mut callers = self.call.trusted_callers();
        self.object.is_none() && !self.is_atomic && callers.all(|caller| caller.object.is_none())
    }

    /// Decides about a call before anything is sent.
    ///
    /// # Errors
    /// `invalid` if a read-only method calls one that writes; `needs-caller` if a shared run calls
    /// a method whose `authorize` decides. Both end the run.
    pub(super) fn plan(
        &self,
        mut callee: Callee,
        catalog: &CatalogView,
    ) -> Result<CallPlan, Problem> {
        let kind = if self.is_atomic {
            ClassUse::AtomicCall
        } else {
            ClassUse::Call
        };
        // before anything that depends on whether the class exists, or which of its objects wait
        let from = &self.call.class;
        let access = &self.call.access;
        let object = callee.object.as_ref();
        callee.method = catalog.exported_name(&callee.class, object, &callee.method);
        let is_for_client =
            self.is_for_client && catalog.version().has(Feature::NestedAuthorization);
        if is_for_client && self.is_guarded(&callee, catalog) {
            self.call.check_has_caller()?;
            callee.is_as_caller = true;
        }
        let allowed = catalog.check_use(from, access, &callee.class, kind);
        let public = catalog.check_public_for(from, access, &callee.class, object, &callee.method);
        let admission = self.admission(&callee);
        let open = catalog.check_open(admission, &callee.class, object, &callee.method);
        if let Err(denied) = allowed.and(public).and(open) {
            return Ok(CallPlan::Reject(denied.with_execution(Execution::NotRun)));
        }

        let class = match self.check_chain(&callee, catalog) {
            Ok(class) => class,
            Err(problem) => return Ok(CallPlan::Reject(problem.with_execution(Execution::NotRun))),
        };
        let is_readonly = |version: &Class| version.settings.is_readonly(callee.method.as_str());
        let readonly = match object {
            Some(object) => is_readonly(class.serving(CallTarget::Object(object))),
            // The id of the call chooses the version of a function. A function that is called as
            // read-only runs as read-only, also after a deployment.
            None => self.reads_only && class.variants().all(is_readonly),
        };
        if self.reads_only && !readonly {
            return Err(not_readonly(&callee));
        }
        if let Err(problem) = check_size(&callee, class) {
            return Ok(CallPlan::Reject(problem));
        }

        let mut outgoing = self.outgoing(callee, class, readonly);
        outgoing.invoke.is_for_client = is_for_client;
        Ok(CallPlan::Send(outgoing))
    }

    /// Whether the callee's `authorize` decides about a call that is made for a client. It does for
    /// each method that users can call directly, unless `allow.as_class` lists the method.
    /// Otherwise a user could reach any object through a method that takes its id as an argument.
    fn is_guarded(&self, callee: &Callee, catalog: &CatalogView) -> bool {
        let (class, method) = (callee.class.as_str(), callee.method.as_str());
        let Some((deployed, object)) = catalog.class(class).zip(callee.object.as_ref()) else {
            return false;
        };
        let settings = &deployed.serving(CallTarget::Object(object)).settings;
        // A task works for its owner, like a message of an object to itself.
        let owner = self.call.task_owner.as_ref();
        let is_owner = callee.class == self.call.class
            && owner.is_some_and(|owner| owner.object == object.as_str());
        !is_owner
            && settings.is_open_to_users(method, false)
            && !self.call.access.calls_as_class(class, method)
    }

    /// How the callee admits the call. The scope `call` of a client may not cover its class, so
    /// such a client counts as a user there.
    fn admission(&self, callee: &Callee) -> Admission {
        match self.call.client_admission {
            _ if !callee.is_as_caller => Admission::Trusted,
            Admission::Client => Admission::User,
            of_client => of_client,
        }
    }

    /// Checks that the callee can extend the chain of calls, within the `call_depth` of the calling
    /// class. Returns its class.
    fn check_chain<'v>(
        &self,
        callee: &Callee,
        view: &'v CatalogView,
    ) -> Result<&'v Class, Problem> {
        if self.waits_for_this_run(callee) {
            let detail =
                format!("{callee} cannot be called from here: its object waits for this very call");
            return Err(Problem::not_run(Code::ReentrantCall, detail));
        }
        let class = find_class(view, &callee.class)?;
        let depth = self.call.chain.len() as u64 + 1;
        let depth_max = self.call.limits.call_depth;
        if depth <= depth_max {
            return Ok(class);
        }
        let detail =
            format!("{callee} would be call {depth} of the chain; call_depth = {depth_max}");
        Err(Problem::not_run(Code::CallDepth, detail))
    }

    /// Whether the callee's object is in the chain of callers. It would wait for itself.
    fn waits_for_this_run(&self, callee: &Callee) -> bool {
        let Some(object) = &callee.object else {
            return false;
        };
        let is_own = self.object == Some(object) && self.call.class == callee.class;
        let is_callee = |caller: &WaitingCaller| {
            caller.class == callee.class.as_str()
                && caller.object.as_deref() == Some(object.as_str())
        };
        is_own || self.call.chain.iter().any(is_callee)
    }

    /// The call as it is sent to `class`, without any check.
    pub(super) fn outgoing(&self, callee: Callee, class: &Class, readonly: bool) -> OutgoingCall {
        let mut chain = self.call.chain.clone();
        let object = self.object.map(|object| object.as_str().to_owned());
        chain.push(WaitingCaller {
            class: self.call.class.as_str().to_owned(),
            object,
            team: self.call.team.map_or(0, Team::number),
            is_replay: self.call.is_replay,
            is_task: self.call.kind == MethodKind::Task,
            task_owner: self.call.task_owner.clone(),
        });

        let has_same_owner = self
            .call
            .access
            .has_same_owner(self.call.class.as_str(), callee.class.as_str());
        // A client's headers can contain credentials, which it has entrusted only to the owner of
        // the class that it called.
        let is_trusted = has_same_owner && !self.is_of_another_team(class);
        let mut headers = self.call.headers.clone();
        headers.retain(|header| {
            is_trusted || [TRACEPARENT, TRACESTATE].contains(&header.name.as_str())
        });

        let admission = self.admission(&callee);
        let invoke = Invoke {
            class: callee.class.shared(),
            object: callee.object.as_ref().map(ObjectId::shared),
            method: callee.method.shared(),
            payload: callee.payload.clone(),
            form: payload_form(&callee.payload) as i32,
            result_form: PayloadForm::Json as i32,
            invocation: self.invocation(),
            caller: self.call.caller.clone(),
            claims: self.call.claims.clone(),
            headers,
            readonly: Some(readonly),
            consistency: Consistency::Linearizable as i32,
            revision: class.revision,
            class_id: class.id,
            keyed: self.call.has_lasting_key,
            chain,
            age: self.call.age,
            is_from_outside: !has_same_owner || admission != Admission::Trusted,
            admission: admission as i32,
            client_admission: Some(self.call.client_admission as i32),
            ..Invoke::default()
        };
        OutgoingCall {
            callee,
            invoke,
            caller_limit: call_deadline(self.call.deadline),
            live: None,
            session: None,
        }
    }

    /// Whether a version of another class was deployed with a limited key, and not by the team of
    /// the calling class.
    fn is_of_another_team(&self, class: &Class) -> bool {
        let own_team = self.call.access.team_classes();
        class.name != self.call.class.as_str()
            && class
                .variants()
                .filter_map(|version| version.settings.access.as_ref()?.reach.as_ref())
                .any(|reach| own_team.is_none() || reach.deployable.as_ref() != own_team)
    }

    /// The call's id. It is the same if the run is repeated, unless the run has a
    /// [`CallContext::run_id`].
    fn invocation(&self) -> SharedText {
        let call = self.call;
        nested_id(&[
            call.class.as_str().as_bytes(),
            self.object.map_or("", ObjectId::as_str).as_bytes(),
            &loose_names::identity(call.method.as_str()),
            call.effects_id().as_bytes(),
            &call.attempts.to_le_bytes(),
            &self.number.to_le_bytes(),
        ])
    }
}

/// An id that depends on these parts. A client cannot choose it, because a client's key has no
/// space.
pub(super) fn nested_id(parts: &[&[u8]]) -> SharedText {
    format!("{NESTED_ID_PREFIX}{:032x}", short_hash(parts)).into()
}

/// Identifies the arguments of a function, and by its id those of the functions that wait for it.
/// Headers are left out, because a retry can have other ones.
pub(super) fn arguments_digest(call: &CallContext) -> u128 {
    let form = (call.form as i32).to_le_bytes();
    short_hash(&[
        call.invocation.as_bytes(),
        call.identifying_payload(),
        &form,
    ])
}

pub(super) fn short_hash(parts: &[&[u8]]) -> u128 {
    let hash = fingerprint(parts);
    let head = hash.first_chunk::<16>().copied().unwrap_or_default(); // the hash has 32 bytes
    u128::from_be_bytes(head)
}

/// Sends a call and waits for its outcome. All nested calls leave here.
pub(super) async fn send(
    client: Arc<ObjectClient>,
    outgoing: OutgoingCall,
    until: Instant,
) -> Result<CallOutcome, Problem> {
    let subject = outgoing.callee.to_string();
    let reads_only = outgoing.reads_only();
    let is_shortened = outgoing.caller_limit < until;
    let until = until.min(outgoing.caller_limit);
    let live = (outgoing.live.clone()).map(|live| (live, Box::new(outgoing.invoke.clone())));
    let session = outgoing.session.clone();
    let call = async move { send_until_accepted(&client, outgoing, until).await };
    let mut outcome = receive_until(call, until).await;
    if let Some((opened, reads)) = session.zip(Invoked::reads_of(&mut outcome).as_ref()) {
        opened.session.add(&reads.session_reads);
    }
    match &live {
        Some((live, callee)) => live.add_call(callee, &mut outcome),
        None => *Invoked::reads_of(&mut outcome) = None,
    }

    let outcome = match outcome {
        Ok(Invoked { payload, .. }) => CallOutcome::Returned(payload.unwrap_or_default()),
        // It changes nothing, so this is certain without a cancellation.
        Err(problem) if reads_only && problem.kind() == Code::Deadline => {
            if is_shortened {
                let detail = format!("{subject} did not respond within the caller's deadline");
                return Err(Problem::new(Code::Deadline, detail));
            }
            CallOutcome::Failed(cancelled(&subject))
        }
        Err(problem) => failure(&subject, problem)?,
    };
    match outcome {
        // This ends the run, so that its gateway repeats it.
        CallOutcome::Failed(problem) if live.is_some() && problem.leaves_undecided() => {
            Err(problem)
        }
        outcome => Ok(outcome),
    }
}

/// Repeats the call while the callee's host is overloaded. The deepest turn of a host finds
/// resources up to twice the default `call_depth`, and frees them for the others.
async fn send_until_accepted(
    client: &ObjectClient,
    outgoing: OutgoingCall,
    until: Instant,
) -> Result<Invoked, Problem> {
    let OutgoingCall {
        callee, mut invoke, ..
    } = outgoing;
    // Each attempt sends and hashes the payload again.
    let pause = OVERLOADED_PAUSE * (1 + invoke.payload.len() / BYTES_PER_PAUSE) as u32;
    let mut may_still_run = false;
    loop {
        let op = invoke.clone();
        let object = callee.object.as_ref();
        match client.send(&callee.class, object, op, until).await {
            Err(problem)
                if problem.kind() == Code::Overloaded && Instant::now() + pause < until =>
            {
                // An earlier attempt may still run. Then the caller cannot abort.
                may_still_run |= problem.execution() != Execution::NotRun;
                invoke.may_yield &= !may_still_run;
                sleep(pause).await;
            }
            // That attempt can find space later.
            Err(problem) if problem.kind() == Code::DiskFull && may_still_run => {
                return Err(problem.with_execution(Execution::Unknown));
            }
            answer => return answer,
        }
    }
}

/// The outcome of a call that failed with `problem`.
///
/// # Errors
/// What ends the calling run: the call's outcome is unknown, or an earlier run made another call in
/// its place.
pub(super) fn failure(subject: &str, problem: Problem) -> Result<CallOutcome, Problem> {
    guest_failure(subject, problem).map(CallOutcome::Failed)
}

/// Returns the problem of a call or write if the guest gets to see it.
///
/// # Errors
/// What ends the run instead.
pub(super) fn guest_failure(subject: &str, problem: Problem) -> Result<Problem, Problem> {
    match problem.kind() {
        Code::Yield | Code::NeedsCaller => Err(problem),
        _ if is_visible_to_guest(&problem) => Ok(problem),
        Code::IdempotencyMismatch => Err(different_call(subject)),
        Code::NondeterministicReplay => {
            let detail = format!("{subject} was run again for this call: {}", problem.detail);
            Err(Problem::new(Code::NondeterministicReplay, detail))
        }
        code => {
            let detail = match code {
                Code::CallTimeout => format!("{subject}: {}", problem.detail),
                _ => format!("{subject} gave no answer: {problem}"),
            };
            Err(Problem::new(Code::CallTimeout, detail))
        }
    }
}

/// Whether the calling guest gets this failure as the outcome of its call.
pub(super) fn is_visible_to_guest(problem: &Problem) -> bool {
    match problem.kind() {
        Code::ObjectTooLarge
        | Code::ReentrantCall
        | Code::CallDepth
        | Code::NotFound
        | Code::Invalid
        | Code::MissingIndex
        | Code::Unauthenticated
        | Code::Denied
        | Code::NoWorker
        | Code::Suspended => true,
        Code::DiskFull => problem.execution() == Execution::NotRun,
        _ => is_outcome(problem),
    }
}

/// The failure of a call that gave no answer in time, and never takes effect.
pub(super) fn cancelled(subject: &str) -> Problem {
    Problem::not_run(
        Code::CallTimeout,
        format!("{subject} gave no answer in time, and was cancelled"),
    )
}

/// Keeps arguments off the mesh that no version of the class accepts.
fn check_size(callee: &Callee, class: &Class) -> Result<(), Problem> {
    let limits = class
        .variants()
        .map(|version| version.settings.limits.payload_kib);
    let bytes_max = limits.max().unwrap_or_default() as usize * KIB;
    let bytes = callee.payload.len();
    if bytes <= bytes_max {
        return Ok(());
    }
    let detail = format!(
        "the request for {callee} has {bytes} bytes; the limit of the class is {bytes_max}"
    );
    Err(Problem::not_run(Code::PayloadTooLarge, detail))
}

fn not_readonly(callee: &Callee) -> Problem {
    Problem::new(
        Code::Invalid,
        format!("a read-only method or function called {callee}, which is not read-only"),
    )
    .hint("make both read-only or neither: by @readonly, `&self` in Rust, or the manifest")
}

fn different_call(subject: &str) -> Problem {
    let detail = format!(
        "an earlier run of this turn made another call in place of {subject}; that call took effect"
    );
    Problem::new(Code::NondeterministicReplay, detail)
}

#[cfg(test)]
#[path = "nested_calls_tests.rs"]
mod tests;
