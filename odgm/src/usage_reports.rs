//! Reports the disk space of teams to all other hosts while a team exceeds its quota here.
//!
//! A host must accept every delivery, because an outbox has the messages of all teams in one sequence. So only the sender's host
//! can refuse a message, and it may have no replica of the receiver.

use std::time::Duration;

use futures::future::join_all;
use oprc_types::wire::PeerOperation;
use tokio::time::{Instant, sleep};

use crate::peers::peer_client::PeerClient;
use crate::storage::team_quota::{REPORT_LIFETIME, TeamQuotas};

/// The pause between two reports.
const PAUSE: Duration = Duration::from_secs(1);
/// Time for a host to accept a report.
const TIMEOUT: Duration = Duration::from_secs(2);

// One lost report must not end a refusal.
const _: () = assert!(2 * (PAUSE.as_secs() + TIMEOUT.as_secs()) < REPORT_LIFETIME.as_secs());

/// Sends this host's reports, and lets those of other hosts expire, until the future is dropped.
pub(crate) async fn exchange_usage_reports(quotas: &TeamQuotas, peers: &PeerClient) {
    let mut was_exceeded = false;
    loop {
        quotas.expire_reports(Instant::now());
        let report = quotas.report();
        let is_exceeded = !report.teams.is_empty();
        // One empty report ends the refusals before the previous one expires.
        if is_exceeded || was_exceeded {
            let deadline = Instant::now() + TIMEOUT;
            let send =
                |host| peers.request(host, PeerOperation::ReportUsage(report.clone()), deadline);
            // Failures need no handling: the next report follows, or the last one expires.
            join_all(peers.others().into_iter().map(send)).await;
        }
        was_exceeded = is_exceeded;
        sleep(PAUSE).await;
    }
}
