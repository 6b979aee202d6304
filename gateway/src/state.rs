//! The state that all requests of a gateway share.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::HeaderMap;
use oprc_mesh::cluster_client::{ClusterClient, ClusterRequest, Idempotency, Target};
use oprc_mesh::{Mesh, PeerNetwork as _};
use oprc_telemetry::metrics::{MetricSource, MetricsPage};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Execution};
use oprc_types::id::NodeId;
use oprc_types::wire::{Consistency, Operation};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::audit_budget::AuditBudget;
use crate::auth::{Authenticator, Caller, RejectionLog, Visitor};
use crate::config::GatewayConfig;
use crate::error::{ApiError, Result};
use crate::held_connections::HeldConnections;
use crate::limits::Limits;
use crate::metrics::Metrics;

/// The connection to the cluster, the configuration and the limits.
pub(crate) struct GatewayState {
    pub(crate) mesh: Mesh,
    pub(crate) cluster: ClusterClient,
    pub(crate) connections: Arc<HeldConnections>,
    pub(crate) config: GatewayConfig,
    pub(crate) limits: Arc<Limits>,
    pub(crate) authenticator: Authenticator,
    pub(crate) rejections: RejectionLog,
    pub(crate) audit_budget: AuditBudget,
    pub(crate) metrics: Arc<Metrics>,
    /// Metrics page of the whole process.
    pub(crate) metrics_page: MetricsPage,
    /// Cancelled when the gateway begins to shut down. Streams end then.
    pub(crate) shutdown: CancellationToken,
    /// The tasks that outlive their request; see [`Self::track`].
    pub(crate) tasks: TaskTracker,
    /// Cancelled when the time for the shutdown is over.
    pub(crate) abort: CancellationToken,
}

impl GatewayState {
    pub(crate) fn new(config: GatewayConfig, authenticator: Authenticator, mesh: Mesh) -> Self {
        let limits = Arc::new(Limits::new(&config));
        let metrics = Arc::new(Metrics::new(limits.clone(), mesh.clone()));
        let own_sources: [Arc<dyn MetricSource>; 2] = [metrics.clone(), Arc::new(mesh.clone())];
        let other_sources = config.metric_sources.0.iter().cloned();
        Self {
            cluster: ClusterClient::new(mesh.clone()),
            connections: HeldConnections::new(),
            metrics_page: MetricsPage::new(own_sources.into_iter().chain(other_sources)),
            authenticator: authenticator.with_made_up_users(config.made_up_users),
            mesh,
            config,
            limits,
            metrics,
            rejections: RejectionLog::default(),
            audit_budget: AuditBudget::default(),
            shutdown: CancellationToken::new(),
            tasks: TaskTracker::new(),
            abort: CancellationToken::new(),
        }
    }

    /// Makes the shutdown wait for `task`, and end it when the time for that is over.
    pub(crate) fn track<F: Future<Output = ()>>(
        &self,
        task: F,
    ) -> impl Future<Output = ()> + use<F> {
        let task = self.abort.clone().run_until_cancelled_owned(task);
        self.tasks
            .track_future(async { task.await.unwrap_or_default() })
    }

    /// Runs `task` in the background; see [`Self::track`].
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.track(task));
    }

    /// The newest catalog known here.
    pub(crate) fn catalog(&self) -> Arc<CatalogView> {
        self.mesh.directory().catalog()
    }

    /// The hosts that this gateway reaches, directly or through another host.
    pub(crate) fn live_hosts(&self) -> BTreeSet<NodeId> {
        self.mesh.directory().reachable_nodes()
    }

    /// The live hosts that may have records of a class's calls. Those outside its grid may have
    /// some from before a move, but are asked only while they are healthy: no request should wait
    /// for the host of another tenant.
    pub(crate) fn hosts_to_ask_about(&self, class: &str) -> BTreeSet<NodeId> {
        let catalog = self.catalog();
        let mut hosts = self.live_hosts();
        hosts.retain(|host| catalog.serves_class(*host, class) || self.mesh.is_healthy(*host));
        hosts
    }

    /// As [`Self::live_hosts`], for a response that combines the answers of all hosts.
    ///
    /// # Errors
    /// `unavailable` if there is none: an empty response would look like that of an idle cluster.
    pub(crate) fn require_live_hosts(&self) -> Result<BTreeSet<NodeId>> {
        let hosts = self.live_hosts();
        if hosts.is_empty() {
            return Err(
                ApiError::new(Code::Unavailable, "the gateway reaches no host")
                    .execution(Execution::NotRun)
                    .hint(
                        "start the hosts, or correct the gateway's --join or --cluster; see its log",
                    ),
            );
        }
        Ok(hosts)
    }

    /// # Errors
    /// `unavailable`, with the reason why the gateway cannot serve calls.
    pub(crate) fn check_ready(&self) -> Result<()> {
        let reason = if self.shutdown.is_cancelled() {
            "the gateway is shutting down"
        } else if self.live_hosts().is_empty() {
            "no host is alive"
        } else if self.catalog().revision > 0 && !self.mesh.is_cut_off() {
            return Ok(());
        } else if self.mesh.directory().has_newer_host() {
            "the cluster has a newer version than this gateway supports: upgrade the gateway"
        } else if self.catalog().revision == 0 {
            "the gateway has not received the catalog yet"
        } else {
            "the gateway reaches no majority of working hosts in any partition"
        };
        Err(ApiError::new(Code::Unavailable, reason).execution(Execution::NotRun))
    }

    /// The consistency of a request that has asked for this one, or for none.
    pub(crate) fn consistency(&self, requested: Option<Consistency>) -> Consistency {
        requested.unwrap_or(self.config.default_consistency)
    }

    /// The caller of a request without a token from `address`.
    pub(crate) fn visitor(&self, address: Option<std::net::IpAddr>) -> Caller {
        Caller::of_visitor(Visitor::new(address, self.config.visitor_limits))
    }

    /// Identifies the sender of a request from `address`, and logs invalid credentials.
    ///
    /// # Errors
    /// Those of [`Authenticator::authenticate`].
    pub(crate) async fn authenticate(
        &self,
        headers: &HeaderMap,
        address: Option<std::net::IpAddr>,
    ) -> Result<Caller> {
        self.authenticate_at(None, headers, address).await
    }

    /// As [`Self::authenticate`], and also accepts a token that is only for `path`.
    pub(crate) async fn authenticate_at(
        &self,
        path: Option<&str>,
        headers: &HeaderMap,
        address: Option<std::net::IpAddr>,
    ) -> Result<Caller> {
        let caller = self
            .authenticator
            .authenticate_at(path, headers, &self.catalog())
            .await;
        caller.inspect_err(|error| {
            self.rejections.unauthenticated(headers, address, error);
        })
    }

    /// Sends an operation to the host that can serve it; see [`ClusterClient::call`]. `op` gets the
    /// revision of the target's class that this gateway knows, so that the host waits until it
    /// knows that revision too.
    ///
    /// The limits of the class do not apply. Requests of clients for a class use
    /// [`crate::context::Context::call`].
    ///
    /// # Errors
    /// Those of [`ClusterClient::call`] and [`Operation::parse_answer`].
    pub(crate) async fn call<O: Operation>(
        &self,
        target: Target<'_>,
        deadline: Instant,
        idempotency: Idempotency,
        op: impl Fn(u64) -> O,
    ) -> Result<O::Answer> {
        let request = |catalog: &CatalogView| {
            let class = target.class().and_then(|name| catalog.class(name.as_str()));
            let op = op(class.map_or(0, |class| class.revision)).into_op();
            ClusterRequest { op, idempotency }
        };
        let answer = self.cluster.call(target, deadline, request).await?;
        Ok(O::parse_answer(answer)?)
    }
}
