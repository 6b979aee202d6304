//! Checks that a new version of a class does not break the callers or the stored state of the
//! previous one.

use std::collections::BTreeMap;

use oprc_types::catalog::{Class, GivenUpFields, Method, STATE_VERSION_FIELD, StateShape};
use oprc_types::error::{Code, Problem};
use oprc_types::loose_names;
use oprc_types::version::ClusterVersion;
use oprc_types::wire::ClassDeployment;

use crate::catalog::records::DeployRecord;

/// Broken methods that an error message lists.
const LISTED_MAX: usize = 100;

/// Rejects a deployment that would break callers of `before`, unless it is forced.
///
/// A method is broken if
/// - it no longer exists,
/// - it refuses arguments that it took, or gives answers that its callers do not expect,
/// - it is no longer read-only: stale reads and other read-only methods could not call it,
/// - it is no longer atomic: its calls would stand if it fails.
///
/// New methods break no callers. The generic handler accepts any method name, so its removal breaks
/// all callers; what it does with a name is unknown, so a class may replace typed methods by it
/// only with `force`. The removal of the class's own HTTP handler breaks callers, too.
pub(super) fn check_callers(before: &Class, deploy: &DeployRecord) -> Result<(), Problem> {
    if !deploy.keep_methods {
        return Ok(());
    }
    let mut broken: Vec<String> = before
        .methods
        .iter()
        .filter_map(|method| breaking_change(method, &deploy.methods))
        .collect();
    broken.extend(no_longer_atomic(before, deploy));
    if before.generic && !deploy.generic {
        broken.push("the handler, which accepts any method, is removed".to_owned());
    }
    if before.serves_http && !deploy.serves_http {
        broken.push("it no longer serves requests over HTTP".to_owned());
    }
    if broken.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "callers of version {} of class {} would break: {}",
        before.version,
        before.name,
        list(&broken)
    );
    Err(Problem::new(Code::Conflict, detail).hint(
        "keep these methods as they are and add new ones, or deploy with ?force=true (oprc deploy --force) if no caller depends on them",
    ))
}

/// Describes each method that stays, but not atomic. A generic handler has all methods.
fn no_longer_atomic(before: &Class, deploy: &DeployRecord) -> impl Iterator<Item = String> {
    before.settings.atomic.iter().filter_map(|name| {
        let is_same = |other: &String| loose_names::compare(name, other).is_eq();
        let stays = deploy.generic || deploy.methods.iter().any(|it| is_same(&it.name));
        let is_atomic = deploy.settings.atomic.iter().any(is_same);
        (stays && !is_atomic).then(|| format!("{name} is no longer atomic"))
    })
}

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

/// Describes what breaks callers of a method, if anything does.
fn breaking_change(before: &Method, after: &[Method]) -> Option<String> {
    let schema = before.parsed_schema();
    let same = after.iter().find(|method| method.name == before.name);
    let respelled = || loose_names::find(after, |method| &method.name, &before.name);
    let Some(now) = same.or_else(respelled) else {
        return Some(format!("{schema} is removed"));
    };
    let changes = schema.breaking_changes(&now.parsed_schema());
    if !changes.is_empty() {
        return Some(format!("in {}, {}", schema.name, changes.join(", and ")));
    }
    (before.readonly && !now.readonly).then(|| format!("{} is no longer read-only", schema.name))
}

fn list(broken: &[String]) -> String {
    match broken.split_at(broken.len().min(LISTED_MAX)) {
        (all, []) => all.join("; "),
        (first, rest) => format!("{}; and {} more", first.join("; "), rest.len()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::wit_types::WitType::{self, U32, U64};

    fn method(name: &str, params: &[(&str, WitType)], result: Option<&WitType>) -> Method {
        let params = params
            .iter()
            .map(|(name, ty)| ((*name).to_owned(), ty.clone()));
        Method::from_wit(name, &params.collect::<Vec<_>>(), result)
    }

    fn unforced() -> DeployRecord {
        DeployRecord {
            keep_methods: true,
            ..DeployRecord::default()
        }
    }

    fn add() -> Method {
        method("add", &[("by", U64)], Some(&U64))
    }

    fn value() -> Method {
        Method {
            readonly: true,
            ..method("value", &[], Some(&U64))
        }
    }

    /// The error if the methods `add` and `value` are replaced by `after`.
    fn error(after: Vec<Method>) -> Option<String> {
        let before = Class {
            name: "C".into(),
            version: 3,
            methods: vec![add(), value()],
            ..Class::default()
        };
        let deploy = DeployRecord {
            methods: after,
            ..unforced()
        };
        let problem = check_callers(&before, &deploy).err()?;
        assert_eq!(problem.kind(), Code::Conflict);
        Some(problem.detail)
    }

    #[test]
    fn compatible_changes_are_accepted() {
        assert_eq!(error(vec![add(), value()]), None);
        assert_eq!(error(vec![add(), method("more", &[], None), value()]), None);
        assert_eq!(
            error(vec![
                Method {
                    readonly: true,
                    ..add()
                },
                value()
            ]),
            None
        );
    }

    #[test]
    fn error_lists_each_broken_method_and_its_change() {
        let detail = error(vec![]).unwrap();
        assert!(detail.contains("version 3 of class C"), "{detail}");
        assert!(
            detail.ends_with(": add(by: uint64): uint64 is removed; value(): uint64 is removed"),
            "{detail}"
        );
        for (changed, change) in [
            (
                method("add", &[("by", U32)], Some(&U64)),
                "by: uint64 becomes uint32",
            ),
            (
                method("add", &[("n", U64)], Some(&U64)),
                "by is replaced by n",
            ),
            (method("add", &[], Some(&U64)), "by is removed"),
            (method("add", &[("by", U64)], None), "the result is removed"),
        ] {
            let detail = error(vec![changed, value()]).unwrap();
            assert!(detail.ends_with(&format!(": in add, {change}")), "{detail}");
        }
        let detail = error(vec![
            add(),
            Method {
                readonly: false,
                ..value()
            },
        ])
        .unwrap();
        assert!(
            detail.ends_with(": value is no longer read-only"),
            "{detail}"
        );
    }

    #[test]
    fn removed_generic_handler_breaks_callers() {
        let before = Class {
            name: "C".into(),
            version: 1,
            generic: true,
            ..Class::default()
        };
        let typed = DeployRecord {
            methods: vec![add()],
            ..unforced()
        };
        assert!(
            check_callers(&before, &typed)
                .unwrap_err()
                .detail
                .contains("any method")
        );
        let generic = DeployRecord {
            generic: true,
            ..unforced()
        };
        assert!(check_callers(&before, &generic).is_ok());
    }

    #[test]
    fn removed_http_handler_breaks_callers() {
        let before = Class {
            name: "C".into(),
            version: 1,
            serves_http: true,
            ..Class::default()
        };
        assert!(
            check_callers(&before, &unforced())
                .unwrap_err()
                .detail
                .contains("over HTTP")
        );
        assert!(
            check_callers(
                &before,
                &DeployRecord {
                    serves_http: true,
                    ..unforced()
                }
            )
            .is_ok()
        );
    }

    #[test]
    fn long_lists_are_cut() {
        let methods = (0..=LISTED_MAX)
            .map(|n| method(&format!("m{n}"), &[], None))
            .collect();
        let before = Class {
            methods,
            ..Class::default()
        };
        let problem = check_callers(&before, &unforced()).unwrap_err();
        assert!(
            problem.detail.ends_with("m99() is removed; and 1 more"),
            "{}",
            problem.detail
        );
    }
}
