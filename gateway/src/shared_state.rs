//! The state that all requests of a gateway share, and the handlers' access to the cluster.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use hyper::HeaderMap;
use oprc_mesh::cluster_client::{ClusterClient, ClusterRequest, Idempotency, Target};
use oprc_mesh::{Mesh, for_caller};
use oprc_telemetry::metrics::{MetricSource, MetricsPage};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::rate_limits::RateLimits;
use oprc_types::wire::{Answer, Consistency, Op};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower_http::cors::CorsLayer;

use crate::admission::{
    Admission, AdmissionLimits, BlockingQueue, CallPermit, CallerPool, InvocationWaits,
    MeasuredSender, ResponseEncoder, UnauthenticatedConnections, WaitingRoom,
};
use crate::auth::{Authenticator, Caller, Permission, RejectionLog};
use crate::config::{
    GatewayConfig, KEYLESS_WAITS_MAX, LIVE_QUERY_PARTITIONS_MAX, LOG_READS_MAX, LOG_STREAMS_MAX,
    REFLECTION_STREAMS_MAX,
};
use crate::event_stream::hubs::HubRegistry;
use crate::http::api_error::ApiError;
use crate::http::client_address::ClientSource;
use crate::http::connection_places::ConnectionPlaces;
use crate::http::request::body::BodyDiscarder;
use crate::http::request::deadline::Deadline;
use crate::metrics::Metrics;

/// The state that all requests share: the connection to the cluster, the configuration and the limits.
pub(crate) struct GatewayState {
    pub(crate) mesh: Mesh,
    pub(crate) config: GatewayConfig,
    pub(crate) admission: Arc<Admission>,
    pub(crate) authenticator: Authenticator,
    pub(crate) rejections: RejectionLog,
    /// Rules for requests from web pages; `None` if no origin is allowed.
    pub(crate) cors: Option<CorsLayer>,
    /// Notified when a new connection needs a place: the connection that has been idle longest then closes.
    pub(crate) evictions: Notify,
    /// Connections that have had no authenticated request. They are evicted before idle ones.
    pub(crate) unauthenticated_connections: UnauthenticatedConnections,
    /// Limits the connections of callers with credentials.
    pub(crate) connection_places: Arc<ConnectionPlaces>,
    /// Short tasks that outlive their request, such as discarding an unread body. Shutdown waits for them.
    pub(crate) background_tasks: TaskTracker,
    /// Distributes events to subscribers.
    pub(crate) hubs: Arc<HubRegistry>,
    pub(crate) metrics: Arc<Metrics>,
    /// Metrics page of the whole process.
    pub(crate) metrics_page: MetricsPage,
    /// Limits the partitions whose events the hubs read.
    pub(crate) event_readers: Arc<CallerPool>,
    /// Limits the bytes in the buffers of WebSockets and gRPC event streams.
    pub(crate) stream_buffers: Arc<CallerPool>,
    /// Limits the results that waits for asynchronous calls fetch at once.
    pub(crate) invocation_waits: InvocationWaits,
    /// Limits open log streams.
    pub(crate) log_streams: Arc<CallerPool>,
    /// Limits reads of log lines in progress, without streams.
    pub(crate) log_reads: Arc<CallerPool>,
    /// Limits the partitions that live queries follow.
    pub(crate) live_queries: Arc<CallerPool>,
    /// Limits open gRPC reflection streams, which need no credentials.
    pub(crate) reflection_streams: Arc<WaitingRoom>,
    /// Limits gRPC health requests that wait for their message.
    pub(crate) health_requests: Arc<WaitingRoom>,
    /// Limits open gRPC health watches.
    pub(crate) health_watches: Arc<WaitingRoom>,
    pub(crate) body_discarder: Arc<BodyDiscarder>,
    /// Builds the responses that list classes or their methods, and parses manifests. Each takes up to tens of milliseconds.
    pub(crate) descriptions: BlockingQueue,
    /// Builds the OpenAPI documents of classes, which takes much longer.
    pub(crate) class_documents: BlockingQueue,
    /// Builds the responses that contain data of a class.
    pub(crate) encoder: ResponseEncoder,
    /// Cancelled when the gateway shuts down.
    pub(crate) shutdown: CancellationToken,
    /// Private, so that no handler sends a call past admission control.
    cluster: ClusterClient<MeasuredSender>,
}

impl GatewayState {
    pub(crate) fn new(config: GatewayConfig, authenticator: Authenticator, mesh: Mesh) -> Self {
        let admission = Arc::new(Admission::new(AdmissionLimits {
            calls_min: config.concurrency_min,
            calls_max: config.concurrency_max,
            queue_delay_us: config.queue_delay_ms_max.saturating_mul(1_000),
            body_bytes_max: config.request_buffer_bytes_max,
            response_bytes_max: config.response_buffer_bytes_max,
        }));
        let hubs = HubRegistry::new(config.open_streams_max, config.event_buffer_bytes_max);
        let metrics = Arc::new(Metrics::new(admission.clone(), hubs.clone(), mesh.clone()));
        let own_sources = [
            metrics.clone() as Arc<dyn MetricSource>,
            Arc::new(mesh.clone()),
        ];
        let sources = own_sources
            .into_iter()
            .chain(config.metric_sources.0.iter().cloned());
        let background_tasks = TaskTracker::new();
        let sender = MeasuredSender::new(
            mesh.clone(),
            admission.latency.clone(),
            background_tasks.clone(),
        );
        Self {
            cluster: ClusterClient::new(mesh.clone(), sender),
            admission,
            metrics_page: MetricsPage::new(sources),
            metrics,
            authenticator,
            rejections: RejectionLog::default(),
            hubs,
            event_readers: CallerPool::new(config.event_readers_max),
            // as much as unsent responses can use at their ceiling
            stream_buffers: CallerPool::new(config.response_buffer_bytes_max.saturating_mul(2)),
            invocation_waits: InvocationWaits::new(),
            log_streams: CallerPool::new(LOG_STREAMS_MAX),
            log_reads: CallerPool::new(LOG_READS_MAX),
            live_queries: CallerPool::new(LIVE_QUERY_PARTITIONS_MAX),
            reflection_streams: WaitingRoom::new(REFLECTION_STREAMS_MAX),
            health_requests: WaitingRoom::new(KEYLESS_WAITS_MAX),
            health_watches: WaitingRoom::new(KEYLESS_WAITS_MAX),
            body_discarder: BodyDiscarder::new(background_tasks.clone(), KEYLESS_WAITS_MAX),
            descriptions: BlockingQueue::new(1),
            class_documents: BlockingQueue::new(1),
            encoder: ResponseEncoder::new(config.response_buffer_bytes_max),
            cors: config.cors_origins.layer(),
            evictions: Notify::new(),
            unauthenticated_connections: UnauthenticatedConnections::new(config.sockets_max()),
            connection_places: ConnectionPlaces::new(config.connections_max),
            mesh,
            config,
            background_tasks,
            shutdown: CancellationToken::new(),
        }
    }

    /// The newest catalog known here.
    pub(crate) fn catalog(&self) -> Arc<CatalogView> {
        self.mesh.directory().catalog()
    }

    /// Identifies the sender of a request from `source`, and logs invalid credentials.
    ///
    /// # Errors
    /// Those of [`Authenticator::authenticate`].
    pub(crate) async fn authenticate(
        &self,
        headers: &HeaderMap,
        source: ClientSource,
    ) -> Result<Caller, ApiError> {
        let view = self.catalog();
        let caller = self.authenticator.authenticate(headers, source, view).await;
        caller.inspect_err(|error| {
            self.rejections
                .unauthenticated(headers, source.address, error.problem());
        })
    }

    /// As [`Caller::check`], and logs a denial. For requests without an address: those of Zenoh and in WebSockets.
    ///
    /// # Errors
    /// `denied`.
    pub(crate) fn check_permission(
        &self,
        caller: &Caller,
        permission: Permission<'_>,
    ) -> Result<(), ApiError> {
        caller.check(permission).inspect_err(|error| {
            self.rejections
                .denied(caller.name(), None, &error.problem().detail);
        })
    }

    /// The hosts that are alive, as far as this gateway knows.
    pub(crate) fn live_hosts(&self) -> BTreeSet<NodeId> {
        self.mesh.directory().live_nodes()
    }

    /// The consistency of a request that has asked for this one, or for none.
    pub(crate) fn consistency(&self, requested: Option<Consistency>) -> Consistency {
        requested.unwrap_or(self.config.default_consistency)
    }

    /// The deadline of a call of `class`. By default, a turn may take all the time that its class allows.
    pub(crate) fn call_deadline(&self, class: &ClassName, deadline: Deadline) -> Instant {
        let catalog = self.catalog();
        let versions = catalog
            .class(class.as_str())
            .into_iter()
            .flat_map(Class::variants);
        deadline.with_default_ms(
            versions
                .map(|class| class.settings.limits.wall_ms)
                .max()
                .unwrap_or(0),
        )
    }

    /// Sends an operation to the host that can serve it; see [`ClusterClient::call`]. `op` gets the revision
    /// of the target's class that this gateway knows, so that the host waits until it knows that revision
    /// too. The call slot and the waiting reply count for the caller with the name `caller`.
    ///
    /// # Errors
    /// Those of [`ClusterClient::call`]; `overloaded` if admission control rejects the call.
    pub(crate) async fn call(
        &self,
        caller: &str,
        target: Target<'_>,
        deadline: Instant,
        idempotency: Idempotency,
        op: impl Fn(u64) -> Op,
    ) -> Result<Answer, ApiError> {
        let _permit = self.admit_call(caller, target)?;
        let call = pin!(self.call_admitted(target, deadline, idempotency, op));
        for_caller(caller, call).await
    }

    /// As [`Self::call`], without admission control: for a caller that holds a permit, or an operation that
    /// needs none.
    ///
    /// # Errors
    /// Those of [`ClusterClient::call`].
    pub(crate) async fn call_admitted(
        &self,
        target: Target<'_>,
        deadline: Instant,
        idempotency: Idempotency,
        op: impl Fn(u64) -> Op,
    ) -> Result<Answer, ApiError> {
        let request = |catalog: &CatalogView| {
            let class = target.class().and_then(|name| catalog.class(name.as_str()));
            ClusterRequest {
                op: op(class.map_or(0, |class| class.revision)),
                idempotency,
            }
        };
        Ok(self.cluster.call(target, deadline, request).await?)
    }

    /// As [`Self::call`], for an operation that depends on the catalog in other ways.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub(crate) async fn call_with_catalog(
        &self,
        caller: &str,
        target: Target<'_>,
        deadline: Instant,
        request: impl Fn(&CatalogView) -> ClusterRequest,
    ) -> Result<Answer, ApiError> {
        let _permit = self.admit_call(caller, target)?;
        let call = pin!(self.cluster.call(target, deadline, request));
        Ok(for_caller(caller, call).await?)
    }

    /// Admits a call of the caller with this name, if the request is for a class.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn admit_call(
        &self,
        caller: &str,
        target: Target<'_>,
    ) -> Result<Option<CallPermit<'_>>, ApiError> {
        let Some(class) = target.class() else {
            return Ok(None);
        };
        let view = self.catalog();
        match view.class(class.as_str()) {
            Some(known) => {
                let team = known.settings.team();
                let rates = known.settings.limits.rates();
                self.admission
                    .admit_call(caller, class.as_str(), team, rates)
            }
            // all unknown classes share one entry, so that made-up names use no memory
            None => self
                .admission
                .admit_call(caller, "", None, RateLimits::default()),
        }
        .map(Some)
    }

    /// See [`ClusterClient::find_class`].
    pub(crate) async fn find_class(
        &self,
        name: &ClassName,
        deadline: Instant,
    ) -> Result<(Arc<CatalogView>, Arc<Class>), ApiError> {
        Ok(self.cluster.find_class(name, deadline).await?)
    }

    /// See [`ClusterClient::load_catalog`].
    pub(crate) async fn load_catalog(
        &self,
        deadline: Instant,
    ) -> Result<Arc<CatalogView>, ApiError> {
        Ok(self.cluster.load_catalog(deadline).await?)
    }

    /// See [`ClusterClient::choose_host`].
    pub(crate) async fn choose_host(
        &self,
        excluded: &BTreeSet<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, ApiError> {
        Ok(self.cluster.choose_host(excluded, deadline).await?)
    }

    /// See [`ClusterClient::wait_for_revision`].
    pub(crate) async fn wait_for_revision(
        &self,
        revision: u64,
        node: Option<NodeId>,
        deadline: Instant,
    ) -> bool {
        self.cluster
            .wait_for_revision(revision, node, deadline)
            .await
    }
}
