//! `oprc class ls`, `oprc class describe` and `oprc class versions`.

use oprc_types::limits::{LIMIT_SETTINGS, MIB_U64};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::method_table::Methods;
use super::pagination::Page;
use super::relative_time::{age, expiry};
use crate::args::{ClassArgs, ClientArgs, Format};
use crate::client::Client;
use crate::failure::Failure;
use crate::message;
use crate::output;

/// Digits of a component's digest in tables.
const DIGEST_DIGITS: usize = 12;

/// The first digits of a component's digest, for tables.
pub(super) fn short_digest(digest: &str) -> String {
    digest.chars().take(DIGEST_DIGITS).collect()
}

/// A class or a version of it in a listing.
#[derive(Debug, Deserialize)]
struct Deployment {
    class: String,
    version: u64,
    digest: String,
    deployed_at_ms: u64,
    canary: Option<Canary>,
}

/// A version that serves a part of the class's objects.
#[derive(Debug, Deserialize)]
struct Canary {
    version: u64,
    digest: String,
    /// In percent.
    share: u32,
    deployed_at_ms: u64,
}

/// The description of a class, as far as it is shown.
#[derive(Debug, Deserialize)]
struct Description {
    #[serde(flatten)]
    deployment: Deployment,
    doc: Option<String>,
    grid: String,
    limits: Map<String, Value>,
    #[serde(default)]
    colocate: Option<String>,
    expire_after_hours: Option<u32>,
    instances: Option<String>,
    #[serde(default)]
    http_origins: Vec<String>,
    #[serde(default)]
    http_networks: Vec<String>,
    allowed_classes: Option<Vec<String>>,
    allowed_callers: Option<Vec<String>>,
    allowed_atomic_callers: Option<Vec<String>>,
    public_methods: Option<Vec<String>>,
    public_functions: Option<Vec<String>>,
    reach: Option<Reach>,
    mcp: Option<Mcp>,
    #[serde(default)]
    indexes: Vec<Index>,
    #[serde(default)]
    schedules: Vec<Schedule>,
    suspension: Option<Suspension>,
    /// From the statistics of the class.
    #[serde(skip)]
    storage: Option<Storage>,
    #[serde(flatten)]
    methods: Methods,
}

/// The table `[class.mcp]` of the manifest.
#[derive(Debug, Deserialize)]
struct Mcp {
    object: String,
    tools: Vec<String>,
}

/// The statistics of a class, as far as they are shown.
#[derive(Debug, Deserialize)]
struct Statistics {
    storage: Option<Storage>,
}

/// What a class stores on one host.
#[derive(Debug, Deserialize)]
struct Storage {
    used_bytes: u64,
    quota_bytes: u64,
    backlog: u64,
    backlog_max: u64,
    outcomes: u64,
    outcomes_max: u64,
}

impl Storage {
    fn text(&self) -> String {
        let used_mib = self.used_bytes / MIB_U64;
        let quota_mib = self.quota_bytes / MIB_U64;
        let effect = if self.used_bytes >= self.quota_bytes {
            ": only reads and deletions"
        } else {
            ""
        };
        format!(
            "{used_mib} of {quota_mib} MiB{effect}; backlog {} of {}; outcomes {} of {}",
            self.backlog, self.backlog_max, self.outcomes, self.outcomes_max
        )
    }
}

/// What an administrator has suspended of the class.
#[derive(Debug, Deserialize)]
struct Suspension {
    read_only: bool,
    quarantined: Vec<String>,
}

/// The classes that the deployer of a class may use.
#[derive(Debug, Deserialize)]
struct Reach {
    callable: Vec<String>,
    readable: Vec<String>,
    deployable: Option<Vec<String>>,
}

/// An index of the class's objects.
#[derive(Debug, Deserialize)]
struct Index {
    name: String,
    fields: Vec<String>,
    #[serde(default)]
    times: Vec<String>,
    /// `ready`, `building` or `unknown`.
    state: String,
}

/// A call of the class at fixed times.
#[derive(Debug, Deserialize)]
struct Schedule {
    name: String,
    cron: String,
    timezone: String,
    /// Absent for a function.
    object: Option<String>,
    method: String,
    next_at_ms: Option<u64>,
}

impl Schedule {
    /// Its times and its call: `nightly (0 3 * * *, UTC): nightly.report in 3h`.
    fn text(&self) -> String {
        let Self {
            name,
            cron,
            timezone,
            object,
            method,
            next_at_ms,
        } = self;
        let object = object
            .as_ref()
            .map(|object| format!("{object}."))
            .unwrap_or_default();
        let next = next_at_ms
            .map(|at_ms| format!(" {}", expiry(at_ms)))
            .unwrap_or_default();
        format!("{name} ({cron}, {timezone}): {object}{method}{next}")
    }
}

impl Deployment {
    /// A row for the version, and another one for its canary.
    fn rows(self) -> impl Iterator<Item = [String; 4]> {
        let canary = self.canary.map(|canary| {
            let version = format!("{} (canary {}%)", canary.version, canary.share);
            [
                self.class.clone(),
                version,
                short_digest(&canary.digest),
                age(canary.deployed_at_ms),
            ]
        });
        let digest = short_digest(&self.digest);
        let current = [
            self.class,
            self.version.to_string(),
            digest,
            age(self.deployed_at_ms),
        ];
        std::iter::once(current).chain(canary)
    }
}

impl Description {
    fn text(&self) -> String {
        let Deployment {
            class,
            version,
            digest,
            deployed_at_ms,
            canary,
        } = &self.deployment;
        let mut properties = vec![["component".to_owned(), digest.clone()]];
        let mut add = |name: &str, value: String| properties.push([name.to_owned(), value]);
        if let Some(Canary {
            version,
            digest,
            share,
            deployed_at_ms,
        }) = canary
        {
            let age = age(*deployed_at_ms);
            add(
                "canary",
                format!("version {version} for {share}%, deployed {age} ago: {digest}"),
            );
        }
        if let Some(Suspension {
            read_only,
            quarantined,
        }) = &self.suspension
        {
            if *read_only {
                add(
                    "read-only",
                    format!("yes, until `oprc class read-only {class} off`"),
                );
            }
            if !quarantined.is_empty() {
                add("quarantined", quarantined.join(", "));
            }
        }
        add("grid", self.grid.clone());
        if let Some(colocate) = &self.colocate {
            add("colocate", colocate.clone());
        }
        if let Some(instances) = &self.instances {
            add("instances", instances.clone());
        }
        if let Some(hours) = self.expire_after_hours {
            add("expire after", format!("{hours} hours without a write"));
        }
        add(
            "limits",
            self.limits
                .iter()
                .map(|(key, value)| limit(key, value))
                .collect::<Vec<_>>()
                .join(", "),
        );
        self.add_access(&mut add);
        if let Some(storage) = &self.storage {
            add("storage", storage.text());
        }
        for Index {
            name,
            fields,
            times,
            state,
        } in &self.indexes
        {
            let times = if times.is_empty() {
                String::new()
            } else {
                format!("; times: {}", times.join(", "))
            };
            add(
                "index",
                format!("{name} ({}{times}): {state}", fields.join(", ")),
            );
        }
        for schedule in &self.schedules {
            add("schedule", schedule.text());
        }
        let properties = output::table_without_header(properties);
        let age = age(*deployed_at_ms);
        let doc = self.doc.as_ref().map(|doc| format!("{doc}\n\n"));
        format!(
            "{class} version {version}, deployed {age} ago\n{properties}\n\n{}{}",
            doc.unwrap_or_default(),
            self.methods.documented_table()
        )
    }

    /// Adds what the class may use, and which classes may use it.
    fn add_access(&self, add: &mut impl FnMut(&str, String)) {
        for (name, allowed) in [
            ("http to", &self.http_origins),
            ("networks", &self.http_networks),
        ] {
            if !allowed.is_empty() {
                add(name, allowed.join(", "));
            }
        }
        for (name, public) in [
            ("public methods", &self.public_methods),
            ("public functions", &self.public_functions),
        ] {
            match public.as_deref() {
                Some([]) => add(name, "none".to_owned()),
                Some(names) => add(name, names.join(", ")),
                None => {}
            }
        }
        if let Some(Mcp { object, tools }) = &self.mcp {
            add(
                "mcp tools",
                format!("{} (object by {object})", tools.join(", ")),
            );
        }
        let reach = self.reach.as_ref();
        for (name, classes) in [
            ("may use", self.allowed_classes.as_ref()),
            ("used by", self.allowed_callers.as_ref()),
            ("atomic callers", self.allowed_atomic_callers.as_ref()),
            ("key calls", reach.map(|reach| &reach.callable)),
            ("key reads", reach.map(|reach| &reach.readable)),
            (
                "key deploys",
                reach.and_then(|reach| reach.deployable.as_ref()),
            ),
        ] {
            if let Some(classes) = classes {
                add(
                    name,
                    if classes.is_empty() {
                        "no other class".to_owned()
                    } else {
                        classes.join(", ")
                    },
                );
            }
        }
    }
}

/// A limit with its value. The server describes an optional limit that the manifest does not set as 0.
fn limit(key: &str, value: &Value) -> String {
    let is_optional = LIMIT_SETTINGS
        .iter()
        .any(|setting| setting.key == key && setting.default == 0);
    if is_optional && *value == 0 {
        format!("{key}=default")
    } else {
        format!("{key}={value}")
    }
}

pub(crate) async fn list(args: ClientArgs) -> Result<(), Failure> {
    let client = Client::new(&args)?;
    let page = Page::collect(&client, &["classes"], &[], None, usize::MAX).await?;
    if page.items.is_empty() && args.output == Format::Table {
        message::print(
            "no class is deployed; `oprc new` creates a project, `oprc deploy` deploys a component",
        );
        return Ok(());
    }
    show(&client, args.output, &page)
}

/// The names of all deployed classes that the client can see.
pub(super) async fn names(client: &Client) -> Result<Vec<String>, Failure> {
    let page = Page::collect(client, &["classes"], &[], None, usize::MAX).await?;
    let classes = deployments(client, &page)?.into_iter();
    Ok(classes.map(|deployment| deployment.class).collect())
}

pub(crate) async fn versions(args: ClassArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let path = ["classes", args.class.as_str(), "versions"];
    let page = Page::collect(&client, &path, &[], None, usize::MAX).await?;
    show(&client, args.client.output, &page)
}

pub(crate) async fn describe(args: ClassArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let response = client.get(&["classes", args.class.as_str()], &[]).await?;
    if args.client.output == Format::Json {
        return output::json_text(&response.body);
    }
    let mut description: Description = client.parse(&response.body)?;
    let path = ["classes", args.class.as_str(), "statistics"];
    // The description is useful also if the statistics are denied or unavailable.
    if let Ok(response) = client.get(&path, &[]).await {
        description.storage = client.parse::<Statistics>(&response.body)?.storage;
    }
    output::line(&description.text())
}

fn show(client: &Client, format: Format, page: &Page) -> Result<(), Failure> {
    if format == Format::Json {
        return output::json(page);
    }
    output::line(&table(deployments(client, page)?))
}

fn deployments(client: &Client, page: &Page) -> Result<Vec<Deployment>, Failure> {
    let items = page.items.iter();
    items
        .map(|item| client.parse(item.get().as_bytes()))
        .collect()
}

fn table(deployments: Vec<Deployment>) -> String {
    let rows = deployments.into_iter().flat_map(Deployment::rows);
    output::table(["class", "version", "component", "age"], rows)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::clock::now_ms;
    use serde_json::{from_value, json};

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
        insta::assert_snapshot!(table(from_value(json!([with_canary(), echo])).unwrap()));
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
        let text = from_value::<Description>(class).unwrap().text();
        assert!(
            text.contains("`oprc class read-only Counter off`") && text.contains("charge, refund"),
            "{text}"
        );
    }

    #[test]
    fn description_has_limits_and_methods() {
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
            "limits": { "calls_per_s": 0, "cpu_ms": 500, "wall_ms": 5000 },
            "methods": [{ "name": "increment", "signature": "increment: func(by: u64) -> u64", "readonly": false },
                        { "name": "value", "signature": "value: func() -> u64", "readonly": true }],
        });
        class
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        insta::assert_snapshot!(from_value::<Description>(class).unwrap().text());
    }
}
