//! Keeps a host with a wrong clock from leading groups.
//!
//! Entries of such a host would carry the right time, because [`crate::cluster::clock`] corrects it. But its guests read the
//! system clock, and so do the checks of keys and tokens. Therefore other hosts lead until the clock is set.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::id::NodeId;

use super::leadership_drain::{drain, led_groups};
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::RaftRpc;

/// Interval of the checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks the clock of this host (`me`) until it is dropped.
pub(crate) async fn run(rpc: Arc<RaftRpc>, me: NodeId, local: Arc<LocalPartitions>) {
    let mut was_wrong = false;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let ahead_ms = rpc.clock().wrong_by_ms();
        let is_wrong = ahead_ms.is_some();
        if is_wrong && !was_wrong {
            tracing::error!(
                ahead_ms,
                "the clock of this host differs from those of most hosts; it leads nothing until the clock is set"
            );
        }
        if is_wrong {
            drain(led_groups(&local), rpc.peers(), me).await;
            for group in local.all_groups() {
                // a group without other voters is led here or nowhere
                if group.members().voters.len() > 1 {
                    group.disable_elections();
                }
            }
        } else if was_wrong {
            tracing::info!("the clock of this host is right again");
            for group in local.all_groups() {
                group.enable_elections();
            }
        }
        was_wrong = is_wrong;
    }
}
