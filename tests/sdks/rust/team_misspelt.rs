//! State version 2 of the class `Team`, as in each language. Its hook renames the map `members`
//! correctly. It misspells what it reads of `total` and `notes`, and deletes both.

use oprc::{FieldMap, StoredState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Member {
    name: String,
}

#[oprc::class]
#[derive(Default)]
struct Team {
    people: FieldMap<Member>,
    amount: u32,
}

#[oprc::methods]
impl Team {
    #[upgrade(version = 2)]
    fn upgrade(_from: u32, state: &mut StoredState) {
        state.rename("members", "people");
        let total: u32 = state.get("totl").unwrap_or_default();
        let notes = state.starting_with::<String>("note/").count() as u32;
        state.set("amount", &(total + notes));
        state.remove("total");
        state.remove("notes");
    }

    pub fn size(&self) -> usize {
        self.people.len()
    }
}
