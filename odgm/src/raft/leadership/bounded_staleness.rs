//! How old a follower's state may be, for reads that accept a bounded staleness.

use parking_lot::Mutex;
use tokio::time::Instant;

/// The staleness of one replica. It follows from observations of the leader's commit index.
#[derive(Default)]
pub(crate) struct Staleness(Mutex<Observations>);

#[derive(Default)]
struct Observations {
    /// At this time, all acknowledged entries were applied here.
    up_to_date_at: Option<Instant>,
    /// The commit index that this replica has not applied yet.
    pending: Option<CommitObservation>,
}

/// At time `at`, no entry after `committed` was acknowledged.
struct CommitObservation {
    at: Instant,
    committed: u64,
}

impl Observations {
    fn update(&mut self, applied: u64) {
        if let Some(observation) = self.pending.take_if(|pending| pending.committed <= applied) {
            // an observation of another leader may be older
            self.up_to_date_at = self.up_to_date_at.max(Some(observation.at));
        }
    }
}

impl Staleness {
    /// Records that at time `at`, no entry after `committed` was acknowledged. Ignored while an
    /// earlier observation is pending: replacing it again and again would keep a busy replica from
    /// ever being up to date.
    pub(crate) fn observe(&self, at: Instant, committed: u64) {
        self.0
            .lock()
            .pending
            .get_or_insert(CommitObservation { at, committed });
    }

    /// The last time at which this replica was certainly up to date. `applied` is its last applied
    /// index.
    pub(crate) fn up_to_date_at(&self, applied: u64) -> Option<Instant> {
        let mut observations = self.0.lock();
        observations.update(applied);
        observations.up_to_date_at
    }

    /// Records the last applied index.
    pub(crate) fn update(&self, applied: u64) {
        self.0.lock().update(applied);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn replica_is_up_to_date_as_of_the_last_commit_index_that_it_has_applied() {
        let staleness = Staleness::default();
        let start = Instant::now();
        assert_eq!(staleness.up_to_date_at(100), None);
        staleness.observe(start, 5);
        assert_eq!(staleness.up_to_date_at(4), None);
        staleness.observe(start + Duration::from_secs(1), 9);
        assert_eq!(
            staleness.up_to_date_at(5),
            Some(start),
            "the later observation does not hide the earlier one"
        );
        staleness.observe(start + Duration::from_secs(2), 9);
        assert_eq!(staleness.up_to_date_at(8), Some(start));
        assert_eq!(
            staleness.up_to_date_at(9),
            Some(start + Duration::from_secs(2))
        );
    }
}
