/// The money of a customer. One object for each customer.
#[oprc::class]
#[derive(Default)]
pub struct Wallet {
    balance: u64,
}

#[oprc::methods]
impl Wallet {
    /// Adds money and returns the balance.
    pub fn deposit(&mut self, amount: u32) -> u64 {
        self.balance += u64::from(amount);
        self.balance
    }

    /// Takes money and returns the balance. Fails if there is not enough.
    pub fn charge(&mut self, amount: u64) -> Result<u64, String> {
        let rest = self.balance.checked_sub(amount);
        self.balance = rest.ok_or_else(|| format!("the balance is {}", self.balance))?;
        Ok(self.balance)
    }

    pub fn balance(&self) -> u64 {
        self.balance
    }
}
