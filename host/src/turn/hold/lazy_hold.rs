//! What a run needs to hold its object and to record its inputs. Most turns do neither, so both begin at their first use.

use std::sync::{Arc, OnceLock};

use oprc_types::wire::TurnAge;
use oprc_wasm::CallContext;
use oprc_wasm::journal::Journal;
use uuid::Uuid;

use super::hold_context::HoldContext;
use super::turn_hold::TurnHold;
use crate::components::class_registry::LoadedClass;
use crate::turn::request::TurnSource;
use crate::turn::snapshot::TurnSnapshot;

/// What a run needs to be finished by another one.
pub(crate) struct TurnDurability {
    origin: TurnOrigin,
    journal: OnceLock<Arc<Journal>>,
    hold: OnceLock<Arc<TurnHold>>,
}

/// Where a turn comes from.
pub(crate) struct TurnOrigin {
    pub(crate) context: Arc<HoldContext>,
    pub(crate) class: LoadedClass,
    pub(crate) source: TurnSource,
    /// See [`crate::turn::request::TurnRequest::age`].
    pub(crate) age: TurnAge,
}

impl TurnDurability {
    /// The first run of a turn.
    pub(crate) fn new(origin: TurnOrigin) -> Self {
        Self {
            origin,
            journal: OnceLock::new(),
            hold: OnceLock::new(),
        }
    }

    /// A run that finishes the turn of `hold`.
    pub(crate) fn resume(origin: TurnOrigin, hold: TurnHold) -> Self {
        let journal = OnceLock::from(hold.journal().clone());
        Self {
            origin,
            journal,
            hold: OnceLock::from(Arc::new(hold)),
        }
    }

    /// Whether the run finishes a held turn.
    pub(crate) fn is_resumed(&self) -> bool {
        self.hold.get().is_some_and(|hold| hold.is_resumed())
    }

    /// Whether the run holds its object, or has had effects.
    pub(crate) fn is_held(&self) -> bool {
        let hold = self.hold.get();
        hold.is_some_and(|hold| hold.id().is_some() || hold.has_effects())
    }

    /// Forgets the inputs of a first run that had no effect.
    pub(crate) fn restart(&mut self) {
        debug_assert!(self.hold.get().is_none_or(|hold| hold.id().is_none()));
        self.journal.take();
        self.hold.take();
    }

    /// The journal of the run's inputs.
    pub(crate) fn journal(&self) -> Arc<Journal> {
        self.journal
            .get_or_init(|| Arc::new(Journal::new(random_seed())))
            .clone()
    }

    /// The size of the journal in memory.
    pub(crate) fn journal_bytes(&self) -> usize {
        self.journal.get().map_or(0, |journal| journal.bytes())
    }

    /// The hold of the run of `call`, which starts from `snapshot`.
    pub(crate) fn hold(&self, snapshot: &TurnSnapshot, call: &CallContext) -> Arc<TurnHold> {
        let begin = || {
            let TurnOrigin {
                context,
                class,
                source,
                age,
            } = &self.origin;
            Arc::new(TurnHold::new(
                context,
                snapshot,
                &class.class,
                call,
                *source,
                *age,
                self.journal(),
            ))
        };
        self.hold.get_or_init(begin).clone()
    }

    /// Ends the run.
    pub(crate) fn into_hold(self) -> Option<Arc<TurnHold>> {
        self.hold.into_inner().inspect(|hold| hold.fence.close())
    }
}

/// 244 random bits.
fn random_seed() -> [u8; 32] {
    let halves = [Uuid::new_v4(), Uuid::new_v4()];
    std::array::from_fn(|n| halves[n / 16].as_bytes()[n % 16])
}
