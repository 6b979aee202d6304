//! The class of the comparison `work` in tests/bench/compare: what an application does all day.

use oprc::{Class as _, FieldMap, Lazy};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// About 170 bytes of JSON.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Card {
    id: String,
    title: String,
    column: String,
    author: String,
    /// In milliseconds, because the standard library has no dates.
    created_at: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct View {
    title: String,
    cards: Vec<Card>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Item {
    text: String,
    done: bool,
    estimate: f64,
    labels: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Section {
    name: String,
    items: Vec<Item>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Plan {
    revision: u32,
    sections: Vec<Section>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Summary {
    id: String,
    title: String,
    team: String,
    visits: u32,
}

#[oprc::class]
#[derive(Default)]
struct Board {
    title: String,
    team: String,
    visits: u32,
    plan: Lazy<Plan>,
    cards: FieldMap<Card>,
}

#[oprc::methods]
impl Board {
    /// Fills the board before the measurements.
    pub fn add_cards(&mut self, count: u64) {
        for n in 0..count {
            let card = Card {
                id: format!("c{n}"),
                title: format!("{n:x>73}"),
                column: "todo".to_owned(),
                author: "ann".to_owned(),
                created_at: n * 1000,
            };
            self.cards.insert(card.id.clone(), card);
        }
    }

    /// Returns all cards, with the oldest one first. A call with a new `nonce` finds no memoized
    /// result.
    pub fn view(&self, nonce: Option<u32>) -> View {
        let _ = nonce;
        let mut cards: Vec<_> = self.cards.values().cloned().collect();
        cards.sort_by_key(|card| card.created_at);
        let title = self.title.clone();
        View { title, cards }
    }

    /// Changes one member of one card.
    pub fn move_card(&mut self, id: String) {
        let card = self.cards.get_mut(&id).expect("the card exists");
        card.column = if card.column == "todo" {
            "done"
        } else {
            "todo"
        }
        .to_owned();
    }

    /// Stores nested arguments. The revision makes each call a change.
    pub fn save_plan(&mut self, sections: Vec<Section>) {
        self.visits += 1;
        let revision = self.visits;
        *self.plan = Plan { revision, sections };
    }

    /// Returns three fields of 50 boards.
    pub fn boards_of(&self, team: String) -> Vec<Summary> {
        let query = Self::query().filter(Self::FIELDS.team.eq(&team));
        let query = query
            .with(Self::FIELDS.title)
            .with(Self::FIELDS.team)
            .with(Self::FIELDS.visits);
        let summary = |found: oprc::Found<Self>| Summary {
            title: found.get(Self::FIELDS.title).unwrap_or_default(),
            team: found.get(Self::FIELDS.team).unwrap_or_default(),
            visits: found.get(Self::FIELDS.visits).unwrap_or_default(),
            id: found.id,
        };
        query.find(50).items.into_iter().map(summary).collect()
    }
}
