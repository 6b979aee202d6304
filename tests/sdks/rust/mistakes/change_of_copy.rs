use oprc::{FieldMap, Lazy};

#[oprc::class]
#[derive(Default)]
struct Forum {
    banned: Lazy<Vec<String>>,
    threads: FieldMap<Vec<String>>,
}

#[oprc::methods]
impl Forum {
    pub fn ban(&self, user: String) {
        self.banned.push(user);
    }

    pub fn post(&mut self, text: String) {
        self.threads.get("news").unwrap().push(text);
    }
}

fn main() {}
