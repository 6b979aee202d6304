//! Accounts, and atomic methods that change several of them.

/// Number of accounts.
pub(super) const ACCOUNTS: usize = 5;
/// Number of partitions.
pub(super) const PARTITIONS: usize = 3;
/// The partition of each account.
const PARTITION_OF: [usize; ACCOUNTS] = [0, 0, 1, 1, 2];

/// The partition that stores an account.
pub(super) fn partition_of(account: usize) -> usize {
    PARTITION_OF[account]
}

/// The accounts that a partition stores.
pub(super) fn accounts_of(partition: usize) -> impl Iterator<Item = usize> {
    (0..ACCOUNTS).filter(move |account| partition_of(*account) == partition)
}

/// A call of another account.
#[derive(Debug, Clone, Copy)]
pub(super) enum Call {
    /// Pays it an amount.
    Deposit { account: usize, amount: i32 },
    /// Reads its balance. The method fails if it is lower than `least`.
    Check { account: usize, least: i32 },
}

impl Call {
    /// The account that is called.
    pub(super) fn account(&self) -> usize {
        match *self {
            Self::Deposit { account, .. } | Self::Check { account, .. } => account,
        }
    }

    fn amount(&self) -> i32 {
        match *self {
            Self::Deposit { amount, .. } => amount,
            Self::Check { .. } => 0,
        }
    }
}

/// An atomic method of the account `payer`. It makes its calls one after the other, and then pays
/// for the deposits. It fails if its balance is too low.
///
/// No account is called twice. It makes no difference here whether the payer calls an account, or
/// one of its callees does: the account is locked, prepared and committed in the same way.
#[derive(Debug, Clone, Copy)]
pub(super) struct Transfer {
    pub(super) payer: usize,
    pub(super) calls: &'static [Call],
}

impl Transfer {
    /// The partition that coordinates the transaction.
    pub(super) fn partition(&self) -> usize {
        partition_of(self.payer)
    }

    /// What the payer pays.
    pub(super) fn price(&self) -> i32 {
        self.calls.iter().map(Call::amount).sum()
    }

    /// Whether the method succeeds if it runs alone.
    pub(super) fn succeeds(&self, balances: &[i32; ACCOUNTS]) -> bool {
        let is_permitted = |call: &Call| match *call {
            Call::Deposit { .. } => true,
            Call::Check { account, least } => balances[account] >= least,
        };
        self.calls.iter().all(is_permitted) && balances[self.payer] >= self.price()
    }

    /// Changes the balances as the method does if it succeeds.
    pub(super) fn change(&self, balances: &mut [i32; ACCOUNTS]) {
        balances[self.payer] -= self.price();
        for call in self.calls {
            balances[call.account()] += call.amount();
        }
    }
}
