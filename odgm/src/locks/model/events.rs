//! What can happen in the model, and which rules a test can remove.

use super::run::Call;

/// The run of an account's leader in a term. A leader runs one turn of an account at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RunKey {
    pub(super) account: usize,
    pub(super) term: u64,
}

/// Something that happens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// A leader begins to run a call.
    Start(Call),
    /// A leader begins to run the turn that has locked an account, because the earlier run was
    /// lost.
    Resume { account: usize },
    /// A run goes on until it calls another account, or ends.
    Continue(RunKey),
    /// A run gives up its lock, because its call would have to wait for another turn.
    Yield(RunKey),
    /// A run waited for too long, and cancels its call.
    Cancel(RunKey),
    /// A run loses the connection to its callee and sends its call again. The first message may
    /// arrive late.
    Repeat(RunKey),
    /// A run is lost: its client disconnects, or its host crashes.
    Lose(RunKey),
    /// A late message is lost.
    LoseMessage(Call),
    /// The leader of an account's partition changes. The old one does not notice.
    NewTerm { account: usize },
    /// New code is deployed, and runs for other objects.
    Deploy,
    /// Time passes. No run and no message survives this, but locks do.
    Tick,
}

/// How many faults may still happen.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(crate) struct Faults {
    pub(crate) lost_runs: u8,
    pub(crate) new_terms: u8,
    pub(crate) cancellations: u8,
    pub(crate) repeated_messages: u8,
    pub(crate) deployments: u8,
    pub(crate) ticks: u8,
}

/// A rule of the protocol that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A turn locks its account before its first call leaves.
    LockBeforeEffects,
    /// `apply` rejects the commits of other turns to a locked account.
    OnlyHolderCommits,
    /// A later run gets the inputs that the earlier ones were given.
    SameInputs,
    /// A later run has the code of the first one.
    SameCode,
    /// The callee stores that a call was cancelled.
    StoredCancellation,
    /// A caller only restarts if it has sent the call once.
    OnlyFirstMessageYields,
    /// A call does not abort for an earlier run of itself.
    NoYieldToItself,
    /// If a turn restarts, its callers do so, too: they have locked their accounts.
    CallersYield,
    /// A call that can be given back does not wait for one turn forever: that one may no longer be
    /// able to restart.
    LimitedWait,
}

/// A call that a client makes, and repeats until it has an outcome.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientCall {
    pub(crate) account: usize,
    pub(crate) method: usize,
}
