//! Waits for conditions.

use std::time::{Duration, Instant};

/// How long a test waits for a condition. It is generous, because the machine may be busy, and only
/// failing tests wait this long.
pub const PATIENCE: Duration = Duration::from_mins(1);

/// Waits until `condition` returns a value.
///
/// # Panics
/// If it has not done so within [`PATIENCE`]; the message says `what` was waited for.
pub async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    condition: impl FnMut() -> F,
) -> T {
    within(PATIENCE, what, condition).await
}

/// The same with another timeout.
///
/// # Panics
/// If it has not done so within `patience`.
pub async fn within<T, F: Future<Output = Option<T>>>(
    patience: Duration,
    what: &str,
    mut condition: impl FnMut() -> F,
) -> T {
    let end = Instant::now() + patience;
    loop {
        if let Some(value) = condition().await {
            return value;
        }
        assert!(
            Instant::now() < end,
            "timed out after {patience:?} waiting until: {what}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
