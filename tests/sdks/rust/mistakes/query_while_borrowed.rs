use oprc::Class;

#[oprc::class]
#[derive(Default)]
struct Board {
    ranks: Vec<u64>,
}

#[oprc::methods]
impl Board {
    pub fn rank(&mut self) {
        for rank in &mut self.ranks {
            *rank = Self::query().count();
        }
    }
}

fn main() {}
