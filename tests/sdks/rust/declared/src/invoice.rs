//! A class whose types have serde attributes that their schemas do not show.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, UNIX_EPOCH};

use oprc::{Class, Transient};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Only `Debug` tells a name that looks like an address from that address.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Host {
    Address(std::net::Ipv4Addr),
    Name(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type")]
pub enum Event {
    #[serde(alias = "Settled")]
    Paid {
        #[serde(alias = "amount")]
        cents: u32,
    },
    #[serde(other)]
    Unknown,
}

#[derive(PartialEq, Serialize, Deserialize, JsonSchema)]
struct Terms {
    #[serde(default = "thirty")]
    days: u32,
    #[serde(default = "is_weekend")]
    is_delayed: bool,
    #[serde(skip)]
    text: Transient<String>,
}

fn thirty() -> u32 {
    30
}

fn is_weekend() -> bool {
    let days = UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400;
    matches!(days % 7, 2 | 3)
}

#[oprc::class]
pub struct Invoice {
    hosts: Vec<Host>,
    terms: Terms,
    is_late: bool,
    number: u64,
}

impl Default for Invoice {
    fn default() -> Self {
        Self {
            hosts: Vec::new(),
            terms: Terms {
                days: 14,
                is_delayed: false,
                text: Transient::default(),
            },
            is_late: is_weekend(),
            number: RandomState::new().hash_one(0),
        }
    }
}

#[oprc::methods]
impl Invoice {
    pub fn add_name(&mut self, name: String) {
        *self.terms.text = name.clone();
        self.terms.days += 1;
        self.hosts.push(Host::Name(name));
    }

    pub fn days(&self) -> u32 {
        self.terms.days
    }

    pub fn expire_number(&mut self) {
        self.number = 0;
        Self::FIELDS.number.expire(Some(Duration::from_mins(1)));
    }

    pub fn number(&self) -> u64 {
        self.number
    }

    #[readonly]
    pub fn numbers() -> Vec<u64> {
        let sorted = Self::query().ascending(Self::FIELDS.number);
        let found = sorted.with(Self::FIELDS.number).all().items;
        Vec::from_iter(found.iter().filter_map(|it| it.get(Self::FIELDS.number)))
    }

    #[readonly]
    pub fn cents(event: Event) -> Option<u32> {
        match event {
            Event::Paid { cents } => Some(cents),
            Event::Unknown => None,
        }
    }
}
