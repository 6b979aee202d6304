//! A client that repeats each request until it has an answer.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oprc_mesh::cluster_client::{ClusterRequest, Idempotency, Target};
use oprc_types::catalog::CatalogView;
use oprc_types::error::Code;
use oprc_types::id::{ObjectId, PartitionId};
use oprc_types::wire::{Invocation, Invoke, Invoked, Op, Operation, Submit};
use tokio::time::{Instant, sleep};

use crate::cluster::Gateway;
use crate::guest;

/// The time after which a client repeats a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct Client {
    pub(crate) gateway: Gateway,
    /// Set while the faults explain the error `disk-full`.
    pub(crate) may_refuse: Arc<AtomicBool>,
}

/// A call of a method, with its idempotency key.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) object: String,
    method: &'static str,
    arguments: String,
    pub(crate) key: u64,
    is_read: bool,
}

impl Client {
    pub(crate) async fn invoke(&self, call: &Call) -> Invoked {
        self.request(&call.object, |revision| call.to_wire(revision))
            .await
    }

    /// Makes an asynchronous call.
    pub(crate) async fn submit(&self, call: &Call) -> Invocation {
        let submit = |revision| Submit {
            invoke: call.to_wire(revision),
        };
        self.request(&call.object, submit).await
    }

    /// Sends an operation to the leader of an object. `operation` gets the revision of the class.
    /// An error that does not ask for a retry fails the run.
    pub(crate) async fn request<O>(&self, object: &str, operation: impl Fn(u64) -> O) -> O::Answer
    where
        O: Operation + Debug,
    {
        let class = guest::class();
        let object = ObjectId::parse(object).unwrap();
        let request = |catalog: &CatalogView| {
            let deployed = catalog.class(class.as_str());
            let op = operation(deployed.map_or(0, |class| class.revision)).into_op();
            let idempotency = match &op {
                Op::Invoke(invoke) if !invoke.keyed => Idempotency::Safe,
                _ => Idempotency::Idempotent,
            };
            ClusterRequest { op, idempotency }
        };
        let shown = operation(0);
        loop {
            tracing::debug!("sending {shown:?}");
            let target = Target::Object(&class, &object);
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            match self.gateway.client.call(target, deadline, &request).await {
                Ok(answer) => {
                    tracing::debug!(?answer, "answered {shown:?}");
                    return O::parse_answer(answer).unwrap();
                }
                Err(problem) if self.retries(problem.kind()) => {
                    tracing::info!(code = ?problem.kind(), %problem, "retrying {shown:?}");
                }
                Err(problem) => panic!("{shown:?} has failed: {problem:?}"),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(crate) fn partition_of(&self, object: &str) -> PartitionId {
        let name = guest::class();
        let object = ObjectId::parse(object).unwrap();
        let catalog = self.gateway.mesh.directory().catalog();
        let class = catalog.class(name.as_str()).unwrap();
        catalog.locate(class, &name, &object).unwrap().id
    }

    fn retries(&self, code: Code) -> bool {
        match code {
            Code::Unavailable
            | Code::NotLeader
            | Code::NoQuorum
            | Code::Deadline
            | Code::CallTimeout
            | Code::Overloaded
            | Code::StaleClass => true,
            Code::DiskFull => self.may_refuse.load(Ordering::Relaxed),
            _ => false,
        }
    }
}

impl Call {
    pub(crate) fn new(object: &str, method: &'static str, arguments: String) -> Self {
        Self {
            object: object.to_owned(),
            method,
            arguments,
            key: rand::random(),
            is_read: false,
        }
    }

    /// A call of a read-only method without parameters.
    pub(crate) fn read(object: &str, method: &'static str) -> Self {
        Self {
            is_read: true,
            ..Self::new(object, method, String::new())
        }
    }

    fn to_wire(&self, revision: u64) -> Invoke {
        Invoke {
            class: guest::class().shared(),
            object: Some(self.object.as_str().into()),
            method: self.method.into(),
            payload: self.arguments.clone().into(),
            invocation: self.key.to_string().as_str().into(),
            keyed: !self.is_read,
            readonly: Some(self.is_read),
            revision,
            ..Invoke::default()
        }
    }
}

/// The result of a method that returns a number, or a string without escapes.
pub(crate) fn result_text(invoked: &Invoked) -> &str {
    let json = str::from_utf8(invoked.payload.as_ref().unwrap()).unwrap();
    json.trim_matches('"')
}
