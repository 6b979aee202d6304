//! The calls and HTTP requests of a failed run are not undone: what its error says of them, and
//! whether it may run again. Pure.

use oprc_types::error::Problem;
use oprc_types::wire::{EffectState, Invoke, TurnEffect, TurnEffects};
use oprc_wasm::NOTHING_WRITTEN;
use oprc_wasm::journal::without_secrets;

/// Begins the id of each nested call.
pub(super) const NESTED_ID_PREFIX: &str = "nested ";
/// Effects that an error names.
const NAMED_MAX: usize = 8;

/// Whether the code of another team gets the error of the call. That does not pass a gateway, which
/// decides what a client may read.
pub(crate) fn is_from_other_team(invoke: &Invoke) -> bool {
    let is_from_client = invoke.chain.is_empty() && invoke.sending_class.is_empty();
    invoke.is_from_outside && !is_from_client
}

/// Adds the effects of a failed run to its problem. Another team does not learn whom the class
/// calls.
pub(crate) fn with_effects(
    problem: Problem,
    effects: &TurnEffects,
    is_for_other_team: bool,
) -> Problem {
    if effects.items.is_empty() && effects.is_complete {
        return problem;
    }
    let mut problem = after_commit(problem);
    let mut parts: Vec<_> = effects.items.iter().take(NAMED_MAX).map(describe).collect();
    if is_for_other_team || parts.is_empty() {
        parts = vec!["its calls and requests may have taken effect".to_owned()];
    } else if parts.len() < effects.items.len() || !effects.is_complete {
        parts.push("others may have taken effect".to_owned());
    }
    problem.is_public = false;
    problem.detail = format!(
        "{}; it committed nothing itself, but {}",
        problem.detail,
        parts.join(", ")
    );
    problem
}

/// Adjusts the error of a run that has already committed some effects.
pub(crate) fn after_commit(mut problem: Problem) -> Problem {
    problem.detail = problem.detail.trim_end_matches(NOTHING_WRITTEN).into();
    problem
}

fn describe(effect: &TurnEffect) -> String {
    let target = without_secrets(&effect.target);
    match effect.state() {
        EffectState::Done => format!("{target} took effect"),
        EffectState::Unknown => format!("{target} may have taken effect"),
        EffectState::Failed => format!("{target} was called and failed"),
    }
}

/// Whether the message of a failed turn may have another attempt: its only effects are requests
/// that are known to have failed.
///
/// The attempt sends them with the same keys. But it is a new turn, on a state that may have
/// changed. So it could not repeat a call under its id, and even a call that has failed may have
/// had effects.
pub(crate) fn allow_retry(effects: &TurnEffects) -> bool {
    let is_unaccepted_request = |effect: &TurnEffect| {
        effect.state() == EffectState::Failed && !effect.id.starts_with(NESTED_ID_PREFIX)
    };
    effects.is_complete && effects.items.iter().all(is_unaccepted_request)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effects(id: &str, state: EffectState, is_complete: bool) -> TurnEffects {
        let effect = TurnEffect {
            target: "POST https://hooks.example.com:443/send/0123456789abcdefghijk".into(),
            id: id.into(),
            state: state as i32,
        };
        TurnEffects {
            items: vec![effect],
            is_complete,
        }
    }

    #[test]
    fn error_shows_no_token_and_outsiders_no_target() {
        let effects = effects("k", EffectState::Done, false);
        let detail = |is_foreign| with_effects(Problem::default(), &effects, is_foreign).detail;
        assert!(
            detail(false)
                .ends_with("example.com:443/send/... took effect, others may have taken effect")
        );
        assert!(detail(true).ends_with("but its calls and requests may have taken effect"));
    }

    #[test]
    fn only_unaccepted_requests_allow_a_retry() {
        assert!(allow_retry(&effects("k", EffectState::Failed, true)));
        assert!(!allow_retry(&effects("k", EffectState::Unknown, true)));
        assert!(!allow_retry(&effects("k", EffectState::Failed, false)));
        assert!(!allow_retry(&effects("k", EffectState::Done, true)));
        assert!(!allow_retry(&effects(
            "nested 1",
            EffectState::Failed,
            true
        )));
    }
}
