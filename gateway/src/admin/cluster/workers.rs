//! The workers of the cluster, compared with the external functions and tasks of its classes.
//!
//! The list comes from the hosts, because they hand out the runs. A gateway behind a router can
//! have other links than they have.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::catalog::{CatalogView, Class};
use oprc_types::id::NodeId;
use oprc_types::wire::NodeStatus;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::hosts::Reports;

/// A process that runs external functions and tasks.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Worker)]
pub struct WorkerDocument {
    /// The id that it has chosen at its start.
    pub id: String,
    /// The number of runs that it can have at once.
    pub capacity: u32,
    /// Its functions and tasks, each as `Class.name`.
    pub serves: Vec<String>,
}

/// The workers that any host reports, by id.
pub(super) fn list(reported: &Reports) -> Vec<WorkerDocument> {
    let mut workers: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for worker in reported.values().flat_map(|status| &status.workers) {
        let serves = workers.entry((&worker.id, worker.capacity)).or_default();
        serves.extend(worker.serves.iter().cloned());
    }

    let documents = workers
        .into_iter()
        .map(|((id, capacity), serves)| WorkerDocument {
            id: id.clone(),
            capacity,
            serves: Vec::from_iter(serves),
        });
    documents.collect()
}

/// A sentence for each declared name that lacks a worker, and for each served one that no class
/// declares.
pub(super) fn warnings(view: &CatalogView, reported: &Reports) -> Vec<String> {
    let mut served: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for worker in reported.values().flat_map(|status| &status.workers) {
        for name in &worker.serves {
            served.entry(name).or_default().insert(&worker.id);
        }
    }

    let mut warnings = Vec::new();
    for class in view.classes.iter() {
        for name in declared_names(class) {
            let has_worker = served.remove(name.as_str()).is_some();
            let mut hosts = hosts_without_worker(reported, &name);
            hosts.retain(|host| view.serves_class(*host, &class.name));
            if hosts.is_empty() {
                continue;
            }

            warnings.push(if has_worker {
                let hosts: Vec<_> = hosts.iter().map(ToString::to_string).collect();
                format!(
                    "no worker of {name} reaches host {}: connect the workers to a host, or to a \
                     router that all hosts have joined",
                    hosts.join(", ")
                )
            } else {
                format!("no worker serves {name}, so its calls fail or wait: start one")
            });
        }
    }

    warnings.extend(served.into_iter().map(|(name, workers)| {
        let workers = Vec::from_iter(workers).join(", ");
        format!(
            "no class declares {name}, which worker {workers} serves: correct the name, or list \
             it in [class.external] and deploy"
        )
    }));
    warnings
}

/// The external functions and tasks of a class and of its canary, each as `Class.name`.
fn declared_names(class: &Class) -> BTreeSet<String> {
    let names = class.variants().flat_map(|it| &it.settings.external);
    names.map(|name| format!("{}.{name}", class.name)).collect()
}

fn hosts_without_worker(reported: &Reports, name: &str) -> BTreeSet<NodeId> {
    let has_worker = |status: &NodeStatus| {
        let mut served = status.workers.iter().flat_map(|worker| &worker.serves);
        served.any(|it| it == name)
    };
    let without = reported.iter().filter(|(_, status)| !has_worker(status));
    without.map(|(host, _)| *host).collect()
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::{ClassSettings, Grid, Node};
    use oprc_types::wire::WorkerStatus;

    use super::*;

    #[test]
    fn worker_must_reach_all_hosts_of_its_class_and_no_others() {
        let node = |id, reserved_for: Option<&str>| Node {
            id,
            reserved_for: reserved_for.map(str::to_owned),
            ..Node::default()
        };
        let class = Class {
            name: "A".into(),
            grid: "default".into(),
            settings: ClassSettings {
                external: vec!["f".into()],
                ..ClassSettings::default()
            },
            ..Class::default()
        };
        let view = CatalogView {
            nodes: vec![node(1, None), node(2, None), node(3, Some("tenant=b"))],
            grids: vec![Grid {
                name: "default".into(),
                ..Grid::default()
            }],
            classes: [class].into(),
            ..CatalogView::default()
        };
        let reached = NodeStatus {
            workers: vec![WorkerStatus {
                id: "w".into(),
                capacity: 2,
                serves: vec!["A.f".into()],
            }],
            ..NodeStatus::default()
        };

        let mut reported = Reports::from([
            (NodeId(1), reached.clone()),
            (NodeId(2), reached),
            (NodeId(3), NodeStatus::default()),
        ]);
        assert_eq!(list(&reported).len(), 1);
        assert!(warnings(&view, &reported).is_empty());

        reported.insert(NodeId(2), NodeStatus::default());
        let text = warnings(&view, &reported).concat();
        assert!(
            text.contains("A.f reaches host 0000000000000002:"),
            "{text}"
        );
    }
}
