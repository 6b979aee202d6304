//! Counts the host's copy of a result for the class.
//!
//! The engine copies a result out of the guest at once. Only its "fuel" limits the copy: the bytes of strings, and
//! [`VALUE_BYTES`] for each value. Then it runs the guest's `post-return` function, which can take until the end of the turn.
//!
//! The size is unknown until both have ended, so the host counts the largest one that is possible. It counts the part beyond
//! [`UNCOUNTED_BYTES`] before the copy, and the rest before the turn lets others run. So each thread has at most one uncounted copy.
//!
//! An `async func` passes its result in a call of the host, which looks like any other. So the host cannot reserve memory before
//! this copy, and gives each call only the fuel that [`UNCOUNTED_BYTES`] are enough for.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use oprc_types::error::Problem;
use oprc_types::limits::MIB;

use super::overload::no_memory;
use crate::fairness::Share;
use crate::value::{WitType, list_fuel_max, list_overhead};

/// The fuel for the arguments of one import, or for a result without lists. It is enough for the largest write and the largest
/// payload. Nothing interrupts the host while it copies and checks them.
pub(super) const COPY_BYTES: usize = 40 * MIB;
/// The engine's cost of each item of a list without a typed function. A byte of a payload costs as much.
pub(super) const VALUE_BYTES: usize = 48;
/// The memory that a copy can always have, however little the class has left.
const UNCOUNTED_BYTES: usize = 96 * MIB;
/// The fuel for the arguments of one import, if some imports have no typed function. A list of flags takes 16 times its fuel there.
pub(super) const UNTYPED_IMPORT_BYTES: usize = UNCOUNTED_BYTES / 16;
/// Text can be twice as long in UTF-8 as in the guest's encoding.
const TEXT_OVERHEAD: usize = 2;
const _: () = assert!(COPY_BYTES * TEXT_OVERHEAD <= UNCOUNTED_BYTES);

/// What a result consists of. That decides how large its copy can be.
#[derive(Debug, Clone, Copy)]
pub(super) enum ResultKind {
    /// The bytes or the text of a typed function.
    Bytes,
    /// Values without lists.
    Values,
    /// Values with lists, which take up to `overhead` bytes for each unit of fuel. With more than `fuel_max`, their enums,
    /// variants or flags could make the copy too slow.
    Lists { overhead: usize, fuel_max: usize },
}

impl ResultKind {
    /// Returns the kind of a result that the engine copies as values.
    pub(super) fn of(ty: &WitType) -> Self {
        list_overhead(ty).map_or(Self::Values, |overhead| Self::Lists {
            overhead,
            fuel_max: list_fuel_max(ty),
        })
    }

    /// The fuel for each call of the host by an `async func`.
    fn async_fuel(self) -> usize {
        match self {
            Self::Bytes | Self::Values => COPY_BYTES,
            Self::Lists { overhead, fuel_max } => {
                COPY_BYTES.min(UNCOUNTED_BYTES / overhead).min(fuel_max)
            }
        }
    }

    /// The largest copy of the result of an `async func` whose guest has `memory_bytes`.
    fn async_bytes(self, memory_bytes: usize) -> usize {
        match self {
            Self::Bytes => COPY_BYTES.min(memory_bytes) * TEXT_OVERHEAD,
            Self::Values => COPY_BYTES * TEXT_OVERHEAD,
            Self::Lists { overhead, .. } => self.async_fuel() * overhead,
        }
    }
}

/// The memory for the result of one run.
#[derive(Debug)]
pub(super) struct ResultMemory {
    share: Share,
    payload_bytes_max: usize,
    /// The most fuel for the arguments of one import.
    pub(super) import_bytes_max: usize,
    /// `None` until a function with a result is called.
    kind: Option<ResultKind>,
    /// The calls of the guest's `realloc` that come before that function. The engine does not say which function it calls.
    allocations_left: usize,
    /// Calls of the guest that have not returned. An import calls `realloc` for its result.
    depth: usize,
    /// The largest size of the copy. 0 before the function returns.
    bytes: usize,
    /// The copy got less fuel than the limits of the class allow, because the class has too little memory left.
    pub(super) is_reduced: bool,
    /// The fuel that the limits of the class allow for a result with lists. 0 before the function returns.
    class_fuel: usize,
    /// See [`Self::expect_async`]. `None` for other functions.
    async_bytes: Option<Arc<AtomicUsize>>,
}

impl ResultMemory {
    /// `share` is an empty one.
    pub(super) fn new(share: Share, payload_bytes_max: usize) -> Self {
        Self {
            share,
            payload_bytes_max,
            import_bytes_max: COPY_BYTES,
            kind: None,
            allocations_left: 0,
            depth: 0,
            bytes: 0,
            is_reduced: false,
            class_fuel: 0,
            async_bytes: None,
        }
    }

    /// Announces the call of a function whose arguments take at least this many `allocations`. If they take more, the result is
    /// counted too early.
    pub(super) fn expect(&mut self, kind: ResultKind, allocations: usize) {
        self.kind = Some(kind);
        self.allocations_left = allocations;
        self.class_fuel = 0;
    }

    /// Like [`Self::expect`], for an `async func`. Returns the largest size of a result that the guest has passed to the host so
    /// far. The caller counts it, because only the caller learns whether there is one.
    pub(super) fn expect_async(
        &mut self,
        kind: ResultKind,
        allocations: usize,
    ) -> Arc<AtomicUsize> {
        self.expect(kind, allocations);
        Arc::clone(self.async_bytes.insert(Arc::default()))
    }

    /// Notes that the guest calls the host, and has `memory_bytes`. Returns the fuel for the arguments.
    pub(super) fn enter_host(&self, memory_bytes: usize) -> usize {
        let (Some(bytes), Some(kind)) = (&self.async_bytes, self.kind) else {
            return self.import_bytes_max;
        };
        bytes.store(kind.async_bytes(memory_bytes), Ordering::Relaxed);
        kind.async_fuel().min(self.import_bytes_max)
    }

    /// Notes that the event loop runs. So the guest has returned only to wait, and not to run `post-return`. Returns the fuel for
    /// the values that the loop reads from futures.
    pub(super) fn enter_event_loop(&mut self) -> usize {
        self.bytes = 0;
        self.kind.map_or(COPY_BYTES, ResultKind::async_fuel)
    }

    /// Notes that the host calls the guest.
    pub(super) fn enter_guest(&mut self) {
        self.depth += 1;
    }

    /// Notes that the guest returns, and has `memory_bytes`. Returns the fuel for its result.
    pub(super) fn leave_guest(&mut self, memory_bytes: usize) -> usize {
        self.depth -= 1;
        let Some(kind) = self.kind.filter(|_| self.depth == 0) else {
            return 0;
        };
        if self.allocations_left > 0 {
            self.allocations_left -= 1;
            return 0;
        }
        if self.async_bytes.is_some() {
            self.bytes = kind.async_bytes(memory_bytes);
            return kind.async_fuel();
        }
        match kind {
            ResultKind::Bytes => self.reserve(COPY_BYTES.min(memory_bytes), TEXT_OVERHEAD),
            ResultKind::Values => self.reserve(COPY_BYTES, TEXT_OVERHEAD),
            ResultKind::Lists { overhead, fuel_max } => {
                // a result is larger than the guest's memory only if its items overlap
                let items = self.payload_bytes_max.min(memory_bytes);
                self.class_fuel = COPY_BYTES + items * VALUE_BYTES;
                self.reserve(self.class_fuel.min(fuel_max), overhead)
            }
        }
    }

    /// Returns the fuel of the copy, if the enums, variants or flags of the result have lowered it.
    pub(super) fn fuel_lowered_by_cases(&self) -> Option<usize> {
        let Some(kind @ ResultKind::Lists { fuel_max, .. }) = self.kind else {
            return None;
        };
        let is_lowered = if self.async_bytes.is_some() {
            fuel_max == kind.async_fuel()
        } else {
            fuel_max < self.class_fuel
        };
        is_lowered.then_some(fuel_max)
    }

    /// Reserves the memory for up to `fuel`, and returns the fuel that it is enough for.
    fn reserve(&mut self, fuel: usize, overhead: usize) -> usize {
        let wanted = fuel * overhead;
        let missing = wanted.saturating_sub(UNCOUNTED_BYTES + self.share.units());
        if missing > 0 {
            self.share.grow_up_to(missing);
        }
        self.bytes = wanted.min(UNCOUNTED_BYTES + self.share.units());
        self.is_reduced = self.bytes < wanted;
        self.bytes / overhead
    }

    /// Notes that the host has freed the copy and keeps `bytes` instead, while the guest goes on.
    ///
    /// # Errors
    /// Those of [`Self::count_copy`].
    pub(super) fn replace_copy(&mut self, bytes: usize) -> Result<(), Problem> {
        self.kind = None;
        self.bytes = bytes;
        self.count_copy()
    }

    /// Returns the share that counts the copy, unless it is empty.
    pub(super) fn take_share(&mut self) -> Option<Share> {
        (self.share.units() > 0).then(|| {
            let empty = self.share.another();
            std::mem::replace(&mut self.share, empty)
        })
    }

    /// Counts the whole copy, if there is one. Called before the turn lets others run.
    ///
    /// # Errors
    /// `overloaded` if the class has its fair share of the memory.
    pub(super) fn count_copy(&mut self) -> Result<(), Problem> {
        let missing = self.bytes.saturating_sub(self.share.units());
        if missing == 0 {
            return Ok(());
        }
        let grown = self.share.grow(missing);
        grown.map_err(|reached| no_memory(&reached))
    }
}
