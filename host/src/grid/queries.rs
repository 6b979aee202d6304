//! The queries of guests, and the way of their coordinator to the leaders of partitions.

use std::sync::Arc;

use futures::future::BoxFuture;
use oprc_mesh::listings::{Outcome, PlannedQuery, QueryHosts, Session};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::indexes::QueryRequest;
use oprc_types::version::Feature;
use oprc_types::wire::{
    Consistency, CountObjects, EndSession, QueryCount, QueryObjects, QueryPage,
};
use tokio::time::{Instant, timeout_at};

use super::object_client::{ObjectClient, ReadTarget, no_partition};
use crate::components::class_registry::find_class;
use crate::durable::lock_record::decode_prepared;

/// Sends reads to the leaders of partitions, until a deadline.
pub(crate) struct Leaders<'c> {
    client: &'c Arc<ObjectClient>,
    until: Instant,
}

impl<'c> Leaders<'c> {
    pub(crate) fn new(client: &'c Arc<ObjectClient>, until: Instant) -> Self {
        Self { client, until }
    }
}

impl QueryHosts for Leaders<'_> {
    type Error = Problem;

    fn page(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryPage, Problem>> {
        let target = ReadTarget::Partition(partition);
        Box::pin(self.client.remote_read(target, query, self.until))
    }

    fn count(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryCount, Problem>> {
        Box::pin(async move {
            // A local read need not wait, so a long count would otherwise keep its thread.
            tokio::task::yield_now().await;
            let target = ReadTarget::Partition(partition);
            let count = CountObjects(query);
            self.client.remote_read(target, count, self.until).await
        })
    }

    fn end_session(&self, request: EndSession) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if let Some(partition) = self.client.led_partition(request.partition) {
                let conflicts = partition.conflicts(decode_prepared);
                let ended = timeout_at(self.until, conflicts.end_session(&request)).await;
                return matches!(ended, Ok(Ok(true)));
            }
            let ended = (self.client).send_to_partition(request.partition, request, self.until);
            ended.await.is_ok_and(|ended| ended.is_valid)
        })
    }

    fn catalog(&self) -> Arc<CatalogView> {
        self.client.catalog()
    }

    fn code(error: &Problem) -> Code {
        error.kind()
    }
}

impl ObjectClient {
    /// Plans the query of a guest.
    ///
    /// # Errors
    /// `not-found` for the class; those of [`PlannedQuery::new`].
    pub(crate) fn plan_query(
        &self,
        class: &ClassName,
        request: QueryRequest,
    ) -> Result<PlannedQuery, Problem> {
        let catalog = self.catalog();
        find_class(&catalog, class)?;
        let known = catalog.classes.get(class.as_str());
        let known = known.ok_or_else(|| no_partition(class))?;
        PlannedQuery::new(request, known, &catalog, Consistency::Linearizable)
            .map_err(|problem| cannot_find(&catalog, class, problem))
    }

    /// Runs the query of a guest, in `session` or else in a session of its own.
    ///
    /// # Errors
    /// Those of [`PlannedQuery::run`], but `call-timeout` if a partition gives no answer, or is
    /// still building the index.
    pub(crate) async fn run_query(
        self: &Arc<Self>,
        class: &ClassName,
        query: &PlannedQuery,
        session: Option<&Session>,
        until: Instant,
    ) -> Result<Outcome, Problem> {
        let leaders = Leaders::new(self, until);
        let found = match session {
            Some(_) => query.run(&leaders, session).await,
            None => Box::pin(query.run_alone(&leaders, until)).await,
        };
        found.map_err(|problem| match problem.kind() {
            Code::Invalid | Code::MissingIndex => cannot_find(&self.catalog(), class, problem),
            // These must not look like problems of the turn's own partition.
            Code::Unavailable | Code::Deadline => {
                Problem::new(Code::CallTimeout, problem.detail).hint("call the method again later")
            }
            _ => problem,
        })
    }
}

fn cannot_find(catalog: &CatalogView, class: &ClassName, mut problem: Problem) -> Problem {
    // Earlier programs do not know the code.
    if problem.kind() == Code::MissingIndex && !catalog.version().has(Feature::QueryOperators) {
        problem.set_code(Code::Invalid);
    }
    let detail = format!(
        "the method cannot find objects of {class}: {}",
        problem.detail
    );
    Problem { detail, ..problem }
}
