//! Limits the number of metric series by class and method.
//!
//! Each method, class and outcome reserves its series from a [`SeriesBudget`]. What gets none is
//! counted in the overflow series.

use std::sync::atomic::{AtomicUsize, Ordering};

use oprc_types::error::Code;

/// The label value of the overflow series. No class or method has this name, because names start
/// with a letter.
pub const OVERFLOW: &str = "_other";

/// Number of sources that calls can have, such as protocols.
pub(super) const SOURCES_MAX: usize = 4;
/// Number of outcomes: success, and each code by its number.
pub(super) const OUTCOMES: usize = 41;
const _: () = {
    assert!(
        OUTCOMES <= u64::BITS as usize,
        "some outcomes have no bit in the set of series"
    );
    let mut i = 0;
    while i < Code::ALL.len() {
        assert!(
            (Code::ALL[i] as usize) + 1 < OUTCOMES,
            "some outcomes have no counter"
        );
        i += 1;
    }
};

/// Maximum number of series of a [`CallMetrics`](super::CallMetrics).
#[derive(Debug, Clone, Copy)]
pub struct SeriesLimits {
    /// Counters by class, method, source and outcome, including those of the overflow series.
    pub series: usize,
    /// Methods with series of their own. Each has a histogram of about 20 lines.
    pub methods: usize,
    /// Classes with a size histogram of their own.
    pub classes: usize,
}

/// The limits of the gateway, and those of the host.
pub const SERIES_LIMITS: SeriesLimits = SeriesLimits {
    series: 2_000,
    methods: 500,
    classes: 500,
};
const _: () = assert!(
    SERIES_LIMITS.series > SOURCES_MAX * OUTCOMES,
    "the overflow series always exist"
);

/// The series that are still available.
#[derive(Debug)]
pub(super) struct SeriesBudget {
    pub(super) series: Budget,
    pub(super) methods: Budget,
    pub(super) classes: Budget,
}

/// A number of items that can be reserved.
#[derive(Debug)]
pub(super) struct Budget(AtomicUsize);

impl SeriesBudget {
    pub(super) fn new(limits: SeriesLimits) -> Self {
        let budget = |count| Budget(AtomicUsize::new(count));
        Self {
            series: budget(limits.series.saturating_sub(SOURCES_MAX * OUTCOMES)),
            methods: budget(limits.methods),
            classes: budget(limits.classes),
        }
    }
}

impl Budget {
    /// Reserves one item. Returns false if none is left.
    pub(super) fn reserve(&self) -> bool {
        self.0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |free| {
                free.checked_sub(1)
            })
            .is_ok()
    }

    pub(super) fn release(&self, count: usize) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }
}
