//! Drives the guest `scripted`, whose methods run a list of [`steps`]. With a [`Gate`], a test
//! chooses how the steps of several methods interleave.

mod gate;
pub mod steps;

use oprc_types::id::slot;
use oprc_types::limits::SLOTS;
use serde_json::{Value, json};

pub use self::gate::Gate;
use crate::{Call, Class, Ingress, Object, Reply, encode, guests};

/// How long a method may run. It is long, because a test can hold the method during a failover.
const WALL_MS: u64 = 60_000;

/// The manifest of a class that may use `gate`. `tables` follow it, such as its indexes.
pub fn manifest(gate: &Gate, tables: &str) -> String {
    format!(
        "atomic = [\"transact\"]\nreadonly = [\"read\"]\nlimits = {{ wall_ms = {WALL_MS} }}\n\
         allow = {{ http = [\"http://{}\"] }}\n{tables}",
        gate.address
    )
}

/// Deploys a class with [`manifest`].
pub async fn deploy(at: &impl Ingress, gate: &Gate, tables: &str) -> Class {
    Class::deploy(at, "Scripted", guests::scripted(), &manifest(gate, tables)).await
}

/// An index in a manifest. Its name is `by-` and the names of its fields.
pub fn index(fields: &[&str]) -> String {
    let name = fields.join("-");
    format!("[[class.index]]\nname = \"by-{name}\"\nfields = {fields:?}\n")
}

/// The same for a unique index.
pub fn unique_index(fields: &[&str]) -> String {
    index(fields) + "unique = true\n"
}

/// A call of the atomic method.
pub fn transact(object: &Object, steps: &[Value]) -> Call {
    with_steps(object.method("transact"), steps)
}

/// A call of the ordinary writing method.
pub fn write(object: &Object, steps: &[Value]) -> Call {
    with_steps(object.method("write"), steps)
}

/// A call of the read-only method.
pub fn read(object: &Object, steps: &[Value]) -> Call {
    with_steps(object.method("read"), steps)
}

/// A call of the read-only function.
pub fn read_function(class: &Class, steps: &[Value]) -> Call {
    with_steps(class.function("read"), steps)
}

fn with_steps(call: Call, steps: &[Value]) -> Call {
    call.json(&json!({ "steps": steps }))
        .header("x-request-timeout-ms", WALL_MS)
}

/// Sends a call that must succeed, and returns the results of its steps.
pub async fn results(call: Call) -> Value {
    call.send().await.expect(200).json()
}

/// Creates or replaces an object with one field over REST, and returns the response.
pub async fn put(object: &Object, key: &str, value: impl Into<Value>) -> Reply {
    object.put(&json!({ key: value.into() })).send().await
}

/// The ids of the objects whose field `key` has this value, from a client's query.
///
/// # Panics
/// If the query fails.
pub async fn holders(class: &Class, key: &str, value: impl Into<Value>) -> Vec<String> {
    let condition = encode(&format!("{key}={}", value.into()));
    let path = format!("{}/objects?limit=1000&where={condition}", class.path());
    let page = class.http.get(path).send().await.expect(200).json();
    let id = |item: &Value| item["id"].as_str().expect("an id").to_owned();
    let items = page["items"].as_array().expect("items");
    items.iter().map(id).collect()
}

/// Returns `N` objects that do not exist yet, in the order of their ids. They take turns among the
/// Raft groups of the default grid: with three groups, objects 0, 1 and 2 share no group.
///
/// # Panics
/// If the status of the cluster cannot be read.
pub async fn spread<const N: usize>(class: &Class) -> [Object; N] {
    let status = class.http.get("/api/v1/cluster").send().await.ok().json();
    let partitions = status["partitions"].as_array().expect("partitions");
    let group_of_partition: Vec<u64> = (partitions.iter())
        .filter(|partition| partition["grid"] == "default")
        .map(|partition| partition["group"].as_u64().expect("a group"))
        .collect();
    let mut groups = group_of_partition.clone();
    groups.sort_unstable();
    groups.dedup();

    let name = class.name.parse().expect("a class");
    let group_of = |id: &str| {
        let slot = usize::from(slot(&name, &id.parse().expect("an id")));
        group_of_partition[slot * group_of_partition.len() / usize::from(SLOTS)]
    };
    std::array::from_fn(|number| {
        let mut ids = (0..10_000).map(|attempt| format!("o{number:03}-{attempt}"));
        let id = ids.find(|id| group_of(id) == groups[number % groups.len()]);
        class.object(id.expect("each group has slots"))
    })
}
