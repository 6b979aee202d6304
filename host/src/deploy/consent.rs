//! The changes that a deployer accepts by name. Each check asks here before it refuses a change.
//!
//! The catalog checks the callers of a class itself, because another deployment can replace the
//! class until the commit. It reports the names that it has used in `Deployed::accepted`.

use std::collections::BTreeSet;

use oprc_types::consent::{accept_flags, class_of};
use oprc_types::error::Problem;
use oprc_types::version::ClusterVersion;
use oprc_types::wire::Deployed;
use parking_lot::Mutex;

use super::context::DeployContext;

/// A reason against a deployment that a consent overrides. Several can have the same name.
pub(super) struct Objection {
    /// See [`oprc_types::consent`].
    pub(super) name: String,
    pub(super) problem: Problem,
}

/// The names that one request accepts.
pub(super) struct Consent {
    accepted: BTreeSet<String>,
    /// The accepted names that no check has asked for yet.
    unmatched: Mutex<BTreeSet<String>>,
    version: ClusterVersion,
}

impl Consent {
    pub(super) fn new(host: &DeployContext, names: &[String]) -> Self {
        let accepted: BTreeSet<_> = names.iter().cloned().collect();
        Self {
            unmatched: Mutex::new(accepted.clone()),
            accepted,
            version: host.odgm.catalog().view().version(),
        }
    }

    /// Whether the request accepts the change with this name, which then counts as matched.
    pub(super) fn accepts(&self, name: &str) -> bool {
        self.unmatched.lock().remove(name);
        self.accepted.contains(name)
    }

    /// Notes that the catalog has found the changes with these names.
    pub(super) fn mark_matched(&self, names: &[String]) {
        self.unmatched.lock().retain(|name| !names.contains(name));
    }

    /// Adds the details of the accepted `objections` to `warnings`, and returns the others.
    /// `accepts_all` is the option that accepts all changes of this kind.
    pub(super) fn overrule(
        &self,
        objections: Vec<Objection>,
        accepts_all: bool,
        warnings: &mut Vec<String>,
    ) -> Vec<Objection> {
        let is_accepted = |it: &Objection| self.accepts(&it.name) || accepts_all;
        let (accepted, refused): (Vec<_>, Vec<_>) = objections.into_iter().partition(is_accepted);
        warnings.extend(accepted.into_iter().map(|it| it.problem.detail));
        refused
    }

    /// Returns the refusal for `objections`, if there are any. `advice` makes the last line of its
    /// hint from the result of [`accept_flags`].
    pub(super) fn refusal(
        &self,
        objections: Vec<Objection>,
        advice: impl FnOnce(Option<String>) -> String,
    ) -> Option<Problem> {
        let flags = accept_flags(objections.iter().map(|it| it.name.as_str()), self.version);
        let problems: Vec<_> = objections.into_iter().map(|it| it.problem).collect();
        let refusal = Problem::combine(&problems)?;
        let hint = format!("{}\n{}", refusal.hint, advice(flags));
        Some(refusal.hint(hint.trim_start()))
    }

    /// Returns the warnings about unmatched names for each of the `planned` versions. The first one
    /// gets those about names of other classes. These are no errors, because a pipeline repeats
    /// its command after the change is deployed.
    pub(super) fn unmatched_warnings(&self, planned: &[Deployed]) -> Vec<Vec<String>> {
        let mut warnings = vec![Vec::new(); planned.len().max(1)];
        for name in self.unmatched.lock().iter() {
            let index = planned
                .iter()
                .position(|it| it.class.name == class_of(name));
            warnings[index.unwrap_or(0)].push(format!(
                "the accepted name {name} matches no refused change; remove it if the change is \
                 deployed already"
            ));
        }
        warnings
    }
}
