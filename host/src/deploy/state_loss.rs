//! The consent (`lose_state`) for losses of stored values that no comparison with the previous
//! version shows: an upgrade hook that deletes a field unread, and code that gets the objects of
//! newer code and drops the members that it does not declare.

use oprc_types::catalog::{CatalogView, Class, GivenUpFields, StateShape};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::version::Feature;
use oprc_types::wire::{ClassDeployment, Deployed};

use super::context::DeployContext;

/// Records in the `state` of a new version which fields its upgrade hook may delete unread: those
/// in `lose_state`, and those that earlier deployments have given up.
///
/// # Errors
/// Those of [`GivenUpFields::extended`].
pub(super) fn record_consent(
    host: &DeployContext,
    class: &ClassName,
    state: &mut StateShape,
    lose_state: &[String],
) -> Result<(), Problem> {
    let catalog = host.odgm.catalog();
    if !catalog.view().version().has(Feature::StoredValueChecks) {
        return Ok(());
    }

    let versions = catalog.stored_versions(class);
    let previous = versions.last().and_then(|version| version.state.as_ref());
    // A field that is declared again has new values, which the next upgrade must not lose.
    let upgraded = previous.filter(|previous| previous.version < state.version);
    let in_use = upgraded.map(StateShape::fields).unwrap_or_default();
    let inherited = previous.and_then(|previous| previous.given_up.clone());
    let mut given_up = inherited
        .unwrap_or_default()
        .extended(lose_state, |name| !in_use.contains_key(name))?;
    // Without a hook, the consent for all fields ends with its deployment.
    if state.version == 1 {
        given_up.names.retain(|name| name != GivenUpFields::ANY);
    }
    state.given_up = Some(given_up);
    Ok(())
}

/// Checks that the `planned` versions of a rollback keep the members that the present versions and
/// their canaries have stored. `lose_state` has items of the form `CLASS.FIELD`.
///
/// # Errors
/// `conflict`, with each member that would be dropped.
pub(super) fn check_rollback(
    view: &CatalogView,
    planned: &[Deployed],
    lose_state: &[String],
) -> Result<(), Problem> {
    let mut refusals = Vec::new();
    for Deployed { class: target, .. } in planned {
        let prefix = format!("{}.", target.name);
        let consent = lose_state.iter().filter_map(|it| it.strip_prefix(&prefix));
        let consent: Vec<_> = consent.map(str::to_owned).collect();
        // A canary has all members of its class, so it is the only writer that counts.
        let writer = view
            .class(&target.name)
            .map(|current| (current.canary.as_ref()).map_or(current, |canary| &canary.class));
        refusals.extend(writer.and_then(|it| dropped_members(view, it, target, &consent)));
    }
    Problem::combine(&refusals).map_or(Ok(()), Err)
}

/// The refusal of a `planned` canary that takes objects from the present canary, or returns some to
/// the stable version, if their new code would drop members.
pub(super) fn canary_refusal(
    view: &CatalogView,
    planned: &Deployed,
    part: &ClassDeployment,
) -> Option<Problem> {
    let stable = view.class(&planned.class.name)?;
    let canary = stable.canary.as_deref()?;
    let dropped_by = |reader| dropped_members(view, &canary.class, reader, &part.lose_state);
    let shrinks = planned.canary_percent < canary.percent;
    dropped_by(&planned.class).or_else(|| shrinks.then(|| dropped_by(stable))?)
}

/// The refusal if `reader` would drop members that `writer` stores, in a field without `consent`.
fn dropped_members(
    view: &CatalogView,
    writer: &Class,
    reader: &Class,
    consent: &[String],
) -> Option<Problem> {
    if !view.version().has(Feature::StoredValueChecks) {
        return None;
    }
    let mut dropped = (writer.state.as_ref()?).members_dropped_by(reader.state.as_ref()?);
    let consent = GivenUpFields {
        names: consent.to_vec(),
    };
    dropped.retain(|field, _| !consent.covers(field));
    if dropped.is_empty() {
        return None;
    }

    let Class { name, version, .. } = writer;
    let flags = dropped.keys().map(|field| GivenUpFields::flag(name, field));
    let flags: Vec<_> = flags.collect();
    let members: Vec<_> = dropped.into_values().collect();
    let detail = format!(
        "version {version} of class {name} stores members that the other code would drop at its \
         next write: {}",
        members.join(", ")
    );
    Some(Problem::not_run(Code::Conflict, detail).hint(format!(
        "deploy corrected code that still declares these members; to give them up, add {} \
         (lose_state in the API)",
        flags.join(" ")
    )))
}
