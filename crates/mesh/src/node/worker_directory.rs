//! The workers whose liveliness tokens this process sees. A worker has one token for each function
//! and task that it serves.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::id::{ClassName, MethodName};

/// `oprc/workers/<worker>/<capacity>/<class>/<function>`
pub(crate) const WORKER_TOKENS: &str = "oprc/workers/*/*/*/*";
const ID_BYTES_MAX: usize = 64;

/// A function or task that workers run, with its class.
pub type ExternalFunction = (ClassName, MethodName);

/// A process outside oprc that runs external functions and tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Worker {
    /// The id that it has chosen at its start.
    pub id: String,
    /// How many runs it can have at once.
    pub capacity: u32,
    /// What it serves; never empty.
    pub functions: BTreeSet<ExternalFunction>,
}

/// The live workers, by their ids.
#[derive(Default)]
pub(crate) struct WorkerDirectory(pub(crate) BTreeMap<String, Worker>);

impl WorkerDirectory {
    /// Records that a token has appeared or disappeared.
    pub(crate) fn update(&mut self, key: &str, is_present: bool) {
        let Some((id, capacity, function)) = parse_token(key) else {
            tracing::warn!(key, "ignored the malformed token of a worker");
            return;
        };

        let worker = self.0.entry(id.to_owned()).or_insert_with(|| Worker {
            id: id.to_owned(),
            capacity,
            functions: BTreeSet::new(),
        });
        if is_present {
            worker.functions.insert(function);
        } else {
            worker.functions.remove(&function);
        }

        if worker.functions.is_empty() {
            self.0.remove(id);
        }
    }
}

fn parse_token(key: &str) -> Option<(&str, u32, ExternalFunction)> {
    let parts: Vec<_> = key.split('/').collect();
    let ["oprc", "workers", id, capacity, class, name] = parts[..] else {
        return None;
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if id.len() > ID_BYTES_MAX || !id.bytes().all(is_allowed) {
        return None;
    }

    let function = (class.parse().ok()?, name.parse().ok()?);
    Some((id, capacity.parse().ok()?, function))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_is_listed_until_its_last_token_disappears() {
        let mut workers = WorkerDirectory::default();
        workers.update("oprc/workers/gpu-1/4/Sensor/analyse", true);
        workers.update("oprc/workers/gpu-1/4/Sensor/train", true);
        assert_eq!(workers.0["gpu-1"].capacity, 4);

        workers.update("oprc/workers/gpu-1/4/Sensor/analyse", false);
        assert_eq!(workers.0["gpu-1"].functions.len(), 1);
        workers.update("oprc/workers/gpu-1/4/Sensor/train", false);
        assert!(workers.0.is_empty());
    }

    #[test]
    fn malformed_tokens_are_ignored() {
        for rest in ["**", "*/1/A/f", "w/many/A/f", "w/1/*/f", "w/1/A/f/g"] {
            assert_eq!(parse_token(&format!("oprc/workers/{rest}")), None);
        }
    }
}
