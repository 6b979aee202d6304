//! Lists the effects of a turn for operators and for its error. No run depends on the list.
//!
//! The list is in memory, and all runs of the turn in one term share it. Its changes are stored
//! only together with inputs, so that an effect needs no log entry of its own. Therefore the list
//! of a later term may lack effects.

use std::sync::Arc;

use oprc_types::limits::{LISTED_EFFECT_TEXT_BYTES_MAX, LISTED_EFFECTS_MAX};
use oprc_types::wire::{EffectState, TurnEffect, TurnEffects};
use parking_lot::Mutex;

/// A longer segment of a path may be a token, as in the URL of a webhook.
const SHOWN_SEGMENT_BYTES_MAX: usize = 20;

/// The known effects of one turn. The default is the list of a turn that has just begun.
#[derive(Default)]
pub struct EffectList(Mutex<Effects>);

#[derive(Default)]
struct Effects {
    items: Vec<ListedEffect>,
    /// The turn may have had other effects.
    is_partial: bool,
}

struct ListedEffect {
    effect: TurnEffect,
    is_stored: bool,
}

/// An effect that has begun. Its state remains unknown if this is dropped.
pub struct PendingEffect {
    list: Arc<EffectList>,
    /// `None` if the list is full.
    position: Option<usize>,
}

impl EffectList {
    /// The list of a turn that began in an earlier term. A later record of an effect replaces an
    /// earlier one.
    pub(super) fn of_stored(stored: impl IntoIterator<Item = TurnEffect>) -> Self {
        let mut effects = Effects {
            items: Vec::new(),
            is_partial: true,
        };
        for effect in stored {
            if let Some(position) = effects.find_or_add(&effect.target, &effect.id) {
                effects.items[position] = ListedEffect {
                    effect,
                    is_stored: true,
                };
            }
        }
        Self(Mutex::new(effects))
    }

    /// Lists an effect, unless an earlier run has. To be called before the effect leaves.
    pub fn begin(self: &Arc<Self>, target: &str, id: &str) -> PendingEffect {
        let position = self.0.lock().find_or_add(cut(target), cut(id));
        let pending = PendingEffect {
            list: self.clone(),
            position,
        };
        pending.set_state(EffectState::Unknown); // what failed in an earlier run may succeed now
        pending
    }

    /// Takes the effects whose state is not stored yet.
    pub(super) fn take_new(&self) -> Vec<TurnEffect> {
        let mut new = Vec::new();
        for listed in self
            .0
            .lock()
            .items
            .iter_mut()
            .filter(|listed| !listed.is_stored)
        {
            listed.is_stored = true;
            new.push(listed.effect.clone());
        }
        new
    }

    /// The effects so far.
    pub fn read(&self) -> TurnEffects {
        let effects = self.0.lock();
        let items = effects
            .items
            .iter()
            .map(|listed| listed.effect.clone())
            .collect();
        TurnEffects {
            items,
            is_complete: !effects.is_partial,
        }
    }
}

impl Effects {
    /// The position of an effect. `None` if the list is full.
    fn find_or_add(&mut self, target: &str, id: &str) -> Option<usize> {
        let is_same =
            |listed: &ListedEffect| listed.effect.id == id && listed.effect.target == target;
        if let Some(position) = self.items.iter().position(is_same) {
            return Some(position);
        }
        if self.items.len() == LISTED_EFFECTS_MAX {
            self.is_partial = true;
            return None;
        }
        let effect = TurnEffect {
            target: target.to_owned(),
            id: id.to_owned(),
            ..TurnEffect::default()
        };
        self.items.push(ListedEffect {
            effect,
            is_stored: false,
        });
        Some(self.items.len() - 1)
    }
}

impl PendingEffect {
    /// Records what the run has seen. An effect that is done remains so.
    pub fn set_state(&self, state: EffectState) {
        let Some(position) = self.position else {
            return;
        };
        let listed = &mut self.list.0.lock().items[position];
        if listed.effect.state() != EffectState::Done && listed.effect.state() != state {
            listed.effect.set_state(state);
            listed.is_stored = false;
        }
    }
}

/// Returns the target of an effect as an error shows it to a caller: a URL loses the long segments
/// of its path.
pub fn without_secrets(target: &str) -> String {
    let mut parts: Vec<_> = cut(target).split('/').collect();
    // The path begins after the third slash.
    for segment in parts.iter_mut().skip(3) {
        if segment.len() > SHOWN_SEGMENT_BYTES_MAX {
            *segment = "...";
        }
    }
    parts.join("/")
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(LISTED_EFFECT_TEXT_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn states(list: &EffectList) -> Vec<EffectState> {
        list.read().items.iter().map(TurnEffect::state).collect()
    }

    #[test]
    fn repeated_effect_is_listed_once_and_remains_done() {
        let list = Arc::<EffectList>::default();
        list.begin("C/a.m", "1").set_state(EffectState::Done);
        list.begin("C/a.m", "2").set_state(EffectState::Failed);
        assert_eq!(states(&list), [EffectState::Done, EffectState::Failed]);
        list.begin("C/a.m", "1").set_state(EffectState::Failed);
        list.begin("C/a.m", "2");
        list.begin("C/other.m", "1");
        assert_eq!(
            states(&list),
            [
                EffectState::Done,
                EffectState::Unknown,
                EffectState::Unknown
            ]
        );
    }

    #[test]
    fn stored_list_has_the_last_states_and_is_incomplete() {
        let list = Arc::<EffectList>::default();
        let first = list.begin("C/a.m", "1");
        let mut stored = list.take_new();
        first.set_state(EffectState::Done);
        list.begin("C/b.m", "2");
        stored.extend(list.take_new());
        assert!(list.take_new().is_empty() && list.read().is_complete);
        let later = EffectList::of_stored(stored);
        assert_eq!(
            later.read(),
            TurnEffects {
                is_complete: false,
                ..list.read()
            }
        );
        assert!(later.take_new().is_empty());
    }

    #[test]
    fn list_with_too_many_effects_is_incomplete() {
        let list = Arc::<EffectList>::default();
        for id in (0..LISTED_EFFECTS_MAX).chain([0]) {
            list.begin("C/a.m", &id.to_string());
        }
        let full = list.read();
        assert!(full.is_complete && full.items.len() == LISTED_EFFECTS_MAX);
        list.begin("C/a.m", "one more").set_state(EffectState::Done);
        assert_eq!(
            list.read(),
            TurnEffects {
                is_complete: false,
                ..full
            }
        );
    }

    #[test]
    fn long_target_and_id_are_cut() {
        let longest = "x".repeat(LISTED_EFFECT_TEXT_BYTES_MAX);
        for text in [longest.clone(), longest.clone() + "y"] {
            let list = Arc::<EffectList>::default();
            list.begin(&text, &text);
            let effect = list.read().items.remove(0);
            assert!(effect.target == longest && effect.id == longest);
        }
    }
}
