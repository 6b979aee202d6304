//! `/classes`: lists, describes and removes deployed classes, and lists the versions of a class.

use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::catalog::{
    CatalogView, Class, ClassAccess, ClassLimits, Colocation, InstancePolicy, Method, Param,
};
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::limits::LIMIT_SETTINGS;
use oprc_types::wire::{Answer, ClassAddress, Op, RemoveClass};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer};

use crate::auth::{Caller, Permission};
use crate::handlers::audit::change_catalog;
use crate::handlers::index_status::{IndexDocument, describe_indexes};
use crate::handlers::page_json::Listing;
use crate::handlers::schedules::{ScheduleDocument, describe_schedules};
use crate::http::api_error::ApiError;
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::{Page, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, empty, json};

/// A version of a class.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ClassSummary {
    /// The class's name.
    class: String,
    /// The number of the deployment, from 1.
    version: u64,
    /// SHA-256 of the component.
    #[schemars(regex(pattern = "^[0-9a-f]{64}$"))]
    digest: String,
    /// Milliseconds since the Unix epoch.
    deployed_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    canary: Option<CanaryDocument>,
}

/// A version that serves a percentage of the class's objects; absent for a class without a canary.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Canary")]
pub(crate) struct CanaryDocument {
    /// The version number, which the class gets when the canary is promoted.
    version: u64,
    /// SHA-256 of the component.
    #[schemars(regex(pattern = "^[0-9a-f]{64}$"))]
    digest: String,
    /// The percentage of objects that it serves.
    #[schemars(range(min = 1, max = 99))]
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
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Class")]
pub(crate) struct ClassDocument<'a> {
    /// The class's name.
    class: &'a str,
    /// The number of the deployment, from 1.
    version: u64,
    /// SHA-256 of the component.
    #[schemars(regex(pattern = "^[0-9a-f]{64}$"))]
    digest: String,
    /// Milliseconds since the Unix epoch.
    deployed_at_ms: u64,
    /// The grid that stores the objects.
    grid: &'a str,
    /// The component has a generic handler, which accepts every method name.
    generic: bool,
    /// The component has an HTTP handler for requests to `/api/v1/classes/{class}/http`.
    serves_http: bool,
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
    /// The indexes for queries.
    indexes: Vec<IndexDocument>,
    /// The calls at fixed times.
    schedules: Vec<ScheduleDocument<'a>>,
    /// The limits, with the keys of the manifest.
    #[serde(serialize_with = "serialize_limits")]
    #[schemars(schema_with = "limits_schema")]
    limits: ClassLimits,
    methods: Vec<MethodDocument<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    canary: Option<CanaryDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    suspension: Option<SuspensionDocument<'a>>,
}

/// What an administrator has suspended; absent if nothing is.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ClassSuspension")]
struct SuspensionDocument<'a> {
    /// Writes and methods that may write are refused.
    read_only: bool,
    /// Methods and functions that do not run.
    quarantined: &'a [String],
}

/// The classes that the deployer of a class may use.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ClassReach")]
struct ReachDocument<'a> {
    /// Classes whose methods and functions the class may call.
    callable: &'a [String],
    /// Classes whose objects the class may read.
    readable: &'a [String],
    /// Classes that the deployer can deploy too, so that they have the same owner; absent if an older version of oprc deployed
    /// the class.
    #[serde(skip_serializing_if = "Option::is_none")]
    deployable: Option<&'a [String]>,
}

/// Serializes limits as an object with the keys of the manifest.
fn serialize_limits<S: Serializer>(limits: &ClassLimits, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(
        LIMIT_SETTINGS
            .iter()
            .map(|setting| setting.key)
            .zip(limits.values()),
    )
}

/// The schema of what [`serialize_limits`] writes.
fn limits_schema(_: &mut SchemaGenerator) -> Schema {
    let keys = LIMIT_SETTINGS.map(|setting| setting.key);
    let properties: serde_json::Map<_, _> = LIMIT_SETTINGS
        .iter()
        .map(|setting| {
            // the default 0 stands for no limit
            let minimum = u64::from(setting.default > 0);
            let schema =
                json_schema!({ "type": "integer", "minimum": minimum, "maximum": setting.cap });
            (setting.key.to_owned(), schema.to_value())
        })
        .collect();
    json_schema!({ "type": "object", "properties": properties, "required": keys })
}

/// A method with its WIT types.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Method")]
pub(crate) struct MethodDocument<'a> {
    name: &'a str,
    /// The whole signature in WIT.
    signature: String,
    params: Vec<ParamDocument<'a>>,
    /// The WIT type of the result; null if there is none.
    result: Option<&'a str>,
    readonly: bool,
    /// The method commits together with everything that it calls.
    atomic: bool,
}

/// A parameter of a method.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Parameter")]
struct ParamDocument<'a> {
    name: &'a str,
    /// The WIT type.
    #[serde(rename = "type")]
    ty: &'a str,
}

impl<'a> MethodDocument<'a> {
    fn new(class: &'a Class, method: &'a Method) -> Self {
        Self {
            name: &method.name,
            signature: method.signature(),
            params: method
                .params
                .iter()
                .map(|Param { name, ty }| ParamDocument { name, ty })
                .collect(),
            result: Some(method.result.as_str()).filter(|result| !result.is_empty()),
            readonly: method.readonly,
            atomic: class.settings.is_atomic(&method.name),
        }
    }
}

/// The methods of a class.
pub(crate) fn methods(class: &Class) -> Vec<MethodDocument<'_>> {
    class
        .methods
        .iter()
        .map(|method| MethodDocument::new(class, method))
        .collect()
}

/// The bytes in lower-case hexadecimal.
pub(crate) fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write as _;
    bytes
        .iter()
        .fold(String::with_capacity(2 * bytes.len()), |mut text, byte| {
            let _ = write!(text, "{byte:02x}"); // writing to a String cannot fail
            text
        })
}

/// `GET /classes`: ordered by name. Lists the classes for which the caller has any permission.
pub(crate) async fn list(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let page = Page::parse(context.query(), ListingKind::Class)?;
    context.state.load_catalog(context.deadline.at).await?;
    let state = context.state.clone();
    let caller = context.caller.clone();
    context
        .describe(move || list_visible(&state.catalog(), &caller, page))
        .await
}

fn list_visible(view: &CatalogView, caller: &Caller, page: Page) -> Result<ApiResponse, ApiError> {
    let Page {
        prefix,
        limit,
        after,
        ..
    } = page;
    let is_visible =
        |class: &Class| ClassName::parse(&class.name).is_ok_and(|name| caller.can_see(&name));
    let mut matching = view
        .classes
        .starting_at(after.as_str().max(&prefix))
        .map(|class| &**class)
        .take_while(|class| class.name.starts_with(&prefix))
        .filter(|class| class.name > after && is_visible(class));
    let items: Vec<ClassSummary> = matching
        .by_ref()
        .take(limit)
        .map(ClassSummary::from)
        .collect();
    let more = matching.next().is_some();
    let page = Listing::page(ListingKind::Class, items, more, |last| last.class.clone());
    Ok(json(StatusCode::OK, &page)?)
}

/// `GET /classes/{class}`.
pub(crate) async fn describe(
    context: &RequestContext<'_>,
    name: &ClassName,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let indexes = describe_indexes(context, name).await?;
    let state = context.state.clone();
    let name = name.clone();
    let build = move || {
        let view = state.catalog();
        description(&view, deployed_class(&view, &name)?, indexes)
    };
    context.describe(build).await
}

/// Finds a class again after its request has waited for a thread. A queue would otherwise keep many old revisions.
///
/// # Errors
/// `not-found` if the class was removed meanwhile.
pub(super) fn deployed_class<'v>(
    view: &'v CatalogView,
    name: &ClassName,
) -> Result<&'v Class, ApiError> {
    let class = view.class(name.as_str());
    class.ok_or_else(|| ApiError::new(Code::NotFound, format!("class {name} was removed")))
}

fn description(
    view: &CatalogView,
    class: &Class,
    indexes: Vec<IndexDocument>,
) -> Result<ApiResponse, ApiError> {
    let unlimited = ClassAccess::default();
    let access = class.settings.access.as_ref().unwrap_or(&unlimited);
    let document = ClassDocument {
        class: &class.name,
        version: class.version,
        digest: hex(&class.digest),
        deployed_at_ms: class.deployed_at_ms,
        grid: &class.grid,
        generic: class.generic,
        serves_http: class.serves_http,
        http_origins: &class.settings.http_origins,
        http_networks: &class.settings.http_networks,
        allowed_classes: access.classes.as_ref().map(|classes| &*classes.patterns),
        allowed_callers: access.callers.as_ref().map(|callers| &*callers.patterns),
        allowed_atomic_callers: access
            .atomic_callers
            .as_ref()
            .map(|callers| &*callers.patterns),
        public_methods: class
            .settings
            .public_methods
            .as_ref()
            .map(|methods| &*methods.names),
        public_functions: Some(&*class.settings.public_functions).filter(|names| !names.is_empty()),
        reach: access.reach.as_ref().map(|reach| ReachDocument {
            callable: &reach.callable.patterns,
            readable: &reach.readable.patterns,
            deployable: reach.deployable.as_ref().map(|classes| &*classes.patterns),
        }),
        readonly: &class.settings.readonly,
        atomic: &class.settings.atomic,
        colocate: match class.settings.colocate() {
            Colocation::None => None,
            Colocation::Prefix => Some("prefix"),
        },
        expire_after_hours: Some(class.settings.expire_after_hours).filter(|hours| *hours > 0),
        instances: (class.settings.instances() == InstancePolicy::Reused).then_some("reused"),
        indexes,
        schedules: describe_schedules(class),
        limits: class.settings.limits,
        methods: methods(class),
        canary: CanaryDocument::new(class),
        suspension: view
            .suspension(&class.name)
            .map(|suspension| SuspensionDocument {
                read_only: suspension.read_only,
                quarantined: &suspension.quarantined,
            }),
    };
    Ok(json(StatusCode::OK, &document)?)
}

/// `GET /classes/{class}/versions`: oldest first.
pub(crate) async fn versions(
    context: &RequestContext<'_>,
    name: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let Page { limit, after, .. } = Page::parse(context.query(), ListingKind::Version)?;
    let after = match after.as_str() {
        "" => 0,
        text => text
            .parse()
            .map_err(|_| ApiError::invalid("the cursor is not from this listing"))?,
    };
    let operation = |_| {
        Op::ListVersions(ClassAddress {
            class: name.as_str().to_owned(),
        })
    };
    let answer = context
        .state
        .call_admitted(
            Target::Catalog,
            context.deadline.at,
            Idempotency::Natural,
            operation,
        )
        .await?;
    let Answer::Versions(versions) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    let mut matching = versions.items.iter().filter(|class| class.version > after);
    let items: Vec<ClassSummary> = matching
        .by_ref()
        .take(limit)
        .map(ClassSummary::from)
        .collect();
    let more = matching.next().is_some();
    let page = Listing::page(ListingKind::Version, items, more, |last| {
        last.version.to_string()
    });
    Ok(json(StatusCode::OK, &page)?)
}

/// `DELETE /classes/{class}?purge=true`: removes a class, with `purge` also its objects. Responds once this
/// gateway has the new revision of the catalog.
pub(crate) async fn remove(
    context: &RequestContext<'_>,
    name: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), &["purge", "force"])?;
    let purge = query.flag("purge")?;
    let force = query.flag("force")? && purge;
    let admin = context.caller.check(Permission::Everywhere(Action::Admin));
    let keeps_suspended = admin.is_err();
    if force {
        admin?; // it can leave transactions incomplete in other classes
    }
    let op = Op::RemoveClass(RemoveClass {
        class: name.as_str().to_owned(),
        purge,
        keeps_suspended,
        force,
    });
    let answer = change_catalog(context, op, context.deadline.at, Idempotency::None).await?;
    let Answer::Removed(removed) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    if !context
        .state
        .wait_for_revision(removed.revision, None, context.deadline.at)
        .await
    {
        tracing::warn!(class = %name, "this gateway has not received the removal of the class yet");
    }
    Ok(empty(StatusCode::NO_CONTENT))
}
