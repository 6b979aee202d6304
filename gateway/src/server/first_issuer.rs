//! Has the cluster record the first JWT issuer of this gateway. The authenticator accepts no JWT
//! while the cluster has another one.

use std::sync::Arc;
use std::time::Duration;

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::issuer_number;
use oprc_types::version::Feature;
use oprc_types::wire::RecordIssuer;
use tokio::time::{Instant, sleep};

use crate::auth::other_first_issuer;
use crate::deadline::Deadline;
use crate::state::GatewayState;

/// The pause after an attempt, in which its change of the catalog arrives.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Waits until the cluster can record an issuer, and ends once it has one. Logs an error if that is
/// not the first issuer of this gateway.
pub(super) async fn record_first_issuer(state: Arc<GatewayState>) {
    let Some(first) = state.config.access.issuers().first() else {
        return;
    };
    let replaced = first.replaces.as_deref().map(issuer_number);
    let request = RecordIssuer {
        issuer: first.issuer.clone(),
        replaces: first.replaces.clone(),
    };

    let mut views = state.mesh.directory().watch_catalog();
    loop {
        let founding = views
            .wait_for(|view| view.revision > 0 && view.version().has(Feature::FirstIssuer))
            .await
            .map(|view| view.founding.unwrap_or_default());
        let Ok(founding) = founding else { return };
        match founding.first_issuer {
            Some(recorded) if recorded == issuer_number(&first.issuer) => return,
            Some(recorded) if Some(recorded) != replaced => {
                return report_conflict(&state, recorded);
            }
            _ => {}
        }

        let deadline = Deadline::default_from(Instant::now()).at;
        let operation = |_| request.clone();
        let answer = state.call(
            Target::Catalog,
            deadline,
            Idempotency::Idempotent,
            operation,
        );
        if let Err(error) = answer.await {
            tracing::debug!(problem = %error.problem(), "cannot record the first JWT issuer yet");
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// The catalog has only the number of its issuer, so the log can name it only if this gateway has
/// it in another place.
fn report_conflict(state: &GatewayState, recorded: u64) {
    let mut issuers = state.config.access.issuers().iter().map(|it| &*it.issuer);
    let recorded = issuers.find(|issuer| issuer_number(issuer) == recorded);
    let error = other_first_issuer();
    let problem = error.problem();
    tracing::error!(
        recorded = recorded.unwrap_or("see record-issuer in the audit log"),
        "{}; {}",
        problem.detail,
        problem.hint
    );
}
