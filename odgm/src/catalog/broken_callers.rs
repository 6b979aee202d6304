//! Checks that a new version of a class does not break the callers of the previous one.
//!
//! A method is broken if
//! - it no longer exists, or can no longer be called by clients, on an object or without one,
//! - it refuses arguments that it took, or gives answers that its callers do not expect,
//! - it is no longer read-only: stale reads and other read-only methods could not call it,
//! - it is no longer atomic: its calls would stay committed if it fails.
//!
//! New methods break no callers. The generic handler accepts any method name, so its removal breaks
//! all callers; what it does with a name is unknown, so it does not replace a typed method. The
//! removal of the class's own HTTP handler breaks callers, too.

use std::collections::BTreeSet;

use oprc_types::catalog::{Class, ClassSettings, Method, MethodKind};
use oprc_types::consent::{FORCE_FLAG, accept_flags, change_name};
use oprc_types::error::{Code, Problem};
use oprc_types::loose_names;
use oprc_types::version::{ClusterVersion, Feature};

use super::compatibility::list;
use crate::catalog::records::DeployRecord;

/// The changes of a class that break callers.
struct Changes<'a> {
    class: &'a str,
    names: BTreeSet<String>,
    /// The name and the description of each.
    items: Vec<(String, String)>,
}

impl Changes<'_> {
    /// Adds a change. If an earlier one has its name, as for a parameter that is called `result`,
    /// it gets a number, so that one name never accepts two changes.
    fn add(&mut self, place: &[&str], kind: &[&str], description: String) {
        let place = [&[self.class], place].concat();
        let mut name = change_name(&place, kind);
        let mut number = 1;
        while !self.names.insert(name.clone()) {
            number += 1;
            name = change_name(&place, &[kind, &[number.to_string().as_str()]].concat());
        }
        self.items.push((name, description));
    }

    /// Adds that a method has lost a property.
    fn add_loss(&mut self, method: &str, kind: &str, predicate: &str) {
        self.add(&[method], &[kind], format!("{method} {predicate}"));
    }

    /// Adds the changes of the types of a method that both versions have.
    fn add_types(&mut self, before: &Method, now: &Method) {
        let method = before.name.as_str();
        let schema = before.parsed_schema();
        for change in schema.breaking_changes(&now.parsed_schema()) {
            let mut place = vec![method];
            place.extend(change.place.iter().map(String::as_str));
            let kind: Vec<_> = change.kind.iter().map(String::as_str).collect();
            let description = format!("in {}, {}", schema.name, change.description);
            self.add(&place, &kind, description);
        }
    }

    /// Adds the ways to call a method that end. `now` is its name in the settings `next`.
    fn add_ways(&mut self, before: &ClassSettings, name: &str, next: &ClassSettings, now: &str) {
        if !before.is_private(name) && next.is_private(now) {
            self.add_loss(name, "private", "becomes private");
        }
        if before.is_method(name) && !next.is_method(now) && !before.is_external(name) {
            self.add_loss(name, "not-method", "can no longer be called on an object");
        }
        let needed_object = before.is_atomic(name)
            || matches!(
                before.kind_of(name),
                MethodKind::Task | MethodKind::Workflow
            );
        if before.is_function(name) && !next.is_function(now) && !needed_object {
            let predicate = "can no longer be called without an object";
            self.add_loss(name, "not-function", predicate);
        }
    }
}

/// Rejects a deployment that would break callers of `before`, unless it is forced or accepts each
/// change. Returns the accepted names that match a change.
pub(super) fn check_callers(
    before: &Class,
    deploy: &DeployRecord,
    rules: ClusterVersion,
) -> Result<Vec<String>, Problem> {
    if !deploy.keep_methods && deploy.accepted.is_empty() {
        return Ok(Vec::new());
    }
    let changes = breaking_changes(before, deploy, rules).into_iter();
    let (accepted, refused): (Vec<_>, Vec<_>) =
        changes.partition(|(name, _)| deploy.accepted.contains(name));
    if refused.is_empty() || !deploy.keep_methods {
        return Ok(accepted.into_iter().map(|(name, _)| name).collect());
    }

    let (names, descriptions): (Vec<_>, Vec<_>) = refused.into_iter().unzip();
    let detail = format!(
        "callers of version {} of class {} would break: {}",
        before.version,
        before.name,
        list(&descriptions)
    );
    let flags = accept_flags(names.iter().map(String::as_str), rules);
    let hint = format!(
        "keep these methods as they are and add new ones; if no caller depends on them, add {}",
        flags.as_deref().unwrap_or(FORCE_FLAG)
    );
    Err(Problem::new(Code::Conflict, detail).hint(hint))
}

/// The name and the description of each change that breaks callers.
fn breaking_changes(
    before: &Class,
    deploy: &DeployRecord,
    rules: ClusterVersion,
) -> Vec<(String, String)> {
    let mut changes = Changes {
        class: &before.name,
        names: BTreeSet::new(),
        items: Vec::new(),
    };
    for method in &before.methods {
        let name = method.name.as_str();
        let same = deploy.methods.iter().find(|it| it.name == name);
        let respelled = || loose_names::find(&deploy.methods, |it| &it.name, name);
        let Some(now) = same.or_else(respelled) else {
            let description = format!("{} is removed", method.parsed_schema());
            changes.add(&[name], &["removed"], description);
            continue;
        };
        changes.add_types(method, now);
        if method.readonly && !now.readonly {
            changes.add_loss(name, "not-readonly", "is no longer read-only");
        }
        if rules.has(Feature::ManifestExports) {
            changes.add_ways(&before.settings, name, &deploy.settings, &now.name);
        }
    }

    for name in &before.settings.atomic {
        let is_same = |other: &String| loose_names::compare(name, other).is_eq();
        // A generic handler has all methods.
        let stays = deploy.generic || deploy.methods.iter().any(|it| is_same(&it.name));
        if stays && !deploy.settings.atomic.iter().any(is_same) {
            changes.add_loss(name, "not-atomic", "is no longer atomic");
        }
    }
    if before.generic && !deploy.generic {
        let description = "the handler, which accepts any method, is removed";
        changes.add(&[], &["removed-generic-handler"], description.to_owned());
    }
    if before.serves_http && !deploy.serves_http {
        let description = "it no longer serves requests over HTTP";
        changes.add(&[], &["removed-http-handler"], description.to_owned());
    }
    changes.items
}

#[cfg(test)]
#[path = "broken_callers_tests.rs"]
mod tests;
