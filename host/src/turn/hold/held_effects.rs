//! Finds the list of effects of a held turn. The turn's run keeps the list, and between runs its unfinished turn does.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use oprc_odgm::{HeldTurn, Partition};
use oprc_wasm::journal::{EffectList, stored_effects};
use parking_lot::Mutex;

use super::unfinished_turns::HeldObjectKey;

/// The lists of effects on this host.
#[derive(Default)]
pub(crate) struct HeldEffects(Mutex<HashMap<HoldInTerm, Weak<EffectList>>>);

/// A list belongs to one term: in another one, another host may have run the turn.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct HoldInTerm {
    pub(super) hold: u64,
    pub(super) term: u64,
}

impl HeldEffects {
    /// Adds the list of a hold, unless it has one. Returns the hold's list.
    pub(super) fn add(&self, hold: HoldInTerm, list: Arc<EffectList>) -> Arc<EffectList> {
        let mut lists = self.0.lock();
        if let Some(known) = lists.get(&hold).and_then(Weak::upgrade) {
            return known;
        }
        // The map grows only with lists that are in use. The spare room keeps these searches rare.
        if lists.len() == lists.capacity() {
            lists.retain(|_, list| list.strong_count() > 0);
            let in_use = lists.len();
            lists.reserve(in_use);
        }
        lists.insert(hold, Arc::downgrade(&list));
        list
    }

    /// The list of a held turn: that of its runs in this term, otherwise the stored one.
    pub(super) fn find(
        &self,
        partition: &Partition,
        key: &HeldObjectKey,
        held: &HeldTurn,
    ) -> Arc<EffectList> {
        let list_key = HoldInTerm {
            hold: held.id,
            term: partition.leader_term().unwrap_or_default(),
        };
        let known = self.0.lock().get(&list_key).and_then(Weak::upgrade);
        known.unwrap_or_else(|| {
            // A stored list says that it is incomplete, so it may also be empty.
            let inputs = partition
                .turn_inputs(key.class, &key.object, held)
                .unwrap_or_default();
            self.add(list_key, Arc::new(stored_effects(&inputs)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_kept_only_while_they_are_in_use() {
        let effects = HeldEffects::default();
        let add = |hold, term| effects.add(HoldInTerm { hold, term }, Arc::default());
        let kept = add(0, 1);
        for hold in 1..1_000 {
            add(hold, 1);
        }
        assert!(effects.0.lock().len() < 10);
        assert!(Arc::ptr_eq(&add(0, 1), &kept) && !Arc::ptr_eq(&add(0, 2), &kept));
    }
}
