//! `PUT /classes/{class}?dry_run=true`: what a deployment would change.

use std::collections::BTreeMap;

use hyper::StatusCode;
use oprc_types::access::ClassPatterns;
use oprc_types::catalog::{
    Class, Colocation, ConfigValue, InstancePolicy, MissedRuns, Schedule, SocketMethods,
    StuckTurnPolicy, Trigger,
};
use oprc_types::limits::LIMIT_SETTINGS;
use oprc_types::wire::Deployed;
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::classes::hex;
use crate::http::api_error::ApiError;
use crate::http::response::{ApiResponse, json};

/// What a deployment would change.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct DeploymentPreview {
    /// The class's name.
    class: String,
    /// The version that the deployment would create; the current one if nothing would change.
    version: u64,
    /// The differences to the current version, ordered by name. All settings if the class is new.
    changes: Vec<SettingChange>,
}

/// A difference between two versions of a class.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
struct SettingChange {
    /// `component`, `method NAME`, a key of the manifest, or a limit from the deploying key, such as `key calls`.
    name: String,
    /// Null if only the new version has it.
    before: Option<String>,
    /// Null if the new version does not have it.
    after: Option<String>,
}

/// Responds with the difference between the `current` version and the checked one.
pub(crate) fn respond(
    current: Option<&Class>,
    checked: &Deployed,
) -> Result<ApiResponse, ApiError> {
    let class = &checked.class;
    let preview = DeploymentPreview {
        class: class.name.clone(),
        version: class.version,
        changes: changes(current.map(settings).unwrap_or_default(), settings(class)),
    };
    Ok(json(StatusCode::OK, &preview)?)
}

fn changes(
    mut before: BTreeMap<String, String>,
    after: BTreeMap<String, String>,
) -> Vec<SettingChange> {
    let mut changes = Vec::new();
    for (name, after) in after {
        let before = before.remove(&name);
        if before.as_ref() != Some(&after) {
            changes.push(SettingChange {
                name,
                before,
                after: Some(after),
            });
        }
    }
    let removed = before.into_iter();
    changes.extend(removed.map(|(name, before)| SettingChange {
        name,
        before: Some(before),
        after: None,
    }));
    changes.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    changes
}

/// The component, methods and settings of a class as texts, by name. Settings that are not set are left out.
fn settings(class: &Class) -> BTreeMap<String, String> {
    let settings = &class.settings;
    let mut texts = BTreeMap::from([("component".to_owned(), hex(&class.digest))]);
    for method in &class.methods {
        let read_only = if method.readonly { ", read-only" } else { "" };
        let atomic = if settings.is_atomic(&method.name) {
            ", atomic"
        } else {
            ""
        };
        texts.insert(
            format!("method {}", method.name),
            format!("{}{read_only}{atomic}", method.signature()),
        );
    }
    for (setting, value) in LIMIT_SETTINGS.iter().zip(settings.limits.values()) {
        texts.insert(format!("limits.{}", setting.key), value.to_string());
    }
    for index in &settings.indexes {
        let times = if index.times.is_empty() {
            String::new()
        } else {
            format!("; times: {}", index.times.join(", "))
        };
        texts.insert(
            format!("index {}", index.name),
            index.fields.join(", ") + &times,
        );
    }
    for schedule in &settings.schedules {
        texts.insert(
            format!("schedule {}", schedule.name),
            schedule_text(schedule),
        );
    }
    for entry in &settings.config {
        if let Some(ConfigValue::Text(value)) = &entry.value {
            texts.insert(format!("config.{}", entry.name), value.clone());
        }
    }
    // An absent list allows all, so an empty one must look different.
    let allowed = |names: &[String]| match names {
        [] => "(none)".to_owned(),
        names => names.join(", "),
    };
    let patterns =
        |patterns: Option<&ClassPatterns>| patterns.map(|classes| allowed(&classes.patterns));
    let access = settings.access.as_ref();
    let reach = access.and_then(|access| access.reach.as_ref());
    let public_methods = settings.public_methods.as_ref();
    let lines = |lines: Vec<String>| Some(lines.join(", ")).filter(|text| !text.is_empty());
    let is_prefix = settings.colocate() == Colocation::Prefix;
    let is_held = settings.on_stuck() == StuckTurnPolicy::Hold;
    let is_reused = settings.instances() == InstancePolicy::Reused;
    let number = |number: u32| Some(number.to_string()).filter(|_| number > 0);
    let others = [
        ("readonly", lines(settings.readonly.clone())),
        ("deterministic", lines(settings.deterministic.clone())),
        (
            "triggers",
            lines(settings.triggers.iter().map(trigger_text).collect()),
        ),
        ("http", lines(settings.http_origins.clone())),
        ("http_networks", lines(settings.http_networks.clone())),
        (
            "allow.classes",
            patterns(access.and_then(|access| access.classes.as_ref())),
        ),
        (
            "allow.callers",
            patterns(access.and_then(|access| access.callers.as_ref())),
        ),
        (
            "allow.atomic_callers",
            patterns(access.and_then(|access| access.atomic_callers.as_ref())),
        ),
        (
            "allow.methods",
            public_methods.map(|methods| allowed(&methods.names)),
        ),
        ("allow.functions", lines(settings.public_functions.clone())),
        ("key calls", patterns(reach.map(|reach| &reach.callable))),
        ("key reads", patterns(reach.map(|reach| &reach.readable))),
        (
            "key deploys",
            patterns(reach.and_then(|reach| reach.deployable.as_ref())),
        ),
        ("colocate", is_prefix.then(|| "prefix".to_owned())),
        ("on_stuck", is_held.then(|| "hold".to_owned())),
        ("instances", is_reused.then(|| "reused".to_owned())),
        ("attempts", number(settings.message_attempts)),
        ("expire_after_hours", number(settings.expire_after_hours)),
        ("socket", settings.socket.as_ref().map(socket_text)),
    ];
    texts.extend(
        others
            .into_iter()
            .filter_map(|(name, text)| Some((name.to_owned(), text?))),
    );
    texts
}

fn schedule_text(schedule: &Schedule) -> String {
    let Schedule {
        cron,
        timezone,
        object,
        method,
        arguments,
        name: _,
        missed: _,
    } = schedule;
    let object = object
        .as_ref()
        .map_or_else(String::new, |object| format!("{object}."));
    let missed = match schedule.missed() {
        MissedRuns::RunOnce => "",
        MissedRuns::Skip => "; skips missed times",
    };
    format!("{cron} ({timezone}): {object}{method} {arguments}{missed}")
}

fn socket_text(socket: &SocketMethods) -> String {
    let SocketMethods {
        connect,
        message,
        close,
        allows_without_read,
    } = socket;
    let methods = [
        ("on_connect", connect),
        ("on_message", message),
        ("on_close", close),
    ];
    let calls = methods
        .into_iter()
        .filter_map(|(key, method)| Some(format!("{key} calls {}", method.as_ref()?)));
    let access = allows_without_read.then(|| "needs_read = false".to_owned());
    calls.chain(access).collect::<Vec<_>>().join(", ")
}

fn trigger_text(trigger: &Trigger) -> String {
    let Trigger {
        subject,
        class,
        object,
        method,
        values,
        on: _,
    } = trigger;
    let values = if *values { " with values" } else { "" };
    let object = object
        .as_ref()
        .map_or_else(String::new, |object| format!("/{object}"));
    let events: Vec<_> = trigger
        .on()
        .map(|event| format!("{event:?}").to_lowercase())
        .collect();
    format!(
        "{} of {subject} calls {class}{object}.{method}{values}",
        events.join(" or ")
    )
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::{ClassSettings, Index, Method};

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
