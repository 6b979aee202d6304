//! What each end user, and each address without a token, has made a class store for its calls.
//!
//! Gateways keep the shares of everything else. But only the host sees the size of an outcome,
//! which can arrive hours after its request, and only it knows the quota of the class. The counts
//! are in memory, so they begin anew when the host restarts.
//!
//! Only the call of a client is refused, because a nested one would leave its caller unfinished. So
//! a record counts under the class that the client has called, whichever class stores it.

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_odgm::CommitOutcome;
use oprc_pool::Fraction;
use oprc_types::access::{ADDRESS_HEADER, visitor_name};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::wire::{Admission, ClassStorage, Invoke};
use parking_lot::Mutex;
use prost::Message as _;
use quick_cache::sync::Cache;

/// The users that are remembered. Beyond that, those without recent calls are forgotten.
const USERS_MAX: usize = 100_000;
/// Records of one user that expire within this part of their retention share a count.
const STEPS_PER_RETENTION: u64 = 8;
const RETRY_AFTER_MS: u64 = 5_000;

/// The ledger of one host.
pub(crate) struct OutcomeShares(Cache<(String, String), Arc<Mutex<Account>>>);

/// What the calls of one user to one class have stored, by the class that stores it.
type Account = BTreeMap<String, (ClassId, Stored)>;

/// The number and the bytes of one user's records, by the time at which they have expired.
#[derive(Default)]
struct Stored(BTreeMap<u64, (u64, u64)>);

impl Default for OutcomeShares {
    fn default() -> Self {
        Self(Cache::new(USERS_MAX))
    }
}

impl OutcomeShares {
    /// Counts the outcome of a call, if an end user or a visitor has caused it.
    pub(crate) fn add_outcome(&self, class: ClassId, invoke: &Invoke, outcome: &CommitOutcome) {
        self.add(
            class,
            invoke,
            || outcome.encoded_len(),
            outcome.retention_ms,
        );
    }

    /// The same for any record of a call that is stored for `retention_ms`.
    pub(crate) fn add(
        &self,
        class: ClassId,
        invoke: &Invoke,
        bytes: impl FnOnce() -> usize,
        retention_ms: u64,
    ) {
        let Some(user) = user_of(invoke) else {
            return;
        };
        let new = || Ok::<_, std::convert::Infallible>(Arc::default());
        let called = invoke
            .chain
            .first()
            .map_or(&*invoke.class, |outermost| &outermost.class);
        let Ok(account) = self.0.get_or_insert_with(&(called.to_owned(), user), new);
        let mut account = account.lock();
        let entry = account.entry(invoke.class.to_string()).or_default();
        if entry.0 != class {
            *entry = (class, Stored::default());
        }
        let bytes = bytes() + invoke.invocation.len();
        entry.1.add(bytes as u64, retention_ms, now_ms());
    }

    /// Checks that the sender of a call has less than its share of each class that stores records
    /// for its calls. `storage` returns `None` for a class that is gone. Returns the number and
    /// the bytes of those records.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn check(
        &self,
        invoke: &Invoke,
        storage: impl Fn(&str, ClassId) -> Option<ClassStorage>,
    ) -> Result<(u64, u64), Problem> {
        let key = user_of(invoke).map(|user| (invoke.class.to_string(), user));
        let Some(account) = key.and_then(|key| self.0.get(&key)) else {
            return Ok((0, 0));
        };
        let mut all = (0, 0);
        for (name, (class, stored)) in &*account.lock() {
            let (count, bytes) = stored.sum(now_ms());
            let is_within = |quota: ClassStorage| {
                count < Fraction::USER.of(quota.outcomes.limit)
                    && bytes < Fraction::USER.of(quota.bytes.limit)
            };
            if !storage(name, *class).is_none_or(is_within) {
                return Err(share_is_used(count, bytes));
            }
            all = (all.0 + count, all.1 + bytes);
        }
        Ok(all)
    }
}

fn share_is_used(count: u64, bytes: u64) -> Problem {
    let detail = format!(
        "the class stores {count} outcomes with {bytes} bytes for this caller, which is the \
         caller's quota"
    );
    let hint = "wait until they expire; the owner of the class can raise `storage_mib` and \
                    `outcomes_max`, or lower `idempotency_retention_hours`";
    let problem = Problem::not_run(Code::Overloaded, detail).hint(hint);
    problem.retry_after_ms(RETRY_AFTER_MS).public()
}

impl Stored {
    fn add(&mut self, bytes: u64, retention_ms: u64, now_ms: u64) {
        let step = (retention_ms / STEPS_PER_RETENTION).next_power_of_two();
        let (count, sum) = self
            .0
            .entry((now_ms + retention_ms).next_multiple_of(step))
            .or_default();
        *count += 1;
        *sum += bytes;
        self.0.retain(|expiry_ms, _| *expiry_ms > now_ms);
    }

    /// The number and the bytes of the records that have not expired.
    fn sum(&self, now_ms: u64) -> (u64, u64) {
        let unexpired = self.0.range(now_ms + 1..).map(|(_, step)| step);
        unexpired.fold((0, 0), |sum, step| (sum.0 + step.0, sum.1 + step.1))
    }
}

/// The end user or visitor that the outermost call came from.
fn user_of(invoke: &Invoke) -> Option<String> {
    let admission = match invoke.client_admission {
        Some(_) => invoke.client_admission(),
        None => invoke.admission(),
    };
    match admission {
        Admission::Trusted | Admission::Client => None,
        Admission::User => Some(invoke.caller.clone()),
        Admission::Visitor => {
            let address = invoke.headers.iter().find(|it| it.name == ADDRESS_HEADER)?;
            address.value.parse().ok().map(visitor_name)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_count_until_they_expire_in_few_steps() {
        const RETENTION_MS: u64 = 80_000;
        let mut stored = Stored::default();
        for now_ms in (0..10 * RETENTION_MS).step_by(100) {
            stored.add(3, RETENTION_MS, now_ms);
        }
        assert!(stored.0.len() as u64 <= STEPS_PER_RETENTION + 1);

        let (count, bytes) = stored.sum(10 * RETENTION_MS);
        assert!(
            (800..1_000).contains(&count) && bytes == 3 * count,
            "{count}"
        );
        assert_eq!(stored.sum(12 * RETENTION_MS), (0, 0));
    }
}
