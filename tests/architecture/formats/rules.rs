//! What may differ between the last release and this program.

use std::collections::{BTreeMap, BTreeSet};

use super::line::{Kind, Line, REQUIRED};

/// The formats of the source, and the cluster versions that it supports.
pub(super) struct Program {
    pub(super) oldest: u32,
    pub(super) newest: u32,
    pub(super) lines: Vec<Line>,
}

/// The formats of the last release, under today's names.
pub(super) struct Released {
    /// The cluster version of the first release.
    pub(super) oldest: u32,
    /// That of the last one.
    pub(super) newest: u32,
    pub(super) lines: Vec<Line>,
}

impl Program {
    /// The text of the list. A released line keeps its version. A new one has that of its feature,
    /// or else the newest one.
    pub(super) fn list(&self, released: Option<&Released>) -> String {
        let known = by_key(released.map_or(&[], |released| &released.lines));
        let text = |line: &Line| {
            let version = known.get(&line.key()).and_then(|known| known.version);
            let version = version.or_else(|| self.feature_version(line));
            format!("{} {line}\n", version.unwrap_or(self.newest))
        };
        self.lines.iter().map(text).collect()
    }

    /// Each broken rule, with its remedy.
    pub(super) fn violations(&self, released: Option<&Released>) -> Vec<String> {
        let mut found = self.check_versions(released);
        let Some(released) = released else {
            return found;
        };

        let current = by_key(&self.lines);
        let kept = released.lines.iter();
        found.extend(kept.filter_map(|old| check_kept(old, current.get(&old.key()).copied())));

        let known = by_key(&released.lines);
        let owners: BTreeSet<_> = known.values().map(|it| (it.kind, it.owner())).collect();
        for line in &self.lines {
            if !known.contains_key(&line.key()) {
                let has_old_owner = owners.contains(&(line.kind, line.owner()));
                let problem = self.check_new(line, has_old_owner, released.newest);
                found.extend(problem.map(|problem| format!("`{line}` is new, so {problem}")));
            }
        }
        found
    }

    fn check_versions(&self, released: Option<&Released>) -> Vec<String> {
        let (oldest, newest) = (self.oldest, self.newest);
        let mut found = Vec::new();
        let expected = self.features().map(|(_, since)| since).max();
        let expected = expected.unwrap_or(oldest);
        if newest != expected {
            found.push(format!(
                "ClusterVersion::NEWEST must be {expected}: each later version needs a Feature"
            ));
        }

        let first = released.map_or(newest, |released| released.oldest);
        if oldest != first {
            found.push(format!(
                "ClusterVersion::OLDEST must be {first}, the version of the first release"
            ));
        }
        found
    }

    /// What a new line lacks. `released` is the cluster version of the last release.
    fn check_new(&self, line: &Line, has_old_owner: bool, released: u32) -> Option<String> {
        if has_old_owner && line.shape.starts_with(REQUIRED) {
            return Some("it needs a default: what was written for a release lacks it".into());
        }

        let has_new_feature = self.feature_version(line) > Some(released);
        match line.kind {
            Kind::Feature if !has_new_feature => {
                Some(format!("its version must be above {released}"))
            }
            Kind::Constant | Kind::Proto | Kind::Declaration | Kind::Backup if !has_new_feature => {
                Some(format!(
                    "its comment, or that of its type, must name the `Feature::` that guards it, \
                     with a version above {released}"
                ))
            }
            Kind::Wit if self.newest <= released => Some(format!(
                "it needs a Feature with a version above {released}: older hosts lack it"
            )),
            // The other packages are standards, which this project does not number.
            Kind::Wit if line.name.starts_with("oprc:") && line.gates.is_empty() => {
                Some("it needs `@since`, with a new patch number of its package".into())
            }
            _ => None,
        }
    }

    /// The name and the version of each feature.
    fn features(&self) -> impl Iterator<Item = (&String, u32)> {
        let features = self.lines.iter().filter(|line| line.kind == Kind::Feature);
        features.map(|line| (&line.name, line.shape.parse().unwrap()))
    }

    /// The version of the newest feature that the line names.
    fn feature_version(&self, line: &Line) -> Option<u32> {
        if line.gates.is_empty() {
            return None;
        }
        let named = self
            .features()
            .filter(|(name, _)| line.gates.contains(name));
        named.map(|(_, since)| since).max()
    }
}

/// What is wrong with today's form of a released line. A required key may become optional.
fn check_kept(old: &Line, current: Option<&Line>) -> Option<String> {
    let Some(current) = current else {
        let remedy = match old.kind {
            kind if kind.has_rust_names() => "keep it, or add its new name to formats/renames.txt",
            Kind::Manifest | Kind::Setting => {
                "keep it, or delete its released line and put the upgrade step into the changelog"
            }
            _ => "keep it",
        };
        return Some(format!("`{old}` is released and is gone: {remedy}"));
    };

    let allowed = [Some(old.shape.as_str()), old.shape.strip_prefix(REQUIRED)];
    (!allowed.contains(&Some(current.shape.as_str()))).then(|| {
        let shape = &current.shape;
        format!("`{old}` is released and is now `{shape}`: keep it, and add another item")
    })
}

fn by_key(lines: &[Line]) -> BTreeMap<(Kind, &str), &Line> {
    lines.iter().map(|line| (line.key(), line)).collect()
}

#[cfg(test)]
#[path = "rules_tests.rs"]
mod tests;
