struct Line;

#[oprc::class]
#[derive(Default)]
struct Order;

#[oprc::methods]
impl Order {
    pub fn add(&mut self, _line: Line) {}

    pub fn import(&mut self) -> std::io::Result<()> {
        Ok(())
    }

    pub fn checkout(_flow: &oprc::workflow::Flow<Self>) -> u32 {
        0
    }
}

fn main() {}
