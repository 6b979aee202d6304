//! Limits how many holds a host finishes at the same time, and the memory of their records.
//!
//! Each kind of hold has its own memory, because an outermost turn waits for nested ones, and both wait for prepared changes.

use oprc_odgm::HeldTurn;
use oprc_types::catalog::CatalogView;
use oprc_types::error::Problem;
use oprc_types::id::ClassName;

use super::held_call::{HeldCall, TransactionRecord};
use crate::fairness::{FairPool, PayloadMemory, RecordMemory, RecordShare, Share, Shareholder};

/// Outermost held turns that run at the same time on one host. Half of them can be of one class.
const RUNNING_MAX: usize = 512;

/// What the runs that finish holds on this host share.
pub(crate) struct RunPlaces {
    runs: FairPool,
    outermost: PayloadMemory,
    pub(crate) nested: RecordMemory,
    pub(crate) prepared: RecordMemory,
}

/// What a run needs before it may keep the record of its hold in memory.
#[derive(PartialEq, Eq)]
pub(super) struct RunNeeds {
    kind: HoldKind,
    holder: Shareholder,
    /// Size of the call and its inputs.
    bytes: usize,
}

#[derive(PartialEq, Eq)]
enum HoldKind {
    OutermostTurn,
    NestedTurn,
    PreparedChange,
    /// It is small, and waits for prepared changes. So it needs nothing.
    Decision,
}

/// The memory that a run has waited for.
pub(super) struct GrantedMemory {
    needs: RunNeeds,
    share: RecordShare,
}

/// What a run has taken. Dropping it returns all.
#[derive(Default)]
pub(super) struct RunShares {
    _outermost: [Option<Share>; 2],
    _record: Option<RecordShare>,
}

impl RunNeeds {
    /// The needs of a hold on an object of `class`.
    ///
    /// # Errors
    /// `internal` if the stored call cannot be read.
    pub(super) fn of(
        catalog: &CatalogView,
        class: &ClassName,
        held: &HeldTurn,
    ) -> Result<Self, Problem> {
        let call = HeldCall::read(&held.turn)?;
        let kind = match call.transaction {
            Some(TransactionRecord::Prepared(_)) => HoldKind::PreparedChange,
            Some(TransactionRecord::Committed(_)) => HoldKind::Decision,
            None if call.invoke.chain.is_empty() => HoldKind::OutermostTurn,
            None => HoldKind::NestedTurn,
        };
        // A transaction does not store the settings of the class. The rerun of a turn uses no shares of its callers.
        let holder = if call.transaction.is_some() {
            Shareholder::find(catalog, class).called_by(&call.invoke.chain)
        } else {
            Shareholder::new(class, call.class.settings.team())
        };
        Ok(Self {
            kind,
            holder,
            bytes: held.bytes as usize,
        })
    }
}

impl RunPlaces {
    pub(super) fn new() -> Self {
        Self {
            runs: FairPool::new(RUNNING_MAX),
            outermost: PayloadMemory::new(),
            nested: RecordMemory::new(),
            prepared: RecordMemory::new(),
        }
    }

    /// Takes what a run needs. Only an outermost turn waits here. Other runs get `None` if their class has its share, and
    /// must free the object's mailbox before they [wait](Self::wait_for_memory).
    pub(super) async fn take(
        &self,
        needs: &RunNeeds,
        granted: Option<GrantedMemory>,
    ) -> Option<RunShares> {
        let RunNeeds {
            kind,
            holder,
            bytes,
        } = needs;
        // Another turn may hold the object by now.
        let granted = granted
            .filter(|granted| granted.needs == *needs)
            .map(|granted| granted.share);
        match kind {
            HoldKind::Decision => Some(RunShares::default()),
            HoldKind::OutermostTurn => {
                let place = self.runs.wait(holder).await;
                Some(RunShares {
                    _outermost: [Some(place), self.outermost.wait(holder, *bytes).await],
                    _record: None,
                })
            }
            HoldKind::NestedTurn | HoldKind::PreparedChange => {
                let share = granted.or_else(|| self.memory(needs).try_take(holder, *bytes))?;
                Some(RunShares {
                    _outermost: [None, None],
                    _record: Some(share),
                })
            }
        }
    }

    /// Waits for the memory that [`Self::take`] has not found.
    pub(super) async fn wait_for_memory(&self, needs: RunNeeds) -> GrantedMemory {
        let share = self.memory(&needs).wait(&needs.holder, needs.bytes).await;
        GrantedMemory { needs, share }
    }

    fn memory(&self, needs: &RunNeeds) -> &RecordMemory {
        if needs.kind == HoldKind::PreparedChange {
            &self.prepared
        } else {
            &self.nested
        }
    }
}
