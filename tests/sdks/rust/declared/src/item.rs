use oprc::workflow::{self, Flow, StepError};
use oprc::{Class, FieldMap, Json, User, cancel_timer, context, json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Status {
    #[default]
    Active,
    SoldOut,
    Discontinued,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Reservation {
    order: String,
    count: u32,
    made_by: String,
    gift_note: Option<String>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub enum Refusal {
    TooFew(u32),
    Discontinued,
    UnknownOrder,
}

type Reserved = Result<Reservation, Refusal>;

#[oprc::class]
#[derive(Default)]
pub struct Item {
    name: String,
    keepers: Vec<String>,
    on_hand: u32,
    status: Status,
    reservations: FieldMap<Reservation>,
}

#[oprc::methods]
impl Item {
    fn authorize(&self, user: Option<&User>, method: ItemMethod) -> bool {
        let Some(user) = user else {
            return !self.keepers.is_empty();
        };
        match method {
            ItemMethod::Create => self.keepers.is_empty(),
            ItemMethod::View | ItemMethod::Reserve => true,
            _ => self.keepers.contains(&user.id),
        }
    }

    /// Creates the item. Its creator is its first keeper.
    #[public]
    pub fn create(&mut self, name: String) {
        self.name = name;
        self.keepers = vec![context::user().id];
    }

    #[public]
    pub fn add_keeper(&mut self, user: String) {
        self.keepers.push(user);
    }

    #[public]
    pub fn restock(&mut self, count: u32) {
        self.on_hand += count;
    }

    /// Holds pieces for 15 minutes.
    #[public]
    pub fn reserve(&mut self, order: &str, count: u32, gift_note: Option<String>) -> Reserved {
        if self.status == Status::Discontinued {
            return Err(Refusal::Discontinued);
        }
        let rest = self.on_hand.checked_sub(count);
        self.on_hand = rest.ok_or(Refusal::TooFew(self.on_hand))?;
        let reservation = Reservation {
            order: order.to_owned(),
            count,
            made_by: context::user().id,
            gift_note,
        };
        self.reservations.insert(order, reservation.clone());
        Self::timer(order, Duration::from_mins(15)).expire(order);
        Ok(reservation)
    }

    #[public]
    pub fn confirm(&mut self, order: &str) -> Reserved {
        cancel_timer(order);
        self.reservations.remove(order).ok_or(Refusal::UnknownOrder)
    }

    pub fn expire(&mut self, order: &str) {
        self.on_hand += self.reservations.remove(order).map_or(0, |it| it.count);
    }

    /// Moves a reservation to another item, or changes nothing.
    #[public]
    #[atomic]
    pub fn substitute(&mut self, order: &str, other: &str) -> Reserved {
        let old = self.confirm(order)?;
        self.on_hand += old.count;
        Self::at(other).reserve(order, old.count, old.gift_note)
    }

    #[public(visitors)]
    pub fn view(&self) -> Json {
        let held = Vec::from_iter(self.reservations.values());
        json!({ "name": self.name, "on_hand": self.on_hand, "status": self.status, "held": held })
    }

    /// Adds a piece to each item that the caller keeps, and returns their number.
    #[public]
    pub fn restock_all(items: Vec<String>) -> usize {
        let results = items.iter().map(|id| Self::try_as_caller(id).restock(1));
        results.flatten().count()
    }

    /// Adds a piece to one item, by an ordinary call.
    #[public]
    pub fn restock_one(item: String) -> bool {
        Self::try_at(item).restock(1).is_ok()
    }

    /// The items with fewer pieces than this.
    #[public]
    pub fn low_stock(below: u32) -> Vec<String> {
        let is_low = Self::FIELDS.on_hand.lt(&below);
        Self::query().filter(is_low).find(100).ids()
    }

    /// The items with these words in their names, and their number.
    #[public]
    pub fn named(words: String) -> (Vec<String>, u64) {
        let query = Self::query().filter(Self::FIELDS.name.search(&words));
        (query.find(100).ids(), query.count())
    }

    /// Orders pieces, and waits for them for three days.
    #[public]
    pub fn replenish(flow: &Flow<Self>, count: u32) -> Result<u32, StepError> {
        flow.step("order", |_| oprc::emit("ordered", &count));
        let delivery = flow.signal("delivered", Some(Duration::from_hours(72)));
        let delivered = delivery.wait()?;
        flow.step("restock", |item| item.restock(delivered));
        Ok(delivered)
    }

    #[public]
    pub fn delivered(&mut self, count: u32) {
        workflow::signal("delivered", &count);
    }
}
