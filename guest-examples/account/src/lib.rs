//! One bank account per object. The field `balance` contains the balance, `transfers` the number of
//! successful transactions.

use exports::example::account::account::{Error, Guest, Shortfall};
use oprc::odgm::{context, fields, objects};

wit_bindgen::generate!({ path: ["../../wit", "account.wit"], world: "example:account/bank", generate_all });

const BALANCE: &str = "balance";
const TRANSFERS: &str = "transfers";

struct Account;

/// The balance, including the writes of this turn.
fn balance() -> i64 {
    let Some(text) = fields::get(BALANCE) else {
        return 0;
    };
    let text = String::from_utf8(text).expect("the balance is text");
    text.parse().expect("the balance is a number")
}

fn signed(amount: u64) -> Result<i64, Error> {
    i64::try_from(amount).map_err(|_| Error::TooLarge)
}

impl Guest for Account {
    fn deposit(amount: u64) -> Result<u64, Error> {
        let sum = balance()
            .checked_add(signed(amount)?)
            .ok_or(Error::TooLarge)?;
        fields::set(BALANCE, sum.to_string().as_bytes());
        fields::increment(TRANSFERS, 1);
        Ok(sum.unsigned_abs())
    }

    fn withdraw(amount: u64) -> Result<u64, Error> {
        let before = balance();
        // Write first, check afterwards: a turn that returns an error writes nothing, so there is
        // nothing to undo.
        fields::increment(TRANSFERS, 1);
        let after = fields::increment(BALANCE, -signed(amount)?);
        if after < 0 {
            return Err(Error::Overdraft(Shortfall {
                balance: before.unsigned_abs(),
                wanted: amount,
            }));
        }
        Ok(after.unsigned_abs())
    }

    /// Listed as `atomic` in the manifest: both accounts change, or neither does.
    fn transfer(to: String, amount: u64) -> Result<u64, Error> {
        let left = Self::withdraw(amount)?;
        let me = context::self_().expect("a method has an object");
        let other = objects::ObjectRef { id: to, ..me };
        let payload = format!("{{\"amount\": {amount}}}");
        match objects::invoke(&other, "deposit", payload.as_bytes()) {
            Ok(_) => Ok(left),
            // The deposit failed. Returning an error drops the withdrawal, too.
            Err(objects::Error::Failed(error)) => Err(Error::Refused(error)),
            Err(objects::Error::Problem(problem)) => Err(Error::Refused(problem.detail)),
        }
    }

    fn balance() -> u64 {
        balance().unsigned_abs()
    }
}

export!(Account);
