//! The documents that describe a class.

use oprc_types::access::ClassPatterns;
use oprc_types::catalog::{
    CatalogView, Class, ClassLimits, Colocation, InstancePolicy, Method, MethodKind, Param,
    Schedule,
};
use oprc_types::clock::now_ms;
use oprc_types::limits::LIMIT_SETTINGS;
use oprc_types::schedules::Timetable;
use serde::{Serialize, Serializer};
use utoipa::ToSchema;
use utoipa::openapi::{ObjectBuilder, Type};

use super::indexes::IndexDocument;
use crate::admin::text::hex;

/// A version of a class.
#[derive(Serialize, ToSchema)]
pub(crate) struct ClassSummary {
    /// The class's name.
    pub(super) class: String,
    /// The number of the deployment, from 1.
    pub(super) version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    digest: String,
    /// Milliseconds since the Unix epoch.
    deployed_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    canary: Option<CanaryDocument>,
}

/// A version that serves a percentage of the class's objects; absent for a class without a canary.
#[derive(Serialize, ToSchema)]
#[schema(as = Canary)]
pub(crate) struct CanaryDocument {
    /// The version number, which the class gets when the canary is promoted.
    version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    digest: String,
    /// The percentage of objects that it serves.
    #[schema(minimum = 1, maximum = 99)]
    share: u32,
    /// The first deployment of this component as the canary, in milliseconds since the Unix epoch.
    deployed_at_ms: u64,
}

impl CanaryDocument {
    fn new(class: &Class) -> Option<Self> {
        let canary = class.canary.as_ref()?;
        Some(Self {
            version: canary.class.version,
            digest: hex(&canary.class.digest),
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
            digest: hex(&class.digest),
            deployed_at_ms: class.deployed_at_ms,
            canary: CanaryDocument::new(class),
        }
    }
}

/// A class with its settings and methods.
#[derive(Serialize, ToSchema)]
#[schema(as = Class)]
pub(crate) struct ClassDocument<'a> {
    /// The class's name.
    class: &'a str,
    /// The documentation in the source; absent if the component declares none.
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<&'a str>,
    /// The number of the deployment, from 1.
    version: u64,
    /// SHA-256 of the component.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    digest: String,
    /// Milliseconds since the Unix epoch.
    deployed_at_ms: u64,
    /// The grid that stores the objects.
    grid: &'a str,
    /// The component has a generic handler, which accepts every method name.
    generic: bool,
    /// The component has an HTTP handler for requests to `/api/v1/classes/{class}/http`.
    serves_http: bool,
    /// The version of the state that the objects store; absent if the component does not declare its state.
    #[serde(skip_serializing_if = "Option::is_none")]
    state_version: Option<u32>,
    /// Origins to which the class may send HTTP requests.
    http_origins: &'a [String],
    /// Private networks to which the class may send HTTP requests. The public Internet is always allowed.
    http_networks: &'a [String],
    /// Classes that the class may use, as in `allow.classes` of its manifest; absent for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    allowed_classes: Option<&'a [String]>,
    /// Classes that may use the class, as in `allow.callers` of its manifest; absent for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    allowed_callers: Option<&'a [String]>,
    /// Classes of other owners whose atomic methods may call the class, as in `allow.atomic_callers`; absent for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    allowed_atomic_callers: Option<&'a [String]>,
    /// Methods that other teams and clients with only the scope `call` may call, as in `allow.methods`; absent for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    public_methods: Option<&'a [String]>,
    /// Functions that they may call, as in `allow.functions`; absent for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    public_functions: Option<&'a [String]>,
    /// What the key that deployed the class may use, so that the class may use no more; absent for everything.
    #[serde(skip_serializing_if = "Option::is_none")]
    reach: Option<ReachDocument<'a>>,
    /// The read-only methods.
    readonly: &'a [String],
    /// The methods that commit together with everything that they call.
    atomic: &'a [String],
    /// `prefix` if objects whose ids have the same text before the first `:` are stored together.
    #[serde(skip_serializing_if = "Option::is_none")]
    colocate: Option<&'static str>,
    /// Hours without a write after which an object is deleted; absent if objects remain.
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_after_hours: Option<u32>,
    /// `reused` if hosts run several turns in one instance; absent if each turn gets a fresh one.
    #[serde(skip_serializing_if = "Option::is_none")]
    instances: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mcp: Option<McpDocument<'a>>,
    /// The indexes for queries.
    indexes: Vec<IndexDocument>,
    /// The calls at fixed times.
    schedules: Vec<ScheduleDocument<'a>>,
    /// The limits, with the keys of the manifest.
    #[serde(serialize_with = "serialize_limits")]
    #[schema(schema_with = limits_schema)]
    limits: ClassLimits,
    methods: Vec<MethodDocument<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    canary: Option<CanaryDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    suspension: Option<SuspensionDocument<'a>>,
}

impl<'a> ClassDocument<'a> {
    pub(super) fn new(
        view: &'a CatalogView,
        class: &'a Class,
        indexes: Vec<IndexDocument>,
    ) -> Self {
        let settings = &class.settings;
        let access = settings.access.as_ref();
        let patterns = |classes: Option<&'a ClassPatterns>| Some(&*classes?.patterns);
        let reach = access.and_then(|access| access.reach.as_ref());
        let suspension = view.suspension(&class.name);
        Self {
            class: &class.name,
            doc: Some(class.doc.as_str()).filter(|doc| !doc.is_empty()),
            version: class.version,
            digest: hex(&class.digest),
            deployed_at_ms: class.deployed_at_ms,
            grid: &class.grid,
            generic: class.generic,
            serves_http: class.serves_http,
            state_version: class.state.as_ref().map(|state| state.version),
            http_origins: &settings.http_origins,
            http_networks: &settings.http_networks,
            allowed_classes: patterns(access.and_then(|own| own.classes.as_ref())),
            allowed_callers: patterns(access.and_then(|own| own.callers.as_ref())),
            allowed_atomic_callers: patterns(access.and_then(|own| own.atomic_callers.as_ref())),
            public_methods: settings.public_methods.as_ref().map(|list| &*list.names),
            public_functions: Some(&*settings.public_functions).filter(|names| !names.is_empty()),
            reach: reach.map(|reach| ReachDocument {
                callable: &reach.callable.patterns,
                readable: &reach.readable.patterns,
                deployable: patterns(reach.deployable.as_ref()),
            }),
            readonly: &settings.readonly,
            atomic: &settings.atomic,
            colocate: (settings.colocate() == Colocation::Prefix).then_some("prefix"),
            expire_after_hours: Some(settings.expire_after_hours).filter(|hours| *hours > 0),
            instances: (settings.instances() == InstancePolicy::Reused).then_some("reused"),
            mcp: settings.mcp.as_ref().map(|mcp| McpDocument {
                object: mcp.object().as_str(),
                tools: &mcp.tools,
            }),
            indexes,
            schedules: settings.schedules.iter().map(Into::into).collect(),
            limits: settings.limits,
            methods: methods(class),
            canary: CanaryDocument::new(class),
            suspension: suspension.map(|suspension| SuspensionDocument {
                read_only: suspension.read_only,
                quarantined: &suspension.quarantined,
            }),
        }
    }
}

/// What `/api/v1/classes/{class}/mcp` serves; absent if the manifest has no `[class.mcp]`.
#[derive(Serialize, ToSchema)]
#[schema(as = McpTools)]
struct McpDocument<'a> {
    /// `caller` if each caller has its own object, `argument` if the tools take its id.
    object: &'static str,
    /// The methods that are tools.
    tools: &'a [String],
}

/// What an administrator has suspended; absent if nothing is.
#[derive(Serialize, ToSchema)]
#[schema(as = ClassSuspension)]
struct SuspensionDocument<'a> {
    /// Writes and methods that may write are refused.
    read_only: bool,
    /// Methods and functions that do not run.
    quarantined: &'a [String],
}

/// The classes that the deployer of a class may use.
#[derive(Serialize, ToSchema)]
#[schema(as = ClassReach)]
struct ReachDocument<'a> {
    /// Classes whose methods and functions the class may call.
    callable: &'a [String],
    /// Classes whose objects the class may read.
    readable: &'a [String],
    /// Classes that the deployer can deploy too, so that they have the same owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    deployable: Option<&'a [String]>,
}

/// Serializes limits as an object with the keys of the manifest.
fn serialize_limits<S: Serializer>(limits: &ClassLimits, serializer: S) -> Result<S::Ok, S::Error> {
    let keys = LIMIT_SETTINGS.iter().map(|setting| setting.key);
    serializer.collect_map(keys.zip(limits.values()))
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
#[derive(Serialize, ToSchema)]
#[schema(as = Schedule)]
struct ScheduleDocument<'a> {
    name: &'a str,
    /// The cron expression.
    cron: &'a str,
    /// The IANA name of its time zone.
    timezone: &'a str,
    /// The object that it calls; null for a function.
    object: Option<&'a str>,
    method: &'a str,
    /// What happens to missed times: `run-once` or `skip`.
    missed: &'static str,
    /// The next time in milliseconds since the Unix epoch; null if there is none.
    next_at_ms: Option<u64>,
}

impl<'a> From<&'a Schedule> for ScheduleDocument<'a> {
    fn from(schedule: &'a Schedule) -> Self {
        let timetable = Timetable::of(schedule).ok();
        Self {
            name: &schedule.name,
            cron: &schedule.cron,
            timezone: &schedule.timezone,
            object: schedule.object.as_deref(),
            method: &schedule.method,
            missed: schedule.missed().as_str(),
            next_at_ms: timetable.and_then(|timetable| timetable.next_after(now_ms())),
        }
    }
}

/// A method with its WIT types.
#[derive(Serialize, ToSchema)]
#[schema(as = Method)]
#[allow(clippy::struct_excessive_bools, reason = "the members of the JSON")]
pub(crate) struct MethodDocument<'a> {
    name: &'a str,
    /// The documentation in the source; absent if the component declares none.
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<&'a str>,
    /// The whole signature in WIT.
    signature: String,
    params: Vec<ParamDocument<'a>>,
    /// The WIT type of the result; null if there is none.
    result: Option<&'a str>,
    readonly: bool,
    /// The method commits together with everything that it calls.
    atomic: bool,
    /// Only a method of the class can start it. Absent unless it is true.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    task: bool,
    /// Each call is asynchronous, and needs an object. Absent unless it is true.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    workflow: bool,
}

/// A parameter of a method.
#[derive(Serialize, ToSchema)]
#[schema(as = Parameter)]
struct ParamDocument<'a> {
    name: &'a str,
    /// The WIT type.
    #[serde(rename = "type")]
    ty: &'a str,
}

/// The methods of a class.
pub(crate) fn methods<'a>(class: &'a Class) -> Vec<MethodDocument<'a>> {
    let param = |Param { name, ty }: &'a Param| ParamDocument { name, ty };
    let document = |method: &'a Method| MethodDocument {
        name: &method.name,
        doc: Some(method.doc.as_str()).filter(|doc| !doc.is_empty()),
        signature: method.signature(),
        params: method.params.iter().map(param).collect(),
        result: Some(method.result.as_str()).filter(|result| !result.is_empty()),
        readonly: method.readonly,
        atomic: class.settings.is_atomic(&method.name),
        task: class.settings.kind_of(&method.name) == MethodKind::Task,
        workflow: class.settings.kind_of(&method.name) == MethodKind::Workflow,
    };
    class.methods.iter().map(document).collect()
}
