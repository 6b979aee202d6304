//! One limit on the memory of all compiler processes together. A container that runs out of memory loses all its processes.
//!
//! The size of a component does not tell how much memory its compilation needs, so the host measures its compilers. Beyond the
//! budget, it ends the largest one. That one runs again with priority, which only one compilation has at a time. So a
//! component compiles if it fits into the budget alone. A team gets only three quarters of the budget, so that small compilations of
//! other teams need no priority.
//!
//! A compilation loses priority if its time slice has ended and others wait; see [`PriorityQueue`]. It goes on without priority. If
//! the host then ends it, its next slice is longer. Otherwise two long compilations could end each other forever.

use std::collections::HashMap;
use std::fs;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::sleep;

use super::compile_error::{CompileError, GiveUpReason};
use super::config::LoadPurpose;
use super::priority_queue::{Claim, PriorityQueue, Ticket};
use crate::fairness::Shareholder;

const MIB: u64 = 1024 * 1024;
/// Time between two measurements. A thread can fill about 20 MiB in it.
const MEASUREMENT_INTERVAL: Duration = Duration::from_millis(10);
/// The time slices of a compilation's attempts with priority. A Python component takes about 20 s on an idle machine.
const SLICES: [Duration; 4] = [
    Duration::from_mins(1),
    Duration::from_mins(2),
    Duration::from_mins(4),
    Duration::from_mins(8),
];

/// The memory of the compiler processes of a host.
pub(super) struct MemoryBudget {
    bytes_max: u64,
    /// The last measurement of each process, by its id.
    processes: Mutex<HashMap<u32, Usage>>,
    priority: Mutex<PriorityQueue>,
}

struct Usage {
    bytes: u64,
    holder: Shareholder,
    ticket: Option<Ticket>,
}

/// One attempt of a compilation to stay within the budget.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'b> {
    budget: &'b MemoryBudget,
    holder: &'b Shareholder,
    /// `None` in the first attempt, which has no priority.
    ticket: Option<Ticket>,
}

/// Removes a claim from the queue when it is dropped.
struct ClaimGuard<'b> {
    budget: &'b MemoryBudget,
    ticket: Ticket,
}

/// Counts a process for the budget until it is dropped.
pub(super) struct MeasuredProcess<'b> {
    attempt: Attempt<'b>,
    pid: u32,
}

impl MemoryBudget {
    pub(super) fn new(mib: u64) -> Self {
        Self {
            bytes_max: mib.saturating_mul(MIB),
            processes: Mutex::default(),
            priority: Mutex::default(),
        }
    }

    /// The memory that all compilations of `holder` can use together.
    pub(super) const fn share_mib(&self, holder: &Shareholder) -> u64 {
        let mib = self.bytes_max / MIB;
        match holder {
            Shareholder::Team(_) => mib - mib / 4,
            Shareholder::Class(_) | Shareholder::Undeployed => mib,
        }
    }

    /// Runs the compilation that `start` returns, and repeats it with priority if it had to make room for others.
    ///
    /// # Errors
    /// Those of the compilation; [`GiveUpReason::Interrupted`] if it had to make room after each of its [`SLICES`].
    pub(super) async fn run<'b, T, F: Future<Output = Result<T, CompileError>>>(
        &'b self,
        holder: &'b Shareholder,
        purpose: LoadPurpose,
        start: impl Fn(Attempt<'b>) -> F,
    ) -> Result<T, CompileError> {
        let attempt = |ticket| Attempt {
            budget: self,
            holder,
            ticket,
        };
        match start(attempt(None)).await {
            Err(CompileError::Displaced) => {}
            result => return result,
        }
        for slice in SLICES {
            let claim = Claim {
                holder: holder.clone(),
                purpose,
                slice,
            };
            let guard = self.wait_for_priority(claim).await;
            match start(attempt(Some(guard.ticket))).await {
                Err(CompileError::Displaced) => {}
                result => return result,
            }
        }
        Err(CompileError::GivenUp(GiveUpReason::Interrupted))
    }

    /// Polls like the measurements do: the lanes admit only a few compilations.
    async fn wait_for_priority(&self, claim: Claim) -> ClaimGuard<'_> {
        let ticket = self.priority.lock().add(claim);
        let guard = ClaimGuard {
            budget: self,
            ticket,
        };
        while !self.try_grant(ticket) {
            sleep(MEASUREMENT_INTERVAL).await;
        }
        guard
    }

    fn try_grant(&self, ticket: Ticket) -> bool {
        self.priority.lock().try_grant(ticket, Instant::now())
    }
}

impl Drop for ClaimGuard<'_> {
    fn drop(&mut self) {
        self.budget.priority.lock().remove(self.ticket);
    }
}

impl<'b> Attempt<'b> {
    /// Begins to count a process.
    pub(super) const fn measure(self, pid: u32) -> MeasuredProcess<'b> {
        MeasuredProcess { attempt: self, pid }
    }
}

impl MeasuredProcess<'_> {
    /// Waits until the process must end, and returns the reason.
    pub(super) async fn over_budget(&self) -> CompileError {
        loop {
            sleep(MEASUREMENT_INTERVAL).await;
            if let Some(error) = self.record(resident_bytes(self.pid).unwrap_or(0)) {
                return error;
            }
        }
    }

    /// Stores a measurement. Returns an error if the process must end.
    fn record(&self, bytes: u64) -> Option<CompileError> {
        let Attempt {
            budget,
            holder,
            ticket,
        } = self.attempt;
        let granted = budget.priority.lock().granted();
        let mut processes = budget.processes.lock();
        let usage = Usage {
            bytes,
            holder: holder.clone(),
            ticket,
        };
        processes.insert(self.pid, usage);
        if bytes > budget.share_mib(holder) * MIB {
            return Some(CompileError::GivenUp(GiveUpReason::Memory));
        }
        let exceeds_share = |holder: &&Shareholder| {
            let own = processes.values().filter(|usage| usage.holder == **holder);
            own.map(|usage| usage.bytes).sum::<u64>() > budget.share_mib(holder) * MIB
        };
        let past_share = processes
            .values()
            .map(|usage| &usage.holder)
            .find(exceeds_share);
        let total: u64 = processes.values().map(|usage| usage.bytes).sum();
        if past_share.is_none() && total <= budget.bytes_max {
            return None;
        }
        let (largest, _) = processes
            .iter()
            .filter(|(_, usage)| past_share.is_none_or(|holder| usage.holder == *holder))
            .filter(|(_, usage)| granted.is_none() || usage.ticket != granted)
            .max_by_key(|(pid, usage)| (usage.bytes, **pid))?;
        (*largest == self.pid).then_some(CompileError::Displaced)
    }
}

impl Drop for MeasuredProcess<'_> {
    fn drop(&mut self) {
        self.attempt.budget.processes.lock().remove(&self.pid);
    }
}

/// `RssAnon` of proc(5): the memory of a process that the kernel cannot reclaim. Reading it waits for no disk.
fn resident_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::cell::Cell;

    use oprc_types::access::Team;

    use super::*;

    /// Waits for priority with a slice that has already ended.
    async fn priority<'b>(budget: &'b MemoryBudget, class: &str) -> ClaimGuard<'b> {
        let claim = Claim {
            holder: Shareholder::class(class),
            purpose: LoadPurpose::Deployment,
            slice: Duration::ZERO,
        };
        budget.wait_for_priority(claim).await
    }

    #[tokio::test]
    async fn largest_process_without_priority_makes_room() {
        let budget = &MemoryBudget::new(10);
        let holder = &Shareholder::class("A");
        let process = |pid, ticket| {
            Attempt {
                budget,
                holder,
                ticket,
            }
            .measure(pid)
        };
        let guard = priority(budget, "A").await;
        let first = process(1, Some(guard.ticket));
        let small = process(2, None);
        let large = process(3, None);
        assert_eq!(first.record(6 * MIB), None);
        assert_eq!(small.record(MIB), None);
        assert_eq!(large.record(3 * MIB), None);
        assert_eq!(first.record(6 * MIB + 1), None);
        assert_eq!(small.record(MIB), None);
        assert_eq!(large.record(3 * MIB), Some(CompileError::Displaced));
        drop(large);
        assert_eq!(small.record(3 * MIB), None);
        assert_eq!(first.record(10 * MIB), None);
        let refused = CompileError::GivenUp(GiveUpReason::Memory);
        assert_eq!(first.record(10 * MIB + 1), Some(refused));
    }

    #[tokio::test]
    async fn team_with_priority_leaves_a_quarter_to_other_teams() {
        let budget = &MemoryBudget::new(8);
        let teams = [1, 2].map(|n| Shareholder::Team(Team::from_number(u64::MAX - n).unwrap()));
        let process = |pid, holder, ticket| {
            Attempt {
                budget,
                holder,
                ticket,
            }
            .measure(pid)
        };
        let guard = priority(budget, "A").await;
        let large = process(1, &teams[0], Some(guard.ticket));
        let of_same_team = process(2, &teams[0], None);
        let of_other_team = process(3, &teams[1], None);
        assert_eq!(large.record(6 * MIB), None);
        assert_eq!(of_same_team.record(1), Some(CompileError::Displaced));
        assert_eq!(of_other_team.record(2 * MIB), None);
        drop(of_same_team);
        let refused = CompileError::GivenUp(GiveUpReason::Memory);
        assert_eq!(large.record(6 * MIB + 1), Some(refused));
        assert_eq!(of_other_team.record(2 * MIB), None);
    }

    #[tokio::test]
    async fn process_past_its_slice_makes_room_for_another_team() {
        let budget = &MemoryBudget::new(10);
        let holder = &Shareholder::class("A");
        let process = |pid, ticket| {
            Attempt {
                budget,
                holder,
                ticket,
            }
            .measure(pid)
        };
        let first_guard = priority(budget, "A").await;
        let first = process(1, Some(first_guard.ticket));
        assert_eq!(first.record(9 * MIB), None);
        let second_guard = priority(budget, "B").await;
        let second = process(2, Some(second_guard.ticket));
        assert_eq!(second.record(MIB), None);
        assert_eq!(first.record(9 * MIB), None, "both fit");
        assert_eq!(second.record(2 * MIB), None);
        assert_eq!(first.record(9 * MIB), Some(CompileError::Displaced));
    }

    #[tokio::test]
    async fn displaced_compilation_runs_again_with_priority_once_for_each_slice() {
        let budget = MemoryBudget::new(10);
        let holder = Shareholder::class("A");
        let given_up = CompileError::GivenUp(GiveUpReason::Interrupted);
        for (displacements, expected) in [
            (1, Ok(())),
            (SLICES.len(), Ok(())),
            (SLICES.len() + 1, Err(given_up)),
        ] {
            let starts = Cell::new(0_usize);
            let compile = |attempt: Attempt<'_>| {
                let earlier = starts.replace(starts.get() + 1);
                assert_eq!(attempt.ticket.is_some(), earlier > 0);
                assert_eq!(attempt.ticket, budget.priority.lock().granted());
                let result = (earlier == displacements).then_some(());
                std::future::ready(result.ok_or(CompileError::Displaced))
            };
            let result = budget.run(&holder, LoadPurpose::Calls, compile).await;
            assert_eq!(result, expected);
            assert_eq!(budget.priority.lock().granted(), None);
        }
    }
}
