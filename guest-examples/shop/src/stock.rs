/// The stock of an item. One object for each item.
#[oprc::class]
#[derive(Default)]
pub struct Stock {
    left: u64,
    /// The price of a piece.
    price: u32,
}

#[oprc::methods]
impl Stock {
    /// Adds pieces, and sets the price of a piece. Returns the number of pieces.
    pub fn restock(&mut self, count: u32, price: u32) -> u64 {
        self.price = price;
        self.put_back(count);
        self.left
    }

    /// Takes pieces out of the stock and returns their price. Fails if fewer are left.
    pub fn take(&mut self, count: u32) -> Result<u64, String> {
        let rest = self.left.checked_sub(count.into());
        self.left = rest.ok_or_else(|| format!("only {} are left", self.left))?;
        Ok(u64::from(count) * u64::from(self.price))
    }

    /// Returns pieces to the stock.
    pub fn put_back(&mut self, count: u32) {
        self.left += u64::from(count);
    }

    /// Returns the number of pieces.
    pub fn left(&self) -> u64 {
        self.left
    }
}
