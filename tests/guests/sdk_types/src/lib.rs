//! A class with the types that WIT lacks, for the clients that standard generators make from
//! OpenAPI. Each `echo_` method returns its argument.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Arguments can spell a member in two ways, so they have another schema than results.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Line {
    #[serde(alias = "sku")]
    article: String,
    #[serde(default)]
    unit_count: u32,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Payment {
    Cash,
    CreditCard { last_digits: String },
    Invoice { lines: Vec<Line> },
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub enum Formula {
    Zero,
    Number(i32),
    Negated(Box<Formula>),
    Sum(Vec<Formula>),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Key {
    Number(u32),
    Text(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Folder {
    tags: BTreeSet<String>,
    lines: BTreeMap<String, Line>,
    sizes: BTreeMap<u32, u64>,
    folders: Vec<Folder>,
}

#[oprc::class]
#[derive(Default)]
pub struct SdkTypes {}

#[oprc::methods]
impl SdkTypes {
    pub fn echo_line(&self, value: Line) -> Line {
        value
    }

    pub fn echo_payment(&self, value: Payment) -> Payment {
        value
    }

    pub fn echo_formula(&self, value: Formula) -> Formula {
        value
    }

    pub fn echo_key(&self, value: Key) -> Key {
        value
    }

    pub fn echo_folder(&self, value: Folder) -> Folder {
        value
    }

    pub fn first_line(&self) -> Line {
        Line {
            article: "nail".to_owned(),
            unit_count: 3,
        }
    }
}
