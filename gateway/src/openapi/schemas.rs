//! The schema components. Most are derived from the types that the handlers serialize. Objects, fields and
//! events are written as text without such types, so their schemas are defined here.

use oprc_types::id::{CONFIG_NAME_PATTERN, FIELD_KEY_PATTERN, NAME_PATTERN, OBJECT_ID_PATTERN};
use oprc_types::limits::{CONFIG_VALUE_BYTES_MAX, OBJECT_READ_FIELDS_MAX};
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use super::wit_schemas::{self, BASE64_PATTERN};
use crate::handlers::{
    api_keys, async_invocations, audit, backup, backup_archive, call_listings, class_config,
    class_statistics, classes, cluster_status, dead_letters, deploy_result, deployment_preview,
    deployment_status, health, held_turns, invoke, log_merge, log_split, logs, nodes, object_count,
    object_listing, objects, page_json, replica_verification, rollback, timers,
};
use crate::http::api_error;

/// All schemas, by name.
pub(super) fn schemas() -> Map<String, Value> {
    let mut all = response_schemas();
    all.extend(request_schemas());
    all.extend(config_schemas());
    all.extend(object_schemas());
    all.extend(event_schemas());
    all.extend(wit_schemas::shared_schemas());
    all
}

fn settings() -> SchemaSettings {
    SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
}

/// The types that handlers serialize.
fn response_schemas() -> Map<String, Value> {
    let generator = &mut settings().for_serialize().into_generator();
    add::<health::Health>(generator);
    add::<api_error::ProblemDocument<'_>>(generator);
    add::<cluster_status::ClusterDocument>(generator);
    add::<nodes::NodeStateDocument>(generator);
    add::<replica_verification::BegunVerificationsDocument>(generator);
    add::<log_split::BegunSplitDocument>(generator);
    add::<log_merge::BegunMergeDocument>(generator);
    add::<backup::BackupDocument>(generator);
    add::<backup::MarkDocument>(generator);
    add::<async_invocations::InvocationDocument<'_>>(generator);
    add::<classes::ClassDocument<'_>>(generator);
    add::<class_statistics::StatisticsDocument>(generator);
    add::<deploy_result::DeployResult<'_>>(generator);
    add::<deployment_status::DeploymentDocument<'_>>(generator);
    add::<deployment_preview::DeploymentPreview>(generator);
    add::<objects::ObjectVersion<'_>>(generator);
    add::<dead_letters::DeadLetterCount>(generator);
    add::<object_count::ObjectCount>(generator);
    add::<logs::LogLineList>(generator);
    add::<page_json::Listing<classes::ClassSummary>>(generator);
    add::<page_json::Listing<object_listing::ObjectSummary>>(generator);
    add::<page_json::Listing<call_listings::ListedCallDocument>>(generator);
    add::<page_json::Listing<dead_letters::DeadLetterDocument>>(generator);
    add::<page_json::Listing<held_turns::HeldTurnDocument>>(generator);
    add::<page_json::Listing<timers::TimerDocument>>(generator);
    add::<page_json::Listing<api_keys::KeyDocument<'_>>>(generator);
    add::<page_json::Listing<class_config::ValueDocument>>(generator);
    add::<page_json::Listing<class_config::SecretDocument>>(generator);
    add::<page_json::Listing<audit::AuditRecordDocument>>(generator);
    generator.take_definitions(true)
}

/// The types that handlers deserialize.
fn request_schemas() -> Map<String, Value> {
    let generator = &mut settings().for_deserialize().into_generator();
    add::<invoke::InvokeDocument<'_>>(generator);
    add::<api_keys::CreateKeyRequest>(generator);
    add::<api_keys::RotateKeyRequest>(generator);
    add::<rollback::RollbackRequest>(generator);
    add::<backup_archive::PinRequest>(generator);
    generator.take_definitions(true)
}

/// The changes of a configuration. It is a map without a type of its own.
fn config_schemas() -> Map<String, Value> {
    into_members(json!({
        "PatchConfigRequest": {
            "type": "object",
            "propertyNames": { "pattern": CONFIG_NAME_PATTERN },
            "additionalProperties": { "type": ["string", "null"], "maxLength": CONFIG_VALUE_BYTES_MAX },
            "description": "The new values by name; null removes a name.",
        },
    }))
}

/// Adds the schema of a type, and those of its members, to the definitions of the generator.
fn add<T: schemars::JsonSchema>(generator: &mut SchemaGenerator) {
    let _ = generator.subschema_for::<T>();
}

/// The schemas of a field's value when it is read, and of the change of a field, which may delete it.
fn field_schemas() -> (Value, Value) {
    let form = |name: &str, schema: Value, description: &str| {
        json!({
            "type": "object",
            "properties": { name: schema },
            "required": [name],
            "additionalProperties": false,
            "description": description,
        })
    };
    let text = form(
        "$text",
        json!({ "type": "string" }),
        "UTF-8 that is not JSON, or JSON that would have the same form as this object.",
    );
    let base64 =
        json!({ "type": "string", "contentEncoding": "base64", "pattern": BASE64_PATTERN });
    let base64 = form("$base64", base64, "Bytes that are not UTF-8.");
    let delete = form("$delete", json!({ "const": true }), "Deletes the field.");
    let json_text = json!({
        "not": { "type": "object", "minProperties": 1, "maxProperties": 1, "propertyNames": { "pattern": "^\\$" } },
        "description": "Any other JSON text.",
    });
    let value = json!({
        "anyOf": [json_text.clone(), text.clone(), base64.clone()],
        "description": "The value of a field.",
    });
    let update = json!({
        "anyOf": [json_text, text, base64, delete],
        "description": "The new value of a field, or its deletion.",
    });
    (value, update)
}

/// The documents of objects and fields.
fn object_schemas() -> Map<String, Value> {
    let (value, update) = field_schemas();
    let reference = |name: &str| json!({ "$ref": format!("#/components/schemas/{name}") });
    let field = json!({
        "type": "object",
        "properties": { "key": reference("FieldKey"), "value": reference("FieldValue") },
        "required": ["key", "value"],
        "additionalProperties": false,
    });
    into_members(json!({
        "FieldKey": {
            "type": "string",
            "pattern": FIELD_KEY_PATTERN,
            "description": "The key of a field, up to 256 bytes of UTF-8.",
        },
        "FieldValue": value,
        "FieldUpdate": update,
        "Object": {
            "type": "object",
            "properties": {
                "class": { "type": "string", "pattern": NAME_PATTERN },
                "id": { "type": "string", "pattern": OBJECT_ID_PATTERN },
                "version": { "type": "integer", "minimum": 1, "format": "uint64" },
                "fields": {
                    "type": "object",
                    "propertyNames": reference("FieldKey"),
                    "additionalProperties": reference("FieldValue"),
                    "maxProperties": OBJECT_READ_FIELDS_MAX,
                },
            },
            "required": ["class", "id", "version", "fields"],
            "additionalProperties": false,
        },
        "ReplaceObjectRequest": write_request("FieldValue", "All fields of the object."),
        "PatchObjectRequest": write_request("FieldUpdate", "The fields to change."),
        "FieldList": {
            "type": "object",
            "properties": {
                "items": { "type": "array", "items": field },
                "next": {
                    "type": ["string", "null"],
                    "description": "The cursor of the next page; null on the last page.",
                },
            },
            "required": ["items", "next"],
            "additionalProperties": false,
        },
    }))
}

/// The body of a write. Its members, except `fields`, allow clients to send back a document that they read.
fn write_request(field_schema: &str, description: &str) -> Value {
    json!({
        "type": "object",
        "properties": {
            "class": { "type": ["string", "null"], "description": "Must be the class in the path." },
            "id": { "type": ["string", "null"], "description": "Must be the id in the path." },
            "version": {
                "type": ["integer", "null"], "minimum": 0, "maximum": u64::MAX,
                "description": "Ignored. Use `If-Match` for a precondition.",
            },
            "fields": {
                "type": "object",
                "propertyNames": { "$ref": "#/components/schemas/FieldKey" },
                "additionalProperties": { "$ref": format!("#/components/schemas/{field_schema}") },
                "description": description,
            },
        },
        "required": ["fields"],
        "additionalProperties": false,
    })
}

/// The data of event streams.
fn event_schemas() -> Map<String, Value> {
    let text = || json!({ "type": "string" });
    let change = json!({
        "type": "object",
        "properties": { "key": text(), "action": { "enum": ["create", "update", "delete"] } },
        "required": ["key", "action"],
    });
    let values = json!({
        "type": "object",
        "description": "The values of the changed fields, with `values=true`. They are those of this commit if \
            version and incarnation are the same; otherwise a newer version was read.",
        "properties": {
            "version": {
                "type": "integer", "minimum": 0, "description": "0 if the object no longer exists.",
            },
            "incarnation": { "type": "integer", "minimum": 0 },
            "fields": {
                "type": "object", "additionalProperties": { "$ref": "#/components/schemas/FieldValue" },
                "description": "Those of the changed fields that exist in this version.",
            },
            "omitted": {
                "type": "array", "items": text(), "description": "The keys of fields that are too large.",
            },
        },
        "required": ["version", "incarnation", "fields"],
    });
    let emitted = json!({
        "type": "object",
        "properties": { "topic": text(), "payload": { "$ref": "#/components/schemas/FieldValue" } },
        "required": ["topic", "payload"],
    });
    into_members(json!({
        "EventStream": {
            "type": "string",
            "contentMediaType": "text/event-stream",
            "description": "Server-Sent Events. Blocks without a name contain an `Event`. `event: gap` \
                            reports that events are missing at this point. `event: end` is the last block. \
                            Comments keep the connection alive.",
        },
        "LiveQueryStream": {
            "type": "string",
            "contentMediaType": "text/event-stream",
            "description": "Server-Sent Events. `event: reset` begins a new result. `event: enter` adds an object, `event: \
                            change` reports a new version and `event: leave` removes it, each with an \
                            `ObjectSummary`. `event: ready` follows the objects that the query has found. \
                            `event: end` is the last block.",
        },
        "Event": {
            "type": "object",
            "description": "A commit.",
            "properties": {
                "id": { "type": "string", "description": "The position in the stream, for `since` and \
                    `Last-Event-ID`." },
                "class": text(),
                "object": text(),
                "version": { "type": "integer", "minimum": 0 },
                "incarnation": {
                    "type": "integer", "minimum": 0,
                    "description": "Distinguishes the object from an earlier one with the same id.",
                },
                "action": { "enum": ["create", "update", "replace", "delete", "recreate", "none"] },
                "changes": { "type": "array", "items": change, "description": "The changed fields." },
                "unlisted": {
                    "type": "integer", "minimum": 1, "description": "The number of further changed fields.",
                },
                "values": values,
                "emitted": {
                    "type": "array", "items": emitted, "description": "Events that the function emitted, in \
                        order.",
                },
            },
            "required": ["id", "class", "object", "version", "incarnation", "action", "changes", "emitted"],
        },
    }))
}

fn into_members(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(members) => members,
        _ => Map::new(),
    }
}
