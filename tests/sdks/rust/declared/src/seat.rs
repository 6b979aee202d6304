use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, UNIX_EPOCH};

use oprc::{FieldList, FieldMap, Json, Lazy, context, json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const HOLD: Option<Duration> = Some(Duration::from_mins(1));

#[derive(Serialize, Deserialize, JsonSchema)]
struct Ticket {
    buyer: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Receipt {
    #[serde(default = "random_id")]
    id: u64,
    #[serde(default = "seconds_now")]
    at: u64,
}

fn random_id() -> u64 {
    RandomState::new().hash_one(0) >> 12
}

fn seconds_now() -> u64 {
    context::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

/// Stands for an earlier version of `Seat`, whose receipts had other members.
#[oprc::class]
#[derive(Default)]
struct OldSeat {
    plain: Json,
    lazy: Json,
    map: FieldMap<Json>,
    list: FieldList<Json>,
}

/// Has plain fields that expire, and values whose members have computed defaults.
#[oprc::class]
#[derive(Default)]
pub struct Seat {
    ticket: Option<Ticket>,
    views: u32,
    plain: Option<Receipt>,
    lazy: Lazy<Vec<Receipt>>,
    map: FieldMap<Receipt>,
    list: FieldList<Receipt>,
}

#[oprc::methods]
impl Seat {
    pub fn hold(&mut self, buyer: &str) {
        let buyer = buyer.to_owned();
        self.ticket = Some(Ticket { buyer });
        self.views = 1;
        Self::FIELDS.ticket.expire(HOLD);
        Self::FIELDS.views.expire(HOLD);
    }

    pub fn sell(&mut self, buyer: &str) {
        let buyer = buyer.to_owned();
        self.ticket = Some(Ticket { buyer });
    }

    /// Replaces the ticket without an assignment.
    pub fn swap(&mut self, buyer: &str) {
        let buyer = buyer.to_owned();
        self.ticket.replace(Ticket { buyer });
    }

    pub fn rename(&mut self, keeps_expiry: Option<bool>) {
        if let Some(ticket) = &mut self.ticket {
            ticket.buyer.push('!');
        }
        match keeps_expiry {
            Some(true) => Self::FIELDS.ticket.keep_expiry(),
            Some(false) => Self::FIELDS.ticket.expire(None),
            None => {}
        }
    }

    pub fn view(&mut self) -> u32 {
        self.views = self.views.saturating_add(1);
        self.views
    }

    pub fn buyer(&self) -> Option<String> {
        Some(self.ticket.as_ref()?.buyer.clone())
    }

    pub fn store_old_receipts(&mut self) {
        let Ok(()) = oprc::__private::write(|old: &mut OldSeat| {
            old.plain = json!({ "at": 1 });
            old.lazy = json!([{ "id": 1 }]);
            old.map.insert("a", json!({}));
            old.list.push_back(json!({}));
            Ok::<_, Infallible>(())
        });
    }

    pub fn receipts(&self) -> Vec<(u64, u64)> {
        let whole = self.plain.iter().chain(self.lazy.iter());
        let all = whole.chain(self.map.values()).chain(self.list.iter());
        all.map(|receipt| (receipt.id, receipt.at)).collect()
    }
}
