//! The permit of a call: its slot in the engine's pool of instances, and its bytes of the host's
//! memory.
//!
//! The call of a client waits for a permit with the bytes that its method usually needs. Any other
//! call fails with `overloaded`, and the host repeats it. A run that has begun never waits for more
//! bytes, since all runs could wait for each other.
//!
//! A call keeps its permit while it waits for a nested call, so callers could use up the permits
//! that their callees need. Therefore nested calls have a reserve beyond the cap of their class.
//! Each level of nesting may use more slots of it than the one before, so the deepest call always
//! gets a slot. The recovery of an unfinished turn counts as [`RECOVERY_LEVELS`] deeper, so that
//! new calls do not keep it out.
//!
//! Tasks keep their permits for minutes, so they have slots and memory of their own. Their reserve
//! is for the growth of tasks that have sent requests: when memory is short, new tasks wait and
//! running ones finish.

use std::sync::Arc;

use oprc_pool::{Fraction, KeyedSemaphores, LimitReached, Pool, PoolUsage, Reservation};
use oprc_types::catalog::MethodKind;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::{CALL_DEPTH, KIB, MIB};
use tokio::sync::OwnedSemaphorePermit;

use crate::admission::MethodProfile;
use crate::call::CallContext;
use crate::error::{RETRY_AFTER_MS, busy};

/// The slots of a component with the most linear memories and tables. Nearly all components need
/// one.
pub(crate) const SLOTS_PER_CALL_MAX: u32 = 4;
/// More than the levels of a chain of calls with the default limits.
const RECOVERY_LEVELS: usize = CALL_DEPTH.default as usize + 1;
const LEVELS_MAX: usize = CALL_DEPTH.cap as usize + RECOVERY_LEVELS;
/// One part in this many of the memory is the reserve.
const RESERVE_DIVISOR: usize = 8;
/// The quota of a class in the other memory, and in the slots for tasks.
const CLASS_QUOTA: Fraction = Fraction(3, 4);
/// The calls of clients start within this part of the memory. The rest of the quota is for runs
/// that need more than expected, and for their nested calls.
const START_QUOTA: Fraction = Fraction(2, 3);
/// Tasks have this many slots for each four slots of turns.
const TASK_SLOTS_QUARTERS: usize = 3;
/// The bytes of a permit are a multiple of this, so that small growth does not lock the pool.
const GRANULE_BYTES: usize = 256 * KIB;

/// The slots and the memory for the calls of a host. Clones refer to the same ones.
#[derive(Debug, Clone)]
pub(crate) struct CallPermits {
    slots: Pool,
    memory: Pool,
    task_slots: Pool,
    task_memory: Pool,
    /// The most slots that a call takes, and so the slots of the reserve for each level.
    slots_per_call_max: u32,
    /// Idle instances are evicted while more slots than this are in use.
    crowded_slots: usize,
    reserve_bytes: usize,
    /// The most that a permit takes in advance. It fits into an idle host.
    expected_bytes_max: usize,
    /// Enforces the limit `concurrency`. The limit is part of the key, so a deployment that changes
    /// it starts a new count.
    limited_calls: Arc<KeyedSemaphores<(ClassName, usize)>>,
}

/// What one call holds. Dropping it returns all.
#[derive(Debug)]
pub(crate) struct CallPermit {
    slots: Reservation,
    memory: Reservation,
    /// See [`Self::open_reserve`]. `None` unless the call is a task.
    task_reserve_bytes: Option<usize>,
    limited_call: Option<OwnedSemaphorePermit>,
    /// Learns how many bytes the call needs.
    profile: Option<Arc<MethodProfile>>,
}

impl CallPermits {
    /// One class can use half of `slots`, to which the reserve is added. `bytes` include their
    /// reserve. Tasks get as many bytes again, and three quarters as many slots: each slot takes
    /// 8 GiB of addresses in each engine.
    pub(crate) fn new(slots: u32, bytes: usize) -> Self {
        let reserve_bytes = bytes / RESERVE_DIVISOR;
        let task_slots = slots as usize * TASK_SLOTS_QUARTERS / 4;
        Self {
            slots: Pool::new(slots as usize),
            memory: Pool::with_class_quota(bytes - reserve_bytes, CLASS_QUOTA),
            task_slots: Pool::with_class_quota(task_slots, CLASS_QUOTA),
            task_memory: Pool::with_class_quota(bytes - reserve_bytes, CLASS_QUOTA),
            slots_per_call_max: SLOTS_PER_CALL_MAX,
            crowded_slots: slots as usize / 2,
            reserve_bytes,
            expected_bytes_max: (bytes - reserve_bytes) / 2,
            limited_calls: Arc::new(KeyedSemaphores::new(0)),
        }
    }

    /// Like [`Self::new`], for engines without a pool. Each call takes one slot, whatever its
    /// component needs. There can be so few slots that the idle instances of one class would use up
    /// its quota, so idle instances get only a quarter of the slots.
    pub(crate) fn without_pool(slots: u32, bytes: usize) -> Self {
        Self {
            slots_per_call_max: 1,
            crowded_slots: slots as usize / 4,
            ..Self::new(slots, bytes)
        }
    }

    /// Returns how many slots [`Self::without_pool`] can get, so that [`Self::all_slots`] is at
    /// most `all_slots`.
    pub(crate) fn turn_slots_without_pool(all_slots: usize) -> u32 {
        let slots = all_slots.saturating_sub(LEVELS_MAX) * 4 / (4 + TASK_SLOTS_QUARTERS);
        slots.try_into().unwrap_or(u32::MAX)
    }

    /// Returns a permit with these `slots` and no bytes yet. The limit `concurrency` does not apply
    /// to nested calls, recovery and tasks.
    ///
    /// # Errors
    /// `overloaded` if the class has its quota of the slots, or is at its limit `concurrency`.
    pub(crate) fn acquire(&self, call: &CallContext, slots: u32) -> Result<CallPermit, Problem> {
        let mut permit = self.empty_permit(call)?;
        let purpose = if permit.is_task() {
            "tasks"
        } else {
            "running functions"
        };
        let slots = slots.min(self.slots_per_call_max);
        permit.slots.grow(slots as usize).map_err(|reached| {
            let problem = reached.problem(purpose);
            problem.retry_after_ms(RETRY_AFTER_MS)
        })?;
        Ok(permit)
    }

    /// Returns a permit with these `slots` and the expected bytes, if both are free.
    pub(crate) fn acquire_expected(&self, call: &CallContext, slots: u32) -> Option<CallPermit> {
        let mut permit = self.acquire(call, slots).ok()?;
        self.take_expected(&mut permit).then_some(permit)
    }

    /// Waits for such a permit. `evict` frees memory of one class or of any, or returns `false`.
    ///
    /// # Errors
    /// `overloaded` if the class is at its limit `concurrency`.
    pub(crate) async fn wait(
        &self,
        call: &CallContext,
        slots: u32,
        evict: impl Fn(Option<&ClassName>) -> bool,
    ) -> Result<CallPermit, Problem> {
        if let Some(permit) = self.acquire_expected(call, slots) {
            return Ok(permit);
        }

        let mut permit = self.empty_permit(call)?;
        let slots = slots.min(self.slots_per_call_max);
        let take_slots = || permit.slots.grow(slots as usize).ok();
        self.slots.wait_for(&call.class, take_slots).await;

        let take_bytes = || {
            while !self.take_expected(&mut permit) {
                // A class that has memory waits for its own calls, and leaves other classes alone.
                let own = self.memory.is_used_by(&call.class).then_some(&call.class);
                if !evict(own) {
                    return None;
                }
            }
            Some(())
        };
        self.memory.wait_for(&call.class, take_bytes).await;
        Ok(permit)
    }

    /// Tells the calls in [`Self::wait`] that there is something to evict.
    pub(crate) fn wake_waiting(&self) {
        self.memory.wake_waiting();
    }

    fn take_expected(&self, permit: &mut CallPermit) -> bool {
        let expected = permit.profile.as_deref().map_or(0, MethodProfile::bytes);
        let bytes = expected.min(self.expected_bytes_max).max(GRANULE_BYTES);
        let bytes = bytes.next_multiple_of(GRANULE_BYTES);
        permit.memory.grow_within(START_QUOTA, bytes).is_ok()
    }

    /// Returns a permit without slots and bytes.
    fn empty_permit(&self, call: &CallContext) -> Result<CallPermit, Problem> {
        let (level, reserve_bytes) = match call.chain.len() {
            depth if call.is_part_of_recovery() => (depth + RECOVERY_LEVELS, self.reserve_bytes),
            0 => (0, 0),
            depth => (depth, self.reserve_bytes / 2),
        };
        let is_task = call.kind == MethodKind::Task;
        let (slot_pool, memory_pool) = if is_task {
            (&self.task_slots, &self.task_memory)
        } else {
            (&self.slots, &self.memory)
        };
        let is_limited = level == 0 && !is_task && call.limits.concurrency > 0;
        let limited_call = is_limited.then(|| self.count_call(call)).transpose()?;
        let mut taken = slot_pool.reservation(&call.class);
        taken.set_reserve(self.reserve_slots(level));
        let mut memory = memory_pool.reservation(&call.class);
        memory.set_reserve(reserve_bytes);
        Ok(CallPermit {
            slots: taken,
            memory,
            task_reserve_bytes: is_task.then_some(self.reserve_bytes),
            limited_call,
            profile: call.client.as_ref().map(|client| client.profile.clone()),
        })
    }

    fn count_call(&self, call: &CallContext) -> Result<OwnedSemaphorePermit, Problem> {
        let class = &call.class;
        let max = call.limits.concurrency as usize;
        let calls = self.limited_calls.with_permits(&(class.clone(), max), max);
        calls.try_acquire_owned().map_err(|_| {
            busy(&format!(
                "class {class} runs {max} calls on this host, and so has reached its limit concurrency"
            ))
        })
    }

    /// The slots that an engine needs for all turns and tasks.
    pub(crate) fn all_slots(&self) -> usize {
        self.slot_usage().max + self.task_slots.usage().max
    }

    /// The bytes of tasks.
    pub(crate) fn task_bytes(&self) -> usize {
        self.task_memory.usage().in_use
    }

    /// The slots of turns, with their reserve.
    pub(crate) fn slot_usage(&self) -> PoolUsage {
        let mut usage = self.slots.usage();
        usage.max += self.reserve_slots(LEVELS_MAX);
        usage
    }

    /// The bytes of turns, with their reserve.
    pub(crate) fn memory_usage(&self) -> PoolUsage {
        let mut usage = self.memory.usage();
        usage.max += self.reserve_bytes;
        usage
    }

    /// Whether so many slots or bytes are in use that idle instances must be evicted.
    pub(crate) fn are_crowded(&self) -> bool {
        let memory = self.memory.usage();
        self.slots.usage().in_use > self.crowded_slots || memory.in_use > memory.max / 2
    }

    /// The slots of the reserve that calls up to this level may use together.
    fn reserve_slots(&self, level: usize) -> usize {
        level.min(LEVELS_MAX) * self.slots_per_call_max as usize
    }
}

impl CallPermit {
    /// Grows the permit to at least this many bytes.
    ///
    /// # Errors
    /// `overloaded` if other calls use the memory. `memory-limit` if the call would not fit even
    /// into an idle host.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), Problem> {
        if let Some(profile) = &self.profile {
            profile.record_bytes(bytes);
        }
        if bytes <= self.memory.units() {
            return Ok(());
        }
        let bytes = bytes.next_multiple_of(GRANULE_BYTES);
        let grown = self.memory.grow(bytes - self.memory.units());
        grown.map_err(|reached| no_memory(&reached, bytes))
    }

    pub(crate) fn is_task(&self) -> bool {
        self.task_reserve_bytes.is_some()
    }

    /// Lets a task grow into the reserve from now on.
    pub(crate) fn open_reserve(&mut self) {
        if let Some(bytes) = self.task_reserve_bytes {
            self.memory.set_reserve(bytes);
        }
    }

    /// Ends the call. Its instance keeps the slots and the bytes while it is idle.
    pub(crate) fn end_call(&mut self) {
        self.limited_call = None;
    }
}

fn no_memory(reached: &LimitReached, bytes: usize) -> Problem {
    let LimitReached {
        holder, held, max, ..
    } = reached;
    let class_max = CLASS_QUOTA.of(*max as u64) as usize;
    if bytes > class_max {
        let mib = class_max / MIB;
        let detail = format!("the method exceeded the {mib} MiB that this host has for one class");
        return Problem::new(Code::MemoryLimit, detail)
            .hint("give the host more memory, or use less");
    }
    busy(&format!(
        "{holder} uses its quota of the memory for running functions on this host: {} of {} MiB",
        held / MIB,
        max / MIB
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::wire::WaitingCaller;

    use super::*;
    use crate::limits::test_class;

    fn request(class: &ClassName, depth: usize, is_recovery: bool) -> CallContext {
        CallContext {
            chain: vec![WaitingCaller::default(); depth],
            is_replay: is_recovery,
            ..CallContext::blank(class.as_str(), "m").unwrap()
        }
    }

    /// Takes permits of one MiB until there are no more.
    fn take_all(permits: &CallPermits, call: &CallContext) -> Vec<CallPermit> {
        let take = || {
            let mut permit = permits.acquire(call, 1).ok()?;
            permit.grow_to(MIB).is_ok().then_some(permit)
        };
        std::iter::from_fn(take).collect()
    }

    #[test]
    fn deeper_calls_and_recovery_get_slots_in_a_full_class() {
        let permits = CallPermits::new(8, 1_024 * MIB);
        let class = test_class("A");
        let levels = [(0, false), (1, false), (16, false), (0, true), (1, true)];
        let taken = levels
            .map(|(depth, is_recovery)| take_all(&permits, &request(&class, depth, is_recovery)));
        assert_eq!(taken.each_ref().map(Vec::len), [4, 4, 60, 4, 4]);
    }

    #[test]
    fn without_a_pool_each_level_has_a_slot_for_the_largest_component() {
        let permits = CallPermits::without_pool(8, 1_024 * MIB);
        let class = test_class("A");
        let _outermost = take_all(&permits, &request(&class, 0, false));
        let acquire = |depth| permits.acquire(&request(&class, depth, false), SLOTS_PER_CALL_MAX);
        let chain: Result<Vec<_>, _> = (1..=CALL_DEPTH.cap as usize).map(acquire).collect();
        assert_eq!(permits.slot_usage().in_use, 4 + chain.unwrap().len());
    }

    #[test]
    fn without_a_pool_idle_instances_leave_a_slot_for_their_class() {
        let permits = CallPermits::without_pool(20, 1_024 * MIB);
        let call = request(&test_class("A"), 0, false);
        let mut idle = take_all(&permits, &call);
        while permits.are_crowded() {
            idle.pop();
        }
        assert_eq!([idle.len(), take_all(&permits, &call).len()], [5, 5]);
    }

    #[test]
    fn full_class_leaves_memory_for_nested_calls_recovery_and_other_classes() {
        let permits = CallPermits::new(1_000, 64 * MIB);
        let [full, other] = ["A", "B"].map(test_class);
        let requests = [
            request(&full, 0, false),
            request(&full, 1, false),
            request(&full, 0, true),
            request(&other, 0, false),
        ];
        let taken = requests.map(|request| take_all(&permits, &request));
        assert_eq!(taken.each_ref().map(Vec::len), [42, 4, 4, 10]);
        drop(taken);
        assert_eq!(permits.memory_usage().in_use, 0);
    }

    #[test]
    fn tasks_take_nothing_from_turns_and_grow_when_no_more_are_admitted() {
        let permits = CallPermits::new(100, 64 * MIB);
        let turn = request(&test_class("A"), 0, false);
        let mut task = CallContext {
            kind: MethodKind::Task,
            ..turn.clone()
        };
        task.limits.concurrency = 1;
        let mut tasks = take_all(&permits, &task);
        assert_eq!([tasks.len(), take_all(&permits, &turn).len()], [42, 42]);
        tasks[0].grow_to(2 * MIB).unwrap_err();
        tasks[0].open_reserve();
        tasks[0].grow_to(2 * MIB).unwrap();
    }

    #[test]
    fn call_is_overloaded_only_if_a_retry_can_succeed() {
        let permits = CallPermits::new(1_000, 64 * MIB);
        let class = test_class("A");
        let _others = take_all(&permits, &request(&class, 0, false));
        let mut permit = permits.acquire(&request(&class, 0, false), 1).unwrap();
        let codes = [42, 43].map(|mib| permit.grow_to(mib * MIB).unwrap_err().kind());
        assert_eq!(codes, [Code::Overloaded, Code::MemoryLimit]);
    }

    #[test]
    fn concurrency_limits_only_new_outermost_calls() {
        let permits = CallPermits::new(1_000, 64 * MIB);
        let class = test_class("A");
        let limited = |depth, is_recovery| {
            let mut call = request(&class, depth, is_recovery);
            call.limits.concurrency = 3;
            call
        };
        let mut running = take_all(&permits, &limited(0, false));
        assert_eq!(running.len(), 3);
        let _nested = permits.acquire(&limited(1, false), 1).unwrap();
        let _recovery = permits.acquire(&limited(0, true), 1).unwrap();
        running[0].end_call();
        permits.acquire(&limited(0, false), 1).unwrap();
    }
}
