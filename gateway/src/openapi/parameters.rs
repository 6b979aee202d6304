//! The parameter components: parameters in paths, queries and headers.

use oprc_types::canary::CANARY_PERCENT_MAX;
use oprc_types::id::{FIELD_KEY_PATTERN, METHOD_NAME_PATTERN, NAME_PATTERN, OBJECT_ID_PATTERN};
use oprc_types::limits::{
    DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX, FIELD_KEY_BYTES_MAX, GRID_PARTITIONS_MAX,
    INVOCATION_WAIT_MS_MAX, LIMIT_SETTINGS, PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX,
};
use serde_json::{Map, Value, json};

/// A list of entity tags, or `*`.
const ETAGS: &str = r#"^(\*|(W/)?"[^"]*"( *, *(W/)?"[^"]*"){0,63})$"#;
/// The id of a dead letter: three hexadecimal numbers without leading zeros.
const DEAD_LETTER_ID: &str =
    "^(0|[1-9a-f][0-9a-f]{0,15})-(0|[1-9a-f][0-9a-f]{0,15})-(0|[1-9a-f][0-9a-f]{0,7})$";

/// An optional query parameter that only one operation has.
pub(super) fn query_parameter(name: &'static str, schema: Value, description: &str) -> Value {
    Parameter::query(name, schema, description).into_value()
}

/// A parameter component.
struct Parameter {
    /// The name of the component. It differs from `name` if several parameters have the same name.
    component: &'static str,
    name: &'static str,
    /// `path`, `query` or `header`.
    location: &'static str,
    schema: Value,
    description: String,
}

impl Parameter {
    fn new(location: &'static str, name: &'static str, schema: Value, description: &str) -> Self {
        Self {
            component: name,
            name,
            location,
            schema,
            description: description.to_owned(),
        }
    }

    fn path(name: &'static str, schema: Value, description: &str) -> Self {
        Self::new("path", name, schema, description)
    }

    fn query(name: &'static str, schema: Value, description: &str) -> Self {
        Self::new("query", name, schema, description)
    }

    fn header(name: &'static str, schema: Value, description: &str) -> Self {
        Self::new("header", name, schema, description)
    }

    fn component(mut self, component: &'static str) -> Self {
        self.component = component;
        self
    }

    fn into_value(self) -> Value {
        let Self {
            name,
            location,
            schema,
            description,
            ..
        } = self;
        let mut parameter =
            json!({ "name": name, "in": location, "schema": schema, "description": description });
        if location == "path" {
            parameter["required"] = true.into();
        }
        parameter
    }
}

/// All parameters, by component name.
pub(super) fn parameters() -> Map<String, Value> {
    let groups = [
        in_paths(),
        of_reads_and_listings(),
        of_deployments(),
        of_limits(),
        of_events(),
        in_headers(),
        of_preconditions(),
    ];
    let all = groups.into_iter().flatten();
    all.map(|parameter| (parameter.component.to_owned(), parameter.into_value()))
        .collect()
}

fn name() -> Value {
    json!({ "type": "string", "pattern": NAME_PATTERN })
}

fn method_name() -> Value {
    json!({ "type": "string", "pattern": METHOD_NAME_PATTERN })
}

fn object_id() -> Value {
    json!({ "type": "string", "pattern": OBJECT_ID_PATTERN })
}

fn field_key() -> Value {
    json!({ "type": "string", "pattern": FIELD_KEY_PATTERN })
}

/// A prefix, which may be empty.
fn prefix_of(schema: &Value) -> Value {
    json!({ "anyOf": [schema, { "const": "" }] })
}

/// The id of a host.
pub(super) fn node_id() -> Value {
    json!({ "type": "string", "pattern": "^0{0,15}[1-9A-Fa-f][0-9A-Fa-f]{0,15}$", "maxLength": 16 })
}

fn in_paths() -> Vec<Parameter> {
    let key = "The field's key, up to 256 bytes of UTF-8. Write a slash as %2F. URLs cannot contain the keys \
        `.` and `..`.";
    let invocation = json!({ "type": "string", "pattern": "^[A-Za-z0-9_-]+$" });
    vec![
        Parameter::path("class", name(), "The class's name."),
        Parameter::path("id", object_id(), "The object's id."),
        Parameter::path("method", method_name(), "The method's name."),
        Parameter::path("function", method_name(), "The function's name."),
        Parameter::path("key", field_key(), key),
        Parameter::path(
            "timer",
            field_key(),
            "The timer's name, as in the guest's call of `send`.",
        ),
        Parameter::path(
            "invocation",
            invocation,
            "The id of an asynchronous call, from `Location` or member `id` of the response to the call.",
        ),
        Parameter::path(
            "deployment",
            json!({ "type": "string", "pattern": "^[0-9a-f]{32}$" }),
            "The id of a deployment, from `Location` or member `id` of the response with status 202.",
        ),
        Parameter::path(
            "path",
            json!({ "type": "string" }),
            "The path for the handler; it may contain slashes.",
        ),
        Parameter::path("name", name(), "The key's name."),
        Parameter::path(
            "node",
            node_id(),
            "The host's id, from `GET /api/v1/cluster`.",
        ),
    ]
}

// the description of `wait` contains the limit
const _: () = assert!(INVOCATION_WAIT_MS_MAX == 60_000);

fn of_reads_and_listings() -> Vec<Parameter> {
    let limit = json!({
        "type": "integer", "minimum": 1, "maximum": PAGE_ITEMS_MAX, "default": PAGE_ITEMS_DEFAULT
    });
    let cursor = json!({ "type": "string", "pattern": "^[A-Za-z0-9_-]+$" });
    let consistency = json!({ "enum": ["lease", "linearizable", "stale"] });
    let wait = json!({ "type": "string", "pattern": "^[0-9]{1,9}(ms|s|m)$", "examples": ["30s"] });
    let mut short_field_key = field_key();
    short_field_key["maxLength"] = FIELD_KEY_BYTES_MAX.into();
    vec![
        Parameter::query("limit", limit, "The maximum number of items on the page."),
        Parameter::query(
            "cursor",
            cursor,
            "`next` of the previous page, unchanged. Without it, the listing begins at the start.",
        ),
        Parameter::query(
            "consistency",
            consistency,
            "`lease` and `linearizable` include every acknowledged write; only `linearizable` does not depend \
             on clocks. With `stale`, any replica responds, possibly with older data. The gateway's configuration \
             has the default, usually `lease`.",
        ),
        Parameter::query(
            "wait",
            wait,
            "Wait for the end of the call, for up to this time. The maximum is 60 s.",
        ),
        Parameter::query(
            "prefix",
            json!({ "type": "string" }),
            "Only classes whose names begin with this text.",
        )
        .component("class-prefix"),
        Parameter::query(
            "prefix",
            prefix_of(&object_id()),
            "Only objects whose ids begin with this text.",
        )
        .component("object-prefix"),
        Parameter::query(
            "prefix",
            prefix_of(&short_field_key),
            "Only fields whose keys begin with this text, up to 256 bytes of UTF-8.",
        )
        .component("field-prefix"),
        Parameter::query(
            "id",
            json!({ "type": "array", "items": { "type": "string", "pattern": DEAD_LETTER_ID } }),
            "Only dead letters with these ids; by default all.",
        )
        .component("dead-letter"),
    ]
}

fn of_deployments() -> Vec<Parameter> {
    let boolean = || json!({ "type": "boolean", "default": false });
    let partitions = json!({ "type": "integer", "minimum": 1, "maximum": GRID_PARTITIONS_MAX });
    vec![
        Parameter::query(
            "force",
            boolean(),
            "Allow changes that break existing callers. A purge does not wait for atomic methods and messages.",
        ),
        Parameter::query(
            "canary",
            json!({ "type": "integer", "minimum": 1, "maximum": CANARY_PERCENT_MAX }),
            "Deploy as a canary for this percentage of objects.",
        ),
        Parameter::query(
            "dry_run",
            boolean(),
            "Only check the deployment, and return what it would change.",
        ),
        Parameter::query("purge", boolean(), "Also delete the class's objects."),
        Parameter::query(
            "manifest",
            json!({ "type": "string" }),
            "The whole text of the manifest. Excludes all other settings.",
        ),
        Parameter::query(
            "readonly",
            json!({ "type": "array", "items": method_name() }),
            "Names of read-only methods, repeated or separated by commas.",
        ),
        Parameter::query(
            "atomic",
            json!({ "type": "array", "items": method_name() }),
            "Names of methods that commit together with everything that they call, repeated or separated by commas.",
        ),
        Parameter::query(
            "colocate",
            json!({ "const": "prefix" }),
            "Store objects together whose ids have the same text before the first `:`.",
        ),
        Parameter::query(
            "instances",
            json!({ "enum": ["fresh", "reused"] }),
            "With `reused`, hosts run several turns in one instance, so its memory outlives a turn.",
        ),
        Parameter::query(
            "grid",
            json!({ "const": "default" }),
            "Store the objects in the shared grid.",
        ),
        Parameter::query(
            "partitions",
            partitions,
            "The number of partitions of a separate grid for this class; requires `replicas`.",
        ),
        Parameter::query(
            "replicas",
            json!({ "type": "integer", "minimum": 1 }),
            "The number of replicas of each partition, up to the number of hosts; requires `partitions`.",
        ),
    ]
}

/// The limits of a class, which deployments accept as single parameters.
fn of_limits() -> Vec<Parameter> {
    let parameters = LIMIT_SETTINGS.iter().map(|setting| {
        let mut schema = json!({ "type": "integer", "minimum": 1, "maximum": setting.cap });
        // the default 0 stands for no limit
        if setting.default > 0 {
            schema["default"] = setting.default.into();
        }
        let description = format!(
            "`{}` in section `[class.limits]` of the manifest.",
            setting.key
        );
        Parameter::query(setting.key, schema, &description)
    });
    parameters.collect()
}

fn of_events() -> Vec<Parameter> {
    let since = json!({ "anyOf": [
        { "enum": ["", "oldest"] },
        { "type": "string", "pattern": "^[A-Za-z0-9_-]+$" },
    ]});
    vec![
        Parameter::query(
            "keys",
            prefix_of(&field_key()),
            "Only events that change a field whose key begins with this text.",
        ),
        Parameter::query(
            "since",
            since,
            "Resume after the event with this id; `oldest` begins with the oldest stored event.",
        ),
        Parameter::query(
            "values",
            json!({ "type": "boolean", "default": false }),
            "Add the values of the changed fields to the events.",
        ),
        Parameter::header(
            "Last-Event-ID",
            json!({ "type": "string", "pattern": "^[A-Za-z0-9_-]*$" }),
            "Resume after the event with this id; takes precedence over `since`.",
        ),
    ]
}

fn in_headers() -> Vec<Parameter> {
    let timeout = json!({
        "type": "integer", "minimum": 1, "maximum": DEADLINE_MS_MAX, "default": DEADLINE_MS_DEFAULT
    });
    vec![
        Parameter::header(
            "X-Request-Timeout-Ms",
            timeout,
            "The timeout of the request in milliseconds. The default of calls is at least `wall_ms` of the class.",
        ),
        Parameter::header(
            "Idempotency-Key",
            json!({ "type": "string", "pattern": "^[!-~]{1,256}$" }),
            "Identifies the call. Calls with the same key take effect once; repetitions return the stored \
             outcome. By default the gateway generates a key. A function stores no outcome: it runs again, and \
             repeats its calls unless the manifest lists it in `deterministic`.",
        ),
        Parameter::header(
            "Prefer",
            json!({ "type": "string", "examples": ["respond-async"] }),
            "With `respond-async` (RFC 7240), the gateway responds with 202 as soon as the call is stored \
             durably, or the deployment has begun.",
        ),
        Parameter::header(
            "traceparent",
            json!({ "type": "string" }),
            "The trace context. The function receives it together with `tracestate`, `baggage`, and all `x-*` \
             headers except credentials.",
        ),
    ]
}

fn of_preconditions() -> Vec<Parameter> {
    let etags = || json!({ "type": "string", "pattern": ETAGS, "examples": ["\"12.3\""] });
    vec![
        Parameter::header(
            "If-Match",
            etags(),
            "Only if the object has one of these ETags. With `*`, only if it exists.",
        ),
        Parameter::header(
            "If-None-Match",
            etags(),
            "Respond with 304 if the object has one of these ETags.",
        ),
        Parameter::header(
            "If-None-Match",
            json!({ "const": "*" }),
            "Only if the object does not exist.",
        )
        .component("If-None-Match-any"),
    ]
}
