//! Runs a query in all groups of its class, for gateways and for guests.

use std::mem::take;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::indexes::{QueryOutput, QueryRequest, add_initial_values};
use oprc_types::limits::{PAGE_ITEMS_MAX, QUERY_BYTES_MAX, QUERY_ITEMS_MAX};
use oprc_types::version::Feature;
use oprc_types::wire::{
    Consistency, EndSession, QueryCount, QueryMatch, QueryObjects, QueryPage, SessionMode,
    Validation,
};
use tokio::time::Instant;

use super::listing_merge::ListingItem as _;
use super::merged_pages::{ItemPage, Staleness};
use super::query_count::{Total, count_matches};
use super::query_fan_out::{find_page, partition_sets};
use super::session::{Contention, Session, new_session_id};

/// When a client may repeat a query whose index is being built.
const BUILD_RETRY_MS: u64 = 1_000;

/// The way from a coordinator to the hosts of partitions.
pub trait QueryHosts: Sync {
    /// The error of a request.
    type Error: From<Problem> + Send;

    /// Reads a page in the group of `partition`.
    fn page(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryPage, Self::Error>>;

    /// Counts in the group of `partition`.
    fn count(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryCount, Self::Error>>;

    /// Ends a session in one group. Returns whether its leader has found the reads valid.
    fn end_session(&self, request: EndSession) -> BoxFuture<'_, bool>;

    /// The newest catalog that this process knows.
    fn catalog(&self) -> Arc<CatalogView>;

    /// The code of an error.
    fn code(error: &Self::Error) -> Code;
}

/// The result of a query.
pub enum Found {
    /// The objects. The position of the last object is the cursor of the next page.
    Objects(ItemPage<QueryMatch>),
    /// The number of objects, and the maximum age of the data in milliseconds.
    Count(Total, Option<u64>),
}

/// A query that is checked against its class, and has its index.
pub struct PlannedQuery {
    class: Arc<Class>,
    plan: QueryObjects,
    sets: Vec<Vec<PartitionId>>,
    output: QueryOutput,
    is_unchecked: bool,
}

impl PlannedQuery {
    /// Plans a query.
    ///
    /// # Errors
    /// Those of [`oprc_types::indexes::ObjectQuery::plan`]; `invalid` for a scan that the request
    /// does not allow.
    pub fn new(
        request: QueryRequest,
        class: &Arc<Class>,
        catalog: &CatalogView,
        consistency: Consistency,
    ) -> Result<Self, Problem> {
        let plan = QueryObjects {
            consistency: consistency as i32,
            revision: class.revision,
            class_id: class.id,
            ..request.query.plan(class, catalog.version())?
        };
        if plan.is_scan && !request.may_scan {
            return Err(plan.scan_not_allowed());
        }
        let grid = catalog.grid(&class.grid).ok_or_else(|| {
            let detail = format!("the catalog has no partitions for the class {}", class.name);
            Problem::new(Code::Internal, detail)
        })?;
        Ok(Self {
            sets: partition_sets(grid, &plan),
            class: class.clone(),
            plan,
            output: request.output,
            is_unchecked: request.is_unchecked,
        })
    }

    /// The request to the hosts.
    pub fn plan(&self) -> &QueryObjects {
        &self.plan
    }

    /// Runs the query in a session of its own, so that the result is from one consistent state.
    ///
    /// # Errors
    /// Those of [`Self::run`]; `deadline`.
    pub async fn run_alone<H: QueryHosts>(
        &self,
        hosts: &H,
        deadline: Instant,
    ) -> Result<Found, H::Error> {
        let has_sessions = hosts.catalog().version().has(Feature::ReadSessions);
        if !has_sessions || self.is_unchecked || self.plan.consistency() == Consistency::Stale {
            return self.run(hosts, None).await;
        }

        // Most pages take one request, whose host then has nothing to remember.
        let mut is_single = self.sets.len() == 1 && !matches!(self.output, QueryOutput::Count(_));
        let mut contention = Contention::default();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let mut request = contention.reader_session(left.as_millis() as u64);
            request.id = new_session_id();
            if is_single {
                request.set_mode(SessionMode::Single);
            }
            let session = Session::new(request);
            let found = self.run(hosts, Some(&session)).await;
            if take(&mut is_single) {
                match found {
                    Err(error) if H::code(&error) == Code::Yield => continue,
                    found => return found,
                }
            }

            let validation = match found {
                Ok(_) => Validation::Reader,
                Err(_) => Validation::None,
            };
            let ends = session.end(&hosts.catalog(), validation);
            if end_sessions(hosts, ends).await || found.is_err() {
                return found;
            }
            contention.back_off(deadline).await?;
        }
    }

    /// Runs the query as a part of `session`. Without one, each request reads a state of its own.
    ///
    /// # Errors
    /// Those of the requests; `invalid` for a scan or a result beyond its limits; `unavailable`
    /// while the index is being built.
    pub async fn run<H: QueryHosts>(
        &self,
        hosts: &H,
        session: Option<&Session>,
    ) -> Result<Found, H::Error> {
        let mut page = match self.output {
            QueryOutput::Page(limit) => self.page(hosts, session, &self.plan.after, limit).await?,
            QueryOutput::Objects(limit) => self.objects(hosts, session, limit).await?,
            QueryOutput::Count(most) => {
                let send = move |partition, query| self.count_in(hosts, session, partition, query);
                let counted = count_matches(&self.plan, self.sets.clone(), most, send);
                let (total, stale_ms) = counted.await?;
                return Ok(Found::Count(total, stale_ms));
            }
        };
        self.plan.end_page(&mut page.items);
        Ok(Found::Objects(page))
    }

    /// Reads pages until there are `limit` objects, or all.
    async fn objects<H: QueryHosts>(
        &self,
        hosts: &H,
        session: Option<&Session>,
        limit: Option<usize>,
    ) -> Result<ItemPage<QueryMatch>, H::Error> {
        let wanted = limit.unwrap_or(QUERY_ITEMS_MAX);
        let mut items: Vec<QueryMatch> = Vec::new();
        let mut staleness = Staleness::default();
        let mut bytes = 0;
        let mut more = true;
        while more && items.len() < wanted {
            let after = items.last().map_or(&self.plan.after, |last| &last.position);
            let rest = PAGE_ITEMS_MAX.min(wanted - items.len());
            let mut page = self.page(hosts, session, after, rest).await?;
            add_initial_values(&self.class, &self.plan.fields, &mut page.items);
            bytes += page
                .items
                .iter()
                .map(QueryMatch::value_bytes)
                .sum::<usize>();
            staleness.add(page.stale_ms);
            items.extend(page.items);
            more = page.more;
            if bytes > QUERY_BYTES_MAX && items.len() > 1 {
                let excess = format!("more than {QUERY_BYTES_MAX} bytes of values");
                return Err(too_large(&excess, items.len() / 2).into());
            }
        }
        if more && limit.is_none() {
            let excess = format!("more than {QUERY_ITEMS_MAX} objects");
            return Err(too_large(&excess, PAGE_ITEMS_MAX).into());
        }
        Ok(ItemPage {
            items,
            more,
            stale_ms: staleness.stale_ms(),
        })
    }

    async fn page<H: QueryHosts>(
        &self,
        hosts: &H,
        session: Option<&Session>,
        after: &bytes::Bytes,
        limit: usize,
    ) -> Result<ItemPage<QueryMatch>, H::Error> {
        let send = move |partition, query| self.page_in(hosts, session, partition, query);
        find_page(&self.plan, self.sets.clone(), after, limit, send).await
    }

    async fn page_in<H: QueryHosts>(
        &self,
        hosts: &H,
        session: Option<&Session>,
        partition: PartitionId,
        mut query: QueryObjects,
    ) -> Result<QueryPage, H::Error> {
        let read = self.begin_read(session, partition, &mut query)?;
        let page = hosts.page(partition, query).await?;
        self.end_read(session, partition, read, page.is_built)?;
        Ok(page)
    }

    async fn count_in<H: QueryHosts>(
        &self,
        hosts: &H,
        session: Option<&Session>,
        partition: PartitionId,
        mut query: QueryObjects,
    ) -> Result<QueryCount, H::Error> {
        let read = self.begin_read(session, partition, &mut query)?;
        let counted = hosts.count(partition, query).await?;
        self.end_read(session, partition, read, counted.is_built)?;
        Ok(counted)
    }

    /// Adds the session to a request. Returns the id of the read.
    fn begin_read(
        &self,
        session: Option<&Session>,
        partition: PartitionId,
        query: &mut QueryObjects,
    ) -> Result<u64, Problem> {
        let request = session.map(|session| session.begin_read(partition, self.is_unchecked));
        query.session = request.transpose()?;
        Ok(query.session.as_ref().map_or(0, |request| request.read))
    }

    fn end_read(
        &self,
        session: Option<&Session>,
        partition: PartitionId,
        read: u64,
        has_result: bool,
    ) -> Result<(), Problem> {
        if let Some(session) = session.filter(|_| has_result) {
            session.end_read(partition, read);
        }
        match has_result {
            true => Ok(()),
            false if self.plan.is_scan => Err(self.plan.scan_too_large()),
            false => Err(self.index_not_built()),
        }
    }

    fn index_not_built(&self) -> Problem {
        let QueryObjects { class, index, .. } = &self.plan;
        let detail = format!("the index {} of {class} is being built", index.name);
        Problem::not_run(Code::Unavailable, detail)
            .retry_after_ms(BUILD_RETRY_MS)
            .hint(format!(
                "repeat the query later; `oprc class describe {class}` shows the state of the index"
            ))
    }
}

/// Sends the requests that end a session, all at once. Returns whether all its reads are valid.
pub async fn end_sessions<H: QueryHosts>(hosts: &H, requests: Vec<EndSession>) -> bool {
    let end = |request: EndSession| async move {
        let has_reads = !request.reads.is_empty();
        hosts.end_session(request).await || !has_reads
    };
    let ended = join_all(requests.into_iter().map(end)).await;
    ended.into_iter().all(|is_valid| is_valid)
}

/// The error of a result that has too much. `fitting` objects would fit.
fn too_large(excess: &str, fitting: usize) -> Problem {
    let detail = format!("the query finds {excess}, so it needs a smaller `limit`");
    Problem::new(Code::Invalid, detail).hint(format!(
        "read pages, for example with the `limit` {fitting}, and pass `next` as `after`"
    ))
}
