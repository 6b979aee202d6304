//! Documents and settings for unit tests.

use std::path::PathBuf;

use clap::CommandFactory as _;
use oprc_gateway::documents::{ClassDocument, ClusterDocument};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::command_line::Cli;
use crate::server::command::ServerSettings;

pub(crate) fn server_settings(file: Option<PathBuf>) -> ServerSettings {
    ServerSettings {
        declaration: Cli::command,
        file,
    }
}

/// Parses a partial document: a test lists only the members that it needs.
///
/// The others come from `defaults`. There, an array has the defaults for each of its items, and is
/// empty by default. A member whose name ends with `?` is only completed, not added.
pub(crate) fn document<T: DeserializeOwned>(mut given: Value, defaults: &Value) -> T {
    complete(&mut given, defaults);
    serde_json::from_value(given).unwrap()
}

fn complete(given: &mut Value, defaults: &Value) {
    match (given, defaults) {
        (Value::Array(items), _) => {
            for item in items {
                complete(item, &defaults[0]);
            }
        }
        (Value::Object(members), Value::Object(defaults)) => {
            for (name, default) in defaults {
                if !name.ends_with('?') {
                    members.entry(name).or_insert(match default {
                        Value::Array(_) => json!([]),
                        Value::Object(_) => json!({}),
                        value => value.clone(),
                    });
                }
                if let Some(member) = members.get_mut(name.trim_end_matches('?')) {
                    complete(member, default);
                }
            }
        }
        _ => {}
    }
}

pub(crate) fn cluster_document(given: Value) -> ClusterDocument {
    let verification = json!({ "index": 0, "at_ms": 0, "silent": [] });
    let defaults = json!({
        "revision": 1, "cluster_version": 0, "grids": [], "groups": [], "spare_hosts": 0, "warnings": [], "suspended": [], "exceeded_quotas": [],
        "join_faults": [], "placement_warnings": [],
        "workers": [], "worker_warnings": [], "largest_consumers": [],
        "hosts": [{ "zone": "", "cluster_version": 0 }],
        "catalog": { "leader": "a1", "replicas": [], "verification?": verification },
        "partitions": [{ "grid": "default", "partition": 0, "replicas": [], "verification?": verification }],
    });
    document(given, &defaults)
}

pub(crate) fn class_document(given: Value) -> ClassDocument {
    let defaults = json!({
        "class": "Counter", "version": 1, "digest": "", "deployed_at_ms": 0, "grid": "default", "limits": {},
        "generic": false, "serves_http": false, "http_origins": [], "tcp_addresses": [], "networks": [], "readonly": [], "atomic": [],
        "indexes": [], "schedules": [],
        "methods": [{ "name": "", "signature": "", "schema": { "name": "" }, "params": [], "atomic": false }],
    });
    document(given, &defaults)
}

/// A temporary folder with these empty files.
pub(crate) fn project(files: &[&str]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for file in files {
        let path = dir.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }
    dir
}
