//! Which crate may depend on which, and where heavy dependencies belong.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;
use std::sync::LazyLock;

use oprc_tests::root;
use serde_json::Value;

use crate::assert_none;
use crate::source_files::{is_in_workspace, with_extension};

/// Each crate of the workspace with the crates of the workspace that it may use.
const LAYERS: &[(&str, &[&str])] = &[
    ("oprc-types", &[]),
    ("oprc-system", &[]),
    ("oprc-text", &[]),
    ("oprc-tls", &[]),
    ("oprc-primitives", &[]),
    ("oprc-test-runner", &[]),
    ("oprc-bench", &["oprc-types"]),
    ("oprc-pool", &["oprc-types"]),
    ("oprc-telemetry", &["oprc-types"]),
    (
        "oprc-mesh",
        &["oprc-system", "oprc-types", "oprc-telemetry"],
    ),
    (
        "oprc-odgm",
        &["oprc-system", "oprc-types", "oprc-telemetry", "oprc-mesh"],
    ),
    (
        "oprc-wasm",
        &[
            "oprc-system",
            "oprc-types",
            "oprc-tls",
            "oprc-telemetry",
            "oprc-pool",
            "oprc-primitives",
        ],
    ),
    (
        "oprc-host",
        &[
            "oprc-system",
            "oprc-types",
            "oprc-pool",
            "oprc-wasm",
            "oprc-telemetry",
            "oprc-mesh",
            "oprc-odgm",
        ],
    ),
    (
        "oprc-gateway",
        &[
            "oprc-types",
            "oprc-pool",
            "oprc-text",
            "oprc-tls",
            "oprc-telemetry",
            "oprc-mesh",
        ],
    ),
    (
        "oprc",
        &[
            "oprc-system",
            "oprc-types",
            "oprc-text",
            "oprc-tls",
            "oprc-telemetry",
            "oprc-mesh",
            "oprc-odgm",
            "oprc-host",
            "oprc-gateway",
        ],
    ),
    (
        "oprc-simulator",
        &[
            "oprc-system",
            "oprc-types",
            "oprc-mesh",
            "oprc-odgm",
            "oprc-wasm",
            "oprc-host",
            "oprc-tests",
        ],
    ),
    ("oprc-tests", &["oprc-types", "oprc-telemetry", "oprc-mesh"]),
];

/// Dependencies that only some crates may name.
const OWNERS: &[(&str, &[&str])] = &[
    ("openraft", &["oprc-odgm"]),
    // the floor of benchmarks uses these two without the product
    ("rocksdb", &["oprc-odgm", "oprc-bench"]),
    ("wasmtime", &["oprc-wasm", "oprc-bench"]),
    ("wasmtime-wasi", &["oprc-wasm"]),
    ("wasmtime-wasi-http", &["oprc-wasm"]),
    ("zenoh", &["oprc-mesh"]),
    // the gateway's server, the host's health port, the test server, the floor of benchmarks
    ("axum", &["oprc-gateway", "oprc-host", "oprc", "oprc-bench"]),
    // the tests have a client of their own
    ("tonic", &["oprc-gateway", "oprc-tests"]),
    ("rmcp", &["oprc-gateway"]),
    ("clap", &["oprc", "oprc-bench", "oprc-simulator"]),
    ("object_store", &["oprc"]),
    ("encoding_rs", &["oprc-text"]),
];

/// Packages that the gateway must not link.
const NOT_IN_THE_GATEWAY: &[&str] = &[
    "wasmtime",
    "wasmtime-wasi",
    "rocksdb",
    "librocksdb-sys",
    "openraft",
    "oprc-odgm",
    "oprc-host",
];

struct Graph {
    /// Members of the workspace with their direct dependencies of any kind, optional ones included.
    members: BTreeMap<String, BTreeSet<String>>,
    /// Every package by id: its name, and the ids of its resolved dependencies without those for
    /// tests.
    resolved: BTreeMap<String, (String, Vec<String>)>,
}

static GRAPH: LazyLock<Graph> = LazyLock::new(|| {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--locked"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let workspace: BTreeSet<String> = metadata["workspace_members"]
        .as_array()
        .unwrap()
        .iter()
        .map(text)
        .collect();
    let mut names = BTreeMap::new();
    let mut members = BTreeMap::new();
    for package in metadata["packages"].as_array().unwrap() {
        names.insert(text(&package["id"]), text(&package["name"]));
        if workspace.contains(&text(&package["id"])) {
            let dependencies = package["dependencies"].as_array().unwrap();
            let direct = dependencies
                .iter()
                .map(|dependency| text(&dependency["name"]))
                .collect();
            members.insert(text(&package["name"]), direct);
        }
    }
    let dependencies = |node: &Value| -> Vec<String> {
        let all = node["deps"].as_array().unwrap().iter();
        let linked = all.filter(|dependency| {
            dependency["dep_kinds"]
                .as_array()
                .unwrap()
                .iter()
                .any(|kind| kind["kind"] != "dev")
        });
        linked.map(|dependency| text(&dependency["pkg"])).collect()
    };
    let nodes = metadata["resolve"]["nodes"].as_array().unwrap().iter();
    let resolved = nodes.map(|node| {
        (
            text(&node["id"]),
            (names[&text(&node["id"])].clone(), dependencies(node)),
        )
    });
    Graph {
        members,
        resolved: resolved.collect(),
    }
});

impl Graph {
    /// The names of all packages that `name` is built from.
    fn tree(&self, name: &str) -> BTreeSet<String> {
        let mut seen = BTreeSet::new();
        let mut names = BTreeSet::new();
        let mut queue: Vec<&String> = self
            .resolved
            .iter()
            .filter(|(_, (own, _))| own == name)
            .map(|(id, _)| id)
            .collect();
        while let Some(id) = queue.pop() {
            if seen.insert(id) {
                let (name, dependencies) = &self.resolved[id];
                names.insert(name.clone());
                queue.extend(dependencies);
            }
        }
        names
    }
}

#[test]
fn crates_depend_only_on_lower_layers() {
    let layers: BTreeMap<_, _> = LAYERS.iter().copied().collect();
    let members: BTreeSet<&str> = GRAPH.members.keys().map(String::as_str).collect();
    assert_eq!(
        members,
        layers.keys().copied().collect(),
        "every crate has its place in the layers"
    );
    for (name, direct) in &GRAPH.members {
        for used in direct.iter().filter(|used| members.contains(used.as_str())) {
            // A crate names itself to turn on a feature for its tests.
            assert!(
                used == name || layers[name.as_str()].contains(&used.as_str()),
                "{name} must not use {used}"
            );
        }
    }
}

#[test]
fn heavy_dependencies_stay_in_their_crates() {
    let mut found = Vec::new();
    for (dependency, owners) in OWNERS {
        let users = GRAPH
            .members
            .iter()
            .filter(|(_, direct)| direct.contains(*dependency));
        let others = users.filter(|(name, _)| !owners.contains(&name.as_str()));
        found.extend(
            others
                .map(|(name, _)| format!("{name} uses {dependency}, which belongs to {owners:?}")),
        );
    }
    assert_none(&found);
}

#[test]
fn gateway_links_neither_engine_nor_store() {
    let tree = GRAPH.tree("oprc-gateway");
    assert!(
        tree.contains("oprc-mesh") && tree.len() > 50,
        "the tree is read: {tree:?}"
    );
    for foreign in NOT_IN_THE_GATEWAY {
        assert!(
            !tree.contains(*foreign),
            "the gateway is built with {foreign}"
        );
    }
    let product = GRAPH.tree("oprc");
    for heavy in ["wasmtime", "rocksdb", "openraft", "zenoh"] {
        assert!(product.contains(heavy), "the product is built with {heavy}");
    }
}

#[test]
fn lints_and_versions_come_from_the_workspace() {
    let manifests = with_extension("toml");
    let mut found = Vec::new();
    for manifest in manifests
        .into_iter()
        .filter(|path| path.ends_with("Cargo.toml") && is_in_workspace(path))
    {
        let text = fs::read_to_string(&manifest).unwrap();
        if text.contains("[workspace]") {
            continue;
        }
        if !text.contains("[lints]\nworkspace = true") {
            found.push(format!("{}: the lints are shared", manifest.display()));
        }
        let dependencies = text
            .split_once("dependencies]")
            .map_or("", |(_, rest)| rest);
        let own = dependencies
            .lines()
            .filter(|line| line.contains('{') && !line.contains("workspace = true"));
        found.extend(own.map(|line| {
            format!(
                "{}: `{line}` belongs in the workspace's table",
                manifest.display()
            )
        }));
    }
    assert_none(&found);
}
