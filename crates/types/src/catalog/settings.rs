//! The settings of a class, from its manifest, as the catalog stores them.

use std::collections::BTreeMap;

use super::class_access::ClassAccess;
use super::class_config::ConfigEntry;
use super::field_rule::FieldRule;
use super::http_settings::{AssetSettings, HttpSettings};
use crate::egress::EgressPolicy;
use crate::limits::LIMIT_SETTINGS;
use crate::rate_limits::RateLimits;

/// The settings of a class, with defaults filled in.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClassSettings {
    /// Read-only methods, sorted.
    #[prost(string, repeated, tag = "1")]
    pub readonly: Vec<String>,
    /// The values of [`LIMIT_SETTINGS`].
    #[prost(message, required, tag = "2")]
    pub limits: ClassLimits,
    /// The shape of a grid that is created with the class, and has its name.
    #[prost(message, optional, tag = "3")]
    pub own_grid: Option<OwnGrid>,
    /// The existing grid that the manifest names. Never set together with [`Self::own_grid`].
    #[prost(string, optional, tag = "4")]
    pub grid: Option<String>,
    /// Rules that send a message when something changes.
    #[prost(message, repeated, tag = "20")]
    pub triggers: Vec<Trigger>,
    /// Attempts before a message becomes a dead letter; 0 for the default.
    #[prost(uint32, tag = "21")]
    pub message_attempts: u32,
    /// What becomes of a durable turn that would fail again in each further run.
    #[prost(enumeration = "StuckTurnPolicy", tag = "22")]
    pub on_stuck: i32,
    /// Methods that commit together with everything that they call, sorted.
    #[prost(string, repeated, tag = "23")]
    pub atomic: Vec<String>,
    /// Which of the class's objects are stored together.
    #[prost(enumeration = "Colocation", tag = "24")]
    pub colocate: i32,
    /// Which classes it may use, and which may use it; absent for all.
    #[prost(message, optional, tag = "25")]
    pub access: Option<ClassAccess>,
    /// Values of its configuration that apply if no others are set without a deployment, ordered by
    /// name.
    #[prost(message, repeated, tag = "30")]
    pub config: Vec<ConfigEntry>,
    /// Indexes of the class's objects, in the order of the manifest.
    #[prost(message, repeated, tag = "31")]
    pub indexes: Vec<Index>,
    /// Calls at fixed times, in the order of the manifest.
    #[prost(message, repeated, tag = "32")]
    pub schedules: Vec<Schedule>,
    /// Time after which an object is deleted if it is not written; 0 for none.
    #[prost(uint32, tag = "33")]
    pub expire_after_hours: u32,
    /// The methods that serve WebSockets of the class's objects; absent if the objects accept none.
    #[prost(message, optional, tag = "34")]
    pub socket: Option<SocketMethods>,
    /// Whether a host may run several turns in one instance. A host that does not know this setting
    /// uses fresh ones.
    #[prost(enumeration = "InstancePolicy", tag = "35")]
    pub instances: i32,
    /// Functions whose calls and HTTP requests depend only on their arguments, sorted. Their runs
    /// share the ids of these.
    #[prost(string, repeated, tag = "36")]
    pub deterministic: Vec<String>,
    /// The methods that other teams, clients with only the scope `call`, and end users may call,
    /// sorted.
    #[prost(string, repeated, tag = "37")]
    pub public_methods: Vec<String>,
    /// The functions that they may call, sorted.
    #[prost(string, repeated, tag = "38")]
    pub public_functions: Vec<String>,
    /// What the public methods and functions allow in addition.
    #[prost(message, required, tag = "43")]
    pub public_options: PublicOptions,
    /// The methods that no client can call, sorted.
    #[prost(string, repeated, tag = "44")]
    pub private_methods: Vec<String>,
    /// The component exports `oprc:odgm/authorization` for this class.
    #[prost(bool, tag = "45")]
    pub has_authorize: bool,
    /// The lists above without the marks of the component; absent if that declares no methods.
    #[prost(message, optional, boxed, tag = "46")]
    pub manifest_lists: Option<Box<ManifestLists>>,
    /// The functions that run as tasks, sorted.
    #[prost(string, repeated, tag = "39")]
    pub tasks: Vec<String>,
    /// The functions and tasks that workers run, sorted. The tasks are also in [`Self::tasks`].
    #[prost(string, repeated, tag = "50")]
    pub external: Vec<String>,
    /// The methods that run as workflows, sorted.
    #[prost(string, repeated, tag = "40")]
    pub workflows: Vec<String>,
    /// The methods that are tools of the Model Context Protocol; absent if the class is no MCP
    /// server.
    #[prost(message, optional, tag = "41")]
    pub mcp: Option<McpTools>,
    /// How the class serves HTTP requests; absent if the manifest has no table for that.
    #[prost(message, optional, tag = "42")]
    pub http: Option<HttpSettings>,
    /// Origins that the class may send HTTP requests to, in the form of
    /// [`EgressPolicy::origins`].
    #[prost(string, repeated, tag = "79")]
    pub http_origins: Vec<String>,
    /// Non-public networks that requests and sockets may reach.
    #[prost(string, repeated, tag = "80")]
    pub networks: Vec<String>,
    /// Hosts and ports that the class may open sockets to.
    #[prost(string, repeated, tag = "78")]
    pub tcp_addresses: Vec<String>,
    /// The exports that are only functions, while all others are only methods. Absent if each
    /// export is both. `Feature::ManifestExports`.
    #[prost(message, optional, tag = "51")]
    pub functions: Option<FunctionList>,
    /// Which exports of the component belong to the class; absent if the manifest does not say.
    /// `Feature::ManifestExports`.
    #[prost(message, optional, tag = "52")]
    pub exports: Option<ExportChoice>,
    /// The documentation of the class in the manifest, or empty. `Feature::ManifestExports`.
    #[prost(string, tag = "53")]
    pub doc: String,
    /// The documentation of methods in the manifest, by their names as the manifest spells them.
    /// `Feature::ManifestExports`.
    #[prost(btree_map = "string, string", tag = "54")]
    pub method_docs: BTreeMap<String, String>,
    /// The interfaces of the component, if it has several and the manifest has private methods.
    /// The component's other classes must hide these methods. `Feature::ManifestExports`.
    #[prost(string, repeated, tag = "55")]
    pub component_interfaces: Vec<String>,
}

/// The exports that a manifest chooses for its class. `Feature::ManifestExports`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExportChoice {
    /// The interface whose functions are the methods, as the manifest spells it. Absent for all
    /// exported functions.
    #[prost(string, optional, tag = "1")]
    pub interface: Option<String>,
    /// See [`Self::uses_authorize`].
    #[prost(bool, optional, tag = "2")]
    pub authorize: Option<bool>,
    /// See [`Self::uses_http_handler`].
    #[prost(bool, optional, tag = "3")]
    pub http_handler: Option<bool>,
}

/// The key `functions` of a manifest. An empty list differs from an absent one.
/// `Feature::ManifestExports`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FunctionList {
    /// The names of the exports, sorted.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

impl ClassSettings {
    /// Returns where the class may connect. Fails like [`EgressPolicy::parse`].
    pub fn egress_policy(&self) -> Result<EgressPolicy, String> {
        EgressPolicy::parse(&self.http_origins, &self.networks)?.with_tcp(&self.tcp_addresses)
    }

    /// See [`ExportChoice::interface`].
    pub fn interface(&self) -> Option<&str> {
        self.exports.as_ref()?.interface.as_deref()
    }

    /// See [`HttpSettings::public`].
    pub fn public_paths(&self) -> &[String] {
        self.http.as_ref().map_or(&[], |http| &http.public)
    }

    /// See [`HttpSettings::assets`].
    pub fn assets(&self) -> Option<&AssetSettings> {
        self.http.as_ref()?.assets.as_ref()
    }
}

/// The lists of a manifest to which a component can add methods.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[allow(missing_docs, reason = "each is that list of `ClassSettings`")]
pub struct ManifestLists {
    #[prost(string, repeated, tag = "1")]
    pub readonly: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub atomic: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub tasks: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub workflows: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    pub public_methods: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    pub public_functions: Vec<String>,
    #[prost(message, required, tag = "7")]
    pub public_options: PublicOptions,
    /// `Feature::ManifestExports`.
    #[prost(string, repeated, tag = "8")]
    pub private_methods: Vec<String>,
}

/// What public methods and functions allow besides the synchronous call of a signed-in user. Each
/// list is sorted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PublicOptions {
    /// Those that need no token.
    #[prost(string, repeated, tag = "1")]
    pub visitors: Vec<String>,
    /// Those that end users may call asynchronously. A workflow need not be listed.
    #[prost(string, repeated, tag = "2")]
    pub asynchronous: Vec<String>,
    /// Those whose workflows or asynchronous calls an end user may cancel.
    #[prost(string, repeated, tag = "3")]
    pub cancellable: Vec<String>,
}

impl PublicOptions {
    /// The lists, with their keys in the manifest.
    pub fn lists(&self) -> [(&'static str, &Vec<String>); 3] {
        [
            ("allow.visitors", &self.visitors),
            ("allow.asynchronous", &self.asynchronous),
            ("allow.cancellable", &self.cancellable),
        ]
    }
}

/// How a method or function runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MethodKind {
    /// In one short run.
    Plain,
    /// For minutes, beside the object that has started it.
    Task,
    /// In several turns, with waits between them.
    Workflow,
}

/// Which objects of a class are stored in the same partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Colocation {
    /// Each object is placed by its class and its id.
    None = 0,
    /// Objects whose ids have the same text before the first `:` are stored together.
    Prefix = 1,
}

/// Which instance of its component a turn runs in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
#[repr(i32)]
pub enum InstancePolicy {
    /// Always a new one.
    Fresh = 0,
    /// If possible, one that has run earlier turns of the class. It still has their memory.
    Reused = 1,
}

/// What becomes of a turn that called others, and can neither be finished nor undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum StuckTurnPolicy {
    /// Its call fails, and the object is free.
    Release = 0,
    /// The object is locked until an operator decides.
    Hold = 1,
}

/// Sends a message when a field of an object changes or one of its methods ends.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Trigger {
    /// The [`TriggerEvent`]s: either of fields or of methods.
    #[prost(enumeration = "TriggerEvent", repeated, tag = "1")]
    pub on: Vec<i32>,
    /// The field or method. A `*` at the end matches all names with this prefix.
    #[prost(string, tag = "2")]
    pub subject: String,
    /// The class of the receiver.
    #[prost(string, tag = "3")]
    pub class: String,
    /// The receiving object. Absent for a function, [`crate::triggers::SAME_ID`] for the id of the
    /// changed object.
    #[prost(string, optional, tag = "4")]
    pub object: Option<String>,
    /// The method or function that receives the message.
    #[prost(string, tag = "5")]
    pub method: String,
    /// The message contains the values of changed fields.
    #[prost(bool, tag = "6")]
    pub values: bool,
}

/// The events that a trigger can fire on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum TriggerEvent {
    /// A field was created.
    Create = 0,
    /// An existing field was written.
    Update = 1,
    /// An existing field was deleted.
    Delete = 2,
    /// A method returned, and its turn was committed.
    Complete = 3,
    /// A method failed.
    Error = 4,
}

/// An index of a class's objects by the values of their fields.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Index {
    /// Its name, unique in the class.
    #[prost(string, tag = "1")]
    pub name: String,
    /// What the objects are ordered by, each in the form of [`crate::indexes::IndexField`].
    #[prost(string, repeated, tag = "2")]
    pub fields: Vec<String>,
    /// Those of the fields that have times, each in the form of
    /// [`crate::indexes::IndexField::path`].
    #[prost(string, repeated, tag = "3")]
    pub times: Vec<String>,
    /// The state version whose values it has, if that is above 1. Always 0 in the settings: see
    /// `Class::stored_index`.
    #[prost(uint32, tag = "4")]
    pub state_version: u32,
    /// Those of the fields whose words it has in place of their values, in the form of `times`.
    /// `Feature::WordSearch`.
    #[prost(string, repeated, tag = "5")]
    pub words: Vec<String>,
    /// No two objects may have the same values in it, unless a value is missing.
    /// `Feature::UniqueIndexes`.
    #[prost(bool, tag = "6")]
    pub is_unique: bool,
    /// One rule for each field. Empty in an index from before `Feature::IndexRules`.
    #[prost(message, repeated, tag = "7")]
    pub rules: Vec<FieldRule>,
}

/// Calls a method or function of the class at the times of a cron expression.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Schedule {
    /// Its name, unique in the class.
    #[prost(string, tag = "1")]
    pub name: String,
    /// A cron expression with five fields.
    #[prost(string, tag = "2")]
    pub cron: String,
    /// The IANA name of the time zone of `cron`.
    #[prost(string, tag = "3")]
    pub timezone: String,
    /// The object; absent for a function.
    #[prost(string, optional, tag = "4")]
    pub object: Option<String>,
    /// The method or function.
    #[prost(string, tag = "5")]
    pub method: String,
    /// The arguments as JSON text; empty if there are none.
    #[prost(string, tag = "6")]
    pub arguments: String,
    /// What happens to missed times.
    #[prost(enumeration = "MissedRuns", tag = "7")]
    pub missed: i32,
}

/// What happens to the times of a schedule at which it could not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum MissedRuns {
    /// It runs once for all of them, as soon as possible.
    RunOnce = 0,
    /// It does not run for them.
    Skip = 1,
}

/// The methods that the gateway calls for a WebSocket of an object, each of them if there is one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SocketMethods {
    /// When a client has connected.
    #[prost(string, optional, tag = "1")]
    pub connect: Option<String>,
    /// For each message of the client.
    #[prost(string, optional, tag = "2")]
    pub message: Option<String>,
    /// When the connection has ended.
    #[prost(string, optional, tag = "3")]
    pub close: Option<String>,
    /// Clients need only the scope `call`. The method `connect` decides which ones may join.
    #[prost(bool, tag = "4")]
    pub allows_without_read: bool,
}

/// What a class serves to clients of the Model Context Protocol.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct McpTools {
    /// Which object a tool runs on.
    #[prost(enumeration = "McpObject", tag = "1")]
    pub object: i32,
    /// The methods, sorted.
    #[prost(string, repeated, tag = "2")]
    pub tools: Vec<String>,
}

/// Which object a tool runs on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
#[repr(i32)]
pub enum McpObject {
    /// The one that has the [id](crate::access::user_id) of the caller.
    Caller = 0,
    /// The one that an argument of the tool names.
    Argument = 1,
}

/// The shape of a grid that belongs to one class.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OwnGrid {
    /// 1 to [`crate::limits::GRID_PARTITIONS_MAX`].
    #[prost(uint32, tag = "1")]
    pub partitions: u32,
    /// Replicas of each partition.
    #[prost(uint32, tag = "2")]
    pub replicas: u32,
}

/// Limits of one turn and of what the class stores, and rate limits of the class at each gateway (0
/// for none). [`crate::limits`] describes each.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[allow(missing_docs, reason = "each is documented at its setting in `limits`")]
pub struct ClassLimits {
    #[prost(uint64, tag = "1")]
    pub cpu_ms: u64,
    #[prost(uint64, tag = "2")]
    pub wall_ms: u64,
    #[prost(uint64, tag = "3")]
    pub memory_mib: u64,
    #[prost(uint64, tag = "4")]
    pub payload_kib: u64,
    #[prost(uint64, tag = "5")]
    pub write_kib: u64,
    #[prost(uint64, tag = "6")]
    pub write_keys: u64,
    #[prost(uint64, tag = "7")]
    pub messages_max: u64,
    #[prost(uint64, tag = "8")]
    pub call_depth: u64,
    #[prost(uint64, tag = "9")]
    pub idempotency_retention_hours: u64,
    #[prost(uint64, tag = "10")]
    pub rate: u64,
    #[prost(uint64, tag = "11")]
    pub burst: u64,
    #[prost(uint64, tag = "12")]
    pub concurrency: u64,
    #[prost(uint64, tag = "13")]
    pub upload_mib: u64,
    #[prost(uint64, tag = "20")]
    pub storage_mib: u64,
    #[prost(uint64, tag = "21")]
    pub in_flight_kib: u64,
    #[prost(uint64, tag = "22")]
    pub backlog_max: u64,
    #[prost(uint64, tag = "23")]
    pub outcomes_max: u64,
    #[prost(uint64, tag = "24")]
    pub task_wall_ms: u64,
    #[prost(uint64, tag = "25")]
    pub task_cpu_ms: u64,
    #[prost(uint64, tag = "26")]
    pub tasks_max: u64,
}

impl ClassSettings {
    /// The lists of methods and functions that the manifest has, with their keys.
    pub fn method_lists(&self) -> impl Iterator<Item = (&'static str, &Vec<String>)> {
        let lists = [
            ("readonly", &self.readonly),
            ("atomic", &self.atomic),
            ("tasks", &self.tasks),
            ("workflows", &self.workflows),
            ("deterministic", &self.deterministic),
            ("allow.methods", &self.public_methods),
            ("allow.functions", &self.public_functions),
            ("private", &self.private_methods),
        ];
        lists
            .into_iter()
            .chain(self.public_options.lists())
            .chain(self.functions.as_ref().map(|it| ("functions", &it.names)))
            .chain(self.mcp.as_ref().map(|mcp| ("mcp.tools", &mcp.tools)))
    }

    /// Whether a method serves the WebSockets of objects.
    pub fn is_for_sockets(&self, method: &str) -> bool {
        let sockets = self.socket.iter();
        let mut names =
            sockets.flat_map(|socket| [&socket.connect, &socket.message, &socket.close]);
        names.any(|name| name.as_deref() == Some(method))
    }

    /// Whether the component or the manifest closes a method to all clients.
    pub fn is_private(&self, method: &str) -> bool {
        self.private_methods.iter().any(|name| name == method)
    }

    /// Whether the manifest lists a method as read-only. Its parser sorts the list.
    pub fn is_readonly(&self, method: &str) -> bool {
        self.readonly
            .binary_search_by(|name| name.as_str().cmp(method))
            .is_ok()
    }

    /// Whether a method commits together with everything that it calls.
    pub fn is_atomic(&self, method: &str) -> bool {
        self.atomic
            .binary_search_by(|name| name.as_str().cmp(method))
            .is_ok()
    }

    /// Whether a worker runs a function or task, in place of the component.
    pub fn is_external(&self, name: &str) -> bool {
        self.external.iter().any(|listed| listed == name)
    }

    /// How a method or function runs.
    pub fn kind_of(&self, method: &str) -> MethodKind {
        let is_in = |names: &[String]| names.iter().any(|name| name == method);
        if is_in(&self.tasks) {
            MethodKind::Task
        } else if is_in(&self.workflows) {
            MethodKind::Workflow
        } else {
            MethodKind::Plain
        }
    }

    /// Whether the calls and HTTP requests of a function depend only on its arguments.
    pub fn is_deterministic(&self, function: &str) -> bool {
        self.deterministic
            .binary_search_by(|name| name.as_str().cmp(function))
            .is_ok()
    }
}

impl Schedule {
    /// Whether both have the same times and run in the same partition, so that one continues the
    /// other.
    pub fn continues(&self, before: &Self) -> bool {
        self.name == before.name
            && self.cron == before.cron
            && self.timezone == before.timezone
            && self.object == before.object
    }

    /// How listings refer to it, such as `schedule:nightly`: as a timer, and as the sender of its
    /// messages.
    pub fn label(&self) -> String {
        format!("schedule:{}", self.name)
    }
}

impl MissedRuns {
    /// The value in manifests and API documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::RunOnce => "run-once",
            Self::Skip => "skip",
        }
    }
}

impl ClassLimits {
    /// Creates the limits from one value per entry of [`LIMIT_SETTINGS`], in that order.
    pub const fn from_values(values: [u64; LIMIT_SETTINGS.len()]) -> Self {
        let [
            cpu_ms,
            wall_ms,
            memory_mib,
            payload_kib,
            write_kib,
            write_keys,
            messages_max,
            call_depth,
            idempotency_retention_hours,
            rate,
            burst,
            concurrency,
            upload_mib,
            storage_mib,
            in_flight_kib,
            backlog_max,
            outcomes_max,
            task_wall_ms,
            task_cpu_ms,
            tasks_max,
        ] = values;
        Self {
            cpu_ms,
            wall_ms,
            memory_mib,
            payload_kib,
            write_kib,
            write_keys,
            messages_max,
            call_depth,
            idempotency_retention_hours,
            rate,
            burst,
            concurrency,
            upload_mib,
            storage_mib,
            in_flight_kib,
            backlog_max,
            outcomes_max,
            task_wall_ms,
            task_cpu_ms,
            tasks_max,
        }
    }

    /// The limits that the gateway applies to calls of the class.
    pub const fn rates(&self) -> RateLimits {
        let Self {
            rate,
            burst,
            concurrency,
            ..
        } = *self;
        // hosts check payloads, because the size counts after conversion from JSON
        RateLimits {
            rate,
            burst,
            concurrency,
            payload_kib: 0,
        }
    }

    /// One value per entry of [`LIMIT_SETTINGS`], in that order.
    pub const fn values(&self) -> [u64; LIMIT_SETTINGS.len()] {
        [
            self.cpu_ms,
            self.wall_ms,
            self.memory_mib,
            self.payload_kib,
            self.write_kib,
            self.write_keys,
            self.messages_max,
            self.call_depth,
            self.idempotency_retention_hours,
            self.rate,
            self.burst,
            self.concurrency,
            self.upload_mib,
            self.storage_mib,
            self.in_flight_kib,
            self.backlog_max,
            self.outcomes_max,
            self.task_wall_ms,
            self.task_cpu_ms,
            self.tasks_max,
        ]
    }
}
