//! The effects of a turn, in the documents of durable turns and of dead letters.

use oprc_types::wire::{TurnEffect, TurnEffects};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The calls and HTTP requests of a turn that may have changed something.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = TurnEffects)]
pub struct TurnEffectsDocument {
    /// In the order in which they began.
    pub items: Vec<TurnEffectDocument>,
    /// False if the turn may have had further effects: it had too many, or its partition has had
    /// another leader since it began.
    pub is_complete: bool,
}

/// A call or an HTTP request of a turn.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = TurnEffect)]
pub struct TurnEffectDocument {
    /// `CLASS/OBJECT.METHOD`, `CLASS.FUNCTION`, or an HTTP method and a URL without its query.
    pub target: String,
    /// The invocation id of the call, or the `Idempotency-Key` of the request.
    pub id: String,
    /// `done`: it took effect. `unknown`: it may have, or may still. `failed`: the called object is
    /// unchanged, but effects of the called code may stand.
    #[schema(pattern = "^(done|unknown|failed)$")]
    pub state: String,
}

impl From<TurnEffects> for TurnEffectsDocument {
    fn from(effects: TurnEffects) -> Self {
        let document = |effect: TurnEffect| TurnEffectDocument {
            state: effect.state().as_str().to_owned(),
            target: effect.target,
            id: effect.id,
        };
        Self {
            items: effects.items.into_iter().map(document).collect(),
            is_complete: effects.is_complete,
        }
    }
}
