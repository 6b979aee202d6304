#[oprc::class]
#[derive(Default)]
struct Board;

#[oprc::methods]
impl Board {
    #[allow(unused_variables)]
    fn authorize(&self, _user: &oprc::User, method: BoardMethod) -> bool {
        use BoardMethod::*;
        match method {
            ClearAll => false,
            Look => true,
        }
    }

    pub fn clear_all(&mut self) {}

    pub fn view(&self) {}
}

fn main() {}
