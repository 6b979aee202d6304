//! Records the JWT issuer whose subjects are the ids of users, so that no other issuer gets those
//! ids by accident.

use oprc_types::access::issuer_number;
use oprc_types::catalog::Founding;
use oprc_types::error::{Code, Problem};
use oprc_types::version::{ClusterVersion, Feature};
use oprc_types::wire::RecordIssuer;

use super::change_set::{CommandResult, put, unchanged};
use super::state::CatalogState;
use crate::catalog::records::CatalogItem;

/// Records the issuer if the catalog has none, or has the one that `record` replaces.
///
/// # Errors
/// `conflict` if the catalog has another issuer, or if its version cannot store one.
pub(super) fn record(state: &CatalogState, record: &RecordIssuer, index: u64) -> CommandResult {
    let founding = state.founding.unwrap_or_default();
    ClusterVersion(founding.cluster_version)
        .require(Feature::FirstIssuer, "recording an issuer")?;

    let first_issuer = Some(issuer_number(&record.issuer));
    if founding.first_issuer == first_issuer {
        return unchanged(state);
    }
    let replaced = record.replaces.as_deref().map(issuer_number);
    if founding.first_issuer.is_some() && founding.first_issuer != replaced {
        let detail = "the cluster has recorded another first issuer";
        return Err(Problem::new(Code::Conflict, detail));
    }
    let founding = Founding {
        first_issuer,
        ..founding
    };
    put(state, index, CatalogItem::Founding(founding))
}
