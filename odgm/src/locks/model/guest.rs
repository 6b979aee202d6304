//! Guests of the model. A method is a list of steps, and its run is a pure function of what the
//! turn was given.

/// Number of accounts. Each is an object in a partition of its own.
pub(crate) const ACCOUNTS: usize = 3;

/// What a call changed, by account. `None` if it had no effect.
pub(super) type Outcome = Option<[i32; ACCOUNTS]>;

/// A step of a method. `by` is the distance to another account.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Adds an amount to the own balance.
    Receive(i32),
    /// Ends the method without an effect if the own balance is lower. Each later revision needs one
    /// more.
    Need(i32),
    /// Reads the balance of another account. Skips the next step if it is lower than `least`.
    SkipIfPoor { by: usize, least: i32 },
    /// Calls a method of another account. If the call has an effect, it costs this account
    /// `amount`.
    Pay {
        amount: i32,
        by: usize,
        method: usize,
    },
}

/// Calls one other account.
pub(crate) const DIRECT: usize = 3;
/// Calls an account that calls a third one.
pub(crate) const CHAIN: usize = 4;
/// Calls both other accounts.
pub(crate) const BOTH: usize = 5;
/// Reads one account, and decides whether to pay another one.
pub(crate) const CHOICE: usize = 6;
/// The methods that clients call.
pub(crate) const CLIENT_METHODS: std::ops::RangeInclusive<usize> = DIRECT..=CHOICE;

const ONE: usize = 0;
const TWO: usize = 1;
const FORWARD: usize = 2;

const METHODS: [&[Step]; 7] = [
    &[Step::Receive(1)],
    &[Step::Receive(2)],
    &[
        Step::Receive(2),
        Step::Pay {
            amount: 1,
            by: 1,
            method: ONE,
        },
    ],
    &[
        Step::Need(2),
        Step::Pay {
            amount: 2,
            by: 2,
            method: TWO,
        },
    ],
    &[
        Step::Need(2),
        Step::Pay {
            amount: 2,
            by: 1,
            method: FORWARD,
        },
    ],
    &[
        Step::Need(2),
        Step::Pay {
            amount: 1,
            by: 1,
            method: ONE,
        },
        Step::Pay {
            amount: 1,
            by: 2,
            method: ONE,
        },
    ],
    &[
        Step::Need(2),
        Step::SkipIfPoor { by: 2, least: 2 },
        Step::Pay {
            amount: 1,
            by: 1,
            method: ONE,
        },
        Step::SkipIfPoor { by: 1, least: 2 },
        Step::Pay {
            amount: 1,
            by: 2,
            method: ONE,
        },
    ],
];

/// Something that a run was given from outside its own account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Answer {
    Balance(i32),
    Called(Outcome),
}

/// What a run does after the answers that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// Read the balance of this account.
    Read(usize),
    Call {
        account: usize,
        method: usize,
    },
    /// Commit the change of the own balance, and answer with all changes.
    End(Outcome),
}

/// Runs a method of `account`, which had `balance` when the turn began.
pub(super) fn run(
    account: usize,
    method: usize,
    revision: u64,
    balance: i32,
    answers: &[Answer],
) -> Next {
    let mut changes = [0; ACCOUNTS];
    let mut answers = answers.iter();
    let mut steps = METHODS[method].iter();
    while let Some(step) = steps.next() {
        match *step {
            Step::Receive(amount) => changes[account] += amount,
            Step::Need(least) if balance < least + revision as i32 - 1 => return Next::End(None),
            Step::Need(_) => {}
            Step::SkipIfPoor { by, least } => match answers.next() {
                None => return Next::Read((account + by) % ACCOUNTS),
                Some(Answer::Balance(balance)) if *balance >= least => {}
                Some(_) => drop(steps.next()),
            },
            Step::Pay { amount, by, method } => match answers.next() {
                None => {
                    return Next::Call {
                        account: (account + by) % ACCOUNTS,
                        method,
                    };
                }
                Some(Answer::Called(Some(others))) => {
                    changes
                        .iter_mut()
                        .zip(others)
                        .for_each(|(change, other)| *change += other);
                    changes[account] -= amount;
                }
                Some(_) => {}
            },
        }
    }
    Next::End(Some(changes))
}
