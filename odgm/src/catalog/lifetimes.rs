//! Since when the objects of a class have had a lifetime without interruption.
//!
//! While a class has no `expire_after_hours`, calls do not renew the timers of its objects. A timer
//! from an earlier setting then says nothing about the last call.

use oprc_types::catalog::Class;
use oprc_types::version::{ClusterVersion, Feature};

use super::state::CatalogState;

/// Sets [`Class::lifetime_since_ms`] of a class that replaces `before` at `now_ms`.
pub(super) fn with_lifetime_start(
    state: &CatalogState,
    before: Option<&Class>,
    mut class: Class,
    now_ms: u64,
) -> Class {
    let active = ClusterVersion(state.founding.map_or(0, |it| it.cluster_version));
    let has_lifetime = |variant: &Class| variant.settings.expire_after_hours > 0;
    let needs_start = active.has(Feature::ValueExpiry) && class.variants().any(has_lifetime);

    class.lifetime_since_ms = match before {
        _ if !needs_start => 0,
        Some(before) if before.variants().all(has_lifetime) => before.lifetime_since_ms,
        _ => now_ms,
    };
    class
}
