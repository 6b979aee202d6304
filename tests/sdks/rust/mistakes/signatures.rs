use oprc::workflow::{Flow, StepError};

#[oprc::class]
#[derive(Default)]
struct Order {
    name: String,
}

#[oprc::methods]
impl Order {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn close(self) {}

    pub async fn pay(&mut self) {}

    pub fn add<T>(&mut self, _item: T) {}

    pub fn checkout(&mut self, _flow: &Flow<Self>) -> Result<(), StepError> {
        Ok(())
    }

    fn authorize(&mut self) -> bool {
        true
    }
}

#[oprc::class]
#[derive(Default)]
struct Door {
    knocks: u64,
}

#[oprc::methods]
impl Door {
    pub fn knock(&mut self) {
        self.knocks += 1;
    }

    fn authorize(&mut self, _user: &oprc::User, _method: DoorMethod) -> bool {
        true
    }
}

fn main() {}
