//! Keeps a host with a wrong clock from leading groups.
//!
//! Entries of such a host would carry the right time, because [`crate::cluster::clock`] corrects it. But its guests read the
//! system clock, and so do the checks of keys and tokens. Therefore other hosts lead until the clock is set.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::id::NodeId;
use tokio_util::sync::CancellationToken;

use super::leadership_drain::{LedGroup, drain};
use crate::raft::RaftRpc;

/// Interval of the checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks the clock of this host (`me`) until `stop` is cancelled. `groups` lists all groups on it.
pub(crate) async fn run(
    rpc: Arc<RaftRpc>,
    me: NodeId,
    groups: impl Fn() -> Vec<LedGroup> + Send,
    stop: CancellationToken,
) {
    let mut was_wrong = false;
    while stop
        .run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL))
        .await
        .is_some()
    {
        let ahead_ms = rpc.clock().wrong_by_ms();
        let is_wrong = ahead_ms.is_some();
        if is_wrong && !was_wrong {
            tracing::error!(
                ahead_ms,
                "the clock of this host differs from those of most hosts; it leads nothing until the clock is set"
            );
        }
        if is_wrong {
            let _ = stop
                .run_until_cancelled(drain(groups(), rpc.peers(), me))
                .await;
            for led in groups() {
                // a group without other voters is led here or nowhere
                if led.group.members().voters.len() > 1 {
                    led.group.disable_elections();
                }
            }
        } else if was_wrong {
            tracing::info!("the clock of this host is right again");
            for led in groups() {
                led.group.enable_elections();
            }
        }
        was_wrong = is_wrong;
    }
}
