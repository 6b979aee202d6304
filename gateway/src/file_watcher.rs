//! Reloads files that are replaced while the gateway runs, such as certificates. The files are
//! polled every second, which also works on file systems without change notifications.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The last error of a repeated attempt, so that each error is logged once.
#[derive(Default)]
pub(crate) struct LastError(Option<String>);

impl LastError {
    /// Records `error`, and returns whether it differs from the last one.
    pub(crate) fn is_new(&mut self, error: &impl Display) -> bool {
        let text = error.to_string();
        let is_new = self.0.as_ref() != Some(&text);
        self.0 = Some(text);
        is_new
    }

    /// Records a success, and returns whether the last attempt had failed.
    pub(crate) fn clear(&mut self) -> bool {
        self.0.take().is_some()
    }
}

/// Calls `reload` every second, forever. `reload` returns whether it has loaded a changed file; if
/// it fails, the content from before stays in use. `name` describes the files in the log.
pub(crate) async fn reload_on_change<E: Display + Send + 'static>(
    name: &str,
    reload: impl Fn() -> Result<bool, E> + Send + Sync + 'static,
) {
    let reload = Arc::new(reload);
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_error = LastError::default();
    loop {
        ticks.tick().await;
        let reload = reload.clone();
        // a file system may block
        let Ok(result) = spawn_blocking(move || reload()).await else {
            continue;
        };
        match result {
            Ok(has_changed) => {
                last_error.clear();
                if has_changed {
                    tracing::info!("reloaded {name}");
                }
            }
            Err(error) => {
                if last_error.is_new(&error) {
                    tracing::error!(%error, "cannot reload {name}; the previous version stays in use");
                }
            }
        }
    }
}
