//! Prints the effects of a durable turn.

use serde::Deserialize;

use crate::output;

#[derive(Debug, Deserialize)]
pub(super) struct TurnEffects {
    items: Vec<TurnEffect>,
    is_complete: bool,
}

#[derive(Debug, Deserialize)]
struct TurnEffect {
    target: String,
    id: String,
    state: String,
}

impl TurnEffects {
    pub(super) fn table(&self) -> String {
        let row = |effect: &TurnEffect| {
            [
                effect.target.clone(),
                effect.id.clone(),
                effect.state.clone(),
            ]
        };
        let table = output::table(["effect", "id", "state"], self.items.iter().map(row));
        if self.is_complete {
            table
        } else {
            format!("{table}\nThe turn may have had further effects.")
        }
    }
}
