//! A class with an ordinary bug gets an error, and other classes go on. `docs/operate/security.md`
//! lists these accidents.

mod retries;
mod runaway_code;
mod storage;

use oprc_tests::{Class, Http, Ingress, guests};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// A healthy class under steady load, beside the one with the bug.
struct Neighbour {
    http: Http,
    terms: Vec<Value>,
    stop: oneshot::Sender<()>,
    load: JoinHandle<()>,
}

impl Neighbour {
    /// Deploys a counter, and increments it until [`Self::assert_unharmed`].
    async fn start(server: &impl Ingress) -> Self {
        let class = Class::deploy(server, "Neighbour", guests::counter(), "").await;
        let http = server.http();
        let terms = terms(&http).await;
        let (stop, mut stopped) = oneshot::channel();
        let load = tokio::spawn(async move {
            for count in 1_u64.. {
                // The last call begins after the stop, so at least one follows the accident.
                let is_last = stopped.try_recv() != Err(oneshot::error::TryRecvError::Empty);
                let reply = class
                    .object("o")
                    .invoke("increment", json!({ "by": 1 }))
                    .await;
                assert_eq!(reply.expect(200).json(), json!(count));
                if is_last {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        Self {
            http,
            terms,
            stop,
            load,
        }
    }

    /// Ends the load. Panics if one of its calls has failed, or if there was an election.
    async fn assert_unharmed(self) {
        drop(self.stop);
        self.load.await.expect("all calls of the neighbour succeed");
        assert_eq!(terms(&self.http).await, self.terms, "there was an election");
    }
}

/// The Raft term of each partition.
async fn terms(http: &Http) -> Vec<Value> {
    let status = http.get("/api/v1/cluster").send().await.expect(200).json();
    let partitions = status["partitions"].as_array().unwrap();
    partitions
        .iter()
        .map(|partition| partition["term"].clone())
        .collect()
}
