//! A class whose methods return their arguments, for each way in which serde can lay out a type.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU8;
use std::time::Duration;

use oprc::{Bytes, Json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// Has a comment.
    created_by: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    size: Option<u32>,
    #[schemars(range(min = 1, max = 5))]
    stars: u8,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
enum Word {
    Yes,
    No,
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum External {
    /// Has a comment.
    Empty,
    One(i64),
    Two(bool, f32),
    Named {
        name: char,
    },
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind")]
enum Internal {
    Empty,
    Record(Record),
    Nested { inner: Vec<Internal> },
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Empty,
    Word(Option<Word>),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Untagged {
    Number(u8),
    Texts(Vec<String>),
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Flattened {
    id: usize,
    #[serde(flatten)]
    internal: Internal,
    #[serde(flatten)]
    adjacent: Adjacent,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Open {
    id: u8,
    #[serde(flatten)]
    others: BTreeMap<String, bool>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Generic<T> {
    items: [T; 2],
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Computed {
    id: u8,
    #[serde(skip_deserializing)]
    total: u8,
}

#[oprc::class]
#[derive(Default)]
struct Shapes;

macro_rules! echo {
    ($($name:ident: $type:ty,)*) => {
        #[oprc::methods]
        impl Shapes {
            $(pub fn $name(&self, value: $type) -> $type { value })*

            pub fn computed(&self) -> Computed {
                Computed { id: 1, total: 2 }
            }
        }
    };
}

echo! {
    record: Record,
    external: Vec<External>,
    internal: Internal,
    adjacent: Adjacent,
    untagged: Untagged,
    flattened: Flattened,
    open: Open,
    generic: Generic<Option<NonZeroU8>>,
    maps: (BTreeMap<u8, Bytes>, BTreeMap<Word, i8>, BTreeSet<String>),
    standard: (Duration, Result<u8, String>, ()),
    any: Json,
}
