//! The runs of one call. Each takes these steps:
//!
//! 1. Wait for a turn, behind a few runs of each other object and user.
//! 2. Watch what the last run has read; at first, the method's own object.
//! 3. Call the method, like any client. The read is linearizable, so it sees each commit that the
//!    watch will not report, and nothing older than the last run saw.
//! 4. If the run has read something that was not watched, a commit may have been missed: the next
//!    run is due at once. Otherwise the watch narrows to the reads, and the next run is due after a
//!    commit, a deployment or a new token, when a field that it has read expires, or after a while
//!    if it has read the clock.
//!
//! The watched set only grows until it covers a run, and is bounded. So step 4 also ends for a
//! method that reads something else each time.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_telemetry::trace::{Span, SpanKind, TraceParent};
use oprc_types::Backoff;
use oprc_types::access::Action;
use oprc_types::dependencies::Dependencies;
use oprc_types::id::{ClassId, ClassName, MethodName, ObjectId};
use oprc_types::read_set::{Dependency, DependencyKind, ReadSet};
use oprc_types::wire::{Header, Invoked, PayloadForm, Purpose, Tag};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use super::lease::Lease;
use super::patch::LiveResult;
use super::run::{Revisions, Run, Validity, has_changed, revision};
use crate::auth::{Caller, Permission};
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::Result;
use crate::events::{Hubs, Watch};
use crate::http::IdempotencyKey;
use crate::limits::Load;
use crate::metrics::Protocol;
use crate::operations::call::{InvocationRequest, MethodAddress};
use crate::spans::{sampled_span, traced};

/// The pauses after transient failures.
const BACKOFF: Backoff = Backoff::from_millis(50, 2_000);
/// Transient failures are reported if they last longer than this, which a failover does not.
const OUTAGE_MIN: Duration = Duration::from_secs(10);
/// A run leaves the queue of its class after this time, so that a partition without a leader does
/// not delay the subscribers of others. It still counts for its own user.
const QUEUE_PERMIT_TIME_MAX: Duration = Duration::from_millis(250);

/// A shared run waits for the quotas of at most this many of its subscribers.
const PAYERS_MAX: usize = 8;

/// From one run to the next, so that the commits of a busy object share runs.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// A run that has read the clock is repeated after this time.
const CLOCK_INTERVAL: Duration = Duration::from_secs(3);

/// What a subscription calls.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct LiveCall {
    pub(crate) class: ClassName,
    /// `None` for a function.
    pub(crate) object: Option<ObjectId>,
    pub(crate) method: MethodName,
    /// The arguments in JSON.
    pub(crate) payload: Bytes,
}

impl LiveCall {
    fn own_object(&self) -> Option<Dependency> {
        Some(Dependency::on_object(
            &self.class,
            self.object.as_ref()?.as_str(),
        ))
    }

    /// Whether a read is of the snapshot of its own object.
    fn is_own(&self, read: &Dependency) -> bool {
        let is_of_object = matches!(
            read.kind(),
            DependencyKind::Object | DependencyKind::Fields | DependencyKind::Connections
        );
        let object = self.object.as_ref().map(ObjectId::as_str);
        is_of_object && read.class == self.class.as_str() && object == Some(&read.subject)
    }

    pub(crate) fn address(&self) -> MethodAddress<'_> {
        MethodAddress {
            class: &self.class,
            object: self.object.as_ref(),
            method: &self.method,
        }
    }
}

/// What a run consists of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    /// Only `authorize`.
    Verdict,
    /// Only the method, without a caller.
    Shared,
    /// Both, as in a call.
    Both,
}

impl Part {
    /// Starts the span of a run. It begins a trace, unless a traced request waits for it: a run can
    /// have many subscribers, and many commits as its cause.
    fn span(self) -> Span {
        let name = match self {
            Self::Verdict => "live authorize",
            Self::Shared | Self::Both => "live run",
        };
        let request = Span::current();
        if request.is_none() {
            return sampled_span(TraceParent::Absent, || name.into());
        }
        request.child(SpanKind::Internal, || name.into())
    }
}

/// The callers that runs serve, by their names, each with its number of subscriptions. All keys
/// have the empty name.
pub(super) type Payers = Arc<Mutex<HashMap<String, (Caller, usize)>>>;

/// When the next run is due.
#[derive(Clone, Copy)]
enum Due {
    Now,
    /// Or at this time.
    AfterChange(Option<Instant>),
    /// After transient failures.
    Retry {
        since: Instant,
        /// The retries that have failed.
        retries: u32,
    },
}

pub(super) struct Runs {
    context: Context,
    hubs: Arc<Hubs>,
    pub(super) call: Arc<LiveCall>,
    part: Part,
    headers: Vec<Header>,
    /// Empty unless the runs are shared.
    pub(super) payers: Payers,
    /// After a purge, the next class with the name is another one.
    pub(super) class_id: ClassId,
    pub(super) dependencies: Dependencies,
    watch: Watch,
    revisions: Revisions,
    due: Due,
    /// When the last attempt has called its host.
    begun: Instant,
}

impl Runs {
    /// Prepares the first run.
    ///
    /// # Errors
    /// Those of [`Context::find_class`].
    pub(super) async fn new(
        context: &Context,
        hubs: Arc<Hubs>,
        call: Arc<LiveCall>,
        part: Part,
        headers: Vec<Header>,
    ) -> Result<Self> {
        let (_, deployed) = context.find_class(&call.class).await?;
        let mut runs = Self::of_class(context.clone(), hubs, call, deployed.id);
        runs.headers = headers;
        runs.restart(part);
        Ok(runs)
    }

    /// Prepares the runs of the same call for all its subscribers.
    pub(super) fn to_shared(&self) -> Self {
        let state = self.context.state.clone();
        let context = Context {
            caller: state.authenticator.operator(),
            deadline: self.context.deadline,
            addresses: None,
            renewed: None,
            state,
        };
        let mut runs = Self::of_class(context, self.hubs.clone(), self.call.clone(), self.class_id);
        runs.restart(Part::Shared);
        runs
    }

    fn of_class(context: Context, hubs: Arc<Hubs>, call: Arc<LiveCall>, class_id: ClassId) -> Self {
        Self {
            payers: Payers::default(),
            context,
            hubs,
            call,
            part: Part::Both,
            headers: Vec::new(),
            class_id,
            dependencies: Dependencies::default(),
            watch: Watch::default(),
            revisions: Revisions::default(),
            due: Due::Now,
            begun: Instant::now(),
        }
    }

    /// Makes the first run of `part` due.
    pub(super) fn restart(&mut self, part: Part) {
        self.part = part;
        self.dependencies.extend(self.call.own_object());
        self.due = Due::Now;
        self.revisions = Revisions::default();
    }

    pub(super) fn context(&self) -> &Context {
        &self.context
    }

    /// Whether no other object can change the outcome of the last run.
    pub(super) fn reads_only_its_object(&self) -> bool {
        let mut reads = self.dependencies.as_set().iter();
        reads.all(|read| self.call.is_own(read) && read.kind() != DependencyKind::Connections)
    }

    /// Waits until the next run is due. Cancel safe.
    pub(super) async fn due(&self) {
        let time = match self.due {
            Due::Now => return,
            Due::Retry { retries, .. } => {
                return sleep_until(self.begun + BACKOFF.delay(retries)).await;
            }
            Due::AfterChange(time) => time,
        };
        let clock = async {
            match time {
                Some(time) => sleep_until(time).await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = self.watch.changed() => {}
            () = clock => {}
            () = self.deployment() => {}
            () = self.context.renewal(Caller::rights) => {}
        }
    }

    /// As [`Self::due`], with a pause after the last run.
    pub(super) async fn due_after_pause(&self) {
        self.due().await;
        if !self.revisions.is_empty() {
            sleep_until(self.begun + RUN_INTERVAL_MIN).await;
        }
    }

    /// Waits until a watched class has other code or another configuration.
    async fn deployment(&self) {
        let mut views = self.context.state.mesh.directory().watch_catalog();
        let changed = views.wait_for(|view| has_changed(view, &self.revisions));
        drop(changed.await); // never closed, because the directory lives as long as the gateway
    }

    /// Runs the call now, and repeats it after transient failures.
    pub(super) async fn run(&mut self) -> Run {
        self.run_as(self.part).await
    }

    /// Runs `authorize` and the method once, in place of a verdict.
    pub(super) async fn run_both(&mut self) -> Run {
        let run = self.run_as(Part::Both).await;
        self.watch.touch();
        run
    }

    async fn run_as(&mut self, part: Part) -> Run {
        loop {
            // boxed, so that an idle subscription uses little memory
            let result = Box::pin(traced(part.span(), self.attempt(part))).await;
            // The run may have seen commits from after the end of the token that it was made with.
            let result = match self.present_context() {
                Ok(present) if present.caller.rights() != self.context.caller.rights() => continue,
                present => present.and(result),
            };
            let result = result.map_err(|error| error.on("subscribe to", self.call.address()));
            if !result
                .as_ref()
                .is_err_and(|it| it.problem().leaves_undecided())
            {
                self.due = Due::AfterChange(None);
            } else if self.back_off() < OUTAGE_MIN {
                self.due().await;
                continue;
            }
            return Box::pin(self.conclude(result)).await;
        }
    }

    async fn attempt(&mut self, part: Part) -> Result<Invoked> {
        let queue = self.context.state.limits.live_runs(&self.call.class);
        let payers = self.payers();
        // Only a sole subscriber also pays for the call. Otherwise the other calls of one
        // subscriber could make the run fail for all.
        let payer = payers.first().filter(|_| payers.len() == 1);
        let LiveCall { object, method, .. } = &*self.call;
        let subject = object.as_ref().map_or(method.as_str(), ObjectId::as_str);
        // The one run that a crowd waits for does not wait behind the verdicts of that crowd.
        let subject = format!("{}/{subject}", u8::from(part == Part::Shared));
        let callers = payers.iter().chain([&self.context.caller]);
        let consumers: Vec<_> = callers.filter_map(Caller::consumer).collect();
        let (slot, _quotas) = queue.take_turn(&consumers, &subject).await;

        let mut call = Box::pin(async {
            self.renew_watch().await?;
            self.begun = Instant::now();
            self.call(part, payer.cloned()).await
        });
        if let Ok(result) = timeout(QUEUE_PERMIT_TIME_MAX, &mut call).await {
            return result;
        }
        drop(slot);
        call.await
    }

    /// Up to [`PAYERS_MAX`] of the users and visitors that a shared run serves. Empty if the run
    /// also serves a key, which has no quota.
    fn payers(&self) -> Vec<Caller> {
        let payers = self.payers.lock();
        if payers.contains_key("") {
            return Vec::new();
        }
        let some = payers.values().take(PAYERS_MAX);
        some.map(|(caller, _)| caller.clone()).collect()
    }

    async fn renew_watch(&mut self) -> Result<()> {
        self.context = self.present_context()?;
        let context = &self.context;
        let view = context.state.catalog();
        let wanted = self.dependencies.as_set();
        let classes = wanted.iter().map(|dependency| dependency.class.as_str());
        let revisions = classes
            .chain([self.call.class.as_str()])
            .map(|class| (class.to_owned(), revision(&view, class)));
        self.revisions = Arc::new(revisions.collect());
        self.watch.reset(context, &self.hubs, &view, wanted).await
    }

    /// Calls the method within the limits of the gateway and its class. The rate of a user does not
    /// apply: the writes of others cause the runs, and would use it up.
    async fn call(&self, part: Part, payer: Option<Caller>) -> Result<Invoked> {
        let context = &self.context;
        let payer = payer.map(|caller| Context {
            caller,
            ..context.clone()
        });
        let payer = payer.as_ref().unwrap_or(context);
        let Context { state, caller, .. } = payer;
        let _permit = match caller.consumer() {
            Some(_) => (None, state.limits.admit_load(caller, Load::Call)?),
            None => state
                .limits
                .admit_request(caller, Load::Call)
                .map(|(slot, load)| (Some(slot), load))?,
        };
        let request = InvocationRequest {
            address: self.call.address(),
            payload: match part {
                Part::Verdict => Bytes::new(),
                Part::Shared | Part::Both => self.call.payload.clone(),
            },
            form: PayloadForm::Json,
            accept: PayloadForm::Json,
            id: IdempotencyKey::generate(),
            context,
            headers: self.headers.clone(),
            protocol: Protocol::Rest,
        };
        let purpose = match part {
            Part::Verdict => Purpose::LiveAuthorization(()),
            Part::Shared => Purpose::SharedLive(()),
            Part::Both => Purpose::Live(()),
        };
        let result = request.run_live(self.class_id, purpose, payer).await;

        // Other objects are read after `authorize`, and so perhaps after the caller's removal.
        let has_left = |reads: &ReadSet| reads.dependencies.iter().any(|it| !self.call.is_own(it));
        if part == Part::Both && self.needs_verdict() && reads_of(&result).is_some_and(has_left) {
            let purpose = Purpose::LiveAuthorization(());
            Box::pin(request.run_live(self.class_id, purpose, payer)).await?;
        }
        result
    }

    /// Whether the `authorize` of an object decides about the caller as it is now, if its class has
    /// one.
    pub(super) fn needs_verdict(&self) -> bool {
        self.call.object.is_some() && !self.context.is_trusted(&self.call.class)
    }

    /// Waits until a renewed token makes [`Self::needs_verdict`] true. Cancel safe.
    pub(super) async fn verdict_needed(&self) {
        if self.call.object.is_none() {
            return pending().await;
        }
        self.context.trust_lost(&self.call.class).await;
    }

    /// The caller as it is now, with a new deadline.
    ///
    /// # Errors
    /// `unauthenticated`, `denied`.
    pub(super) fn present_context(&self) -> Result<Context> {
        let caller = self.context.present_caller()?;
        caller.check(Permission::InClass(Action::Call, &self.call.class))?;
        Ok(Context {
            caller,
            deadline: Deadline::default_from(Instant::now()),
            ..self.context.clone()
        })
    }

    /// Schedules a retry. Returns for how long runs have failed.
    fn back_off(&mut self) -> Duration {
        self.begun = Instant::now();
        let (since, retries) = match self.due {
            Due::Retry { since, retries } => (since, retries + 1),
            Due::Now | Due::AfterChange(_) => (self.begun, 0),
        };
        self.due = Due::Retry { since, retries };
        since.elapsed()
    }

    async fn conclude(&mut self, result: Result<Invoked>) -> Run {
        let ended = Instant::now();
        let reads = reads_of(&result).filter(|_| !matches!(self.due, Due::Retry { .. }));
        match reads {
            Some(reads) => self.depend_on(reads).await,
            // The class has no `authorize` to ask.
            None if result.is_ok() => self.depend_on(&ReadSet::default()).await,
            // The run has failed before its guest, for example in an upgrade.
            None => {
                self.dependencies.extend(self.call.own_object());
                self.replace_watch().await;
            }
        }

        let has_clock = reads.is_some_and(|reads| reads.has_clock);
        if let Some(reads) = reads {
            let expiry = reads.expires_in_ms.map(Duration::from_millis);
            let pause = (expiry
                .into_iter()
                .chain(has_clock.then_some(CLOCK_INTERVAL)))
            .min();
            self.due = Due::AfterChange(pause.and_then(|pause| self.begun.checked_add(pause)));
        }
        let lease = Lease::new(self.context.caller.rights(), self.begun, reads);
        Run {
            seen: reads.map(|reads| Tag {
                incarnation: reads.incarnation,
                version: reads.version,
            }),
            result: result.map(|invoked| Arc::new(LiveResult::new(&invoked))),
            validity: Validity {
                begun: self.begun,
                ended,
                period: self.watch.period(),
                revisions: self.revisions.clone(),
                has_clock,
                lease,
            },
        }
    }

    async fn depend_on(&mut self, reads: &ReadSet) {
        let read = &reads.dependencies;
        if read.iter().all(|one| self.dependencies.covers(one)) {
            self.dependencies.narrow_to(read);
            self.replace_watch().await;
        } else {
            self.dependencies.widen_to(read);
            self.watch.touch();
        }
    }

    async fn replace_watch(&mut self) {
        let view = self.context.state.catalog();
        let wanted = self.dependencies.as_set();
        let replaced = self.watch.replace(&self.context, &self.hubs, &view, wanted);
        if replaced.await.is_err() {
            self.watch.touch();
        }
    }
}

fn reads_of(result: &Result<Invoked>) -> Option<&ReadSet> {
    match result {
        Ok(invoked) => invoked.reads.as_deref(),
        Err(error) => error.problem().reads.as_deref(),
    }
}
