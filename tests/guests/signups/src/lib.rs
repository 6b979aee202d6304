//! The class of `tests/bench/compare signups`. tests/bench/peers/signups.sql does the same.

use oprc::Class as _;

/// One of this many registrations asks for the address of an existing user.
const TAKEN_ONE_IN: u32 = 32;

/// Makes an address from two random numbers, because the load generator can vary only numbers. The
/// new addresses are spread evenly among those of the `existing` users.
fn address(first: u32, second: u32, existing: u32) -> String {
    let user = first % existing;
    if second.is_multiple_of(TAKEN_ONE_IN) {
        format!("user{user}@example.com")
    } else {
        format!("user{user}.{second}@example.com")
    }
}

/// Each kind of registration has its own field, so that both can use the same existing objects.
#[oprc::class]
#[derive(Default)]
pub struct User {
    /// Has a unique index.
    constrained: Option<String>,
    /// Has an ordinary index.
    checked: Option<String>,
}

#[oprc::methods]
impl User {
    /// Stores the address, and relies on the unique index.
    pub fn register_constrained(&mut self, first: u32, second: u32, existing: u32) {
        self.constrained = Some(address(first, second, existing));
    }

    /// Stores the address unless a query finds it.
    #[atomic]
    pub fn register_checked(
        &mut self,
        first: u32,
        second: u32,
        existing: u32,
    ) -> Result<(), String> {
        let address = Some(address(first, second, existing));
        let owners = Self::query().filter(Self::FIELDS.checked.eq(&address));
        if !owners.find(1).ids().is_empty() {
            return Err("the address is taken".to_owned());
        }
        self.checked = address;
        Ok(())
    }

    /// Whether the user has an address.
    pub fn is_registered(&self) -> bool {
        self.constrained.is_some() || self.checked.is_some()
    }
}
