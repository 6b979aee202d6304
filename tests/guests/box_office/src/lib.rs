//! A project of four classes with declared state, whose work fails on request. The tests of what
//! operators see use it, and so does the picture of the console.

use oprc::workflow::{Flow, StepError};
use oprc::{Class, Due, FieldMap, context};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Venue {
    city: String,
    halls: Vec<String>,
    floor: Option<i32>,
}

#[oprc::class]
#[derive(Default)]
struct Event {
    capacity: u32,
    sold: u32,
    venue: Venue,
    /// The seats of each order.
    orders: FieldMap<u32>,
}

#[oprc::methods]
impl Event {
    pub fn announce(&mut self, city: String, capacity: u32) {
        self.venue.city = city;
        self.capacity = capacity;
    }

    pub fn left(&self) -> u32 {
        self.capacity - self.sold
    }

    pub fn sell(&mut self, order: String, seats: u32) -> Result<(), String> {
        if seats > self.left() {
            return Err("sold out".to_owned());
        }
        self.sold += seats;
        *self.orders.entry(order).or_default() += seats;
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Status {
    #[default]
    Open,
    Paid,
}

#[oprc::class]
#[derive(Default)]
struct Order {
    customer: String,
    seats: u32,
    status: Status,
    note: Option<String>,
}

#[oprc::methods]
impl Order {
    /// Pauses at `charge` if the card is `offline`. The ticket is a dead letter if the customer has
    /// no address with `@`.
    pub fn checkout(
        flow: &Flow<Self>,
        event: &str,
        customer: &str,
        seats: u32,
        card: &str,
    ) -> Result<(), StepError> {
        let id = context::id();
        flow.step("open", |order| {
            customer.clone_into(&mut order.customer);
            order.seats = seats;
        });
        let sale = flow.call::<Event>("reserve", event).sell(id.clone(), seats);
        sale.wait()?;
        flow.call::<Payment>("charge", &id).charge(card).wait()?;
        flow.step("close", |order| {
            order.status = Status::Paid;
            Ticket::message(&id, Due::Now).send(customer);
        });
        Ok(())
    }
}

#[oprc::class]
#[derive(Default)]
struct Payment {
    card: String,
}

#[oprc::methods]
impl Payment {
    pub fn charge(&mut self, card: &str) {
        assert!(card != "offline", "the bank answered with status 503");
        card.clone_into(&mut self.card);
    }
}

#[oprc::class]
#[derive(Default)]
struct Ticket {
    address: String,
}

#[oprc::methods]
impl Ticket {
    pub fn send(&mut self, address: &str) {
        assert!(address.contains('@'), "{address} is no mail address");
        println!("sent to {address}");
        address.clone_into(&mut self.address);
    }
}
