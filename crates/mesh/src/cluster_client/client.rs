//! The client loop: route, send, learn from the response, retry.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use oprc_types::catalog::{CATALOG_PARTITION, CatalogView, Class};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, NodeId, PartitionId};
use oprc_types::limits::DEADLINE_MS_DEFAULT;
use oprc_types::wire::{Answer, Op};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::attempts::{Attempts, Candidates};
use super::catalog_refresh::CatalogRefresher;
use super::host_selection::{Route, Target, candidates, route};
use super::retry::{AttemptError, Idempotency, RetryDecision, RetryState, no_host};
use crate::cluster_directory::Directory;
use crate::mesh::Mesh;

/// An operation and whether it may run twice.
#[derive(Debug)]
pub struct ClusterRequest {
    pub op: Op,
    pub idempotency: Idempotency,
}

/// A client of the whole cluster.
///
/// It is for operations whose host is not known beforehand. Two callers exist: the gateway's
/// `GatewayState`, which admits each call first, and the host's `ObjectClient`, for objects on
/// other hosts. A part that talks to one particular host uses [`Mesh::call`].
pub struct ClusterClient {
    mesh: Mesh,
    alive: watch::Receiver<BTreeSet<NodeId>>,
    catalog: CatalogRefresher,
    /// Counts the operations that several hosts can serve, to distribute them.
    round_robin: AtomicUsize,
}

impl ClusterClient {
    /// A client that knows the cluster from `mesh`.
    pub fn new(mesh: Mesh) -> Self {
        Self {
            alive: mesh.directory().watch_live_nodes(),
            catalog: CatalogRefresher::new(mesh.clone()),
            mesh,
            round_robin: AtomicUsize::new(0),
        }
    }

    /// Sends an operation to the host that can serve it, and retries until `deadline` where that is
    /// safe. `request` builds the operation for each attempt from the newest known catalog.
    ///
    /// # Errors
    /// The problem that the host answered with; `not-found` if no host knows the class;
    /// `unavailable` or `no-quorum` with execution `not-run` if no host could serve it; `deadline`.
    pub fn call(
        &self,
        target: Target<'_>,
        deadline: Instant,
        request: impl Fn(&CatalogView) -> ClusterRequest,
    ) -> impl Future<Output = Result<Answer, Problem>> {
        self.call_patiently(target, deadline, false, request)
    }

    /// As [`Self::call`]. If the caller `is_patient`, the time for which a leader [holds the
    /// operation back](Problem::handover) postpones the deadline.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub async fn call_patiently(
        &self,
        target: Target<'_>,
        deadline: Instant,
        is_patient: bool,
        request: impl Fn(&CatalogView) -> ClusterRequest,
    ) -> Result<Answer, Problem> {
        let offset = if target.has_many_hosts() {
            self.next_round_robin()
        } else {
            0
        };
        let mut attempts = Attempts::with_offset(&self.mesh, offset);
        let mut retries = RetryState::new(deadline)
            .single_host(matches!(target, Target::Node(_)))
            .patient(is_patient);
        let mut refreshed = false;
        let mut redirect = None;
        loop {
            let deadline = retries.deadline();
            // The idempotency must be that of the catalog before the attempt. A later one may
            // describe another method.
            let catalog = self.directory().catalog();
            let ClusterRequest { op, idempotency } = request(&catalog);
            let route = match redirect.take() {
                Some(node) => Route::Host {
                    node,
                    partition: self.partition(target, node),
                },
                None => self.route(target, &catalog, || {
                    attempts.choose(&self.candidates(target), idempotency)
                }),
            };
            drop(catalog); // a call that waits must not keep an old catalog in memory
            let sent = Instant::now();
            let error = match route {
                Route::UnknownClass if refreshed => {
                    return Err(class_lost_or_unknown(target, &retries));
                }
                Route::UnknownClass => {
                    refreshed = Box::pin(self.catalog.refresh(deadline)).await;
                    if refreshed {
                        continue;
                    }
                    AttemptError::NoHost
                }
                Route::NoHost => AttemptError::NoHost,
                Route::Host { .. } if sent >= deadline => {
                    return Err(retries.final_problem(deadline_passed()));
                }
                Route::Host { node, partition } => {
                    let response = if retries.was_held_back() && idempotency != Idempotency::Safe {
                        (self.mesh).call_detached(node, op, retries.run_deadline(), deadline)
                    } else {
                        self.mesh.call(node, op, deadline)
                    };
                    let current = || self.current_candidates(target, partition);
                    let result = attempts.wait(node, idempotency, current, response).await;
                    if let Some(partition) = partition
                        && let Ok(response) = &result
                    {
                        self.learn(partition, node, response);
                    }
                    match result {
                        Ok(Ok(answer)) => return Ok(answer),
                        Ok(Err(problem)) | Err(problem) => {
                            if problem.is_handover() {
                                retries.record_handover(&problem, sent.elapsed());
                            } else {
                                retries.record_duration(node, sent.elapsed());
                            }
                            AttemptError::Failed(node, problem)
                        }
                    }
                }
            };
            match retries.record_failure(error, idempotency) {
                RetryDecision::Fail(problem) => return Err(*problem),
                RetryDecision::Retry {
                    pause,
                    redirect: leader,
                } => {
                    redirect = leader;
                    sleep(pause).await;
                }
            }
        }
    }

    /// The class as it is deployed, with the catalog that contains it. Asks a host if this process
    /// does not know it.
    ///
    /// # Errors
    /// `not-found` if no host knows it either; `unavailable` if no host answered.
    pub async fn find_class(
        &self,
        name: &ClassName,
        deadline: Instant,
    ) -> Result<(Arc<CatalogView>, Arc<Class>), Problem> {
        let find = || {
            let view = self.directory().catalog();
            let class = view.classes.get(name.as_str())?.clone();
            Some((view, class))
        };
        if let Some(found) = find() {
            return Ok(found);
        }
        let is_current = self.catalog.refresh(deadline).await;
        find().ok_or_else(|| {
            if is_current {
                unknown_class(name.as_str())
            } else {
                no_host()
            }
        })
    }

    /// The newest known catalog. Asks a host if this process has none yet.
    ///
    /// # Errors
    /// `unavailable` if no host answered.
    pub async fn load_catalog(&self, deadline: Instant) -> Result<Arc<CatalogView>, Problem> {
        let is_empty = || self.directory().catalog().revision == 0;
        if is_empty() && !self.catalog.refresh(deadline).await && is_empty() {
            return Err(no_host());
        }
        Ok(self.directory().catalog())
    }

    /// The reachable hosts, the catalog's leader first, for a task whose steps must all go to the
    /// same one. Waits for a host to appear, but no longer than the default deadline of a call: the
    /// deadline of an upload allows for slow connections.
    ///
    /// # Errors
    /// `unavailable` if there is none.
    pub async fn catalog_hosts(&self, deadline: Instant) -> Result<Vec<NodeId>, Problem> {
        let mut alive = self.alive.clone();
        let wait_until = deadline.min(Instant::now() + Duration::from_millis(DEADLINE_MS_DEFAULT));
        if timeout_at(wait_until, alive.wait_for(|alive| !alive.is_empty()))
            .await
            .is_err()
        {
            return Err(no_host());
        }
        let leader = self.directory().leader(CATALOG_PARTITION);
        let mut hosts = Vec::from_iter(self.directory().reachable_nodes());
        hosts.sort_by_key(|host| Some(*host) != leader);
        Ok(hosts)
    }

    /// Waits until this process knows catalog revision `revision`, so that the next call of the
    /// same client finds what it deployed. Reads it from `node`, or any host, if necessary. Returns
    /// false if `deadline` passed.
    pub async fn wait_for_revision(
        &self,
        revision: u64,
        node: Option<NodeId>,
        deadline: Instant,
    ) -> bool {
        let mut views = self.directory().watch_catalog();
        let mut is_known = pin!(async {
            let known = views.wait_for(|view| view.revision >= revision);
            matches!(timeout_at(deadline, known).await, Ok(Ok(_)))
        });
        let refresh = async {
            if let Some(node) = node {
                self.catalog.refresh_from(node, revision, deadline).await;
            } else {
                self.catalog.refresh(deadline).await;
            }
        };
        // The revision may arrive from another host, while the refresh waits for one that hangs.
        tokio::select! {
            biased;
            result = &mut is_known => return result,
            () = refresh => {}
        }
        is_known.await
    }

    /// The hosts that can serve `target` by now, if it needs the leader of `partition`.
    fn current_candidates(&self, target: Target<'_>, partition: Option<PartitionId>) -> Candidates {
        match partition.and_then(|id| self.directory().leader(id)) {
            Some(leader) => Candidates::Leader(leader),
            None => Candidates::AnyOf(self.candidates(target)),
        }
    }

    /// Lets the directory learn from a response of `node` whether that leads `partition`.
    fn learn(&self, partition: PartitionId, node: NodeId, response: &Result<Answer, Problem>) {
        match response {
            Ok(_) => self.directory().record_success(partition, node),
            Err(problem) => self.directory().record_failure(partition, node, problem),
        }
    }

    fn directory(&self) -> &Directory {
        self.mesh.directory()
    }

    fn next_round_robin(&self) -> usize {
        self.round_robin.fetch_add(1, Ordering::Relaxed)
    }

    fn route(
        &self,
        target: Target<'_>,
        catalog: &CatalogView,
        choose: impl FnOnce() -> Option<NodeId>,
    ) -> Route {
        let leader = |partition| self.directory().leader(partition);
        route(target, catalog, leader, choose)
    }

    fn candidates(&self, target: Target<'_>) -> Vec<NodeId> {
        candidates(target, &self.directory().catalog(), &self.alive.borrow())
    }

    /// The partition that `node` must lead to serve `target`.
    fn partition(&self, target: Target<'_>, node: NodeId) -> Option<PartitionId> {
        match self.route(target, &self.directory().catalog(), || Some(node)) {
            Route::Host { partition, .. } => partition,
            Route::NoHost | Route::UnknownClass => None,
        }
    }
}

/// No host knows the class. If an earlier attempt may have run, the class was removed meanwhile.
fn class_lost_or_unknown(target: Target<'_>, retries: &RetryState) -> Problem {
    if retries.may_have_run() {
        let detail = "an earlier attempt may have run, and the class has been removed since";
        return retries.final_problem(Problem::new(Code::Unavailable, detail));
    }
    unknown_class(target.class().map_or("", ClassName::as_str))
}

fn unknown_class(name: &str) -> Problem {
    Problem::new(Code::NotFound, format!("class {name:?} is not deployed"))
        .public()
        .hint(format!(
            "deploy it with PUT /api/v1/classes/{name}, or see GET /api/v1/classes"
        ))
}

fn deadline_passed() -> Problem {
    Problem::new(
        Code::Deadline,
        "the deadline passed before the request was sent",
    )
    .with_execution(Execution::NotRun)
}
