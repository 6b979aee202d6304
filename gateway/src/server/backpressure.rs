//! Accepts connections only as fast as the threads get through their work.
//!
//! A rejection costs about half as much as a cheap call, so rejections cannot end an overload of
//! such calls. Requests would queue in the scheduler until each client has timed out, and then come
//! back on new connections. These cost nothing while they are in the backlog of the operating
//! system, and the open ones go on.

use tokio::task::yield_now;

/// Connections that are accepted while each task that is ready runs once.
const CONNECTIONS_PER_ROUND: u64 = 32;

/// Paces the connections of one port.
#[derive(Default)]
pub(super) struct AcceptPacer {
    accepted: u64,
}

impl AcceptPacer {
    /// Counts a connection. The future completes when the next one may be accepted.
    pub(super) fn pace(&mut self) -> impl Future<Output = ()> + use<> {
        self.accepted += 1;
        let ends_round = self.accepted.is_multiple_of(CONNECTIONS_PER_ROUND);
        async move {
            if ends_round {
                // The listener may run outside the scheduler. A new task that yields passes both
                // the shared queue and that of a thread.
                drop(tokio::spawn(yield_now()).await);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn each_round_of_connections_waits_for_the_tasks_before_it() {
        let mut pacer = AcceptPacer::default();
        for _ in 0..2 {
            let waiting: Vec<_> = (0..1_000).map(|_| tokio::spawn(async {})).collect();
            for _ in 1..CONNECTIONS_PER_ROUND {
                assert!(pacer.pace().now_or_never().is_some());
            }

            pacer.pace().await;
            assert!(waiting.iter().all(tokio::task::JoinHandle::is_finished));
        }
    }
}
