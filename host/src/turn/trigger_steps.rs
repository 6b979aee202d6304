//! Counts the work of triggers like the steps of a guest.
//!
//! Triggers can turn a turn of microseconds into megabytes of messages, also if its commit is then rejected. Without triggers,
//! the host has work only for what the guest or a client has produced.

use std::pin::Pin;

use futures::future::Either;
use oprc_types::catalog::Class;
use oprc_types::id::ClassName;

use crate::fairness::Shareholder;
use crate::wasm::LongSteps;

/// Runs the work that builds a write set. It keeps no revision of the class while it waits.
pub(super) struct TriggerSteps<'s> {
    steps: &'s LongSteps,
    /// `None` for a class without triggers.
    holder: Option<Shareholder>,
}

impl<'s> TriggerSteps<'s> {
    pub(super) fn new(steps: &'s LongSteps, name: &ClassName, class: &Class) -> Self {
        let has_triggers = class
            .variants()
            .any(|class| !class.settings.triggers.is_empty());
        let holder = has_triggers.then(|| Shareholder::new(name, class.settings.team()));
        Self { steps, holder }
    }

    /// Runs `work`. It waits while its class or team has used its share of the processors.
    pub(super) fn run<F: Future>(self, work: Pin<&mut F>) -> impl Future<Output = F::Output> {
        match self.holder {
            Some(holder) => Either::Left(self.steps.run(work, holder)),
            None => Either::Right(work),
        }
    }
}
