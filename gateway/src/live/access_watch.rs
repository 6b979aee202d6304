//! Keeps asking an object's `authorize` whether a connection, or the stream of a call's output, may
//! stay open.
//!
//! A refusal arrives some time after the commit that causes it. So the messages of a commit wait
//! until an agreement is known to hold for it: its run has seen the commit, or has read nothing
//! that has changed up to the commit.

use std::future::pending;
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, MethodName, ObjectId};
use oprc_types::wire::{Event, ObjectAction, Tag};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::run::{Life, Validity, has_changed};
use super::runs::{LiveCall, Part, Runs};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::events::Hubs;
use crate::state::GatewayState;

/// The right of one caller to be connected to one object.
pub(crate) struct AccessWatch {
    context: Context,
    hubs: Arc<Hubs>,
    call: Arc<LiveCall>,
    /// `None` as long as the scopes of the caller make `authorize` needless.
    checks: Option<Checks>,
}

struct Checks {
    state: watch::Receiver<State>,
    gateway: Arc<GatewayState>,
    /// A task, because a run must end also while the client does not read.
    _task: AbortOnDropHandle<()>,
}

struct State {
    last: Agreement,
    validity: Validity,
    end: Option<End>,
}

/// Why there are no further runs.
enum End {
    Refused(ApiError),
    Deleted,
}

/// A run in which `authorize` has agreed.
#[derive(Clone, Copy)]
struct Agreement {
    begun: Instant,
    seen: Tag,
    basis: Basis,
}

/// What an answer depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Basis {
    /// The class has no `authorize`.
    Nothing,
    OwnObject,
    /// Their events are in no order with those of the object.
    OtherObjects,
}

impl Agreement {
    /// Whether it holds for the commit of `event`, which has happened before `arrived`.
    fn holds_for(&self, event: &Event, arrived: Instant) -> bool {
        if self.basis == Basis::Nothing {
            return true;
        }
        if ![0, self.seen.incarnation].contains(&event.tag.incarnation) {
            return false;
        }
        if self.begun > arrived {
            return true;
        }
        let is_own = self.basis == Basis::OwnObject;
        match event.action() {
            // No run sees the object after this, so its last state decides.
            ObjectAction::Delete => is_own && event.tag.version == self.seen.version + 1,
            ObjectAction::None if !is_own => event.tag < self.seen,
            _ => event.tag <= self.seen,
        }
    }
}

impl Checks {
    /// Whether nothing that an agreement has read has changed up to the commit of `event`.
    async fn is_unchanged(
        &self,
        last: Agreement,
        validity: &Validity,
        event: &Event,
        arrived: Instant,
    ) -> bool {
        let period = &validity.period;
        if last.seen.incarnation != event.tag.incarnation {
            return false;
        }
        if last.basis != Basis::OwnObject {
            return validity.lasts_until(&self.gateway, arrived).await;
        }

        if !period.has_seen(event) {
            period.lasts_until(&self.gateway, arrived).await;
        }
        // No run sees the object after its deletion, so its last state decides.
        let is_later = |change: Tag| {
            change.incarnation == event.tag.incarnation
                && (change > event.tag
                    || (change == event.tag && event.action() == ObjectAction::Delete))
        };
        (!period.has_ended() || period.ended_by().is_some_and(is_later))
            && !has_changed(&self.gateway.catalog(), &validity.revisions)
    }
}

impl AccessWatch {
    /// Asks about `method` for the first time.
    ///
    /// # Errors
    /// `denied`, and why the object cannot answer.
    pub(crate) async fn open(
        context: &Context,
        hubs: &Arc<Hubs>,
        class: &ClassName,
        object: &ObjectId,
        method: &str,
    ) -> Result<Self> {
        let call = LiveCall {
            class: class.clone(),
            object: Some(object.clone()),
            method: MethodName::parse(method)?,
            payload: Bytes::new(),
        };
        let mut watch = Self {
            context: context.clone(),
            hubs: hubs.clone(),
            call: call.into(),
            checks: None,
        };
        watch.start_if_needed().await?;
        Ok(watch)
    }

    /// Begins to ask `authorize`, unless the present token of the caller makes that needless.
    /// Cancel safe.
    async fn start_if_needed(&mut self) -> Result<()> {
        if self.checks.is_some() || self.context.is_trusted(&self.call.class) {
            return Ok(());
        }
        let (hubs, call) = (self.hubs.clone(), self.call.clone());
        // boxed, so that an open stream uses little memory
        let runs = Runs::new(&self.context, hubs, call, Part::Verdict, Vec::new());
        let mut runs = Box::pin(runs).await?;
        let mut life = Life::default();
        let first = Box::pin(ask(&mut runs, &mut life)).await;

        let (sender, state) = watch::channel(first.map_err(|end| end.error())?);
        let task = tokio::spawn(keep_asking(runs, life, sender));
        self.checks = Some(Checks {
            state,
            gateway: self.context.state.clone(),
            _task: AbortOnDropHandle::new(task),
        });
        Ok(())
    }

    /// The incarnation of the object that has agreed last. `None` if no existing one was asked.
    pub(crate) fn incarnation(&self) -> Option<u64> {
        let seen = self.checks.as_ref()?.state.borrow().last.seen;
        (seen.version > 0).then_some(seen.incarnation)
    }

    /// Waits until the caller may get the messages in `event`.
    ///
    /// # Errors
    /// `denied`; `not-found` if the object is deleted; and why it cannot answer.
    pub(crate) async fn confirm(&mut self, event: &Event) -> Result<()> {
        let arrived = Instant::now();
        self.start_if_needed().await?;
        let Some(checks) = &mut self.checks else {
            return Ok(());
        };
        loop {
            let (last, validity, end) = {
                let state = checks.state.borrow_and_update();
                (
                    state.last,
                    state.validity.clone(),
                    state.end.as_ref().map(End::error),
                )
            };
            if validity.lease.holds_at(&self.context, arrived)
                && (last.holds_for(event, arrived)
                    || Box::pin(checks.is_unchanged(last, &validity, event, arrived)).await)
            {
                return Ok(());
            }
            if let Some(error) = end {
                return Err(error);
            }
            // The object of the event has come and gone between two runs.
            if last.begun > arrived {
                return Err(End::Deleted.error());
            }

            validity.period.end();
            let panicked = |_| ApiError::new(Code::Internal, "the check of the access has failed");
            checks.state.changed().await.map_err(panicked)?;
        }
    }

    /// Waits for a refusal. A deletion is none, because its event ends the connection. Cancel safe.
    pub(crate) async fn refused(&mut self) -> ApiError {
        if self.checks.is_none() {
            self.context.trust_lost(&self.call.class).await;
            if let Err(refusal) = self.start_if_needed().await {
                return refusal;
            }
        }
        let Some(checks) = &mut self.checks else {
            return pending().await;
        };
        let is_refused = |state: &State| matches!(state.end, Some(End::Refused(_)));
        let error = (checks.state.wait_for(is_refused).await.ok())
            .and_then(|state| state.end.as_ref().map(End::error));
        match error {
            Some(error) => error,
            None => pending().await,
        }
    }
}

impl End {
    fn error(&self) -> ApiError {
        match self {
            Self::Refused(error) => error.clone(),
            Self::Deleted => ApiError::new(Code::NotFound, "the object is deleted"),
        }
    }
}

async fn keep_asking(mut runs: Runs, mut life: Life, sender: watch::Sender<State>) {
    loop {
        runs.due().await;
        match ask(&mut runs, &mut life).await {
            Ok(agreement) => drop(sender.send_replace(agreement)),
            Err(end) => return sender.send_modify(|state| state.end = Some(end)),
        }
    }
}

async fn ask(runs: &mut Runs, life: &mut Life) -> Result<State, End> {
    let run = runs.run().await;
    if life.has_ended(&run) {
        return Err(End::Deleted);
    }
    run.result.map_err(End::Refused)?;
    let last = Agreement {
        begun: run.validity.begun,
        seen: run.seen.unwrap_or_default(),
        basis: match runs.dependencies.as_set().len() {
            0 => Basis::Nothing,
            _ if runs.reads_only_its_object() => Basis::OwnObject,
            _ => Basis::OtherObjects,
        },
    };
    Ok(State {
        last,
        validity: run.validity,
        end: None,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn later_agreement_does_not_hold_for_another_life_of_the_object() {
        let arrived = Instant::now();
        let mut event = Event::default();
        event.tag.incarnation = 1;
        for (incarnation, version, expected) in [(0, 0, false), (1, 1, true), (2, 1, false)] {
            let agreement = Agreement {
                begun: arrived + Duration::from_millis(1),
                seen: Tag {
                    incarnation,
                    version,
                },
                basis: Basis::OwnObject,
            };
            assert_eq!(agreement.holds_for(&event, arrived), expected);
        }
    }

    #[test]
    fn agreement_holds_only_for_commits_that_it_has_seen() {
        let tag = |version| Tag {
            incarnation: 1,
            version,
        };
        for (basis, action, version, expected) in [
            (Basis::Nothing, ObjectAction::Update, 6, true),
            (Basis::OwnObject, ObjectAction::Update, 5, true),
            (Basis::OwnObject, ObjectAction::Update, 6, false),
            (Basis::OwnObject, ObjectAction::None, 5, true),
            (Basis::OwnObject, ObjectAction::Delete, 6, true),
            (Basis::OwnObject, ObjectAction::Delete, 7, false),
            (Basis::OtherObjects, ObjectAction::Update, 5, true),
            (Basis::OtherObjects, ObjectAction::None, 4, true),
            (Basis::OtherObjects, ObjectAction::None, 5, false),
            (Basis::OtherObjects, ObjectAction::Delete, 6, false),
        ] {
            let begun = Instant::now();
            let agreement = Agreement {
                begun,
                seen: tag(5),
                basis,
            };
            let event = Event {
                tag: tag(version),
                action: action as i32,
                ..Event::default()
            };
            assert_eq!(
                agreement.holds_for(&event, begun),
                expected,
                "{action:?} {version}"
            );
        }
    }
}
