//! The outcomes that one subscriber of a live method gets.
//!
//! | state | its own runs | it ends when |
//! | --- | --- | --- |
//! | asking | `authorize`, if that decides about the caller | it agrees: sharing |
//! | sharing | the same, when something that it has read changes | the method reads its caller: alone; a new token needs `authorize`: asking |
//! | alone | `authorize` and the method together | |
//!
//! A refusal, or the deletion of the object, ends the subscription in any state.
//!
//! A shared outcome reaches the subscriber only if the verdict holds for the same state. Of the two
//! runs, the earlier one must still be valid when the later one has ended. Otherwise it is out of
//! date, and so about to be repeated. If both keep changing, one run of the subscriber's own takes
//! their place.

use std::sync::Arc;

use oprc_types::error::Code;
use oprc_types::wire::Header;
use tokio::sync::watch;
use tokio::time::Instant;

use super::patch::LiveResult;
use super::run::{Life, Run, Validity, is_refusal};
use super::runs::{LiveCall, Part, Runs};
use super::shared::{Membership, SharedRuns, needs_caller};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::events::Hubs;

/// Pairs of a shared run and a verdict that may miss each other in a row.
const MISSES_MAX: u8 = 6;

/// What a subscriber learns next.
pub(crate) enum Update {
    /// The outcome of a run, which can be the same as the last one. A later run may succeed.
    Outcome(Result<Arc<LiveResult>>, Validity),
    /// The call is denied or invalid. This ends the subscription.
    Refused(ApiError),
    /// The object that earlier runs have seen is deleted. This ends it too.
    Deleted,
}

pub(crate) struct Subscription {
    registry: Arc<SharedRuns>,
    own: Runs,
    state: State,
    /// The last run of `authorize` alone.
    verdict: Option<Run>,
    life: Life,
    /// Outcomes have all commits before this time, so that they never go back.
    floor: Instant,
    /// How often a shared outcome could not be passed on, since one was.
    misses: u8,
}

enum State {
    Asking,
    Sharing {
        newest: watch::Receiver<Option<Arc<Run>>>,
        /// The newest shared run that the subscriber has not got.
        unsent: Option<Arc<Run>>,
        _membership: Membership,
    },
    Alone,
}

impl Subscription {
    /// Prepares the first run. A guest that reads its caller gets the `headers`.
    ///
    /// # Errors
    /// Those of [`Context::find_class`].
    pub(crate) async fn new(
        context: &Context,
        hubs: Arc<Hubs>,
        registry: Arc<SharedRuns>,
        call: LiveCall,
        headers: Vec<Header>,
    ) -> Result<Self> {
        Ok(Self {
            registry,
            own: Runs::new(context, hubs, call.into(), Part::Verdict, headers).await?,
            state: State::Asking,
            verdict: None,
            life: Life::default(),
            floor: Instant::now(),
            misses: 0,
        })
    }

    /// Waits for the next outcome. A subscriber that calls this late skips the earlier ones.
    pub(crate) async fn next(&mut self) -> Update {
        loop {
            let update = match &mut self.state {
                State::Asking => Box::pin(self.begin()).await,
                State::Alone => {
                    self.own.due_after_pause().await;
                    let run = self.own.run().await;
                    Some(self.update(&run))
                }
                State::Sharing { .. } if self.misses > MISSES_MAX => {
                    Some(self.run_alone_once().await)
                }
                State::Sharing { newest, unsent, .. } => {
                    let has_verdict = self.verdict.is_some();
                    tokio::select! {
                        biased;
                        () = self.own.due_after_pause(), if has_verdict => {
                            if let Some(update) = self.ask().await {
                                return update;
                            }
                        }
                        () = self.own.verdict_needed(), if !has_verdict => {
                            self.ask_again();
                            continue;
                        }
                        changed = newest.changed() => match changed {
                            Ok(()) => unsent.clone_from(&newest.borrow_and_update()),
                            Err(_) => return Update::Refused(panicked()),
                        },
                    }
                    Box::pin(self.take_shared()).await
                }
            };
            if let Some(update) = update {
                return update;
            }
        }
    }

    /// Joins the shared runs, unless the caller is refused. So a stranger cannot cause a run.
    async fn begin(&mut self) -> Option<Update> {
        if let Err(error) = self.check_caller().await {
            return Some(Update::Refused(error));
        }
        if self.own.needs_verdict() {
            self.own.due().await;
            if let Some(update) = self.ask().await {
                return Some(update);
            }
        }

        let membership = self.registry.join(&self.own);
        let mut newest = membership.follow();
        newest.mark_changed();
        self.state = State::Sharing {
            newest,
            unsent: None,
            _membership: membership,
        };
        None
    }

    /// Leaves the shared runs until `authorize` has agreed, because the caller has lost the scopes
    /// that made that needless.
    fn ask_again(&mut self) {
        self.state = State::Asking;
        self.floor = Instant::now();
    }

    /// Asks `authorize`. Returns `None` if it agrees.
    async fn ask(&mut self) -> Option<Update> {
        let verdict = self.own.run().await;
        let update = self.update(&verdict);
        self.verdict = Some(verdict);
        let has_agreed = matches!(update, Update::Outcome(Ok(_), _));
        if !has_agreed && let State::Sharing { newest, .. } = &mut self.state {
            // After an outage, the last result is news again.
            newest.mark_changed();
        }
        (!has_agreed).then_some(update)
    }

    /// Returns the newest shared outcome, if the subscriber may get it and has not got it yet.
    async fn take_shared(&mut self) -> Option<Update> {
        if let Err(error) = self.check_caller().await {
            return Some(Update::Refused(error));
        }
        let State::Sharing { newest, unsent, .. } = &mut self.state else {
            return None;
        };
        if newest.has_changed().unwrap_or(false) {
            unsent.clone_from(&newest.borrow_and_update());
        }
        let run = unsent.clone()?;
        if self.verdict.is_none() && self.own.needs_verdict() {
            self.ask_again();
            return None;
        }
        if needs_caller(&run) {
            self.own.restart(Part::Both);
            self.state = State::Alone;
            return None;
        }

        let state = &self.own.context().state;
        let is_allowed = match &self.verdict {
            Some(verdict) if verdict.result.is_err() => return None,
            Some(verdict) => admits(verdict, &run, self.own.context()).await,
            None => true,
        };
        // The marks were checked in the versions that this gateway knows.
        let is_known = |version| {
            let catalog = state.catalog();
            let class = catalog.class(self.own.call.class.as_str());
            class.is_some_and(|class| class.variants().any(|it| it.version == version))
        };
        let version = run.result.as_ref().ok().and_then(|it| it.class_version);
        if run.validity.has_clock && run.validity.begun < self.floor {
            run.validity.period.end();
        }
        if !is_allowed
            || !version.is_none_or(is_known)
            || !run.validity.is_as_new_as(state, self.floor).await
        {
            self.misses += 1;
            return None;
        }
        self.misses = 0;
        *unsent = None;
        Some(self.update(&run))
    }

    async fn run_alone_once(&mut self) -> Update {
        let run = self.own.run_both().await;
        self.floor = run.validity.ended;
        // The next pair will probably miss too.
        self.misses = MISSES_MAX - 1;
        if let State::Sharing { newest, .. } = &mut self.state {
            newest.mark_changed();
        }
        self.update(&run)
    }

    /// Checks the credentials and the marks, which no shared run does.
    async fn check_caller(&self) -> Result<()> {
        let address = self.own.call.address();
        let checked = async { address.resolve(&self.own.present_context()?).await };
        let checked = checked
            .await
            .map_err(|error| error.on("subscribe to", address));
        checked.map(drop)
    }

    fn update(&mut self, run: &Run) -> Update {
        if self.life.has_ended(run) {
            return Update::Deleted;
        }
        match &run.result {
            Err(error) if is_refusal(error) => Update::Refused(error.clone()),
            result => Update::Outcome(result.clone(), run.validity.clone()),
        }
    }
}

/// Whether an agreement of `authorize` holds for the state that `run` has seen. If it does not, one
/// of the two is due.
async fn admits(verdict: &Run, run: &Run, context: &Context) -> bool {
    if !verdict.validity.lease.holds_at(context, Instant::now()) {
        verdict.validity.period.end();
        return false;
    }
    // A host can know of a deployment before this gateway.
    let version = |run: &Run| run.result.as_ref().ok()?.class_version;
    if version(verdict)
        .zip(version(run))
        .is_some_and(|(own, shared)| own != shared)
    {
        verdict.validity.period.end();
        return false;
    }
    verdict
        .validity
        .overlaps(&run.validity, &context.state)
        .await
}

fn panicked() -> ApiError {
    ApiError::new(Code::Internal, "the runs of the live method have failed")
}
