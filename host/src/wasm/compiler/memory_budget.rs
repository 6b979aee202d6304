//! One limit on the memory of all compiler processes together. A container that runs out of memory loses all its processes.
//!
//! The size of a component does not tell how much memory its compilation needs, so the host measures its compilers. Beyond the
//! budget, it ends the largest one. That one runs again with priority, which only one compilation has at a time. So each
//! component compiles if it fits into the budget alone.

use std::collections::HashMap;
use std::fs;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::compile_error::{CompileError, GiveUpReason};

/// Time between two measurements. A thread can fill about 20 MiB in it.
const MEASUREMENT_INTERVAL: Duration = Duration::from_millis(10);

/// The memory of the compiler processes of a host.
pub(super) struct MemoryBudget {
    bytes_max: u64,
    /// The last measurement of each process, by its id.
    processes: Mutex<HashMap<u32, Usage>>,
    /// Held by the compilation with priority. Others get it in the order of their arrival.
    priority: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy)]
struct Usage {
    bytes: u64,
    has_priority: bool,
}

/// One attempt of a compilation to stay within the budget.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'b> {
    budget: &'b MemoryBudget,
    has_priority: bool,
}

/// Counts a process for the budget until it is dropped.
pub(super) struct MeasuredProcess<'b> {
    attempt: Attempt<'b>,
    pid: u32,
}

impl MemoryBudget {
    pub(super) fn new(mib: u64) -> Self {
        Self {
            bytes_max: mib.saturating_mul(1024 * 1024),
            processes: Mutex::default(),
            priority: tokio::sync::Mutex::default(),
        }
    }

    /// Runs the compilation that `start` returns, and once more with priority if it had to make room for others.
    pub(super) async fn run<'b, T, F: Future<Output = Result<T, CompileError>>>(
        &'b self,
        start: impl Fn(Attempt<'b>) -> F,
    ) -> Result<T, CompileError> {
        let attempt = |has_priority| Attempt {
            budget: self,
            has_priority,
        };
        match start(attempt(false)).await {
            Err(CompileError::Displaced) => {}
            result => return result,
        }
        let _priority = self.priority.lock().await;
        start(attempt(true)).await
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
            has_priority,
        } = self.attempt;
        let mut processes = budget.processes.lock();
        processes.insert(
            self.pid,
            Usage {
                bytes,
                has_priority,
            },
        );
        if bytes > budget.bytes_max {
            return Some(CompileError::GivenUp(GiveUpReason::Memory));
        }
        if processes.values().map(|usage| usage.bytes).sum::<u64>() <= budget.bytes_max {
            return None;
        }
        let (largest, _) = processes
            .iter()
            .filter(|(_, usage)| !usage.has_priority)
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
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn largest_process_without_priority_makes_room() {
        let budget = &MemoryBudget::new(10);
        let process = |pid, has_priority| {
            Attempt {
                budget,
                has_priority,
            }
            .measure(pid)
        };
        let first = process(1, true);
        let small = process(2, false);
        let large = process(3, false);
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
    async fn displaced_compilation_runs_again_with_priority() {
        let budget = MemoryBudget::new(10);
        let compile = |attempt: Attempt<'_>| {
            let result = attempt.has_priority.then_some(());
            std::future::ready(result.ok_or(CompileError::Displaced))
        };
        assert_eq!(budget.run(compile).await, Ok(()));
    }
}
