//! The class of tests/bench/width.

use oprc::workflow::{Flow, StepError};
use oprc::{Class as _, FieldMap};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Entry {
    id: String,
    title: String,
    done: bool,
    rank: u64,
}

#[oprc::class]
#[derive(Default)]
struct Item {
    count: u64,
    status: String,
    cents: u64,
    entries: FieldMap<Entry>,
}

#[oprc::methods]
impl Item {
    pub fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    /// In this method and in `load`, each call has another `nonce`, so no result is memoized.
    pub fn value(&self, nonce: u64) -> u64 {
        self.count + nonce
    }

    pub fn load(&self, nonce: u64) -> (u64, Vec<Entry>) {
        (nonce, self.entries.values().cloned().collect())
    }

    /// Changes the rank of each entry, so that each call writes all entries.
    pub fn store(&mut self, entries: Vec<Entry>) {
        self.count += 1;
        for mut entry in entries {
            entry.rank += self.count;
            self.entries.insert(entry.id.clone(), entry);
        }
    }

    #[readonly]
    pub fn echo(text: String) -> String {
        text
    }

    pub fn nested_calls(&mut self, count: u32) {
        for number in 0..count {
            Self::at(format!("to{number}")).add();
        }
    }

    #[atomic]
    pub fn transaction(&mut self, count: u32) {
        for number in 0..count {
            Self::at(format!("to{number}")).add();
        }
    }

    pub fn workflow(flow: &Flow<Self>, count: u32) -> Result<u32, StepError> {
        for number in 0..count {
            let (step, object) = (format!("s{number}"), format!("to{number}"));
            flow.call::<Self>(&step, object).add().wait()?;
        }
        Ok(count)
    }
}
