//! The documents that describe a class.

use oprc_types::access::{Action, ClassPatterns};
use std::collections::BTreeMap;

use oprc_types::catalog::{
    CatalogView, Class, ClassSettings, Colocation, InstancePolicy, Method, MethodKind, Param,
    Schedule, TriggerEvent,
};
use oprc_types::clock::now_ms;
use oprc_types::id::ClassName;
use oprc_types::limits::LIMIT_SETTINGS;
use oprc_types::schedules::Timetable;
use oprc_types::schema::MethodSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa::openapi::{ObjectBuilder, Type};

use super::exposure::{ExposureDocument, public_part};
use super::indexes::{IndexDocument, StandbyIndexDocument};
use crate::admin::text::non_empty;
use crate::auth::{Caller, Permission};

/// A version of a class.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ClassSummary {
    /// The class's name.
    pub class: String,
    /// The number of the deployment, from 1.
    pub version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub digest: String,
    /// Milliseconds since the Unix epoch.
    pub deployed_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<CanaryDocument>,
}

/// A version that serves a percentage of the class's objects; absent for a class without a canary.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Canary)]
pub struct CanaryDocument {
    /// The version number, which the class gets when the canary is promoted.
    pub version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub digest: String,
    /// The percentage of objects that it serves.
    #[schema(minimum = 1, maximum = 99)]
    pub share: u32,
    /// The first deployment of this component as the canary, in milliseconds since the Unix epoch.
    pub deployed_at_ms: u64,
}

impl CanaryDocument {
    fn new(class: &Class) -> Option<Self> {
        let canary = class.canary.as_ref()?;
        Some(Self {
            version: canary.class.version,
            digest: hex::encode(&canary.class.digest),
            share: canary.percent,
            deployed_at_ms: canary.class.deployed_at_ms,
        })
    }
}

impl From<&Class> for ClassSummary {
    fn from(class: &Class) -> Self {
        Self {
            class: class.name.clone(),
            version: class.version,
            digest: hex::encode(&class.digest),
            deployed_at_ms: class.deployed_at_ms,
            canary: CanaryDocument::new(class),
        }
    }
}

/// A class with its settings and methods. A client with only the scope `call` gets the public
/// methods, and no other settings.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Class)]
pub struct ClassDocument {
    /// The class's name.
    pub class: String,
    /// Distinguishes the class from any other class with its name: in another cluster, before a
    /// purge, or before a restore. Deployments do not change it. Absent for end users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// The actions that the caller's scopes permit in the class, of `read`, `call`, `write`,
    /// `deploy` and `admin`.
    #[serde(default)]
    pub permissions: Vec<String>,
    /// The methods and functions that the caller may call. `authorize` can still refuse a call.
    #[serde(default)]
    pub callable: Vec<String>,
    /// The documentation in the source or the manifest; absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doc: Option<String>,
    /// The interface of the component whose functions are the methods, as the manifest names it;
    /// absent if the manifest names none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// The number of the deployment, from 1.
    pub version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub digest: String,
    /// Milliseconds since the Unix epoch.
    pub deployed_at_ms: u64,
    /// The grid that stores the objects.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub grid: String,
    /// The labels that the hosts of this grid must have; absent if it uses all unreserved hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grid_selector: Vec<String>,
    /// The component has a generic handler, which accepts every method name.
    pub generic: bool,
    /// The class has an HTTP handler or assets for requests to `/api/v1/classes/{class}/http`.
    pub serves_http: bool,
    /// The HTTP paths that need no credentials. `/app/*` stands for all below `/app/`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_paths: Vec<String>,
    /// The version of the state that the objects store; absent if the component does not declare
    /// its state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_version: Option<u32>,
    /// The JSON Schema of that state. Its properties are the fields; `NAME/*` stands for the
    /// entries of a map, and `NAME/#` for those of a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub state_schema: Option<Box<RawValue>>, // a `Value` would lose the order of the fields
    /// Origins to which the class may send HTTP requests.
    pub http_origins: Vec<String>,
    /// Hosts and ports to which the class may open sockets.
    pub tcp_addresses: Vec<String>,
    /// Private networks to which the names of these origins and hosts may resolve.
    pub networks: Vec<String>,
    /// Classes that the class may use, as in `allow.classes` of its manifest; absent for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed_classes: Option<Vec<String>>,
    /// Classes that may use the class, as in `allow.callers` of its manifest; absent for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed_callers: Option<Vec<String>>,
    /// Classes of other owners whose atomic methods may call the class, as in
    /// `allow.atomic_callers`; absent for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed_atomic_callers: Option<Vec<String>>,
    /// Public methods that the class calls without their `authorize`, as in `allow.as_class`;
    /// absent for none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub as_class: Vec<String>,
    /// Methods that other teams, end users and clients with only the scope `call` may call, as in
    /// `allow.methods`; absent for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_methods: Option<Vec<String>>,
    /// Functions that they may call, as in `allow.functions`; absent for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_functions: Option<Vec<String>>,
    /// Those of both that need no token, as in `allow.visitors`; absent for none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<String>,
    /// Those that end users may call asynchronously, as in `allow.asynchronous`; absent for none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asynchronous: Vec<String>,
    /// Those that end users may cancel, as in `allow.cancellable`; absent for none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cancellable: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exposure: Option<ExposureDocument>,
    /// What the key that deployed the class may use, so that the class may use no more; absent for
    /// everything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reach: Option<ReachDocument>,
    /// The read-only methods.
    pub readonly: Vec<String>,
    /// The methods that commit together with everything that they call.
    pub atomic: Vec<String>,
    /// `prefix` if objects whose ids have the same text before the first `:` are stored together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub colocate: Option<String>,
    /// Hours without a write after which an object is deleted; absent if objects remain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expire_after_hours: Option<u32>,
    /// `reused` if hosts run several turns in one instance; absent if each turn gets a fresh one.
    /// Reuse is experimental.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instances: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mcp: Option<McpDocument>,
    /// The indexes for queries.
    pub indexes: Vec<IndexDocument>,
    /// The indexes that partitions keep for the next or the previous version; absent for none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standby_indexes: Vec<StandbyIndexDocument>,
    /// The keys or patterns of the fields whose changes fire triggers; absent for none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trigger_fields: Vec<String>,
    /// The calls at fixed times.
    pub schedules: Vec<ScheduleDocument>,
    /// The limits, with the keys of the manifest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(schema_with = limits_schema)]
    pub limits: BTreeMap<String, u64>,
    pub methods: Vec<MethodDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<CanaryDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspension: Option<SuspensionDocument>,
}

/// The names of the actions that `reader` may take in a class.
fn permissions(class: &Class, reader: &Caller) -> Vec<String> {
    let Ok(name) = ClassName::parse(&class.name) else {
        return Vec::new();
    };
    let actions = [
        Action::Read,
        Action::Call,
        Action::Write,
        Action::Deploy,
        Action::Admin,
    ];
    let is_permitted = |action: &Action| reader.check(Permission::InClass(*action, &name)).is_ok();
    let permitted = actions.into_iter().filter(is_permitted);
    permitted.map(|action| action.to_string()).collect()
}

impl ClassDocument {
    /// The description for a `reader` who can only call the class.
    pub(super) fn public(view: &CatalogView, class: &Class, reader: &Caller) -> Self {
        Self {
            identity: None,
            exposure: None,
            limits: BTreeMap::new(),
            suspension: None,
            ..Self::new(view, &public_part(class), Vec::new(), reader)
        }
    }

    pub(super) fn new(
        view: &CatalogView,
        class: &Class,
        indexes: Vec<IndexDocument>,
        reader: &Caller,
    ) -> Self {
        let settings = &class.settings;
        let access = settings.access.as_ref();
        let patterns = |classes: Option<&ClassPatterns>| Some(classes?.patterns.clone());
        let reach = access.and_then(|access| access.reach.as_ref());
        let keys = LIMIT_SETTINGS.iter().map(|limit| limit.key.to_owned());
        let suspension = view.suspension(&class.name);
        let cluster = view.founding.map(|founding| founding.cluster);
        Self {
            class: class.name.clone(),
            identity: cluster.map(|cluster| format!("{cluster:x}-{}", class.id.0)),
            permissions: permissions(class, reader),
            callable: (class.described_methods())
                .filter(|method| reader.may_call_by_name(class, &method.name))
                .map(|method| method.name.clone())
                .collect(),
            doc: non_empty(class.doc.clone()),
            interface: (settings.exports.as_ref()).and_then(|it| it.interface.clone()),
            version: class.version,
            digest: hex::encode(&class.digest),
            deployed_at_ms: class.deployed_at_ms,
            grid: class.grid.clone(),
            grid_selector: view
                .grid(&class.grid)
                .map_or_else(Vec::new, |grid| grid.selector.as_slice().to_vec()),
            generic: class.generic,
            serves_http: class.serves_http,
            public_paths: class.settings.public_paths().to_vec(),
            state_version: class.state.as_ref().map(|state| state.version),
            state_schema: class
                .state
                .as_ref()
                .and_then(|state| RawValue::from_string(state.schema.clone()).ok()),
            http_origins: settings.http_origins.clone(),
            tcp_addresses: settings.tcp_addresses.clone(),
            networks: settings.networks.clone(),
            allowed_classes: patterns(access.and_then(|own| own.classes.as_ref())),
            allowed_callers: patterns(access.and_then(|own| own.callers.as_ref())),
            allowed_atomic_callers: patterns(access.and_then(|own| own.atomic_callers.as_ref())),
            as_class: access.map(|own| own.as_class.clone()).unwrap_or_default(),
            public_methods: Some(settings.public_methods.clone()).filter(|names| !names.is_empty()),
            public_functions: Some(settings.public_functions.clone())
                .filter(|names| !names.is_empty()),
            visitors: settings.public_options.visitors.clone(),
            asynchronous: settings.public_options.asynchronous.clone(),
            cancellable: settings.public_options.cancellable.clone(),
            exposure: ExposureDocument::new(class, reader),
            reach: reach.map(|reach| ReachDocument {
                callable: reach.callable.patterns.clone(),
                readable: reach.readable.patterns.clone(),
                deployable: patterns(reach.deployable.as_ref()),
            }),
            readonly: without_private(settings, &settings.readonly),
            atomic: without_private(settings, &settings.atomic),
            colocate: (settings.colocate() == Colocation::Prefix).then(|| "prefix".to_owned()),
            expire_after_hours: Some(settings.expire_after_hours).filter(|hours| *hours > 0),
            instances: (settings.instances() == InstancePolicy::Reused)
                .then(|| "reused".to_owned()),
            mcp: settings.mcp.as_ref().map(|mcp| McpDocument {
                object: mcp.object().as_str().to_owned(),
                tools: mcp.tools.clone(),
            }),
            indexes,
            standby_indexes: Vec::new(),
            trigger_fields: trigger_fields(class),
            schedules: settings.schedules.iter().map(Into::into).collect(),
            limits: keys.zip(settings.limits.values()).collect(),
            methods: methods(class),
            canary: CanaryDocument::new(class),
            suspension: suspension.map(|suspension| SuspensionDocument {
                read_only: suspension.read_only,
                quarantined: suspension.quarantined.clone(),
            }),
        }
    }
}

/// What `/api/v1/classes/{class}/mcp` serves; absent if the manifest has no `[class.mcp]`.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = McpTools)]
pub struct McpDocument {
    /// `caller` if each caller has its own object, `argument` if the tools take its id.
    pub object: String,
    /// The methods that are tools.
    pub tools: Vec<String>,
}

/// What an administrator has suspended; absent if nothing is.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = ClassSuspension)]
pub struct SuspensionDocument {
    /// Writes and methods that may write are refused.
    pub read_only: bool,
    /// Methods and functions that do not run.
    pub quarantined: Vec<String>,
}

/// The classes that the deployer of a class may use.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = ClassReach)]
pub struct ReachDocument {
    /// Classes whose methods and functions the class may call.
    pub callable: Vec<String>,
    /// Classes whose objects the class may read.
    pub readable: Vec<String>,
    /// Classes that the deployer can deploy too, so that they have the same owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deployable: Option<Vec<String>>,
}

fn without_private(settings: &ClassSettings, methods: &[String]) -> Vec<String> {
    let described = methods.iter().filter(|name| !settings.is_private(name));
    described.cloned().collect()
}

fn trigger_fields(class: &Class) -> Vec<String> {
    let triggers = class.settings.triggers.iter();
    triggers
        .filter(|trigger| trigger.on().any(TriggerEvent::is_field_event))
        .map(|trigger| trigger.subject.clone())
        .collect()
}

/// The schema of what [`serialize_limits`] writes.
fn limits_schema() -> ObjectBuilder {
    let mut limits = ObjectBuilder::new();
    for setting in LIMIT_SETTINGS {
        let integer = ObjectBuilder::new().schema_type(Type::Integer);
        // the default 0 stands for no limit
        let minimum = u64::from(setting.default > 0);
        let schema = integer.minimum(Some(minimum)).maximum(Some(setting.cap));
        limits = limits.property(setting.key, schema).required(setting.key);
    }
    limits.description(Some("The limits, with the keys of the manifest."))
}

/// A schedule of a class.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Schedule)]
pub struct ScheduleDocument {
    pub name: String,
    /// The cron expression.
    pub cron: String,
    /// The IANA name of its time zone.
    pub timezone: String,
    /// The object that it calls; null for a function.
    pub object: Option<String>,
    pub method: String,
    /// What happens to missed times: `run-once` or `skip`.
    pub missed: String,
    /// The next time in milliseconds since the Unix epoch; null if there is none.
    pub next_at_ms: Option<u64>,
}

impl From<&Schedule> for ScheduleDocument {
    fn from(schedule: &Schedule) -> Self {
        let timetable = Timetable::of(schedule).ok();
        Self {
            name: schedule.name.clone(),
            cron: schedule.cron.clone(),
            timezone: schedule.timezone.clone(),
            object: schedule.object.clone(),
            method: schedule.method.clone(),
            missed: schedule.missed().as_str().to_owned(),
            next_at_ms: timetable.and_then(|timetable| timetable.next_after(now_ms())),
        }
    }
}

/// A method with its types.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Method)]
#[allow(clippy::struct_excessive_bools, reason = "the members of the JSON")]
pub struct MethodDocument {
    pub name: String,
    /// The documentation in the source or the manifest; absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doc: Option<String>,
    /// What callers send and get: `name`, `params`, `result`, `error` and `$defs`, with the names
    /// of the source and a JSON Schema for each type.
    #[schema(value_type = Object)]
    #[serde(deserialize_with = "MethodSchema::deserialize_known")]
    pub schema: MethodSchema,
    /// The whole signature in WIT, which carries the values to and from the component. Empty for
    /// an external function or task.
    pub signature: String,
    pub params: Vec<ParamDocument>,
    /// The WIT type of the result; null if there is none.
    pub result: Option<String>,
    pub readonly: bool,
    /// The method commits together with everything that it calls.
    pub atomic: bool,
    /// Only a method of the class can start it. Absent unless it is true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub task: bool,
    /// Each call is asynchronous, and needs an object. Absent unless it is true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub workflow: bool,
    /// A worker runs it, without an object. Absent unless it is true. Workers are experimental.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub external: bool,
    /// Whether it runs only on an object, or only without one. Absent if the manifest of the class
    /// has no key `functions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only: Option<OnlyAs>,
}

impl MethodDocument {
    /// Whether the manifest lets the export run on an object.
    pub fn is_method(&self) -> bool {
        self.only != Some(OnlyAs::Function)
    }

    /// Whether the manifest lets the export run without an object.
    pub fn is_function(&self) -> bool {
        self.only != Some(OnlyAs::Method)
    }
}

/// The one way in which an export can be called.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum OnlyAs {
    Method,
    Function,
}

impl OnlyAs {
    fn of(settings: &ClassSettings, name: &str) -> Option<Self> {
        match (settings.is_method(name), settings.is_function(name)) {
            (true, true) => None,
            (true, false) => Some(Self::Method),
            (false, _) => Some(Self::Function),
        }
    }
}

/// A parameter of a method.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Parameter)]
pub struct ParamDocument {
    pub name: String,
    /// The WIT type.
    #[serde(rename = "type")]
    pub ty: String,
}

/// The methods of a class.
pub(crate) fn methods(class: &Class) -> Vec<MethodDocument> {
    let param = |Param { name, ty }| ParamDocument { name, ty };
    let is_external = |method: &Method| class.settings.is_external(&method.name);
    let document = |method: &Method| MethodDocument {
        name: method.name.clone(),
        doc: non_empty(method.doc.clone()),
        schema: method.parsed_schema(),
        signature: if is_external(method) {
            String::new()
        } else {
            method.signature()
        },
        params: method.params.iter().cloned().map(param).collect(),
        result: non_empty(method.result.clone()),
        readonly: method.readonly,
        atomic: class.settings.is_atomic(&method.name),
        task: class.settings.kind_of(&method.name) == MethodKind::Task,
        workflow: class.settings.kind_of(&method.name) == MethodKind::Workflow,
        external: is_external(method),
        only: OnlyAs::of(&class.settings, &method.name),
    };
    class.described_methods().map(document).collect()
}
