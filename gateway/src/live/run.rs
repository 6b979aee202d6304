//! One run of a live method or of `authorize`, and the time for which its outcome holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::catalog::CatalogView;
use oprc_types::error::Code;
use oprc_types::wire::Tag;
use tokio::time::Instant;

use super::lease::Lease;
use super::patch::LiveResult;
use crate::error::{ApiError, Result};
use crate::events::Period;
use crate::state::GatewayState;

/// The revisions of classes, if they are deployed.
pub(super) type Revisions = Arc<BTreeMap<String, Option<u64>>>;

/// A run that has ended.
pub(super) struct Run {
    pub(super) result: Result<Arc<LiveResult>>,
    /// Its own object. `None` if no guest has run, as in an outage.
    pub(super) seen: Option<Tag>,
    pub(super) validity: Validity,
}

/// When another run would have the same outcome.
#[derive(Clone)]
pub(crate) struct Validity {
    /// The run has seen each commit before this time, and the watch reports each later one.
    pub(super) begun: Instant,
    pub(super) ended: Instant,
    pub(super) period: Period,
    /// Those of the classes that it has read.
    pub(super) revisions: Revisions,
    pub(super) has_clock: bool,
    /// Counts only for a run of `authorize`.
    pub(super) lease: Lease,
}

impl Validity {
    /// Whether no commit and no deployment has changed the outcome between the run and `time`. If
    /// one has, the next run is due.
    pub(super) async fn lasts_until(&self, state: &GatewayState, time: Instant) -> bool {
        self.period.lasts_until(state, time).await
            && !has_changed(&state.catalog(), &self.revisions)
    }

    /// Whether the outcome has all commits before `time`.
    pub(crate) async fn is_as_new_as(&self, state: &GatewayState, time: Instant) -> bool {
        self.begun >= time || self.lasts_until(state, time).await
    }

    /// Whether the outcomes of two runs hold for the same state: that which the later one has seen.
    pub(super) async fn overlaps(&self, other: &Self, state: &GatewayState) -> bool {
        let ended = self.ended.max(other.ended);
        let earlier = if self.begun <= other.begun {
            self
        } else {
            other
        };
        earlier.lasts_until(state, ended).await
    }
}

/// Whether a class has other code or another configuration.
pub(super) fn has_changed(view: &CatalogView, revisions: &Revisions) -> bool {
    let mut known = revisions.iter();
    known.any(|(class, known)| revision(view, class) != *known)
}

pub(super) fn revision(view: &CatalogView, class: &str) -> Option<u64> {
    view.class(class).map(|class| class.revision)
}

/// Whether an error says that the call is denied or invalid, so that no later run follows.
pub(super) fn is_refusal(error: &ApiError) -> bool {
    matches!(
        error.problem().kind(),
        Code::Denied | Code::Unauthenticated | Code::NotFound | Code::Invalid
    )
}

/// The life of an object that a subscription belongs to: the first one that a run has seen.
#[derive(Default)]
pub(super) struct Life {
    incarnation: u64,
}

impl Life {
    /// Notes what a run has seen. Returns whether the object of earlier runs is deleted.
    pub(super) fn has_ended(&mut self, run: &Run) -> bool {
        let Some(seen) = run.seen else {
            return false;
        };
        if self.incarnation == 0 {
            self.incarnation = seen.incarnation;
        }
        self.incarnation != seen.incarnation
    }
}
