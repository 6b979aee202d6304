//! `oprc class describe`: shows a class with its settings and methods.

use oprc_gateway::documents::{
    CanaryDocument, ClassDocument, IndexDocument, McpDocument, ScheduleDocument,
    StatisticsDocument, StorageDocument,
};
use oprc_types::id::ClassName;
use oprc_types::limits::MIB_U64;

use super::method_table;
use crate::arguments::address::{class_path, method_text};
use crate::client::Client;
use crate::failure::Result;
use crate::terminal::output;
use crate::terminal::relative_time::{age, expiry};

pub(super) async fn run(client: &Client, name: &ClassName) -> Result<()> {
    let class = read_class(client, name).await?;
    if client.prints_json {
        return output::json(&class);
    }
    // The description is useful also if the statistics are denied or unavailable.
    let request = client.get(&class_path(name, &["statistics"]));
    let statistics: Option<StatisticsDocument> = request.read().await.ok();
    output::line(&text(&class, statistics.and_then(|it| it.storage).as_ref()))
}

/// Reads the description of a deployed class.
pub(crate) async fn read_class(client: &Client, class: &ClassName) -> Result<ClassDocument> {
    client.get(&class_path(class, &[])).read().await
}

/// A row of the description. It is left out if it has no text.
type Property = (&'static str, Option<String>);

fn text(class: &ClassDocument, stored: Option<&StorageDocument>) -> String {
    let name = &class.class;
    let suspension = class.suspension.as_ref();
    let read_only = suspension.is_some_and(|it| it.read_only);
    let until = format!("yes, until `oprc class read-only {name} off`");
    let idle = |hours| format!("{hours} hours without a write");
    let limits = class.limits.iter().map(|(key, value)| limit(key, *value));
    let mut properties = vec![
        ("component", Some(class.digest.clone())),
        ("interface", class.interface.clone()),
        ("canary", class.canary.as_ref().map(canary)),
        ("read-only", read_only.then_some(until)),
        (
            "quarantined",
            suspension.and_then(|it| list(&it.quarantined)),
        ),
        ("grid", Some(class.grid.clone()).filter(|it| !it.is_empty())),
        ("on hosts with", list(&class.grid_selector)),
        ("colocate", class.colocate.clone()),
        ("instances", class.instances.clone()),
        ("expire after", class.expire_after_hours.map(idle)),
        ("limits", list(&limits.collect::<Vec<_>>())),
    ];
    properties.extend(access(class));
    properties.push(("storage", stored.map(storage)));
    properties.extend(class.indexes.iter().map(index));
    properties.extend(class.schedules.iter().map(schedule));
    let row = |(name, text): Property| Some([name.to_owned(), text?]);
    let table = output::table_without_header(properties.into_iter().filter_map(row));
    let version = class.version;
    let age = age(class.deployed_at_ms);
    let mut parts = vec![format!(
        "{name} version {version}, deployed {age} ago\n{table}"
    )];
    parts.extend(class.doc.clone());
    parts.push(method_table::of_class(class));
    parts.join("\n\n")
}

/// What the class may use, and who may use it.
fn access(of: &ClassDocument) -> [Property; 11] {
    let classes = |names: Option<&Vec<_>>| Some(output::list_or(names?, "no other class"));
    let tools = |mcp: &McpDocument| format!("{} (object by {})", mcp.tools.join(", "), mcp.object);
    let reach = of.reach.as_ref();
    let atomic_callers = of.allowed_atomic_callers.as_ref();
    let deployable = reach.and_then(|key| key.deployable.as_ref());
    [
        ("http to", list(&of.http_origins)),
        ("tcp to", list(&of.tcp_addresses)),
        ("networks", list(&of.networks)),
        ("mcp tools", of.mcp.as_ref().map(tools)),
        ("may use", classes(of.allowed_classes.as_ref())),
        ("used by", classes(of.allowed_callers.as_ref())),
        ("atomic callers", classes(atomic_callers)),
        ("calls as class", list(&of.as_class)),
        ("key calls", classes(reach.map(|key| &key.callable))),
        ("key reads", classes(reach.map(|key| &key.readable))),
        ("key deploys", classes(deployable)),
    ]
}

fn list(items: &[String]) -> Option<String> {
    (!items.is_empty()).then(|| items.join(", "))
}

fn canary(canary: &CanaryDocument) -> String {
    let CanaryDocument { version, share, .. } = canary;
    let age = age(canary.deployed_at_ms);
    format!("version {version} for {share}%, deployed {age} ago: ") + &canary.digest
}

/// A limit with its value. The server describes an optional limit that the manifest does not set as
/// 0, which no other limit can be.
fn limit(key: &str, value: u64) -> String {
    match value {
        0 => format!("{key}=default"),
        _ => format!("{key}={value}"),
    }
}

fn storage(it: &StorageDocument) -> String {
    let [used, quota] = [it.used_bytes, it.quota_bytes].map(|bytes| bytes / MIB_U64);
    let mut bytes = format!("{used} of {quota} MiB");
    bytes.extend((it.used_bytes >= it.quota_bytes).then_some(": only reads and deletions"));
    format!(
        "{bytes}; backlog {} of {}; outcomes {} of {}",
        it.backlog, it.backlog_max, it.outcomes, it.outcomes_max
    )
}

fn index(index: &IndexDocument) -> Property {
    let mut fields = index.fields.join(", ");
    fields.extend(list(&index.times).map(|times| format!("; times: {times}")));
    fields.extend(list(&index.words).map(|words| format!("; words: {words}")));
    fields.extend(index.unique.then_some("; unique"));
    let state = format!("{:?}", index.state).to_lowercase();
    ("index", Some(format!("{} ({fields}): {state}", index.name)))
}

/// Its times and its call: `nightly (0 3 * * *, UTC): nightly.report in 3h`.
fn schedule(it: &ScheduleDocument) -> Property {
    let call = method_text(it.object.as_deref(), &it.method);
    let mut text = format!("{} ({}, {}): {call}", it.name, it.cron, it.timezone);
    text.extend(it.next_at_ms.map(|ms| format!(" {}", expiry(ms))));
    ("schedule", Some(text))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::clock::now_ms;
    use serde_json::{Value, from_value, json};

    use crate::commands::class::versions::table;
    use crate::testing::class_document;

    /// A class with a canary for some of its objects.
    fn with_canary() -> Value {
        let three_days_ago = now_ms() - 3 * 86_400_000;
        json!({
            "class": "Counter", "version": 3, "digest": "ba7816bf8f01cfea", "deployed_at_ms": three_days_ago,
            "canary": { "version": 4, "digest": "cafe00000000beef", "share": 10, "deployed_at_ms": three_days_ago },
        })
    }

    #[test]
    fn canary_is_listed_with_its_class() {
        let echo = json!({ "class": "Echo", "version": 12, "digest": "00aa", "deployed_at_ms": now_ms() - 7_200_000 });
        insta::assert_snapshot!(table(
            &from_value::<Vec<_>>(json!([with_canary(), echo])).unwrap()
        ));
    }

    #[test]
    fn description_names_what_is_suspended() {
        let mut class = with_canary();
        let suspension = json!({ "read_only": true, "quarantined": ["charge", "refund"] });
        let more = json!({ "grid": "default", "generic": false, "limits": {}, "methods": [], "suspension": suspension });
        class
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        let text = text(&class_document(class), None);
        assert!(
            text.contains("`oprc class read-only Counter off`") && text.contains("charge, refund"),
            "{text}"
        );
    }

    #[test]
    fn description_has_limits_and_methods() {
        let count = json!({ "type": "integer", "format": "uint64" });
        let by = json!({ "name": "by", "required": true, "schema": count });
        let mut class = with_canary();
        let more = json!({
            "grid": "default", "expire_after_hours": 720, "generic": false, "http_origins": ["https://api.example"],
            "allowed_callers": [], "allowed_atomic_callers": ["Pay*"],
            "reach": { "callable": ["Audit", "Shop*"], "readable": ["Shop*"], "deployable": ["Shop*"] },
            "indexes": [{ "name": "by-status", "fields": ["status", "-due"], "state": "building" }],
            "schedules": [
                { "name": "nightly", "cron": "0 3 * * *", "timezone": "Europe/Berlin", "object": "all", "method": "reset",
                  "missed": "skip", "next_at_ms": now_ms() + 3 * 86_400_000 + 60_000 },
                { "name": "never", "cron": "* * * * *", "timezone": "UTC", "object": null, "method": "f",
                  "missed": "run-once", "next_at_ms": null },
            ],
            "limits": { "rate": 0, "cpu_ms": 500, "wall_ms": 5000 },
            "methods": [{ "schema": { "name": "increment", "params": [by], "result": count }, "readonly": false },
                        { "schema": { "name": "value", "result": count }, "readonly": true }],
        });
        class
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        insta::assert_snapshot!(text(&class_document(class), None));
    }
}
