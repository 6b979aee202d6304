//! Limits the stored bytes of each client's held turns in a partition.
//!
//! The log gives a team or class up to 32 MiB for them (`oprc_odgm`, `holds/fence.rs`). A client chooses the size of its arguments and
//! the partition, so a few dozen calls could take this room from all other clients. Only the leader counts, from the turns that it
//! runs or finishes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use oprc_types::access::{JWT_CALLER_PREFIX, Team};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::{KIB, MIB};
use parking_lot::Mutex;

use super::turn_cause::{TurnCause, team_client};
use crate::fairness::Shareholder;

/// No further hold of an [`Account`] begins once it has this many bytes.
const OUTERMOST_BYTES_MAX: usize = 12 * MIB;
const NESTED_BYTES_MAX: usize = 8 * MIB;
/// A nested hold of up to this size always begins. Its caller has had effects, and the backlog limits the number of such turns.
const SMALL_NESTED_BYTES_MAX: usize = 16 * KIB;

/// The bytes of all held turns of this host. Clones share them.
#[derive(Clone, Default)]
pub(super) struct HoldBytes(Arc<Mutex<HashMap<Account, Usage>>>);

/// The held turns that have one limit together.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Account {
    group: u64,
    holder: Shareholder,
    /// A key, the subject of a JWT, another team, or the class that receives a message of its own team.
    client: String,
    /// Each level of nested calls has its own limit. Otherwise turns could take all room from the callees that they wait for.
    depth: usize,
}

/// How a turn has reached its object.
#[derive(Clone, Copy)]
pub(super) enum Arrival {
    Call,
    /// With the team of the class that has sent it.
    Message(Option<Team>),
    /// A team could remove its senders to hide whose messages they are.
    MessageOfRemovedClass,
}

impl Arrival {
    /// `sender` is the class that has made the call or sent the message; empty for a client.
    pub(super) fn new(is_message: bool, sender: &str, catalog: &CatalogView) -> Self {
        if !is_message {
            return Self::Call;
        }
        match catalog.class(sender) {
            Some(class) => Self::Message(class.settings.team()),
            None if sender.is_empty() => Self::Message(None),
            None => Self::MessageOfRemovedClass,
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Usage {
    all: usize,
    /// The part of turns that a rerun has not finished, although no other team has kept them waiting.
    lasting: usize,
}

/// Counts the bytes of one hold until it is dropped.
pub(super) struct HoldBytesShare {
    usage: HoldBytes,
    account: Account,
    is_lasting: bool,
    /// Changes only under the lock of `usage`.
    bytes: AtomicUsize,
}

impl Account {
    /// The account of a turn in the partition of `group`. `None` for a call without a known client.
    pub(super) fn of(
        group: u64,
        holder: &Shareholder,
        cause: &TurnCause,
        arrival: Arrival,
    ) -> Option<Self> {
        let [client, first_class, caller] = &cause.path;
        let client = match (client.as_str(), arrival) {
            ("", Arrival::Message(Some(team))) if holder.team() != Some(team) => {
                team_client(team.number())
            }
            ("", Arrival::Message(_)) => first_class.clone(),
            ("", Arrival::MessageOfRemovedClass) => "removed classes".to_owned(),
            ("", Arrival::Call) => return None,
            (JWT_CALLER_PREFIX, _) => caller.clone(),
            _ => client.clone(),
        };
        Some(Self {
            group,
            holder: holder.clone(),
            client,
            depth: cause.depth,
        })
    }

    fn bytes_max(&self) -> usize {
        if self.depth == 0 {
            OUTERMOST_BYTES_MAX
        } else {
            NESTED_BYTES_MAX
        }
    }
}

impl HoldBytes {
    /// The empty share of a first run.
    pub(super) fn running(&self, account: Account) -> HoldBytesShare {
        HoldBytesShare {
            usage: self.clone(),
            account,
            is_lasting: false,
            bytes: AtomicUsize::new(0),
        }
    }

    /// The share of a turn whose first run was lost. It counts also beyond the limit: the turn has begun, and must be finished.
    pub(super) fn unfinished(
        &self,
        account: Account,
        bytes: usize,
        is_lasting: bool,
    ) -> HoldBytesShare {
        let mut share = self.running(account);
        share.is_lasting = is_lasting;
        share.add(bytes);
        share
    }
}

impl HoldBytesShare {
    /// Counts a hold that begins with this many bytes. It may exceed the limit, so that small turns cannot keep a large one out.
    ///
    /// # Errors
    /// `overloaded` if the account has reached its limit. Nothing is counted.
    pub(super) fn begin(&self, bytes: usize) -> Result<(), Problem> {
        let mut usage = self.usage.0.lock();
        self.set_in(&mut usage, 0); // a cancelled commit begins again
        let used = usage.get(&self.account).copied().unwrap_or_default();
        let limit = self.account.bytes_max();
        if used.all < limit || (self.account.depth > 0 && bytes <= SMALL_NESTED_BYTES_MAX) {
            self.set_in(&mut usage, bytes);
            return Ok(());
        }
        drop(usage);
        let detail = format!(
            "a turn of {} cannot begin: the held turns of its client store {} MiB of arguments and inputs in the partition",
            self.account.holder,
            limit / MIB
        );
        let problem = Problem::new(Code::Overloaded, detail)
            .with_execution(Execution::NotRun)
            .retry_after_ms(1_000);
        Err(Problem {
            // Other turns end soon. Lasting ones would let a waiting asynchronous call block its queue.
            counts_as_attempt: self.account.depth == 0 && used.lasting >= limit,
            ..problem
        })
    }

    /// Counts further inputs, also beyond the limit.
    pub(super) fn add(&self, bytes: usize) {
        let mut usage = self.usage.0.lock();
        self.set_in(&mut usage, self.bytes.load(Ordering::Relaxed) + bytes);
    }

    fn set_in(&self, usage: &mut HashMap<Account, Usage>, bytes: usize) {
        let before = self.bytes.swap(bytes, Ordering::Relaxed);
        if before == bytes {
            return;
        }
        let used = usage.entry(self.account.clone()).or_default();
        used.all = used.all - before + bytes;
        if self.is_lasting {
            used.lasting = used.lasting - before + bytes;
        }
        if used.all == 0 {
            usage.remove(&self.account);
        }
    }
}

impl Drop for HoldBytesShare {
    fn drop(&mut self) {
        self.set_in(&mut self.usage.0.lock(), 0);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;
    use oprc_types::id::ClassName;
    use oprc_types::wire::WaitingCaller;

    use super::*;

    fn account(caller: &str, class: &str, arrival: Arrival) -> Option<Account> {
        let holder = Shareholder::class("A");
        let cause = TurnCause::new(&holder, &ClassName::parse(class).unwrap(), caller, &[]);
        Account::of(1, &holder, &cause, arrival)
    }

    fn key(depth: usize) -> Account {
        Account {
            depth,
            ..account("key:a", "A", Arrival::Call).unwrap()
        }
    }

    fn begin(all: &HoldBytes, account: Account, bytes: usize) -> Result<HoldBytesShare, Problem> {
        let share = all.running(account);
        share.begin(bytes).map(|()| share)
    }

    #[test]
    fn each_level_of_a_client_has_a_limit_in_each_partition() {
        let all = HoldBytes::default();
        let mut shares = Vec::new();
        for (depth, limit) in [OUTERMOST_BYTES_MAX, NESTED_BYTES_MAX, NESTED_BYTES_MAX]
            .into_iter()
            .enumerate()
        {
            let first = begin(&all, key(depth), MIB).unwrap();
            first.begin(MIB).unwrap();
            first.add(limit - MIB - 1);
            begin(&all, key(depth), 2 * limit).unwrap();
            shares.extend([first, begin(&all, key(depth), 1).unwrap()]);
            assert_eq!(
                begin(&all, key(depth), SMALL_NESTED_BYTES_MAX).is_ok(),
                depth > 0
            );
            let refusal = begin(&all, key(depth), SMALL_NESTED_BYTES_MAX + 1)
                .err()
                .unwrap();
            assert_eq!(refusal.kind(), Code::Overloaded);
        }
        begin(&all, Account { group: 2, ..key(0) }, 1).unwrap();
        drop(shares);
        assert!(all.0.lock().is_empty());
    }

    #[test]
    fn keys_subjects_and_the_messages_of_classes_have_their_own_accounts() {
        let client =
            |caller, class, arrival| account(caller, class, arrival).map(|account| account.client);
        let subject = format!("{JWT_CALLER_PREFIX}ann");
        assert_eq!(
            client("key:a", "B", Arrival::Message(None)).unwrap(),
            "key:a"
        );
        assert_eq!(client(&subject, "B", Arrival::Call).unwrap(), subject);
        assert_eq!(client("", "B", Arrival::Message(None)).unwrap(), "B");
        assert_eq!(client("", "B", Arrival::Call), None);
    }

    #[test]
    fn another_team_cannot_choose_its_level() {
        let holder = Shareholder::class("A");
        let of = |teams: &[u64]| {
            let caller = |&team| WaitingCaller {
                team,
                ..WaitingCaller::default()
            };
            let chain: Vec<_> = teams.iter().map(caller).collect();
            let cause = TurnCause::new(&holder, &ClassName::parse("A").unwrap(), "key:a", &chain);
            Account::of(1, &holder, &cause, Arrival::Call)
                .unwrap()
                .depth
        };
        assert_eq!([of(&[7]), of(&[7, 7, 7]), of(&[7, 0])], [0, 0, 1]);
        assert_eq!([of(&[7, 0, 7]), of(&[7, 0, 7, 0, 7, 0])], [1, 1]);
    }

    #[test]
    fn messages_of_another_team_have_the_account_of_its_calls() {
        let team = ClassSettings::of_team("B*").team().unwrap();
        for class in ["A", "C"] {
            let account = account("", class, Arrival::Message(Some(team))).unwrap();
            assert_eq!(account.client, team_client(team.number()));
        }
    }

    #[test]
    fn only_lasting_turns_make_a_refusal_final() {
        let all = HoldBytes::default();
        let is_final = || begin(&all, key(0), 1).err().unwrap().counts_as_attempt;
        let running = begin(&all, key(0), OUTERMOST_BYTES_MAX).unwrap();
        assert!(!is_final());
        drop(running);
        for is_lasting in [false, true] {
            let _unfinished = all.unfinished(key(0), OUTERMOST_BYTES_MAX, is_lasting);
            assert_eq!(is_final(), is_lasting);
        }
    }
}
