//! Parses the manifest of a project (`oprc.toml`) into the [`ClassSettings`] of each class, with
//! defaults filled in. Unknown keys are errors, so that a misspelled key is not ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, thread};

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use toml::de::{DeTable, DeValue};

use crate::access::{ClassPattern, ClassPatterns};
use crate::catalog::{
    ClassAccess, ClassLimits, ClassSettings, Colocation, ConfigEntry, ConfigValue, ExportChoice,
    FunctionList, InstancePolicy, McpTools, OwnGrid, PublicOptions, StuckTurnPolicy,
    check_new_values, check_total,
};
use crate::egress::EgressPolicy;
use crate::error::{Code, Problem};
use crate::http_table::HttpTable;
use crate::id::{ClassName, GridName, MethodName};
use crate::indexes::{IndexTable, check_index_tables};
use crate::limits::{
    ALLOWED_CLASSES_MAX, EXPIRE_AFTER_HOURS_MAX, GRID_PARTITIONS_MAX, GRID_REPLICAS_MAX,
    LIMIT_SETTINGS, LISTED_METHODS_MAX, LimitSetting, MANIFEST_BYTES_MAX, MANIFEST_DEPTH_MAX,
    MESSAGE_ATTEMPTS_MAX, MIB,
};
use crate::loose_names;
use crate::mcp::McpTable;
use crate::rate_limits::check_burst;
use crate::schedules::{ScheduleTable, check_schedule_tables};
use crate::triggers::{TriggerTable, check_trigger_tables};
use crate::web_socket_methods::SocketTable;

/// The parser itself needs up to 2 MiB for its deepest document.
const PARSER_STACK_BYTES: usize = 16 * MIB;
/// The value of `component` with which a class does not inherit that of the first one.
pub const NO_COMPONENT: &str = "none";

/// What a manifest says about one class.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The name of the class, if given.
    pub name: Option<ClassName>,
    /// The path of the component relative to the manifest, or a reference such as
    /// `oci://HOST/REPOSITORY:TAG`, or [`NO_COMPONENT`], if given.
    pub component: Option<PathBuf>,
    /// The shell command that builds the component, if given. `oprc dev` runs it in the directory
    /// of the manifest.
    pub build: Option<String>,
    /// The settings that the catalog stores.
    pub settings: ClassSettings,
}

impl Default for Manifest {
    fn default() -> Self {
        let limits = LIMIT_SETTINGS.map(|setting| setting.default);
        Self {
            name: None,
            component: None,
            build: None,
            settings: ClassSettings {
                limits: ClassLimits::from_values(limits),
                ..ClassSettings::default()
            },
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default, deserialize_with = "class_tables")]
    class: Vec<ClassTable>,
}

/// Accepts `[class]` and `[[class]]`. With an untagged enum, errors would lose their key and line.
fn class_tables<'de, D: Deserializer<'de>>(value: D) -> Result<Vec<ClassTable>, D::Error> {
    struct Tables;

    impl<'de> Visitor<'de> for Tables {
        type Value = Vec<ClassTable>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a table [class], or several tables [[class]]")
        }

        fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Self::Value, A::Error> {
            ClassTable::deserialize(MapAccessDeserializer::new(table)).map(|class| vec![class])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, tables: A) -> Result<Self::Value, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(tables))
        }
    }

    value.deserialize_any(Tables)
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct ClassTable {
    name: Option<String>,
    component: Option<PathBuf>,
    build: Option<String>,
    grid: Option<GridSetting>,
    interface: Option<String>,
    authorize: Option<bool>,
    http_handler: Option<bool>,
    #[serde(default)]
    doc: String,
    #[serde(default)]
    method_docs: BTreeMap<String, String>,
    functions: Option<Vec<String>>,
    #[serde(default)]
    private: Vec<String>,
    #[serde(default)]
    readonly: Vec<String>,
    #[serde(default)]
    atomic: Vec<String>,
    #[serde(default)]
    deterministic: Vec<String>,
    #[serde(default)]
    tasks: Vec<String>,
    #[serde(default)]
    workflows: Vec<String>,
    #[serde(default)]
    external: ExternalTable,
    colocate: Option<ColocationSetting>,
    expire_after_hours: Option<u32>,
    #[serde(default, deserialize_with = "instance_policy")]
    instances: Option<InstancePolicy>,
    #[serde(default)]
    limits: BTreeMap<String, u64>,
    #[serde(default)]
    config: BTreeMap<String, String>,
    #[serde(default)]
    allow: AllowTable,
    #[serde(default)]
    messages: MessagesTable,
    #[serde(default)]
    turns: TurnsTable,
    #[serde(default)]
    trigger: Vec<TriggerTable>,
    #[serde(default)]
    index: Vec<IndexTable>,
    #[serde(default)]
    schedule: Vec<ScheduleTable>,
    socket: Option<SocketTable>,
    mcp: Option<McpTable>,
    http: Option<HttpTable>,
}

/// The derived error names the allowed values only if the value is a string.
fn instance_policy<'de, D: Deserializer<'de>>(
    value: D,
) -> Result<Option<InstancePolicy>, D::Error> {
    InstancePolicy::deserialize(value)
        .map(Some)
        .map_err(|_| D::Error::custom(r#"instances may be "fresh" or "reused""#))
}

/// What the class may reach, and which classes may use it. By default all classes, and nothing
/// outside the cluster.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct AllowTable {
    classes: Option<Vec<String>>,
    callers: Option<Vec<String>>,
    atomic_callers: Option<Vec<String>>,
    #[serde(default)]
    as_class: Vec<String>,
    #[serde(default)]
    methods: Vec<String>,
    #[serde(default)]
    functions: Vec<String>,
    #[serde(default)]
    visitors: Vec<String>,
    #[serde(default)]
    asynchronous: Vec<String>,
    #[serde(default)]
    cancellable: Vec<String>,
    #[serde(default)]
    http: Vec<String>,
    #[serde(default)]
    tcp: Vec<String>,
    #[serde(default)]
    networks: Vec<String>,
}

/// What workers run, in processes of their own.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct ExternalTable {
    #[serde(default)]
    functions: Vec<String>,
    #[serde(default)]
    tasks: Vec<String>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct MessagesTable {
    attempts: Option<u32>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct TurnsTable {
    on_stuck: Option<StuckSetting>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum StuckSetting {
    Release,
    Hold,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum ColocationSetting {
    Prefix,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum GridSetting {
    Named(String),
    Own(OwnGridTable),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OwnGridTable {
    partitions: u32,
    replicas: u32,
}

impl Manifest {
    /// Parses the text of an `oprc.toml` with one class.
    ///
    /// # Errors
    /// Those of [`Self::parse_all`]; `invalid` for several classes.
    pub fn parse(text: &str) -> Result<Self, Problem> {
        let [class] = <[Self; 1]>::try_from(Self::parse_all(text)?)
            .map_err(|all| invalid(format!("it has {} classes; one is allowed here", all.len())))?;
        Ok(class)
    }

    /// Parses the text of an `oprc.toml`, and returns its classes in their order: at least one. If
    /// there are several, each has its own name, and `component` and `build` default to those of
    /// the first.
    ///
    /// # Errors
    /// `invalid` with the position and what is allowed; `payload-too-large` for more than 64 KiB.
    pub fn parse_all(text: &str) -> Result<Vec<Self>, Problem> {
        if text.len() > MANIFEST_BYTES_MAX {
            let detail = format!(
                "the manifest has {} bytes; {MANIFEST_BYTES_MAX} are allowed",
                text.len()
            );
            return Err(Problem::new(Code::PayloadTooLarge, detail).on("parse", "manifest"));
        }
        check_depth(text)?;
        let mut file: File = toml::from_str(text).map_err(|error| invalid_toml(&error))?;
        if file.class.len() <= 1 {
            return Ok(vec![Self::check(file.class.pop().unwrap_or_default())?]);
        }
        let mut classes: Vec<Self> = Vec::new();
        for table in file.class {
            let Some(name) = table.name.clone() else {
                let number = classes.len() + 1;
                return Err(invalid(format!("[[class]] number {number} has no name")));
            };
            let mut class = Self::check(table).map_err(|problem| Problem {
                detail: format!("class {name}: {}", problem.detail),
                ..problem
            })?;
            if classes.iter().any(|earlier| earlier.name == class.name) {
                return Err(invalid(format!("two classes have the name {name}")));
            }
            if let Some(first) = classes.first().filter(|_| !class.declines_component()) {
                class.component = class.component.or_else(|| first.component.clone());
                class.build = class.build.or_else(|| first.build.clone());
            }
            classes.push(class);
        }
        Ok(classes)
    }

    /// Returns the one of `classes` that is named `class`, or that has no name.
    ///
    /// # Errors
    /// `invalid` with the names of the others.
    pub fn select(classes: Vec<Self>, class: &ClassName) -> Result<Self, Problem> {
        let mut others = Vec::new();
        for manifest in classes {
            match &manifest.name {
                Some(name) if name != class => others.push(name.to_string()),
                _ => return Ok(manifest),
            }
        }
        let detail = format!("the manifest is for class {}", others.join(" and "));
        let hint = "deploy it under the name in the manifest, or change class.name in the manifest";
        Err(Problem::new(Code::Invalid, detail).hint(hint))
    }

    /// Whether the manifest says that the class has no component.
    pub fn declines_component(&self) -> bool {
        self.component.as_deref() == Some(Path::new(NO_COMPONENT))
    }

    /// Whether a deployment must bring a component for the class.
    pub fn needs_component(&self) -> bool {
        let is_external = self.component.is_none() && !self.settings.external.is_empty();
        !is_external && !self.declines_component()
    }

    fn check(class: ClassTable) -> Result<Self, Problem> {
        let readonly = check_methods("readonly", class.readonly)?;
        let atomic = check_methods("atomic", class.atomic)?;
        if let Some(both) = atomic.iter().find(|name| readonly.contains(name)) {
            return Err(invalid(format!(
                "`{both}` is listed as readonly and as atomic; a method that only reads \
                                        has nothing to commit"
            )));
        }
        let egress = EgressPolicy::parse(&class.allow.http, &class.allow.networks)
            .and_then(|egress| egress.with_tcp(&class.allow.tcp))
            .map_err(invalid)?;
        let classes = check_classes("classes", class.allow.classes)?;
        let callers = check_classes("callers", class.allow.callers)?;
        let atomic_callers = check_classes("atomic_callers", class.allow.atomic_callers)?;
        let access = ClassAccess {
            classes,
            callers,
            reach: None,
            atomic_callers,
            as_class: check_as_class(class.allow.as_class)?,
        };
        let exports = ExportChoice {
            interface: class.interface,
            authorize: class.authorize,
            http_handler: class.http_handler,
        };
        Ok(Self {
            name: class.name.as_deref().map(ClassName::parse).transpose()?,
            component: class.component,
            build: class.build,
            settings: ClassSettings {
                readonly,
                atomic,
                deterministic: check_methods("deterministic", class.deterministic)?,
                external: check_external(&class.external, &class.tasks)?,
                tasks: check_methods("tasks", [class.tasks, class.external.tasks].concat())?,
                workflows: check_methods("workflows", class.workflows)?,
                public_methods: check_methods("allow.methods", class.allow.methods)?,
                public_functions: check_methods("allow.functions", class.allow.functions)?,
                public_options: PublicOptions {
                    visitors: check_methods("allow.visitors", class.allow.visitors)?,
                    asynchronous: check_methods("allow.asynchronous", class.allow.asynchronous)?,
                    cancellable: check_methods("allow.cancellable", class.allow.cancellable)?,
                },
                private_methods: check_methods("private", class.private)?,
                has_authorize: false, // the deployment looks it up in the component
                component_interfaces: Vec::new(),
                colocate: class
                    .colocate
                    .map_or(Colocation::None, |_| Colocation::Prefix)
                    as i32,
                limits: resolve_limits(&class.limits)?,
                grid: check_grid_name(class.grid.as_ref())?,
                own_grid: check_own_grid(class.grid.as_ref())?,
                triggers: check_trigger_tables(class.trigger)?,
                message_attempts: check_attempts(class.messages.attempts)?,
                on_stuck: stuck_policy(class.turns.on_stuck.as_ref()) as i32,
                manifest_lists: None,
                functions: class.functions.map(check_functions).transpose()?,
                exports: Some(exports).filter(|it| it.first_key().is_some()),
                doc: class.doc,
                method_docs: class.method_docs,
                access: Some(access).filter(ClassAccess::has_rules),
                config: check_config(class.config)?,
                indexes: check_index_tables(class.index)?,
                schedules: check_schedule_tables(class.schedule)?,
                expire_after_hours: check_expiry(class.expire_after_hours)?,
                instances: class.instances.unwrap_or_default() as i32,
                http: class.http.map(HttpTable::check).transpose()?,
                socket: class.socket.map(SocketTable::check).transpose()?,
                mcp: class.mcp.map(check_mcp).transpose()?,
                http_origins: egress.origins(),
                tcp_addresses: egress.tcp_addresses(),
                networks: egress.networks(),
            },
        })
    }
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Code::Invalid, detail).on("parse", "manifest")
}

/// Checks the names of methods under `key`; returns them sorted and without duplicates.
fn check_methods(key: &str, mut names: Vec<String>) -> Result<Vec<String>, Problem> {
    if names.len() > LISTED_METHODS_MAX {
        let count = names.len();
        return Err(invalid(format!(
            "{key} lists {count} methods; {LISTED_METHODS_MAX} are allowed"
        )));
    }
    for name in &names {
        MethodName::parse(name)?;
    }
    names.sort();
    names.dedup();
    Ok(names)
}

fn check_functions(names: Vec<String>) -> Result<FunctionList, Problem> {
    check_methods("functions", names).map(|names| FunctionList { names })
}

/// Checks the entries of `allow.as_class`; returns them sorted and without duplicates.
fn check_as_class(entries: Vec<String>) -> Result<Vec<String>, Problem> {
    for entry in &entries {
        let is_valid = entry.split_once('.').is_some_and(|(class, method)| {
            ClassName::parse(class).is_ok() && MethodName::parse(method).is_ok()
        });
        if !is_valid {
            return Err(invalid(format!("allow.as_class has {entry:?}"))
                .hint("name a class and one of its methods, as in \"Counter.add\""));
        }
    }
    if entries.len() > LISTED_METHODS_MAX {
        let count = entries.len();
        return Err(invalid(format!(
            "allow.as_class lists {count} methods; {LISTED_METHODS_MAX} are allowed"
        )));
    }
    Ok(BTreeSet::from_iter(entries).into_iter().collect())
}

/// Returns the sorted names of the external functions and tasks. `tasks` are those of the
/// component.
fn check_external(table: &ExternalTable, tasks: &[String]) -> Result<Vec<String>, Problem> {
    let names = [table.functions.as_slice(), table.tasks.as_slice()].concat();
    let sorted = check_methods("[class.external]", names.clone())?;

    for (at, name) in names.iter().enumerate() {
        let mut others = names[..at].iter().chain(tasks);
        if others.any(|other| loose_names::compare(name, other).is_eq()) {
            let hint = "keep it in one of external.functions, external.tasks and tasks; case, `-` \
                        and `_` do not tell names apart";
            return Err(invalid(format!("`{name}` is listed twice")).hint(hint));
        }
    }
    Ok(sorted)
}

fn check_mcp(table: McpTable) -> Result<McpTools, Problem> {
    Ok(McpTools {
        object: table.object as i32,
        tools: check_methods("mcp.tools", table.tools)?,
    })
}

/// Checks the patterns of classes under `key`. `None` without the key.
fn check_classes(key: &str, texts: Option<Vec<String>>) -> Result<Option<ClassPatterns>, Problem> {
    let Some(texts) = texts else { return Ok(None) };
    if texts.len() > ALLOWED_CLASSES_MAX {
        let count = texts.len();
        return Err(invalid(format!(
            "allow.{key} lists {count}; {ALLOWED_CLASSES_MAX} are allowed"
        )));
    }
    let parse = |text: &String| {
        ClassPattern::parse(text).ok_or_else(|| {
            let allowed = "a class, a prefix of class names with a star, as in Shop*, or a star";
            invalid(format!(
                "{text:?} in allow.{key} is not allowed; it may be {allowed}"
            ))
        })
    };
    let patterns = texts.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    Ok(Some(ClassPatterns::new(patterns)))
}

/// Checks the values of the configuration.
fn check_config(values: BTreeMap<String, String>) -> Result<Vec<ConfigEntry>, Problem> {
    let entry = |(name, text)| ConfigEntry {
        name,
        value: Some(ConfigValue::Text(text)),
        changed_at_ms: 0,
    };
    let config: Vec<_> = values.into_iter().map(entry).collect();
    check_new_values(&config)
        .and_then(|()| check_total(&config))
        .map_err(|problem| invalid(problem.detail))?;
    Ok(config)
}

/// Checks the given limits and adds the defaults of the others.
///
/// # Errors
/// `invalid` for an unknown key, zero, or a value above its cap.
pub fn resolve_limits(given: &BTreeMap<String, u64>) -> Result<ClassLimits, Problem> {
    if let Some(unknown) = given
        .keys()
        .find(|key| !LIMIT_SETTINGS.iter().any(|setting| setting.key == *key))
    {
        let known: Vec<_> = LIMIT_SETTINGS.iter().map(|setting| setting.key).collect();
        return Err(invalid(format!(
            "unknown limit {unknown:?}; the limits are {}",
            known.join(", ")
        )));
    }
    let mut values = LIMIT_SETTINGS.map(|setting| setting.default);
    for (value, setting) in values.iter_mut().zip(LIMIT_SETTINGS) {
        match given.get(setting.key) {
            None => {}
            Some(&given) if (1..=setting.cap).contains(&given) => *value = given,
            Some(given) => {
                let LimitSetting { key, cap, .. } = setting;
                return Err(invalid(format!(
                    "{key} = {given} is not allowed; it may be 1 to {cap}"
                )));
            }
        }
    }
    let limits = ClassLimits::from_values(values);
    check_burst(limits.rate, limits.burst).map_err(|problem| problem.on("parse", "manifest"))?;
    Ok(limits)
}

/// The number of attempts of a message; 0 for the default.
fn check_attempts(given: Option<u32>) -> Result<u32, Problem> {
    match given {
        None => Ok(0),
        Some(attempts) if (1..=MESSAGE_ATTEMPTS_MAX).contains(&attempts) => Ok(attempts),
        Some(attempts) => Err(invalid(format!(
            "messages.attempts = {attempts} is not allowed; it may be 1 to {MESSAGE_ATTEMPTS_MAX}"
        ))),
    }
}

/// The time until an object is deleted; 0 for none.
fn check_expiry(hours: Option<u32>) -> Result<u32, Problem> {
    let given = hours.unwrap_or_default();
    if hours.is_none() || (1..=EXPIRE_AFTER_HOURS_MAX).contains(&given) {
        return Ok(given);
    }
    let allowed = format!("it may be 1 to {EXPIRE_AFTER_HOURS_MAX}");
    Err(invalid(format!(
        "expire_after_hours = {given} is not allowed; {allowed}"
    )))
}

fn stuck_policy(given: Option<&StuckSetting>) -> StuckTurnPolicy {
    match given {
        None | Some(StuckSetting::Release) => StuckTurnPolicy::Release,
        Some(StuckSetting::Hold) => StuckTurnPolicy::Hold,
    }
}

fn check_grid_name(setting: Option<&GridSetting>) -> Result<Option<String>, Problem> {
    match setting {
        Some(GridSetting::Named(name)) => Ok(Some(GridName::parse(name)?.to_string())),
        None | Some(GridSetting::Own(_)) => Ok(None),
    }
}

fn check_own_grid(setting: Option<&GridSetting>) -> Result<Option<OwnGrid>, Problem> {
    match setting {
        None | Some(GridSetting::Named(_)) => Ok(None),
        Some(&GridSetting::Own(OwnGridTable {
            partitions,
            replicas,
        })) => {
            if !(1..=GRID_PARTITIONS_MAX).contains(&partitions)
                || !(1..=GRID_REPLICAS_MAX).contains(&replicas)
            {
                return Err(invalid(format!(
                    "grid = {{ partitions = {partitions}, replicas = {replicas} }} is not allowed; partitions may be \
                     1 to {GRID_PARTITIONS_MAX}, replicas 1 to {GRID_REPLICAS_MAX}"
                )));
            }
            Ok(Some(OwnGrid {
                partitions,
                replicas,
            }))
        }
    }
}

fn invalid_toml(error: &toml::de::Error) -> Problem {
    let problem = invalid(error.to_string().trim_end());
    let message = error.message();
    if message.starts_with("duplicate key") || message.ends_with("map, expected a sequence") {
        return problem.hint(
            "write a key only once; a table that can occur several times has double brackets, as \
             in [[class]] and [[class.index]]",
        );
    }
    problem
}

/// Checks the syntax and the levels of a manifest. The parser accepts over 6,000 levels, because it
/// limits dotted keys and inline tables separately. Deserialization is recursive, and would
/// overflow the stack.
fn check_depth(text: &str) -> Result<(), Problem> {
    let parse = || DeTable::parse(text).map(|document| depth(document.into_inner()));
    let parsed = thread::scope(|scope| {
        let parser = thread::Builder::new().stack_size(PARSER_STACK_BYTES);
        parser.spawn_scoped(scope, parse).ok()?.join().ok()
    });
    let depth = parsed
        .ok_or_else(|| Problem::new(Code::Internal, "the parser failed").on("parse", "manifest"))?
        .map_err(|error| invalid_toml(&error))?;
    if depth > MANIFEST_DEPTH_MAX {
        return Err(invalid(format!(
            "its tables and arrays have {depth} levels; {MANIFEST_DEPTH_MAX} are allowed"
        )));
    }
    Ok(())
}

/// Returns the levels of tables and arrays in a document.
fn depth(document: DeTable<'_>) -> usize {
    let mut deepest = 0;
    let mut unvisited = vec![(DeValue::Table(document), 0)];
    while let Some((value, level)) = unvisited.pop() {
        let items: Vec<_> = match value {
            DeValue::Table(table) => table.into_iter().map(|(_, item)| item).collect(),
            DeValue::Array(array) => array.into_iter().collect(),
            _ => continue,
        };
        deepest = deepest.max(level);
        unvisited.extend(items.into_iter().map(|item| (item.into_inner(), level + 1)));
    }
    deepest
}

#[cfg(test)]
#[path = "manifest_tests.rs"]
mod tests;
