//! Which cluster versions the processes support that call this host.
//!
//! Gateways are not in the catalog, but each of them pings all hosts. So a host knows whether a
//! connected one would be left behind by a newer version.

use std::collections::BTreeMap;
use std::time::Duration;

use oprc_types::error::{Code, Problem};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{Op, Request};
use parking_lot::Mutex;
use tokio::time::Instant;

/// A process counts as connected for this long after its last ping. It pings each second.
const CONNECTED: Duration = Duration::from_secs(5);

/// For the newest version of each caller, the time of the last ping of such a caller.
#[derive(Default)]
pub(crate) struct CallerVersions(Mutex<BTreeMap<ClusterVersion, Instant>>);

impl CallerVersions {
    /// Records a ping, or checks that the caller of an operation and this host understand each
    /// other.
    ///
    /// # Errors
    /// `unavailable` if one of them lacks the active version.
    pub(super) fn admit(&self, request: &Request, active: ClusterVersion) -> Result<(), Problem> {
        let newest = ClusterVersion(request.newest_version);
        // The caller can have learnt of a later version before this host.
        let active = active.max(ClusterVersion(request.version));
        let detail = match &request.op {
            None => {
                let newest = newest.clamp(ClusterVersion::OLDEST, ClusterVersion::newest());
                self.0.lock().insert(newest, Instant::now());
                return Ok(());
            }
            // The catalog refuses an outdated host, and tells it why.
            Some(Op::Peer(_)) => return Ok(()),
            Some(_) if newest < active => format!(
                "the cluster has version {active}, but the gateway supports only up to {newest}: upgrade it"
            ),
            Some(_) if ClusterVersion(request.version) > ClusterVersion::newest() => {
                format!(
                    "the request {}",
                    ClusterVersion(request.version).unsupported_text()
                )
            }
            Some(_) => return Ok(()),
        };
        Err(Problem::not_run(Code::Unavailable, detail))
    }

    /// The newest version that all connected processes and this one support.
    pub(crate) fn common(&self) -> ClusterVersion {
        let pings = self.0.lock();
        let connected = pings.iter().find(|(_, at)| at.elapsed() < CONNECTED);
        connected.map_or_else(ClusterVersion::newest, |(version, _)| *version)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::ReadStatus;

    use super::*;

    #[test]
    fn caller_and_host_must_both_have_the_active_version() {
        let own = ClusterVersion::NEWEST;
        let next = ClusterVersion(own.0 + 1);
        let admit = |known: ClusterVersion, newest: ClusterVersion, active| {
            let request = Request {
                version: known.0,
                newest_version: newest.0,
                op: Some(Op::ReadStatus(ReadStatus {})),
                ..Request::default()
            };
            CallerVersions::default().admit(&request, active)
        };

        admit(own, own, own).unwrap();
        admit(own, next, own).unwrap();
        let old_caller = admit(own, own, next).unwrap_err();
        assert!(old_caller.detail.ends_with("upgrade it"), "{old_caller}");
        admit(next, own, own).unwrap_err();
        let old_host = admit(next, next, own).unwrap_err();
        assert!(old_host.detail.ends_with("a newer release"), "{old_host}");
    }
}
