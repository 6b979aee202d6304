#[oprc::class]
#[derive(Default)]
struct Account;

#[oprc::methods]
impl Account {
    #[atomic]
    pub fn balance(&self) {}

    #[public]
    fn deposit(&mut self) {}

    #[public(users)]
    pub fn withdraw(&mut self) {}

    #[public]
    pub fn paid(&mut self, _outcome: oprc::Outcome<u32>) {}

    #[task]
    fn export(&mut self) {}

    #[upgrade]
    fn upgrade(_from: u32, _state: &mut oprc::StoredState) {}

    #[atomic]
    pub fn pay(&mut self) {}

    pub fn pay_twice(&mut self) {
        (0..2).for_each(|_| self.pay());
    }

    #[atomik]
    pub fn transfer(&mut self) {}
}

fn main() {}
