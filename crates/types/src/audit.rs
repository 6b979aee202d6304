//! Describes the operations of administrators and deployers for the audit log. A description
//! contains no secret.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::access::{ChangeKey, KeyChange, TokenHash};
use crate::catalog::{Labels, NodeState};
use crate::consent::class_of;
use crate::error::{Code, Execution, Problem};
use crate::id::NodeId;
use crate::limits::AUDIT_DETAILS_BYTES_MAX;
use crate::wire::{
    AuditedOperation, BackupRequest, BackupStep, ChangeConfig, ChangeGrid, ChangeSuspension,
    ChangeWork, ClassDeployment, Deploy, GridChange, Initiator, Op, RemoveClass, SetHost,
    TrustedReplica, WorkKind, WorkState, WriteMode, WriteObject,
};

/// The fields that the description of a write names.
const NAMED_FIELDS_MAX: usize = 32;

/// Describes an operation, once for each class if it has several. Returns nothing if the audit log
/// does not record it, because it reads or calls. For writes, see [`describe_write`].
pub fn describe(op: &Op, initiator: &Initiator) -> Vec<AuditedOperation> {
    let of_classes = |name: &str, classes: &[String], accepted: &[String], details: Value| {
        let one = |class: &String| {
            let mut details = details.clone();
            details["accept"] = accepted_for(class, classes.iter(), accepted);
            of_class(name, class, details)
        };
        classes.iter().map(one).collect()
    };
    let mut operations: Vec<AuditedOperation> = match op {
        Op::Deploy(deploy) => {
            let name = deploy.canary_percent.map_or("deploy", |_| "deploy-canary");
            let one = |it: &ClassDeployment| of_class(name, &it.class, deployment(deploy, it));
            deploy.classes.iter().map(one).collect()
        }
        Op::Promote(request) => of_classes(
            "promote-canary",
            &request.classes,
            &request.accepted,
            json!({}),
        ),
        Op::RollBack(request) => {
            let mut details = json!({ "to": request.version });
            if !request.lose_state.is_empty() {
                details["lose_state"] = json!(request.lose_state);
            }
            of_classes("roll-back", &request.classes, &request.accepted, details)
        }
        op => of_one_subject(op).into_iter().collect(),
    };
    for operation in &mut operations {
        operation.initiator.clone_from(initiator);
    }
    operations
}

fn of_one_subject(op: &Op) -> Option<AuditedOperation> {
    Some(match op {
        Op::RemoveClass(RemoveClass {
            class,
            purge,
            force,
            ..
        }) => of_class(
            if *purge {
                "purge-class"
            } else {
                "remove-class"
            },
            class,
            if *force {
                json!({ "force": true })
            } else {
                Value::Null
            },
        ),
        Op::SetHost(set) => of_host(*set),
        Op::SplitGroup(split) => new(
            "split-partitions",
            json!({ "group": split.group, "partitions": split.partitions }),
        ),
        Op::Finalize(_) => new("finalize", Value::Null),
        Op::RecordIssuer(record) => new(
            "record-issuer",
            json!({ "issuer": record.issuer, "replaces": record.replaces }),
        ),
        Op::ChangeKey(change) => of_key(change)?,
        Op::ChangeGrid(change) => of_grid(change)?,
        Op::ChangeConfig(change) => of_config(change),
        Op::ChangeSuspension(change) => of_suspension(change),
        Op::PruneVersions(prune) => of_class(
            "prune-versions",
            &prune.class,
            json!({ "keep": prune.keep }),
        ),
        Op::ChangeWork(change) => of_work(change),
        Op::ReadInvocation(read) if read.cancel => AuditedOperation {
            object: read.object.clone().unwrap_or_default(),
            ..of_class(
                "cancel-call",
                &read.class,
                json!({ "invocation": read.invocation }),
            )
        },
        Op::VerifyReplicas(begin) => {
            let trusted = |TrustedReplica { group, node }| (group, NodeId(node).to_string());
            let (group, trusted) = begin.trusted.map(trusted).unzip();
            new(
                "verify-replicas",
                json!({ "group": group, "trusted": trusted }),
            )
        }
        Op::Backup(BackupRequest {
            step: Some(BackupStep::Pause(_)),
            ..
        }) => new("create-backup", Value::Null),
        _ => return None,
    })
}

/// Describes a client's write of an object, or the `batch` that it belongs to. Values and the keys
/// inside maps are left out, because the erasure of an object does not reach the audit log.
pub fn describe_write(write: &WriteObject, batch: Option<&str>) -> AuditedOperation {
    if let Some(batch) = batch {
        let details = json!({ "batch": batch, "force": write.force });
        return of_class("write-batch", &write.class, details);
    }

    let names = |has_value: bool| {
        let fields = write.fields.iter();
        let fields = fields.filter(|field| field.value.is_some() == has_value);
        let names = fields.map(|field| match field.key.split_once('/') {
            Some((collection, _)) => format!("{collection}/*"),
            None => field.key.clone(),
        });
        let mut names = Vec::from_iter(names.collect::<BTreeSet<_>>());
        if names.len() > NAMED_FIELDS_MAX {
            names.truncate(NAMED_FIELDS_MAX);
            names.push("...".to_owned());
        }
        names
    };
    let name = match write.mode() {
        WriteMode::Merge | WriteMode::DeleteField => "change-object",
        WriteMode::Replace => "replace-object",
        WriteMode::Delete => "delete-object",
        WriteMode::Erase => "erase-object",
    };
    let details = json!({ "set": names(true), "removed": names(false), "force": write.force });
    AuditedOperation {
        object: write.object.clone(),
        ..of_class(name, &write.class, details)
    }
}

/// Describes writes like this one that are too many for a record each.
pub fn describe_unlisted_writes(write: &WriteObject) -> AuditedOperation {
    let details = json!({ "force": write.force });
    of_class("write-unlisted", &write.class, details)
}

/// Checks that a record has space for the description of an operation. A shortened one would hide
/// what was changed.
///
/// # Errors
/// `payload-too-large`.
pub fn check_size(operation: &AuditedOperation) -> Result<(), Problem> {
    let bytes = operation.details.len();
    if bytes <= AUDIT_DETAILS_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "the audit log needs {bytes} bytes for the details of this request; {AUDIT_DETAILS_BYTES_MAX} are allowed"
    );
    Err(Problem::new(Code::PayloadTooLarge, detail)
        .with_execution(Execution::NotRun)
        .hint("name fewer values or scopes in one request"))
}

fn new(name: &str, details: Value) -> AuditedOperation {
    AuditedOperation {
        name: name.to_owned(),
        details: text(details),
        ..AuditedOperation::default()
    }
}

fn of_class(name: &str, class: &str, details: Value) -> AuditedOperation {
    AuditedOperation {
        class: class.to_owned(),
        ..new(name, details)
    }
}

/// The settings that decide what a class can reach and what can reach it, the names in its
/// configuration, and how it was deployed.
fn deployment(deploy: &Deploy, class: &ClassDeployment) -> Value {
    let settings = &class.settings;
    let classes = deploy.classes.iter().map(|it| &it.class);
    let access = settings.access.clone().unwrap_or_default();
    let config: Vec<&str> = settings
        .config
        .iter()
        .map(|entry| entry.name.as_str())
        .collect();
    let receivers = |has_values: bool| -> BTreeSet<&str> {
        let triggers = settings.triggers.iter();
        let triggers = triggers.filter(|trigger| trigger.values == has_values);
        triggers.map(|trigger| trigger.class.as_str()).collect()
    };
    json!({
        "percent": deploy.canary_percent,
        "force": deploy.force,
        "accept": accepted_for(&class.class, classes, &deploy.accepted),
        "lose_state": class.lose_state,
        "pause_workflows": deploy.pause_workflows,
        "fail_messages": deploy.fail_messages,
        "unconfine": deploy.unconfine,
        "grid": settings.grid,
        "http": settings.http_origins,
        "tcp": settings.tcp_addresses,
        "networks": settings.networks,
        "classes": allowed(access.classes.map(|list| list.patterns)),
        "callers": allowed(access.callers.map(|list| list.patterns)),
        "methods": settings.public_methods,
        "functions": settings.public_functions,
        "visitors": settings.public_options.visitors,
        "asynchronous": settings.public_options.asynchronous,
        "cancellable": settings.public_options.cancellable,
        "public_paths": settings.public_paths(),
        "atomic_callers": access.atomic_callers.map(|list| list.patterns),
        "as_class": access.as_class,
        "triggers": receivers(false),
        "triggers_with_values": receivers(true),
        "sockets_without_read": settings.socket.as_ref().map(|socket| socket.allows_without_read),
        "config": config,
    })
}

/// The `accepted` names for the record of `class`: all but those that begin with another of the
/// `classes` of the request.
fn accepted_for<'a>(
    class: &str,
    classes: impl Iterator<Item = &'a String>,
    accepted: &[String],
) -> Value {
    let others: BTreeSet<_> = classes
        .map(String::as_str)
        .filter(|it| *it != class)
        .collect();
    let own = accepted.iter().filter(|it| !others.contains(class_of(it)));
    own.map(String::as_str).collect()
}

/// A list whose absence allows all. [`text`] omits empty lists, so one that allows none becomes a
/// word.
fn allowed(list: Option<Vec<String>>) -> Value {
    match list {
        Some(list) if list.is_empty() => json!("(none)"),
        list => json!(list),
    }
}

fn of_host(set: SetHost) -> AuditedOperation {
    let name = match set.state() {
        NodeState::Live => "undrain-host",
        NodeState::Draining => "drain-host",
        NodeState::Down => "replace-host",
        NodeState::Removed => "remove-host",
    };
    AuditedOperation {
        host: set.node,
        ..new(name, Value::Null)
    }
}

/// `None` for a change that this build does not know.
fn of_key(change: &ChangeKey) -> Option<AuditedOperation> {
    let (name, key, details) = match change.change.as_ref()? {
        KeyChange::Create(key) => {
            let tokens: Vec<String> = key.tokens.iter().map(TokenHash::public_part).collect();
            let details = json!({
                "scopes": key.scopes,
                "expires_at_ms": key.expires_at_ms,
                "token": tokens.join(" "),
                "unconfirmed": key.has_unconfirmed_token(),
            });
            ("create-key", &key.name, details)
        }
        KeyChange::Rotate(rotate) => {
            let details = json!({
                "token": rotate.token.public_part(),
                "previous_valid_until_ms": rotate.previous_valid_until_ms,
                "unconfirmed": rotate.token.is_unconfirmed,
            });
            ("rotate-key", &rotate.name, details)
        }
        KeyChange::Revoke(name) => ("revoke-key", name, Value::Null),
        KeyChange::Confirm(name) => ("confirm-key", name, Value::Null),
    };
    Some(AuditedOperation {
        key: key.clone(),
        ..new(name, details)
    })
}

/// `None` for a change that this build does not know.
fn of_grid(change: &ChangeGrid) -> Option<AuditedOperation> {
    let grid = &change.name;
    Some(match change.change.as_ref()? {
        GridChange::Create(create) => {
            let details = json!({
                "grid": grid,
                "partitions": create.partitions,
                "replicas": create.replicas,
                "selector": create.selector.as_slice(),
                "classes": create.classes.patterns,
            });
            new("create-grid", details)
        }
        GridChange::Update(update) => {
            let selector = update.selector.as_ref().map(Labels::as_slice);
            let details = json!({
                "grid": grid,
                "replicas": update.replicas,
                "selector": allowed(selector.map(<[String]>::to_vec)),
                "classes": allowed(update.classes.clone().map(|list| list.patterns)),
            });
            new("update-grid", details)
        }
        GridChange::Remove(remove) => new(
            "remove-grid",
            json!({ "grid": grid, "force": remove.force }),
        ),
    })
}

/// Only the names of the values and secrets.
fn of_config(change: &ChangeConfig) -> AuditedOperation {
    let name = if change.secret {
        "change-secrets"
    } else {
        "change-config"
    };
    let set: Vec<&str> = change.set.iter().map(|entry| entry.name.as_str()).collect();
    of_class(
        name,
        &change.class,
        json!({ "set": set, "removed": change.removed }),
    )
}

fn of_suspension(change: &ChangeSuspension) -> AuditedOperation {
    let name = match (&change.method, change.suspended) {
        (None, true) => "begin-read-only",
        (None, false) => "end-read-only",
        (Some(_), true) => "begin-quarantine",
        (Some(_), false) => "end-quarantine",
    };
    of_class(name, &change.class, json!({ "method": change.method }))
}

/// Several ids are only counted, because a record has no space for all that a request may name.
fn of_work(change: &ChangeWork) -> AuditedOperation {
    let filter = &change.filter;
    let kinds: Vec<_> = filter.kinds().map(WorkKind::as_str).collect();
    let states: Vec<_> = filter.states().map(WorkState::as_str).collect();
    let (id, count) = match &filter.ids[..] {
        [id] => (Some(id), None),
        ids => (None, Some(ids.len())),
    };
    let details = json!({
        "kind": kinds,
        "state": states,
        "id": id,
        "count": count,
        "force": change.force,
        "latest": change.uses_latest,
        "repeat_calls": change.repeats_calls,
        "queued": change.empties_queues,
    });
    let name = format!("{}-work", change.verb().as_str());
    AuditedOperation {
        object: filter.object.clone().unwrap_or_default(),
        ..of_class(&name, &filter.class, details)
    }
}

/// The text of a JSON object without the members that have no value. Empty if none is left.
fn text(details: Value) -> String {
    let Value::Object(mut members) = details else {
        return String::new();
    };
    members.retain(|_, value| has_value(value));
    if members.is_empty() {
        return String::new();
    }
    Value::Object(members).to_string()
}

fn has_value(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is_set) => *is_set,
        Value::Number(number) => number.as_u64() != Some(0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
    }
}

#[cfg(test)]
#[path = "audit_tests.rs"]
mod tests;
