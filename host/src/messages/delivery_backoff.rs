//! The pauses of messages that stay ready after a failed delivery, such as those of a class that cannot be loaded. Pure.
//!
//! Each delivery reads the whole message, and hashes the arguments of an asynchronous call. So the pause grows if the failure
//! lasts. It begins anew with each leader.

use std::collections::HashMap;
use std::time::Duration;

use oprc_odgm::ReadyKey;

/// The pause after each of the first [`QUICK_RETRIES`] failures.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// The longest delay of a message after the cause of its failures has ended.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Most causes, such as a deployment, end within these retries. Each further failure doubles the pause.
const QUICK_RETRIES: u32 = 5;

/// The failures of the unsettled messages of one partition. The delivery window limits their number.
#[derive(Default)]
pub(super) struct DeliveryBackoff(HashMap<ReadyKey, u32>);

impl DeliveryBackoff {
    /// Counts a failed delivery, and returns the pause before the next one.
    pub(super) fn record_failure(&mut self, key: ReadyKey) -> Duration {
        let failures = self.0.entry(key).or_default();
        *failures = failures.saturating_add(1);
        let factor = 2_u32.saturating_pow(failures.saturating_sub(QUICK_RETRIES));
        PAUSE_MIN.saturating_mul(factor).min(PAUSE_MAX)
    }

    /// Forgets a settled message.
    pub(super) fn remove(&mut self, key: ReadyKey) {
        self.0.remove(&key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_of_each_message_grows_up_to_the_limit() {
        let key = ReadyKey::default();
        let other = ReadyKey { index: 1, ..key };
        let mut backoff = DeliveryBackoff::default();
        for pause_ms in [200, 200, 200, 200, 200, 400, 800, 1_600] {
            assert_eq!(backoff.record_failure(key), Duration::from_millis(pause_ms));
        }
        for _ in 0..100 {
            assert_eq!(backoff.record_failure(key), PAUSE_MAX);
        }
        assert_eq!(backoff.record_failure(other), PAUSE_MIN);
        backoff.remove(key);
        assert_eq!(backoff.record_failure(key), PAUSE_MIN);
    }
}
