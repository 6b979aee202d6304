//! The warning about replies that a host could not send. Its rate is limited, because a client can
//! cause thousands.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::error::MeshError;

/// The shortest time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Counts and logs the lost replies of a host.
#[derive(Default)]
pub(crate) struct LostReplies(Mutex<Losses>);

#[derive(Default)]
struct Losses {
    last_warning: Option<Instant>,
    /// Replies that were lost since then.
    omitted: u64,
}

impl LostReplies {
    pub(crate) fn record(&self, error: &MeshError) {
        let omitted = self.0.lock().count(Instant::now());
        if let Some(omitted) = omitted {
            tracing::warn!(%error, omitted, "a reply was lost");
        }
    }
}

impl Losses {
    /// Counts a loss. If a warning is due, returns the number of losses that got none since the
    /// last one.
    fn count(&mut self, now: Instant) -> Option<u64> {
        if self
            .last_warning
            .is_some_and(|last| now < last + WARNING_INTERVAL)
        {
            self.omitted += 1;
            return None;
        }
        self.last_warning = Some(now);
        Some(std::mem::take(&mut self.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_warning_in_each_interval_counts_the_omitted_ones() {
        let mut losses = Losses::default();
        let start = Instant::now();
        assert_eq!(losses.count(start), Some(0));
        assert_eq!(losses.count(start + WARNING_INTERVAL / 2), None);
        assert_eq!(losses.count(start + WARNING_INTERVAL), Some(1));
        assert_eq!(losses.count(start + WARNING_INTERVAL), None);
    }
}
