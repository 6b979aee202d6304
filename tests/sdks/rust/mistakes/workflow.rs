use oprc::workflow::{Flow, StepError};

#[oprc::class]
#[derive(Default)]
struct Order {
    total: u32,
}

#[oprc::methods]
impl Order {
    pub fn checkout(flow: &Flow<Self>) -> Result<u32, StepError> {
        let mut total = 0;
        flow.step("sum", |order| total = order.total);
        Ok(total)
    }
}

fn main() {}
