//! One limit on the memory of all compiler processes together. A container that runs out of memory loses all its processes.
//!
//! The size of a component does not tell how much memory its compilation needs, so the host measures its compilers. A team gets
//! half of the budget, so two teams never displace each other. Beyond its half, the host ends the team's largest compiler. The
//! team repeats such compilations one at a time, and waits for no other team.
//!
//! Beyond the budget, the host ends a compiler of the class or team that uses most. That one runs again with priority, which only
//! one compilation has at a time. So a component compiles if it fits into its share alone.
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
use crate::fairness::{Shareholder, ShareholderQueues};
use crate::wasm::proc_files::field_bytes;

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
    /// A class or team repeats one displaced compilation at a time.
    reruns: ShareholderQueues,
    priority: Mutex<PriorityQueue>,
}

struct Usage {
    bytes: u64,
    holder: Shareholder,
    stage: Stage,
}

/// The kind of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    First,
    /// The first attempts of the same team make room for it.
    Rerun,
    /// All others make room for it, while this claim has priority.
    Priority(Ticket),
}

/// One attempt of a compilation to stay within the budget.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'b> {
    budget: &'b MemoryBudget,
    holder: &'b Shareholder,
    stage: Stage,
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
            reruns: ShareholderQueues::default(),
            priority: Mutex::default(),
        }
    }

    /// The memory that all compilations of `holder` can use together.
    pub(super) const fn share_mib(&self, holder: &Shareholder) -> u64 {
        let mib = self.bytes_max / MIB;
        match holder {
            Shareholder::Team(_) => mib / 2,
            Shareholder::Class(_) | Shareholder::Undeployed => mib,
        }
    }

    /// Runs the compilation that `start` returns, and repeats it if it had to make room for others.
    ///
    /// # Errors
    /// Those of the compilation; [`GiveUpReason::Interrupted`] if it had to make room after each of its [`SLICES`].
    pub(super) async fn run<'b, T, F: Future<Output = Result<T, CompileError>>>(
        &'b self,
        holder: &'b Shareholder,
        purpose: LoadPurpose,
        start: impl Fn(Attempt<'b>) -> F,
    ) -> Result<T, CompileError> {
        let attempt = |stage| Attempt {
            budget: self,
            holder,
            stage,
        };
        match start(attempt(Stage::First)).await {
            Err(CompileError::Displaced) => {}
            result => return result,
        }
        let reruns = self.reruns.of(holder);
        let _only_rerun = reruns.lock().await;
        // Another team can have priority for minutes, and room within the own half needs none.
        if matches!(holder, Shareholder::Team(_)) {
            match start(attempt(Stage::Rerun)).await {
                Err(CompileError::Displaced) => {}
                result => return result,
            }
        }
        for slice in SLICES {
            let claim = Claim { purpose, slice };
            let guard = self.wait_for_priority(claim).await;
            match start(attempt(Stage::Priority(guard.ticket))).await {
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
            stage,
        } = self.attempt;
        let granted = budget.priority.lock().granted().map(Stage::Priority);
        let mut processes = budget.processes.lock();
        let usage = Usage {
            bytes,
            holder: holder.clone(),
            stage,
        };
        processes.insert(self.pid, usage);
        if bytes > budget.share_mib(holder) * MIB {
            return Some(CompileError::GivenUp(GiveUpReason::Memory));
        }
        let bytes_of = |holder: &Shareholder| -> u64 {
            let own = processes.values().filter(|usage| usage.holder == *holder);
            own.map(|usage| usage.bytes).sum()
        };
        let past_share = processes
            .values()
            .map(|usage| &usage.holder)
            .find(|holder| bytes_of(holder) > budget.share_mib(holder) * MIB);
        let total: u64 = processes.values().map(|usage| usage.bytes).sum();
        if past_share.is_none() && total <= budget.bytes_max {
            return None;
        }
        let (largest, _) = processes
            .iter()
            .filter(|(_, usage)| past_share.is_none_or(|holder| usage.holder == *holder))
            .filter(|(_, usage)| Some(usage.stage) != granted)
            .max_by_key(|(pid, usage)| {
                let is_first = usage.stage == Stage::First;
                (bytes_of(&usage.holder), is_first, usage.bytes, **pid)
            })?;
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
    field_bytes(&status, "RssAnon:")?.try_into().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::cell::Cell;
    use std::task::{Context, Waker};

    use oprc_types::access::Team;

    use super::*;

    /// Waits for priority with a slice that has already ended.
    async fn priority(budget: &MemoryBudget) -> ClaimGuard<'_> {
        let claim = Claim {
            purpose: LoadPurpose::Deployment,
            slice: Duration::ZERO,
        };
        budget.wait_for_priority(claim).await
    }

    fn process<'b>(
        budget: &'b MemoryBudget,
        holder: &'b Shareholder,
        pid: u32,
        stage: Stage,
    ) -> MeasuredProcess<'b> {
        let attempt = Attempt {
            budget,
            holder,
            stage,
        };
        attempt.measure(pid)
    }

    fn team(number: u64) -> Shareholder {
        Shareholder::Team(Team::from_number(u64::MAX - number).unwrap())
    }

    #[tokio::test]
    async fn largest_process_without_priority_makes_room() {
        let budget = &MemoryBudget::new(10);
        let holder = &Shareholder::class("A");
        let guard = priority(budget).await;
        let first = process(budget, holder, 1, Stage::Priority(guard.ticket));
        let small = process(budget, holder, 2, Stage::First);
        let large = process(budget, holder, 3, Stage::First);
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
    async fn team_with_priority_leaves_half_to_others() {
        for other in [team(2), Shareholder::class("A")] {
            let budget = &MemoryBudget::new(8);
            let holder = &team(1);
            let guard = priority(budget).await;
            let large = process(budget, holder, 1, Stage::Priority(guard.ticket));
            let of_same_team = process(budget, holder, 2, Stage::First);
            let of_other = process(budget, &other, 3, Stage::First);
            assert_eq!(large.record(4 * MIB), None);
            assert_eq!(of_same_team.record(1), Some(CompileError::Displaced));
            assert_eq!(of_other.record(4 * MIB), None);
            drop(of_same_team);
            let refused = CompileError::GivenUp(GiveUpReason::Memory);
            assert_eq!(large.record(4 * MIB + 1), Some(refused));
            assert_eq!(of_other.record(4 * MIB), None);
        }
    }

    #[test]
    fn first_attempt_makes_room_for_a_larger_rerun_of_its_team() {
        let budget = &MemoryBudget::new(8);
        let holder = &team(1);
        let rerun = process(budget, holder, 1, Stage::Rerun);
        let first = process(budget, holder, 2, Stage::First);
        assert_eq!(rerun.record(3 * MIB), None);
        assert_eq!(first.record(MIB), None);
        assert_eq!(rerun.record(3 * MIB + 1), None);
        assert_eq!(first.record(MIB), Some(CompileError::Displaced));
    }

    #[test]
    fn largest_of_three_teams_makes_room_although_its_processes_are_smaller() {
        let budget = &MemoryBudget::new(10);
        let teams = [1, 2, 3].map(team);
        let halves = [1, 2].map(|pid| process(budget, &teams[0], pid, Stage::First));
        let second = process(budget, &teams[1], 3, Stage::First);
        let third = process(budget, &teams[2], 4, Stage::First);
        assert_eq!(halves[0].record(2 * MIB), None);
        assert_eq!(halves[1].record(2 * MIB), None);
        assert_eq!(second.record(3 * MIB), None);
        assert_eq!(third.record(3 * MIB), None);
        assert_eq!(third.record(3 * MIB + 1), None);
        assert_eq!(halves[1].record(2 * MIB), Some(CompileError::Displaced));
    }

    #[tokio::test]
    async fn team_repeats_one_compilation_at_a_time_and_waits_for_no_other_team() {
        let budget = &MemoryBudget::new(10);
        let teams = [1, 2].map(team);
        let _of_third_team = priority(budget).await;
        let reruns = Cell::new(0_usize);
        let compile = |attempt: Attempt<'_>| {
            let stage = attempt.stage;
            reruns.set(reruns.get() + usize::from(stage == Stage::Rerun));
            async move {
                if stage != Stage::First {
                    std::future::pending::<()>().await;
                }
                Err::<(), _>(CompileError::Displaced)
            }
        };
        let mut runs = Vec::new();
        for (holder, expected) in [(&teams[0], 1), (&teams[0], 1), (&teams[1], 2)] {
            let mut run = Box::pin(budget.run(holder, LoadPurpose::Calls, compile));
            let mut context = Context::from_waker(Waker::noop());
            assert!(run.as_mut().poll(&mut context).is_pending());
            assert_eq!(reruns.get(), expected);
            runs.push(run);
        }
    }

    #[tokio::test]
    async fn process_past_its_slice_makes_room_for_another_class() {
        let budget = &MemoryBudget::new(10);
        let holders = ["A", "B"].map(Shareholder::class);
        let first_guard = priority(budget).await;
        let first = process(budget, &holders[0], 1, Stage::Priority(first_guard.ticket));
        assert_eq!(first.record(9 * MIB), None);
        let second_guard = priority(budget).await;
        let second = process(budget, &holders[1], 2, Stage::Priority(second_guard.ticket));
        assert_eq!(second.record(MIB), None);
        assert_eq!(first.record(9 * MIB), None, "both fit");
        assert_eq!(second.record(2 * MIB), None);
        assert_eq!(first.record(9 * MIB), Some(CompileError::Displaced));
    }

    #[tokio::test]
    async fn displaced_compilation_runs_again_with_priority_once_for_each_slice() {
        let budget = MemoryBudget::new(10);
        for (holder, without_priority) in [(Shareholder::class("A"), 1), (team(1), 2)] {
            let attempts = without_priority + SLICES.len();
            let given_up = CompileError::GivenUp(GiveUpReason::Interrupted);
            for (displacements, expected) in [
                (1, Ok(())),
                (attempts - 1, Ok(())),
                (attempts, Err(given_up)),
            ] {
                let starts = Cell::new(0_usize);
                let compile = |attempt: Attempt<'_>| {
                    let earlier = starts.replace(starts.get() + 1);
                    let granted = budget.priority.lock().granted().map(Stage::Priority);
                    assert_eq!(Some(attempt.stage) == granted, earlier >= without_priority);
                    let result = (earlier == displacements).then_some(());
                    std::future::ready(result.ok_or(CompileError::Displaced))
                };
                let result = budget.run(&holder, LoadPurpose::Calls, compile).await;
                assert_eq!(result, expected);
                assert_eq!(budget.priority.lock().granted(), None);
            }
        }
    }
}
