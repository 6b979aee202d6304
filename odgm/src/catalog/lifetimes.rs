//! Since when the objects of a class have had a lifetime without interruption.
//!
//! While a class has no `expire_after_hours`, calls do not renew the timers of its objects. A timer
//! from an earlier setting then says nothing about the last call.
//!
//! A shorter lifetime starts anew too. Otherwise a rollback or a typing error would at once delete
//! every object that has been idle for longer.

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
        Some(before) if before.variants().all(has_lifetime) && !shortens(before, &class) => {
            before.lifetime_since_ms
        }
        _ => now_ms,
    };
    class
}

/// Whether any object has a shorter lifetime in `after` than in `before`.
fn shortens(before: &Class, after: &Class) -> bool {
    (0..100)
        .any(|percentile| (1..hours_at(before, percentile)).contains(&hours_at(after, percentile)))
}

/// The `expire_after_hours` of the objects in a percentile. A canary serves those below its
/// percentage.
fn hours_at(class: &Class, percentile: u32) -> u32 {
    match &class.canary {
        Some(canary) if percentile < canary.percent => canary.class.settings.expire_after_hours,
        _ => class.settings.expire_after_hours,
    }
}
