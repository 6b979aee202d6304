//! Sleeps that end early when a test of a class advances the clock.

use std::sync::LazyLock;
use std::time::Duration;

use oprc_types::clock;
use tokio::sync::watch;
use tokio::time::timeout;

/// Changes each time that the clock is advanced.
static ADVANCES: LazyLock<watch::Sender<()>> = LazyLock::new(|| watch::Sender::new(()));

/// Moves the clocks of this process forward: those of the host, its partitions and its guests.
/// Timers, schedules and retries that become due run now. For tests of classes.
pub fn advance_clock(by: Duration) {
    clock::advance(by);
    ADVANCES.send_replace(());
}

/// Sleeps until a time of a partition's clock.
pub struct Sleeper(watch::Receiver<()>);

impl Default for Sleeper {
    fn default() -> Self {
        Self(ADVANCES.subscribe())
    }
}

impl Sleeper {
    /// Sleeps for this time. Returns early if the clock was advanced since the last call that
    /// returned. So no advance is missed between reading the clock and this call.
    pub async fn sleep(&mut self, time: Duration) {
        // an error means that the time is over; the sender always exists
        let _ = timeout(time, self.0.changed()).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);
    /// A test fails if a sleep takes longer.
    const TIMEOUT: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn sleep_ends_when_the_clock_was_advanced_before_or_during_it() {
        let mut sleeper = Sleeper::default();
        ADVANCES.send_replace(());
        timeout(TIMEOUT, sleeper.sleep(HOUR)).await.unwrap();
        let advance = async {
            tokio::task::yield_now().await;
            ADVANCES.send_replace(());
        };
        let sleep = async { tokio::join!(sleeper.sleep(HOUR), advance) };
        timeout(TIMEOUT, sleep).await.unwrap();
    }

    #[tokio::test]
    async fn sleep_ends_after_its_time() {
        timeout(TIMEOUT, Sleeper::default().sleep(Duration::from_millis(1)))
            .await
            .unwrap();
    }
}
