//! Checks that a new version of a class can use the stored state of the previous one.

use std::collections::BTreeMap;

use oprc_types::catalog::{Class, GivenUpFields, STATE_VERSION_FIELD, StateShape};
use oprc_types::error::{Code, Problem};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::ClassDeployment;

use crate::catalog::records::DeployRecord;

/// The reasons that an error message lists.
const LISTED_MAX: usize = 100;

/// The fields whose stored values a deployment would lose or misread, each with the reason. A
/// higher state version can change anything, because its code upgrades each object.
pub(super) fn lost_state(
    before: &Class,
    deploy: &DeployRecord,
    rules: ClusterVersion,
) -> BTreeMap<String, String> {
    let stored = version_of(before.state.as_ref());
    let next = version_of(deploy.state.as_ref());
    let mut lost = match (&before.state, &deploy.state) {
        (Some(before), Some(after)) if next <= stored => before.breaking_changes(after, rules),
        _ => BTreeMap::new(),
    };
    if next < stored {
        let reason = format!("the state version {stored} becomes {next}");
        lost.insert(STATE_VERSION_FIELD.to_owned(), reason);
    }
    lost
}

/// Rejects a deployment unless it has the consent for each field of [`lost_state`].
pub(super) fn check_state(
    before: &Class,
    deploy: &DeployRecord,
    rules: ClusterVersion,
) -> Result<(), Problem> {
    let mut lost = lost_state(before, deploy, rules);
    for consent in &deploy.lose_state {
        lost.retain(|field, _| consent != field && consent != ClassDeployment::ANY_FIELD);
    }
    if lost.is_empty() {
        return Ok(());
    }

    let Class { name, version, .. } = before;
    let flags: Vec<_> = lost
        .keys()
        .map(|field| GivenUpFields::flag(name, field))
        .collect();
    let reasons: Vec<_> = lost.into_values().collect();
    let detail = format!(
        "what version {version} of class {name} has stored would be lost or misread: {}",
        list(&reasons)
    );
    let hint = format!(
        "to keep the values of {name}, declare the state version {} and convert the fields in its \
         upgrade hook; to give them up, deploy with {} (?lose_state=CLASS.FIELD)",
        version_of(before.state.as_ref()).saturating_add(1),
        flags.join(" ")
    );
    Err(Problem::new(Code::Conflict, detail).hint(hint))
}

/// Rejects a rollback to a lower state version. Its code could not run on the objects that were
/// upgraded since.
pub(super) fn check_rollback(current: &Class, target: &Class) -> Result<(), Problem> {
    let stored = version_of(current.state.as_ref());
    let next = version_of(target.state.as_ref());
    if next >= stored {
        return Ok(());
    }
    let detail = format!(
        "version {} of class {} has the state version {next}, and objects may have {stored} by now",
        target.version, target.name
    );
    let hint = "deploy corrected code instead; to get the old state back, give it a higher state version that converts the fields";
    Err(Problem::new(Code::Conflict, detail).hint(hint))
}

/// Rejects a canary with another state version. Objects move between it and `stable`, so both must
/// read what the other stores. Also rejects one that spells a method differently, because a call of
/// a function has one name, and can run in either.
pub(super) fn check_canary(stable: &Class, deploy: &DeployRecord) -> Result<(), Problem> {
    let stored = version_of(stable.state.as_ref());
    let next = version_of(deploy.state.as_ref());
    if next != stored {
        let detail = format!(
            "the canary has the state version {next}, and class {} has {stored}",
            stable.name
        );
        return Err(Problem::new(Code::Conflict, detail)
            .hint("deploy a new state version for all objects, without a canary"));
    }

    for method in &deploy.methods {
        if let Some(before) = stable.method_like(&method.name)
            && deploy.methods.iter().all(|kept| kept.name != before.name)
        {
            let detail = format!(
                "the canary spells the method {} of class {} as {}",
                before.name, stable.name, method.name
            );
            return Err(Problem::new(Code::Conflict, detail)
                .hint("keep the spelling, or deploy the new one without a canary"));
        }
    }
    Ok(())
}

/// The objects of a class that declares no state count as those of version 1.
fn version_of(state: Option<&StateShape>) -> u32 {
    state.map_or(1, |state| state.version)
}

/// Joins the reasons of a refusal.
pub(super) fn list(broken: &[String]) -> String {
    match broken.split_at(broken.len().min(LISTED_MAX)) {
        (all, []) => all.join("; "),
        (first, rest) => format!("{}; and {} more", first.join("; "), rest.len()),
    }
}
