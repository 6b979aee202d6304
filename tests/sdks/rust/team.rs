//! The class `Team`, as in each language. The tests leave out the lines of `email` and `motto` for
//! its first version, so the second one adds a member to a stored record, and a field.

use oprc::FieldMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
struct Member {
    #[schemars(length(max = 3))]
    name: String,
    email: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
struct Node {
    next: Option<Box<Node>>,
}

#[oprc::class]
#[derive(Default)]
struct Team {
    members: FieldMap<Member>,
    notes: FieldMap<String>,
    total: u32,
    body: Node,
    motto: String,
}

#[oprc::methods]
impl Team {
    /// Stores a member that does not fit the published schema, if the language allows that.
    pub fn join(&mut self, name: &str) {
        let member = Member {
            name: name.to_owned(),
            email: Some("ann@example.com".to_owned()),
        };
        self.members.insert(name, member);
    }

    pub fn save(&mut self, body: Node) {
        self.body = body;
    }

    pub fn load(&self) -> Node {
        self.body.clone()
    }

    /// Allocates this many MiB.
    pub fn hoard(&mut self, mib: usize) -> usize {
        let blocks: Vec<_> = (0..mib).map(|_| vec![1_u8; 1 << 20]).collect();
        std::hint::black_box(blocks).len()
    }
}
