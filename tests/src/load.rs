//! Background load from running clients.

use std::future::Future;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;

/// Clients that run until the load is stopped.
#[derive(Default)]
#[must_use]
pub struct BackgroundLoad {
    over: LoadStopped,
    clients: JoinSet<()>,
}

/// The signal for a client to stop.
#[derive(Clone, Default)]
pub struct LoadStopped(watch::Sender<bool>);

impl LoadStopped {
    /// Whether the load was stopped.
    pub fn is_over(&self) -> bool {
        *self.0.borrow()
    }

    /// Sleeps for this time, or until the load is stopped.
    pub async fn sleep(&self, time: Duration) {
        let mut stopped = self.0.subscribe();
        drop(tokio::time::timeout(time, stopped.wait_for(|is_over| *is_over)).await);
    }
}

impl BackgroundLoad {
    /// Adds a client.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        client: impl FnOnce(LoadStopped) -> F,
    ) {
        self.clients.spawn(client(self.over.clone()));
    }

    /// Stops the load after each client has finished its current call.
    pub async fn stop(self) {
        self.over.0.send_replace(true);
        self.clients.join_all().await;
    }
}
