//! `?dry_run=true`: what a deployment would change.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::access::ClassPatterns;
use oprc_types::catalog::{
    Class, ClassSettings, Colocation, ConfigValue, Index, InstancePolicy, MethodKind, MissedRuns,
    Schedule, SocketMethods, StuckTurnPolicy, Trigger,
};
use oprc_types::limits::LIMIT_SETTINGS;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::admin::classes::exposure::ExposureDocument;
use crate::admin::text::non_empty;
use crate::auth::Caller;
use crate::error::ProblemDocument;

/// The component, methods and settings of a class as texts, by name. Settings that are not set are
/// left out.
type Settings = BTreeMap<String, String>;

/// What a deployment would change in its classes, and why it would be refused.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ProjectPlan {
    /// Without the classes that no consent would make acceptable.
    pub classes: Vec<DeploymentPreview>,
    /// The error that the deployment would get, with the reasons of all classes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ProblemDocument>)]
    pub refusal: Option<Box<RawValue>>,
    /// The warnings of the deployment, such as that it cannot be rolled back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// What a deployment would change in one class.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct DeploymentPreview {
    /// The class's name.
    pub class: String,
    /// The version that the deployment would create; the current one if nothing would change.
    pub version: u64,
    /// The differences to the current version, ordered by name. All settings if the class is new.
    pub changes: Vec<SettingChange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exposure: Option<ExposureDocument>,
}

/// A difference between two versions of a class.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SettingChange {
    /// `component`, `method NAME`, `field NAME`, `state version`, a key of the manifest, or a limit
    /// from the deploying key, such as `key calls`.
    pub name: String,
    /// Null if only the new version has it.
    pub before: Option<String>,
    /// Null if the new version does not have it.
    pub after: Option<String>,
}

impl DeploymentPreview {
    /// The difference between the `current` version and the `checked` one.
    pub(super) fn new(current: Option<&Class>, checked: &Class, reader: &Caller) -> Self {
        let before = current.map(settings).unwrap_or_default();
        let mut after = settings(checked);
        for index in current.map_or_else(Vec::new, |current| rebuilt_indexes(current, checked)) {
            if let Some(text) = after.get_mut(&format!("index {}", index.name)) {
                text.push_str("; is rebuilt with new rules");
            }
        }
        Self {
            class: checked.name.clone(),
            version: checked.version,
            changes: changes(before, after),
            exposure: ExposureDocument::new(checked, reader),
        }
    }
}

/// The indexes of `next` that `current` has for the same fields, but with other defaults or orders.
fn rebuilt_indexes<'a>(current: &Class, next: &'a Class) -> Vec<&'a Index> {
    let has_other_rules = |index: &&Index| {
        let mut before = current.settings.indexes.iter();
        before
            .any(|it| it.name == index.name && it.fields == index.fields && it.rules != index.rules)
    };
    next.settings
        .indexes
        .iter()
        .filter(has_other_rules)
        .collect()
}

fn changes(mut before: Settings, mut after: Settings) -> Vec<SettingChange> {
    let names: BTreeSet<_> = before.keys().chain(after.keys()).cloned().collect();
    let pairs = names.into_iter().map(|name| SettingChange {
        before: before.remove(&name),
        after: after.remove(&name),
        name,
    });
    pairs.filter(|pair| pair.before != pair.after).collect()
}

fn settings(class: &Class) -> Settings {
    let settings = &class.settings;
    let mut texts = BTreeMap::from([("component".to_owned(), hex::encode(&class.digest))]);
    for method in class.described_methods() {
        let schema = method.parsed_schema();
        let mut text = schema.to_string();
        text.extend(method.readonly.then_some(", read-only"));
        text.extend(settings.is_atomic(&method.name).then_some(", atomic"));
        text.extend(settings.is_external(&method.name).then_some(", external"));
        let kind = settings.kind_of(&method.name);
        text.extend((kind == MethodKind::Task).then_some(", task"));
        text.extend((kind == MethodKind::Workflow).then_some(", workflow"));
        texts.insert(format!("method {}", schema.name), text);
    }
    if let Some(state) = &class.state {
        texts.insert("state version".to_owned(), state.version.to_string());
        let fields = state.fields().into_iter();
        texts.extend(fields.map(|(name, text)| (format!("field {name}"), text)));
    }
    for (setting, value) in LIMIT_SETTINGS.iter().zip(settings.limits.values()) {
        texts.insert(format!("limits.{}", setting.key), value.to_string());
    }
    for index in &settings.indexes {
        let mut text = index.fields.join(", ");
        text.extend(list(&index.times).map(|times| format!("; times: {times}")));
        text.extend(list(&index.words).map(|words| format!("; words: {words}")));
        text.extend(index.is_unique.then_some("; unique"));
        texts.insert(format!("index {}", index.name), text);
    }
    for schedule in &settings.schedules {
        let name = format!("schedule {}", schedule.name);
        texts.insert(name, schedule_text(schedule));
    }
    for entry in &settings.config {
        if let Some(ConfigValue::Text(value)) = &entry.value {
            texts.insert(format!("config.{}", entry.name), value.clone());
        }
    }
    let mcp = settings.mcp.as_ref();
    let assets = settings.assets();
    let triggers: Vec<_> = settings.triggers.iter().map(trigger_text).collect();
    let is_prefix = settings.colocate() == Colocation::Prefix;
    let pauses = settings.on_stuck() == StuckTurnPolicy::Hold;
    let is_reused = settings.instances() == InstancePolicy::Reused;
    let number = |number: u32| (number > 0).then(|| number.to_string());
    // the marks of private methods, and of those of a generic handler
    let unlisted = |names: &[String]| {
        let is_listed = |name: &String| class.described_methods().any(|it| it.name == *name);
        let names: Vec<_> = names.iter().filter(|it| !is_listed(it)).cloned().collect();
        list(&names)
    };
    let others = [
        ("readonly", list(&settings.readonly)),
        ("atomic", unlisted(&settings.atomic)),
        ("tasks", unlisted(&settings.tasks)),
        ("workflows", unlisted(&settings.workflows)),
        ("deterministic", list(&settings.deterministic)),
        ("triggers", list(&triggers)),
        ("http", list(&settings.http_origins)),
        ("http.public", list(settings.public_paths())),
        ("http.assets", assets.map(|it| it.folder.clone())),
        ("http.fallback", assets.and_then(|it| it.fallback.clone())),
        ("tcp", list(&settings.tcp_addresses)),
        ("networks", list(&settings.networks)),
        ("colocate", is_prefix.then(|| "prefix".to_owned())),
        ("on_stuck", pauses.then(|| "hold".to_owned())),
        ("instances", is_reused.then(|| "reused".to_owned())),
        ("attempts", number(settings.message_attempts)),
        ("expire_after_hours", number(settings.expire_after_hours)),
        ("socket", settings.socket.as_ref().map(socket_text)),
        (
            "mcp.object",
            mcp.map(|mcp| mcp.object().as_str().to_owned()),
        ),
        ("mcp.tools", mcp.and_then(|mcp| list(&mcp.tools))),
    ];
    for (name, text) in others.into_iter().chain(access_settings(settings)) {
        texts.extend(text.map(|text| (name.to_owned(), text)));
    }
    texts
}

/// The settings that say who reaches the class, and what the class reaches.
fn access_settings(settings: &ClassSettings) -> Vec<(&'static str, Option<String>)> {
    // An absent list allows all, so an empty one must look different.
    let allowed = |names: &[String]| list(names).or_else(|| Some("(none)".to_owned()));
    let patterns = |classes: Option<ClassPatterns>| allowed(&classes?.patterns);
    let access = settings.access.clone().unwrap_or_default();
    let reach = access.reach.as_ref();
    let options = &settings.public_options;
    let exports = settings.exports.clone().unwrap_or_default();
    let functions = settings.functions.as_ref();
    vec![
        ("interface", exports.interface),
        (
            "http_handler",
            exports.http_handler.map(|it| it.to_string()),
        ),
        ("functions", functions.and_then(|it| allowed(&it.names))),
        ("private", list(&settings.of_manifest().private_methods)),
        ("allow.classes", patterns(access.classes)),
        ("allow.callers", patterns(access.callers)),
        ("allow.atomic_callers", patterns(access.atomic_callers)),
        ("allow.as_class", list(&access.as_class)),
        ("allow.methods", list(&settings.public_methods)),
        ("allow.functions", list(&settings.public_functions)),
        ("allow.visitors", list(&options.visitors)),
        ("allow.asynchronous", list(&options.asynchronous)),
        ("allow.cancellable", list(&options.cancellable)),
        (
            "authorize",
            settings.has_authorize.then(|| "yes".to_owned()),
        ),
        ("key calls", patterns(reach.map(|key| key.callable.clone()))),
        ("key reads", patterns(reach.map(|key| key.readable.clone()))),
        (
            "key deploys",
            patterns(reach.and_then(|key| key.deployable.clone())),
        ),
    ]
}

/// The items separated by commas; `None` if there are none.
fn list(items: &[String]) -> Option<String> {
    non_empty(items.join(", "))
}

fn schedule_text(schedule: &Schedule) -> String {
    let mut text = format!("{} ({}): ", schedule.cron, schedule.timezone);
    text.extend(schedule.object.as_ref().map(|object| format!("{object}.")));
    text.extend([&schedule.method, " ", &schedule.arguments]);
    text.extend((schedule.missed() == MissedRuns::Skip).then_some("; skips missed times"));
    text
}

fn socket_text(socket: &SocketMethods) -> String {
    let call = |key, method: &Option<String>| Some(format!("{key} calls {}", method.as_ref()?));
    let without_read = socket.allows_without_read;
    let parts = [
        call("on_connect", &socket.connect),
        call("on_message", &socket.message),
        call("on_close", &socket.close),
        without_read.then(|| "needs_read = false".to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn trigger_text(trigger: &Trigger) -> String {
    let events: Vec<_> = trigger.on().map(|event| format!("{event:?}")).collect();
    let events = events.join(" or ").to_lowercase();
    let mut text = format!("{events} of {} calls {}", trigger.subject, trigger.class);
    text.extend(trigger.object.as_ref().map(|object| format!("/{object}")));
    text.extend([".", &trigger.method]);
    text.extend(trigger.values.then_some(" with values"));
    text
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::{ClassSettings, Method};

    use super::*;

    fn class(methods: &[&str], settings: ClassSettings) -> Class {
        let method = |name: &&str| Method {
            name: (*name).to_owned(),
            ..Method::default()
        };
        Class {
            methods: methods.iter().map(method).collect(),
            settings,
            ..Class::default()
        }
    }

    #[test]
    fn loss_of_the_limits_of_a_team_is_listed() {
        let of_team = settings(&class(&[], ClassSettings::of_team("Shop*")));
        let listed = changes(of_team, settings(&class(&[], ClassSettings::default())));
        let lost = listed.iter().filter(|change| change.after.is_none());
        let names: Vec<_> = lost.map(|change| change.name.as_str()).collect();
        assert_eq!(names, ["key calls", "key deploys", "key reads"]);
    }

    #[test]
    fn values_of_a_trigger_and_missed_times_are_listed() {
        let of = |values, missed: MissedRuns| {
            let trigger = Trigger {
                values,
                ..Trigger::default()
            };
            let schedule = Schedule {
                missed: missed as i32,
                ..Schedule::default()
            };
            let both = ClassSettings {
                triggers: vec![trigger],
                schedules: vec![schedule],
                ..ClassSettings::default()
            };
            settings(&class(&[], both))
        };
        let listed = changes(of(false, MissedRuns::RunOnce), of(true, MissedRuns::Skip));
        assert_eq!(listed.len(), 2);
    }

    #[test]
    fn only_differences_are_listed() {
        let before = class(
            &["kept", "removed"],
            ClassSettings {
                expire_after_hours: 1,
                ..ClassSettings::default()
            },
        );
        let index = Index {
            name: "by-status".to_owned(),
            fields: vec!["status".to_owned(), "-due".to_owned()],
            times: vec!["due".to_owned()],
            ..Index::default()
        };
        let after = ClassSettings {
            indexes: vec![index],
            expire_after_hours: 2,
            ..ClassSettings::default()
        };
        let after = class(&["added", "kept"], after);
        let listed = changes(settings(&before), settings(&after));
        let names: Vec<_> = listed.iter().map(|change| change.name.as_str()).collect();
        assert_eq!(
            names,
            [
                "expire_after_hours",
                "index by-status",
                "method added",
                "method removed"
            ]
        );
        let texts = |at: usize| (listed[at].before.as_deref(), listed[at].after.as_deref());
        assert_eq!(texts(0), (Some("1"), Some("2")));
        assert_eq!(texts(1), (None, Some("status, -due; times: due")));
        assert_eq!((texts(2).0, texts(3).1), (None, None));
        assert!(changes(settings(&after), settings(&after)).is_empty());
        assert!(
            changes(BTreeMap::new(), settings(&after)).len() > LIMIT_SETTINGS.len(),
            "a new class has all settings"
        );
    }
}
