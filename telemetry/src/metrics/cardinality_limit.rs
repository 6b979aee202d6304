//! Limits the number of metric series by class and method.
//!
//! Each method, class and outcome reserves its series from a [`SeriesBudget`]. What gets none is counted in
//! the overflow series. A team gets a further item only while it holds fewer than are free, so it gets at most half.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use oprc_types::access::Team;
use oprc_types::error::Code;

/// The label value of the overflow series. No class or method has this name, because names start with a
/// letter.
pub const OVERFLOW: &str = "_other";

/// Number of sources that calls can have, such as protocols.
pub(super) const SOURCES_MAX: usize = 3;
/// Number of outcomes: success, and each code by its number.
pub(super) const OUTCOMES: usize = 40;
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

/// The budgets of all classes.
#[derive(Debug)]
pub(super) struct SeriesBudgets {
    without_team: Arc<SeriesBudget>,
    by_team: HashMap<Team, Arc<SeriesBudget>>,
}

/// The series that are still available to a team, or to the classes without one.
#[derive(Debug)]
pub(super) struct SeriesBudget {
    pub(super) series: Budget,
    pub(super) methods: Budget,
    pub(super) classes: Budget,
}

/// A number of items that can be reserved.
#[derive(Debug)]
pub(super) struct Budget {
    /// All teams share it.
    free: Arc<AtomicUsize>,
    /// The items of the team. `None` for the classes without a team, which can use all items.
    held: Option<AtomicUsize>,
}

impl SeriesBudgets {
    pub(super) fn new(limits: SeriesLimits) -> Self {
        let budget = |count| Budget {
            free: Arc::new(AtomicUsize::new(count)),
            held: None,
        };
        Self {
            without_team: Arc::new(SeriesBudget {
                series: budget(limits.series.saturating_sub(SOURCES_MAX * OUTCOMES)),
                methods: budget(limits.methods),
                classes: budget(limits.classes),
            }),
            by_team: HashMap::new(),
        }
    }

    /// Returns the budget of a class with this team.
    pub(super) fn of(&mut self, team: Option<Team>) -> Arc<SeriesBudget> {
        let all = &self.without_team;
        let Some(team) = team else {
            return all.clone();
        };
        let budget = self.by_team.entry(team).or_insert_with(|| {
            Arc::new(SeriesBudget {
                series: all.series.for_team(),
                methods: all.methods.for_team(),
                classes: all.classes.for_team(),
            })
        });
        budget.clone()
    }

    /// Forgets the teams that have no classes and no series.
    pub(super) fn remove_unused(&mut self) {
        self.by_team
            .retain(|_, budget| Arc::strong_count(budget) > 1);
    }
}

impl Budget {
    fn for_team(&self) -> Self {
        Self {
            free: self.free.clone(),
            held: Some(AtomicUsize::new(0)),
        }
    }

    /// Reserves one item. Returns false if none is left, or the team has its share.
    pub(super) fn reserve(&self) -> bool {
        let held = self
            .held
            .as_ref()
            .map_or(0, |held| held.load(Ordering::Relaxed));
        let take = |free: usize| (free > held).then(|| free - 1);
        let is_reserved = self
            .free
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .is_ok();
        if is_reserved && let Some(held) = &self.held {
            held.fetch_add(1, Ordering::Relaxed);
        }
        is_reserved
    }

    pub(super) fn release(&self, count: usize) {
        self.free.fetch_add(count, Ordering::Relaxed);
        if let Some(held) = &self.held {
            held.fetch_sub(count, Ordering::Relaxed);
        }
    }
}
