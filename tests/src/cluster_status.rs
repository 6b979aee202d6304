//! The response of `GET /api/v1/cluster`, parsed for tests.

use std::collections::BTreeMap;

use oprc_types::id::{ClassName, ObjectId, slot};
use oprc_types::limits::SLOTS;
use serde_json::Value;

/// The lag in entries up to which a replica counts as up to date. Under load, it always lags a
/// little.
const LAG_MAX: u64 = 50;

/// Hosts, partitions, replicas and leaders.
#[derive(Debug, Clone)]
pub struct ClusterStatus {
    /// Every host in the catalog, with its state.
    pub nodes: BTreeMap<String, String>,
    /// Every partition of every grid.
    pub partitions: Vec<PartitionStatus>,
    /// The leader of the catalog, if it is known.
    pub catalog_leader: Option<String>,
}

/// One partition.
#[derive(Debug, Clone)]
pub struct PartitionStatus {
    /// Its grid.
    pub grid: String,
    /// Its index in the grid, in slot order.
    pub place: usize,
    /// Its leader, if it is known.
    pub leader: Option<String>,
    /// Its replicas, each with the entries that it has not applied yet, if that is known.
    pub replicas: BTreeMap<String, Option<u64>>,
}

impl ClusterStatus {
    /// Parses the document.
    ///
    /// # Panics
    /// If a member is missing or has another type.
    pub fn read(document: &Value) -> Self {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let items = |value: &Value| {
            value
                .as_array()
                .unwrap_or_else(|| panic!("a list: {document}"))
                .clone()
        };
        let partition = |one: &Value| PartitionStatus {
            grid: text(&one["grid"]).expect("a grid has a name"),
            place: one["partition"].as_u64().expect("a partition has a place") as usize,
            leader: text(&one["leader"]),
            replicas: items(&one["replicas"])
                .iter()
                .map(|replica| {
                    (
                        text(&replica["host"]).expect("a node"),
                        replica["lag"].as_u64(),
                    )
                })
                .collect(),
        };
        let node = |one: &Value| {
            (
                text(&one["id"]).expect("a node has an id"),
                text(&one["state"]).expect("a node has a state"),
            )
        };
        Self {
            nodes: items(&document["hosts"]).iter().map(node).collect(),
            partitions: items(&document["partitions"])
                .iter()
                .map(partition)
                .collect(),
            catalog_leader: text(&document["catalog"]["leader"]),
        }
    }

    /// The partition of the grid `default` that owns an object.
    ///
    /// # Panics
    /// If there is no such grid.
    pub fn of(&self, class: &str, object: &str) -> &PartitionStatus {
        let slot = slot(
            &ClassName::parse(class).expect("a class"),
            &ObjectId::parse(object).expect("an id"),
        );
        let grid = || {
            self.partitions
                .iter()
                .filter(|partition| partition.grid == "default")
        };
        // partitions own equal ranges of slots
        let place = usize::from(slot) * grid().count() / usize::from(SLOTS);
        grid()
            .find(|partition| partition.place == place)
            .expect("the default grid covers every slot")
    }

    /// Hosts that answer and serve.
    pub fn alive(&self) -> Vec<&str> {
        self.nodes
            .iter()
            .filter(|(_, state)| *state == "alive")
            .map(|(id, _)| id.as_str())
            .collect()
    }

    /// Whether every partition has a leader and `replicas` replicas, all on live hosts and nearly
    /// up to date.
    pub fn is_settled(&self, replicas: usize) -> bool {
        self.is_settled_but(LAG_MAX, replicas)
    }

    /// Like [`Self::is_settled`], but without any lag. This requires that writes have stopped.
    pub fn is_caught_up(&self, replicas: usize) -> bool {
        self.is_settled_but(0, replicas)
    }

    fn is_settled_but(&self, lag_max: u64, replicas: usize) -> bool {
        let alive = self.alive();
        !self.partitions.is_empty()
            && self.partitions.iter().all(|partition| {
                partition.replicas.len() == replicas
                    && partition
                        .leader
                        .as_ref()
                        .is_some_and(|leader| partition.replicas.contains_key(leader))
                    && partition.replicas.iter().all(|(node, lag)| {
                        alive.contains(&&**node) && lag.is_some_and(|lag| lag <= lag_max)
                    })
            })
    }

    /// For each live host, the number of its replicas and of those that it leads.
    pub fn shares(&self) -> BTreeMap<&str, (usize, usize)> {
        let count = |node: &str| {
            let holds = self
                .partitions
                .iter()
                .filter(|one| one.replicas.contains_key(node))
                .count();
            let leads = self
                .partitions
                .iter()
                .filter(|one| one.leader.as_deref() == Some(node))
                .count();
            (holds, leads)
        };
        self.alive()
            .into_iter()
            .map(|node| (node, count(node)))
            .collect()
    }

    /// Whether the numbers of replicas of the hosts differ by at most one, and their leaderships by
    /// at most `slack`.
    pub fn is_balanced(&self, slack: usize) -> bool {
        let shares = self.shares();
        let spread = |of: fn(&(usize, usize)) -> usize| {
            let least = shares.values().map(of).min();
            let most = shares.values().map(of).max();
            most.unwrap_or(0) - least.unwrap_or(0)
        };
        spread(|share| share.0) <= 1 && spread(|share| share.1) <= slack
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status_with(lag: &Value, second_leader: &str) -> ClusterStatus {
        let partition = |place: u64, leader: &str, lag: &Value| {
            let replicas: Vec<_> = ["a", "b", "c"]
                .iter()
                .map(|node| json!({ "host": node, "lag": lag }))
                .collect();
            json!({ "grid": "default", "partition": place, "group": place + 1, "leader": leader, "term": 2,
                "applied": 7, "replicas": replicas })
        };
        let node = |id: &str| json!({ "id": id, "zone": "", "state": "alive" });
        ClusterStatus::read(&json!({
            "revision": 3,
            "hosts": [node("a"), node("b"), node("c")],
            "grids": [{ "name": "default", "partitions": 2, "replicas": 3 }],
            "partitions": [partition(0, "a", &json!(0)), partition(1, second_leader, lag)],
        }))
    }

    #[test]
    fn settled_needs_all_replicas_up_to_date() {
        assert!(status_with(&json!(LAG_MAX), "b").is_settled(3));
        assert!(!status_with(&json!(0), "b").is_settled(5));
        assert!(!status_with(&json!(LAG_MAX + 1), "b").is_settled(3));
        assert!(status_with(&json!(0), "b").is_caught_up(3));
        assert!(!status_with(&json!(1), "b").is_caught_up(3));
        assert!(!status_with(&Value::Null, "b").is_settled(3));
        assert!(!status_with(&json!(0), "d").is_settled(3));
    }

    #[test]
    fn balanced_needs_equal_shares() {
        let balanced = status_with(&json!(0), "b");
        assert_eq!(balanced.shares()["a"], (2, 1));
        assert!(balanced.is_balanced(1));
        assert!(!status_with(&json!(0), "a").is_balanced(1));
    }

    #[test]
    fn an_object_is_found_in_its_partition() {
        // slots 2853 and 2170, see oprc_types::id; both in the upper half
        for object in ["alice", "bob"] {
            assert_eq!(status_with(&json!(0), "b").of("Counter", object).place, 1);
        }
    }
}
