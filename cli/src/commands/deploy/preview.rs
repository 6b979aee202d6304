//! The result of `oprc deploy --dry-run`: what a deployment would change.

use oprc_gateway::documents::{DeploymentPreview, SettingChange};

use crate::commands::class::exposure;
use crate::terminal::output::{self, cell, short_digest};

/// Name of the change that has the digests of the components.
const COMPONENT: &str = "component";

/// The changes, and what end users could reach afterwards.
pub(super) fn text(preview: &DeploymentPreview) -> String {
    exposure::appended_to(changes(preview), preview.exposure.as_ref())
}

/// A sentence and a table of the changes.
fn changes(preview: &DeploymentPreview) -> String {
    let DeploymentPreview { class, version, .. } = preview;
    let is_new = |change: &SettingChange| change.name == COMPONENT && change.before.is_none();
    if preview.changes.is_empty() {
        return format!("{class} would not change: it has this component and these settings");
    }
    let title = if preview.changes.iter().any(is_new) {
        format!("{class} would be a new class, with version {version}:")
    } else {
        format!("version {version} of {class} would differ from the current one:")
    };
    let rows = preview.changes.iter().map(|change| {
        let [before, after] = [&change.before, &change.after].map(|value| match value.clone() {
            Some(digest) if change.name == COMPONENT => short_digest(&digest),
            value => cell(value),
        });
        [change.name.clone(), before, after]
    });
    title + "\n\n" + &output::table(["name", "now", "then"], rows)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::{Value, from_value, json};

    fn text(version: u64, changes: &Value) -> String {
        let preview = json!({ "class": "Counter", "version": version, "changes": changes });
        super::text(&from_value(preview).unwrap())
    }

    #[test]
    fn changes_are_listed_with_both_values() {
        let changes = json!([
            { "name": "component", "before": "ba7816bf8f01cfea", "after": "cafe00000000beef" },
            { "name": "limits.cpu_ms", "before": "500", "after": "800" },
            { "name": "method reset", "before": null, "after": "reset: func()" },
        ]);
        let expected = "version 4 of Counter would differ from the current one:\n\n\
                        name           now           then\n\
                        component      ba7816bf8f01  cafe00000000\n\
                        limits.cpu_ms  500           800\n\
                        method reset   -             reset: func()";
        assert_eq!(text(4, &changes), expected);
    }

    #[test]
    fn new_and_unchanged_classes_are_named_as_such() {
        let component =
            json!([{ "name": "component", "before": null, "after": "cafe00000000beef" }]);
        assert!(text(1, &component).starts_with("Counter would be a new class, with version 1:\n"));
        assert!(text(3, &json!([])).starts_with("Counter would not change"));
    }
}
