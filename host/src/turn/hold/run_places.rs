//! Limits how many holds a host finishes at the same time, and the memory of their records.
//!
//! Each kind of hold has its own memory, because an outermost turn waits for nested ones, and both wait for prepared changes.

use oprc_odgm::HeldTurn;
use oprc_types::catalog::CatalogView;
use oprc_types::id::ClassName;
use oprc_types::limits::MIB;
use prost::Message as _;

use super::held_call::{HeldCall, TransactionRecord};
use crate::fairness::{FairPool, PayloadMemory, RecordMemory, RecordShare, Share, Shareholder};

/// Outermost held turns that run at the same time on one host. Half of them can be of one class.
const RUNNING_MAX: usize = 512;
/// Further memory for each byte of stored inputs. The smallest answers have about 25 bytes, and need up to 72 more.
const INPUTS_FACTOR: usize = 3;
/// The same for prepared changes and the settings of a class. A write or a name can have five bytes, and needs about 80 more.
const LISTS_FACTOR: usize = 16;
/// The limit of this further memory. The number of items has limits, so a large record consists mostly of large values.
const DECODED_BYTES_MAX: usize = 16 * MIB;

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
    /// Memory for the call and its inputs, also after they are decoded.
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
    /// The needs of a hold on an object of `class`, whose stored call is `call`.
    pub(super) fn of(
        catalog: &CatalogView,
        class: &ClassName,
        held: &HeldTurn,
        call: &HeldCall,
    ) -> Self {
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
        Self {
            kind,
            holder,
            bytes: held.bytes as usize + decoded_bytes(held, call),
        }
    }
}

/// Estimates the further memory for decoding a hold. The shares must be taken before, so it assumes the smallest items.
fn decoded_bytes(held: &HeldTurn, call: &HeldCall) -> usize {
    let change = match &call.transaction {
        Some(TransactionRecord::Prepared(change)) => change.commit.len(),
        Some(TransactionRecord::Committed(_)) | None => 0,
    };
    let lists = change + call.class.encoded_len();
    (inputs_bytes(held) * INPUTS_FACTOR + lists * LISTS_FACTOR).min(DECODED_BYTES_MAX)
}

/// The approximate size of the stored inputs of a hold.
pub(super) fn inputs_bytes(held: &HeldTurn) -> usize {
    (held.bytes as usize).saturating_sub(held.turn.len())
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

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::held_call::PreparedChange;
    use super::*;

    /// The memory that a run takes in addition to the stored size of its hold.
    fn further_bytes(call: &HeldCall, inputs: usize) -> usize {
        let stored = call.encoded_len() + inputs;
        let held = HeldTurn {
            turn: call.encode_to_vec().into(),
            bytes: stored as u64,
            ..HeldTurn::default()
        };
        let class = ClassName::parse("C").unwrap();
        let needs = RunNeeds::of(&CatalogView::default(), &class, &held, call);
        needs.bytes - stored
    }

    #[test]
    fn run_needs_memory_for_the_decoded_items_of_its_hold() {
        let mut call = HeldCall::default();
        call.invoke.payload = vec![0; MIB].into();
        let empty = further_bytes(&call, 0);
        assert!(empty < 4_096, "a payload is not decoded");
        assert_eq!(further_bytes(&call, MIB), empty + INPUTS_FACTOR * MIB);
        assert_eq!(further_bytes(&call, 64 * MIB), DECODED_BYTES_MAX);

        let mut with_names = call.clone();
        with_names.class.settings.readonly = vec!["abc".into(); 1_000];
        assert!(further_bytes(&with_names, 0) >= 80_000);

        call.transaction = Some(TransactionRecord::Prepared(PreparedChange {
            commit: vec![0; 5_000].into(),
            ..PreparedChange::default()
        }));
        assert_eq!(further_bytes(&call, 0), empty + 80_000);
    }
}
