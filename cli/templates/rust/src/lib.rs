#[cfg(test)]
mod tests;

/// A counter. Each object has its own count.
#[oprc::class]
#[derive(Default)]
pub struct MyClass {
    count: u64,
}

#[oprc::methods]
impl MyClass {
    /// Adds to the count, and returns the new count. Fails if that would be too large.
    pub fn increment(&mut self, by: u64) -> Result<u64, String> {
        let sum = self.count.checked_add(by);
        self.count = sum.ok_or_else(|| format!("{} + {by} is too large", self.count))?;
        Ok(self.count)
    }

    /// Returns the count.
    pub fn value(&self) -> u64 {
        self.count
    }
}
