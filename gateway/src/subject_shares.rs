//! What the subjects of JWTs can hold together. Pure.
//!
//! If users can register at the issuer, one attacker has several subjects, each with a fair share. Three such shares are almost a
//! whole pool. So subjects get five eighths of a pool freely, and two more in small amounts. The last eighth is for API keys.

use oprc_types::access::JWT_CALLER_PREFIX;

/// Below this part of a pool, a subject holds little. About 64 such subjects fill two eighths.
const LITTLE_HELD_DIVISOR: usize = 256;
/// Such a subject can take this part at once.
const LITTLE_TAKEN_DIVISOR: usize = 64;

pub(crate) fn is_subject(caller: &str) -> bool {
    caller.starts_with(JWT_CALLER_PREFIX)
}

/// The most that all subjects can hold of a pool of this size.
pub(crate) fn subjects_max(size: usize) -> usize {
    size - size / 8
}

/// What counts as free for `caller`, of memory of this size whose shares are multiples of the `free` bytes.
///
/// Several callers can hold the same bytes, so this does not add up what subjects hold. It keeps them from the last eighths instead.
pub(crate) fn free_for(caller: &str, free: usize, size: usize) -> usize {
    if !is_subject(caller) {
        return free;
    }
    let free = free.saturating_sub(size - subjects_max(size));
    let little = free.min(size / LITTLE_HELD_DIVISOR);
    free.saturating_sub(size / 4).max(little)
}

/// The units that a caller holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Held {
    pub(crate) own: usize,
    /// Those of all subjects, if the caller is one of them.
    pub(crate) by_subjects: Option<usize>,
}

impl Held {
    /// Whether the share of subjects lets the caller take further `units` of a pool of this size.
    pub(crate) fn may_take(self, units: usize, size: usize) -> bool {
        let is_little = self.own < size.div_ceil(LITTLE_HELD_DIVISOR)
            && units <= size.div_ceil(LITTLE_TAKEN_DIVISOR);
        let max = subjects_max(size) - if is_little { 0 } else { size / 4 };
        self.by_subjects.is_none_or(|held| held + units <= max)
    }
}
