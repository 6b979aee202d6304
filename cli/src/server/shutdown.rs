//! Serving until SIGTERM, SIGINT or a request of the caller, and draining afterwards: the gateway
//! finishes its requests, the mesh its calls, and the host closes last. A second signal ends the
//! process at once.

use std::future::Future;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::signals::Signals;
use crate::failure::{Failure, Result};

/// A stop that takes longer explains itself in the log.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// Serves until a signal arrives, the caller cancels `stop` or the server fails, then drains and
/// closes. `stop` is cancelled when draining begins. `failed` gives the reason of a failure.
pub(super) async fn serve(
    signals: &mut Signals,
    stop: CancellationToken,
    serving: impl Future<Output = ()>,
    failed: impl Future<Output = Failure>,
    close: impl Future<Output = ()>,
) -> Result<()> {
    tokio::pin!(serving);
    let result = tokio::select! {
        biased; // `serving` ends by itself after `stop`, which is no failure
        () = stop.cancelled() => Ok(()),
        () = &mut serving => Err(Failure::Stopped("the server stopped unexpectedly".into())),
        failure = failed => Err(failure),
        signal = signals.next() => {
            tracing::info!(signal, "draining");
            Ok(())
        }
    };
    stop.cancel();
    let drain = async {
        if matches!(result, Ok(()) | Err(Failure::Restart(_))) {
            serving.await;
        }
        close.await;
    };
    let second_signal = async {
        tokio::select! {
            signal = signals.next() => return signal,
            () = sleep(QUIET_TIME) => {}
        }
        tracing::warn!(
            "waiting for the running calls to finish; a second signal stops at once, and the interrupted calls may repeat their HTTP requests"
        );
        signals.next().await
    };
    tokio::select! {
        () = drain => result,
        signal = second_signal => Err(Failure::Stopped(format!("stopped without draining by a second {signal}"))),
    }
}
