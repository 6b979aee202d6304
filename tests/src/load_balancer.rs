//! Stands between all HTTP clients of this process and their servers, as a load balancer would. So
//! only a test that runs alone can use it.

use std::collections::HashMap;
use std::fmt::Debug;
use std::mem::take;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::Reply;

/// `None` until a test starts the balancer.
static STATE: Mutex<Option<State>> = Mutex::new(None);

/// How the paths of calls begin, unlike those of health checks and of the cluster's status.
const CALL_PATHS: [&str; 2] = ["/api/v1/classes/", "/api/v1/invocations/"];

#[derive(Default)]
struct State {
    stand_ins: HashMap<SocketAddr, SocketAddr>,
    traffic: Traffic,
    /// Each running deployment has a clone.
    deployments: Arc<()>,
}

/// The requests for classes and their objects. Each attempt counts.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The number of all that have ended.
    pub requests: usize,
    /// Those without a response, or with one that asks for a retry or blames the server.
    pub failures: Vec<String>,
}

/// The handle of the balancer.
pub struct LoadBalancer(());

impl LoadBalancer {
    /// Begins to record the traffic.
    pub fn start() -> Self {
        *state() = Some(State::default());
        Self(())
    }

    /// Sends the new calls for a server to `stand_in`, or again to that server.
    pub fn divert(&self, server: SocketAddr, stand_in: Option<SocketAddr>) {
        let mut state = state();
        let stand_ins = &mut state.get_or_insert_default().stand_ins;
        match stand_in {
            Some(stand_in) => stand_ins.insert(server, stand_in),
            None => stand_ins.remove(&server),
        };
    }

    /// Whether the request of a deployment waits for its response.
    pub fn has_deployments(&self) -> bool {
        Arc::strong_count(&state().get_or_insert_default().deployments) > 1
    }

    /// The traffic since the last call.
    pub fn take_traffic(&self) -> Traffic {
        take(&mut state().get_or_insert_default().traffic)
    }
}

/// The server that gets a request for this one, if that is another one. `what` is its method and
/// path.
pub(crate) fn stand_in(server: SocketAddr, what: &str) -> Option<SocketAddr> {
    let stand_in = state().as_ref()?.stand_ins.get(&server).copied();
    stand_in.filter(|_| is_call(what))
}

/// If a request is a deployment, it counts as running until the result is dropped.
pub(crate) fn track_deployment(what: &str) -> Option<Arc<()>> {
    let class = what.strip_prefix("PUT /api/v1/classes/")?;
    let deployments = state().as_ref()?.deployments.clone();
    (!class.contains('/')).then_some(deployments)
}

/// Records the end of a request.
pub(crate) fn record(what: &str, outcome: &Result<Reply, impl Debug>) {
    let mut state = state();
    let Some(State { traffic, .. }) = state.as_mut().filter(|_| is_call(what)) else {
        return;
    };

    traffic.requests += 1;
    match outcome {
        Ok(reply) if reply.status < 500 && !reply.is_transient() => {}
        Ok(reply) => traffic.failures.push(format!("{reply:?}")),
        Err(lost) => traffic.failures.push(format!("{what}: {lost:?}")),
    }
}

fn is_call(what: &str) -> bool {
    CALL_PATHS.iter().any(|path| what.contains(path))
}

fn state() -> MutexGuard<'static, Option<State>> {
    STATE.lock().expect("no holder panics")
}
