//! Fits the slots and the memory of a host into the address space of its process.
//!
//! With a pool, each linear memory reserves 4 GiB of addresses, so that code needs no bounds
//! checks. The pools of both engines then take 62 TiB. A smaller pool does not help: the reserve
//! for nested calls alone would take 5 TiB, and an arm64 kernel with 39 bits has 512 GiB. So a host
//! with a smaller address space has no pool, and allocates each instance [`OnDemand`].
//!
//! No allocation may fail, so such a host divides the address space in advance:
//!
//! | part | for |
//! | --- | --- |
//! | half | the slots: stacks, and the addresses into which linear memories grow |
//! | a third | all that the host's memory bounds; see [`ADDRESSES_PER_MEMORY_BYTE`] |
//! | the rest | the program, the stacks of threads, and the reservations of the allocator |

use std::fmt;

use oprc_types::limits::MIB;

use crate::engine_config::{OnDemand, POOLED_SLOT_BYTES};
use crate::error::RuntimeError;
use crate::limits::{CallPermits, TotalMemory};

/// The slots for turns of a host with the default settings and a pool.
pub(super) const TURN_SLOTS_DEFAULT: u32 = 2_048;

const GIB: usize = 1_024 * MIB;
/// The smallest address space in which a host starts. It has capacity for the deepest chain of
/// nested calls, and for 20 other calls.
const ADDRESS_SPACE_BYTES_MIN: usize = 16 * GIB;
/// A host uses at most one byte of memory for this many addresses. Each byte can take nearly three:
/// a linear memory exists twice while it moves, a task counts only a quarter of its initial memory,
/// and loaded code is mapped beside the host's memory.
const ADDRESSES_PER_MEMORY_BYTE: usize = 8;
/// A linear memory can grow by one part in this many of the address space before it moves.
const GROWTH_DIVISOR: usize = 16_384;
const GROWTH_BYTES_MIN: usize = 2 * MIB;
/// With this much, the memory of a class with the default `memory_mib` never moves.
const GROWTH_BYTES_MAX: usize = 64 * MIB;

/// How much a host runs at once, and how it allocates instances. It is displayed as a sentence for
/// operators.
#[derive(Debug, Clone, Copy)]
pub struct Capacity {
    address_space_bytes: usize,
    turn_slots: u32,
    pub(super) memory: TotalMemory,
    /// `None` if the engines have pools.
    pub(super) on_demand: Option<OnDemand>,
}

impl Capacity {
    /// Returns the capacity of a host with the default settings that is started like this process.
    ///
    /// # Errors
    /// The address space is too small for a host.
    pub fn of_this_process() -> Result<Self, RuntimeError> {
        let bytes = oprc_system::address_space_bytes();
        Self::new(TURN_SLOTS_DEFAULT, TotalMemory::new(None), bytes)
    }

    /// Returns as much of `turn_slots` and `memory` as fits into the address space.
    ///
    /// # Errors
    /// The address space is smaller than [`ADDRESS_SPACE_BYTES_MIN`].
    pub(super) fn new(
        turn_slots: u32,
        memory: TotalMemory,
        address_space_bytes: usize,
    ) -> Result<Self, RuntimeError> {
        let slot_bytes = address_space_bytes / 2;
        let pooled = Self {
            address_space_bytes,
            turn_slots,
            memory,
            on_demand: None,
        };
        if pooled.permits().all_slots() <= slot_bytes / POOLED_SLOT_BYTES {
            return Ok(pooled);
        }
        if address_space_bytes < ADDRESS_SPACE_BYTES_MIN {
            return Err(RuntimeError::Engine(format!(
                "this process has an address space of {} MiB, and a host needs at least {} GiB: \
                 raise the limit with `ulimit -v`, or with LimitAS= in a systemd unit",
                address_space_bytes / MIB,
                ADDRESS_SPACE_BYTES_MIN / GIB
            )));
        }

        // A power of two, because compiled code is stored for each value.
        let growth_bytes = (address_space_bytes / GROWTH_DIVISOR).next_power_of_two();
        let on_demand = OnDemand {
            growth_bytes: growth_bytes.clamp(GROWTH_BYTES_MIN, GROWTH_BYTES_MAX),
        };
        let all_slots = slot_bytes / on_demand.slot_bytes();
        Ok(Self {
            address_space_bytes,
            turn_slots: turn_slots.min(CallPermits::turn_slots_without_pool(all_slots)),
            memory: memory.at_most(address_space_bytes / ADDRESSES_PER_MEMORY_BYTE),
            on_demand: Some(on_demand),
        })
    }

    /// Whether instances come from a pool. Calls are slower without one.
    pub fn has_pool(&self) -> bool {
        self.on_demand.is_none()
    }

    /// Creates the permits for the calls of a host with this capacity.
    pub(super) fn permits(&self) -> CallPermits {
        let bytes = self.memory.call_bytes();
        if self.has_pool() {
            CallPermits::new(self.turn_slots, bytes)
        } else {
            CallPermits::without_pool(self.turn_slots, bytes)
        }
    }
}

impl fmt::Display for Capacity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slots = self.turn_slots;
        if self.has_pool() {
            return write!(f, "a host has {slots} slots for calls, in an instance pool");
        }
        write!(
            f,
            "{} GiB of addresses are too few for an instance pool, so calls are slower. A host has \
             {slots} slots for calls, and uses at most {} MiB of memory",
            self.address_space_bytes / GIB,
            self.memory.bytes() / MIB
        )
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn capacity(address_space_bytes: usize) -> Result<Capacity, RuntimeError> {
        let memory = TotalMemory::new(Some(8_192));
        Capacity::new(TURN_SLOTS_DEFAULT, memory, address_space_bytes)
    }

    #[test]
    fn address_space_of_47_bits_has_the_whole_pool() {
        let full = capacity(1 << 47).unwrap();
        assert!(full.has_pool());
        assert_eq!((full.turn_slots, full.memory.bytes()), (2_048, 8 * GIB));
    }

    /// `docs/reference/limits.md` has these numbers.
    #[test]
    fn smaller_address_space_has_fewer_slots_and_no_pool() {
        for (gib, slots, memory_gib) in [(4_096, 2_048, 8), (512, 437, 8), (16, 20, 2)] {
            let small = capacity(gib * GIB).unwrap();
            assert!(!small.has_pool());
            let found = (small.turn_slots, small.memory.bytes());
            assert_eq!(found, (slots, memory_gib * GIB), "{gib} GiB");
        }
    }

    #[test]
    fn all_slots_fit_into_half_of_any_address_space() {
        for gib in 16..5_000 {
            let small = capacity(gib * GIB).unwrap();
            let bytes = small.permits().all_slots() * small.on_demand.unwrap().slot_bytes();
            assert!(bytes <= gib * GIB / 2 && small.turn_slots >= 20, "{small}");
        }
    }

    #[test]
    fn host_needs_a_minimum_of_addresses() {
        let error = capacity(ADDRESS_SPACE_BYTES_MIN - 1).unwrap_err();
        assert!(error.to_string().contains("ulimit -v"), "{error}");
    }
}
