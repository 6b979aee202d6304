use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, UNIX_EPOCH};

use oprc::{FieldList, FieldMap, Lazy, context};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const HOLD: Option<Duration> = Some(Duration::from_mins(1));

#[derive(Serialize, Deserialize, JsonSchema)]
struct Ticket {
    buyer: String,
}

/// A member that is 0 is not stored, as if an earlier version had not had the member.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Receipt {
    #[serde(default = "random_id", skip_serializing_if = "is_zero")]
    id: u64,
    #[serde(default = "seconds_now", skip_serializing_if = "is_zero")]
    at: u64,
}

fn random_id() -> u64 {
    RandomState::new().hash_one(0) >> 12
}

fn seconds_now() -> u64 {
    context::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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
        self.plain = Some(Receipt { id: 0, at: 1 });
        self.lazy.push(Receipt { id: 1, at: 0 });
        self.map.insert("a", Receipt::default());
        self.list.push_back(Receipt::default());
    }

    pub fn receipts(&self) -> Vec<(u64, u64)> {
        let whole = self.plain.iter().chain(self.lazy.iter());
        let all = whole.chain(self.map.values()).chain(self.list.iter());
        all.map(|receipt| (receipt.id, receipt.at)).collect()
    }
}
