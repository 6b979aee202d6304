//! The runs of one subscription. Each takes these steps:
//!
//! 1. Watch what the last run has read; at first, the method's own object.
//! 2. Call the method, like any client. The read is linearizable, so it sees each commit that the
//!    watch will not report, and nothing older than the last run saw.
//! 3. If the run has read something that was not watched, a commit may have been missed: the next
//!    run is due at once. Otherwise it is due after a commit, a deployment or a new token.
//!
//! The watched set only grows until it covers a run, and is bounded. So step 3 also ends for a
//! method that reads something else each time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_types::access::Action;
use oprc_types::catalog::CatalogView;
use oprc_types::dependencies::Dependencies;
use oprc_types::error::Code;
use oprc_types::id::{ClassId, ClassName, MethodName, ObjectId};
use oprc_types::read_set::{Dependency, ReadSet};
use oprc_types::wire::{Admission, Header, Invoked, PayloadForm, Tag};
use tokio::time::{Instant, sleep, timeout};

use crate::auth::{Caller, Permission};
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::events::{Hubs, Watch};
use crate::http::IdempotencyKey;
use crate::limits::Load;
use crate::metrics::Protocol;
use crate::operations::call::{InvocationRequest, MethodAddress};

/// The pause after a transient failure. It doubles up to [`RETRY_PAUSE_MAX`].
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// Transient failures are reported if they last longer than this, which a failover does not.
const OUTAGE_MIN: Duration = Duration::from_secs(10);
/// A run leaves the queue of its class after this time, so that a partition without a leader does
/// not delay the subscribers of others. It still counts for its own user.
const QUEUE_PERMIT_TIME_MAX: Duration = Duration::from_millis(250);

/// What a subscription calls.
pub(crate) struct LiveCall {
    pub(crate) class: ClassName,
    /// `None` for a function.
    pub(crate) object: Option<ObjectId>,
    pub(crate) method: MethodName,
    /// The arguments in JSON. `None` asks only `authorize`.
    pub(crate) payload: Option<Bytes>,
    pub(crate) headers: Vec<Header>,
}

impl LiveCall {
    fn own_object(&self) -> Option<Dependency> {
        Some(Dependency::on_object(
            &self.class,
            self.object.as_ref()?.as_str(),
        ))
    }

    /// Whether a run of a method has read more than the snapshot of its object.
    fn has_left_its_object(&self, reads: &ReadSet) -> bool {
        self.object.as_ref().is_some_and(|object| {
            let own = [
                Dependency::on_object(&self.class, object.as_str()),
                Dependency::on_connections(&self.class, object.as_str()),
            ];
            reads.dependencies.iter().any(|read| !own.contains(read))
        })
    }

    fn address(&self) -> MethodAddress<'_> {
        MethodAddress {
            class: &self.class,
            object: self.object.as_ref(),
            method: &self.method,
        }
    }
}

/// How a run has ended.
pub(crate) enum Outcome {
    Returned(Invoked),
    /// A later run may succeed.
    Failed(ApiError),
    /// The call is denied or invalid. This ends the subscription.
    Refused(ApiError),
    /// The object that earlier runs have seen is deleted. This ends it too.
    Deleted,
}

/// When the next run is due.
#[derive(Clone, Copy)]
enum Due {
    Now,
    AfterChange,
    /// After transient failures.
    Retry {
        since: Instant,
        pause: Duration,
    },
}

pub(crate) struct Runs {
    context: Context,
    hubs: Arc<Hubs>,
    call: LiveCall,
    /// After a purge, the next class with the name is another one.
    class_id: ClassId,
    /// The object as the last run has seen it.
    pub(super) seen: Tag,
    pub(super) dependencies: Dependencies,
    watch: Watch,
    /// The revisions of the watched classes, if they are deployed.
    revisions: BTreeMap<String, Option<u64>>,
    due: Due,
}

impl Runs {
    /// Prepares the first run.
    ///
    /// # Errors
    /// Those of [`Context::find_class`].
    pub(crate) async fn new(context: &Context, hubs: Arc<Hubs>, call: LiveCall) -> Result<Self> {
        let (_, deployed) = context.find_class(&call.class).await?;
        let mut dependencies = Dependencies::default();
        dependencies.extend(call.own_object());

        Ok(Self {
            context: context.clone(),
            hubs,
            call,
            class_id: deployed.id,
            seen: Tag::default(),
            dependencies,
            watch: Watch::default(),
            revisions: BTreeMap::new(),
            due: Due::Now,
        })
    }

    /// Whether no other object can change the outcome of the last run.
    pub(super) fn reads_only_its_object(&self) -> bool {
        self.dependencies
            .as_set()
            .iter()
            .eq(&self.call.own_object())
    }

    /// Waits until the next run is due.
    pub(crate) async fn due(&self) {
        match self.due {
            Due::Now => {}
            Due::Retry { pause, .. } => sleep(pause).await,
            Due::AfterChange => tokio::select! {
                () = self.watch.changed() => {}
                () = self.deployment() => {}
                () = self.context.renewal(Caller::claims) => {}
            },
        }
    }

    /// Waits until a watched class has other code or another configuration.
    async fn deployment(&self) {
        let mut views = self.context.state.mesh.directory().watch_catalog();
        let changed = views.wait_for(|view| {
            let mut known = self.revisions.iter();
            known.any(|(class, known)| revision(view, class) != *known)
        });
        drop(changed.await); // never closed, because the directory lives as long as the gateway
    }

    /// Runs the method now, and repeats it after transient failures.
    pub(crate) async fn run(&mut self) -> Outcome {
        loop {
            // boxed, so that an idle subscription uses little memory
            let result = Box::pin(self.attempt()).await;
            let result = result.map_err(|error| error.on("subscribe to", self.call.address()));
            match result {
                Err(error) if error.problem().leaves_undecided() => {
                    if self.back_off() >= OUTAGE_MIN {
                        return Outcome::Failed(error);
                    }
                }
                result => return self.conclude(result),
            }
            self.due().await;
        }
    }

    async fn attempt(&mut self) -> Result<Invoked> {
        self.renew_watch().await?;

        let queue = self.context.state.limits.live_runs(&self.call.class);
        let permit = queue.take_turn(self.context.caller.consumer()).await;
        let mut call = Box::pin(self.call());
        if let Ok(result) = timeout(QUEUE_PERMIT_TIME_MAX, &mut call).await {
            return result;
        }
        let _own = permit.into_own();
        call.await
    }

    async fn renew_watch(&mut self) -> Result<()> {
        self.context = self.present_context()?;
        let context = &self.context;
        let view = context.state.catalog();
        let wanted = self.dependencies.as_set();
        let classes = wanted.iter().map(|dependency| dependency.class.as_str());
        self.revisions = classes
            .chain([self.call.class.as_str()])
            .map(|class| (class.to_owned(), revision(&view, class)))
            .collect();
        self.watch.reset(context, &self.hubs, &view, wanted).await
    }

    /// Calls the method within the limits of the gateway and its class. The rate of a user does not
    /// apply: the writes of others cause the runs, and would use it up.
    async fn call(&self) -> Result<Invoked> {
        let context = self.present_context()?;
        let Context { state, caller, .. } = &context;
        let _permit = match caller.consumer() {
            Some(_) => (None, state.limits.admit_load(caller, Load::Call)?),
            None => state
                .limits
                .admit_request(caller, Load::Call)
                .map(|(slot, load)| (Some(slot), load))?,
        };
        let request = InvocationRequest {
            address: self.call.address(),
            payload: self.call.payload.clone().unwrap_or_default(),
            form: PayloadForm::Json,
            accept: PayloadForm::Json,
            id: IdempotencyKey::generate(),
            context: &context,
            headers: self.call.headers.clone(),
            protocol: Protocol::Rest,
        };
        let only_authorize = self.call.payload.is_none();
        let result = request.run_live(self.class_id, only_authorize).await;

        // Other objects are read after `authorize`, and so perhaps after the caller's removal.
        if !only_authorize
            && context.caller.admission(&self.call.class) != Admission::Trusted
            && reads_of(&result).is_some_and(|reads| self.call.has_left_its_object(reads))
        {
            Box::pin(request.run_live(self.class_id, true)).await?;
        }
        result
    }

    /// The caller as it is now, with a new deadline.
    fn present_context(&self) -> Result<Context> {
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
        let (since, pause) = match self.due {
            Due::Retry { since, pause } => (since, RETRY_PAUSE_MAX.min(2 * pause)),
            Due::Now | Due::AfterChange => (Instant::now(), RETRY_PAUSE_MIN),
        };
        self.due = Due::Retry { since, pause };
        since.elapsed()
    }

    fn conclude(&mut self, result: Result<Invoked>) -> Outcome {
        self.due = Due::AfterChange;
        match reads_of(&result) {
            Some(reads) if ![0, reads.incarnation].contains(&self.seen.incarnation) => {
                return Outcome::Deleted;
            }
            Some(reads) => self.depend_on(reads),
            // The class has no `authorize` to ask.
            None if result.is_ok() => self.dependencies = Dependencies::default(),
            // The run has failed before its guest, for example in an upgrade.
            None => {}
        }

        match result {
            Ok(invoked) => Outcome::Returned(invoked),
            Err(error) if is_refusal(&error) => Outcome::Refused(error),
            Err(error) => Outcome::Failed(error),
        }
    }

    fn depend_on(&mut self, reads: &ReadSet) {
        self.seen = Tag {
            incarnation: reads.incarnation,
            version: reads.version,
        };

        let read = &reads.dependencies;
        if read.iter().all(|one| self.dependencies.covers(one)) {
            self.dependencies.retain_for(read);
        } else {
            self.dependencies.extend(read.iter().cloned());
            self.due = Due::Now;
        }
    }
}

fn reads_of(result: &Result<Invoked>) -> Option<&ReadSet> {
    match result {
        Ok(invoked) => invoked.reads.as_deref(),
        Err(error) => error.problem().reads.as_deref(),
    }
}

fn revision(view: &CatalogView, class: &str) -> Option<u64> {
    view.class(class).map(|class| class.revision)
}

fn is_refusal(error: &ApiError) -> bool {
    matches!(
        error.problem().kind(),
        Code::Denied | Code::Unauthenticated | Code::NotFound | Code::Invalid
    )
}
