//! Runs a query in all groups of its class, for gateways and for guests.

use std::sync::Arc;

use bytes::Bytes;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::indexes::{Groups, QueryOutput, QueryRequest, add_initial_values};
use oprc_types::limits::{FILTER_OBJECTS_MAX, PAGE_ITEMS_MAX, QUERY_BYTES_MAX, QUERY_ITEMS_MAX};
use oprc_types::version::Feature;
use oprc_types::wire::{Consistency, QueryCount, QueryMatch, QueryObjects, QueryPage};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::listing_merge::ListingItem as _;
use super::merged_pages::{ItemPage, Staleness};
use super::query_count::{Total, count_matches};
use super::query_fan_out::{find_page, partition_sets};
use super::query_hosts::{Isolation, QueryHosts, in_own_session};
use super::session::Session;

/// When a client may repeat a query whose index is being built.
const BUILD_RETRY_MS: u64 = 1_000;

/// The result of a query.
pub enum Found {
    /// The objects. The position of the last object is the cursor of the next page.
    Objects(ItemPage<QueryMatch>),
    /// The number of objects, and the maximum age of the data in milliseconds.
    Count(Total, Option<u64>),
    /// The result of an aggregate, and the maximum age of the data.
    Groups(Box<Groups>, Option<u64>),
}

/// What a run of a query has found.
pub struct Outcome {
    /// The result.
    pub found: Found,
    /// The time until the first field expires that a filter or a count has read, in milliseconds.
    pub expires_in_ms: Option<u64>,
}

/// A query that is checked against its class, and has its index.
pub struct PlannedQuery {
    class: Arc<Class>,
    plan: QueryObjects,
    sets: Vec<Vec<PartitionId>>,
    offset: u64,
    output: QueryOutput,
    is_unchecked: bool,
}

impl PlannedQuery {
    /// Plans a query. Its includes are left to the caller.
    ///
    /// # Errors
    /// Those of [`QueryRequest::plan`].
    pub fn new(
        request: QueryRequest,
        class: &Arc<Class>,
        catalog: &CatalogView,
        consistency: Consistency,
    ) -> Result<Self, Problem> {
        let mut plan = QueryObjects {
            consistency: consistency as i32,
            revision: class.revision,
            class_id: class.id,
            ..request.plan(class, catalog.version())?
        };
        let no_partitions = || {
            let detail = format!("the catalog has no partitions for the class {}", class.name);
            Problem::new(Code::Internal, detail)
        };
        if let Some(listed) = &mut plan.listed {
            let name = ClassName::parse(&class.name)?;
            for object in &mut listed.items {
                let owner = catalog.locate(class, &name, &ObjectId::parse(&object.id)?);
                object.partition = owner.ok_or_else(no_partitions)?.id;
            }
        }
        let grid = catalog.grid(&class.grid).ok_or_else(no_partitions)?;
        Ok(Self {
            sets: partition_sets(grid, &plan),
            class: class.clone(),
            plan,
            offset: request.query.offset,
            output: request.output,
            is_unchecked: request.is_unchecked,
        })
    }

    /// The request to the hosts.
    pub fn plan(&self) -> &QueryObjects {
        &self.plan
    }

    /// The session that the query needs if it runs on its own.
    pub fn isolation(&self, catalog: &CatalogView) -> Isolation {
        let has_sessions = catalog.version().has(Feature::ReadSessions);
        let is_page = matches!(self.output, QueryOutput::Page(_) | QueryOutput::Objects(_));
        if !has_sessions || self.is_unchecked || self.plan.consistency() == Consistency::Stale {
            Isolation::None
        } else if self.sets.len() == 1 && is_page && self.offset == 0 {
            Isolation::ProbablyOneRequest
        } else {
            Isolation::Session
        }
    }

    /// Runs the query in a session of its own, so that the result is from one consistent state.
    ///
    /// # Errors
    /// Those of [`Self::run`] and [`in_own_session`].
    pub async fn run_alone<H: QueryHosts>(
        &self,
        hosts: &H,
        deadline: Instant,
    ) -> Result<Outcome, H::Error> {
        let run = |session: Option<Arc<Session>>| async move {
            self.run(hosts, session.as_deref()).await
        };
        in_own_session(hosts, self.isolation(&hosts.catalog()), deadline, run).await
    }

    /// Runs the query as a part of `session`. Without one, each request reads a state of its own.
    ///
    /// # Errors
    /// Those of the requests; `missing-index` for a scan or a filter beyond its limits; `invalid`
    /// for a result beyond its limits; `unavailable` while the index is being built.
    pub async fn run<H: QueryHosts>(
        &self,
        hosts: &H,
        session: Option<&Session>,
    ) -> Result<Outcome, H::Error> {
        let run = Run {
            query: self,
            hosts,
            session,
            findings: Mutex::default(),
        };
        let found = run.result().await?;
        let expires_in_ms = run.findings.into_inner().expires_in_ms;
        Ok(Outcome {
            found,
            expires_in_ms,
        })
    }
}

/// One run of a query.
struct Run<'r, H> {
    query: &'r PlannedQuery,
    hosts: &'r H,
    session: Option<&'r Session>,
    findings: Mutex<Findings>,
}

/// What the responses of a run have reported so far, beside their results.
#[derive(Default)]
struct Findings {
    examined: u64,
    expires_in_ms: Option<u64>,
}

impl<H: QueryHosts> Run<'_, H> {
    async fn result(&self) -> Result<Found, H::Error> {
        let PlannedQuery { plan, output, .. } = self.query;
        let mut page = match output {
            QueryOutput::Page(limit) => self.page(plan, &plan.after, *limit).await?,
            QueryOutput::Objects(limit) => self.objects(*limit).await?,
            QueryOutput::Count(most) => {
                let (total, stale_ms) = self.count(*most, None).await?;
                return Ok(Found::Count(total, stale_ms));
            }
            QueryOutput::Aggregate(wanted) => {
                let mut groups = Box::new(Groups::new(wanted, &plan.compared));
                let (_, stale_ms) = self.count(u64::MAX, Some(&mut groups)).await?;
                return Ok(Found::Groups(groups, stale_ms));
            }
        };
        plan.end_page(&mut page.items);
        Ok(Found::Objects(page))
    }

    async fn count(
        &self,
        most: u64,
        groups: Option<&mut Groups>,
    ) -> Result<(Total, Option<u64>), H::Error> {
        let PlannedQuery { plan, sets, .. } = self.query;
        let send = |partition, query| self.count_in(partition, query);
        count_matches(plan, sets.clone(), most, groups, send).await
    }

    /// Skips the offset, and reads pages until there are `limit` objects, or all.
    async fn objects(&self, limit: Option<usize>) -> Result<ItemPage<QueryMatch>, H::Error> {
        let PlannedQuery { class, plan, .. } = self.query;
        let wanted = limit.unwrap_or(QUERY_ITEMS_MAX);
        let mut items: Vec<QueryMatch> = Vec::new();
        let mut staleness = Staleness::default();
        let mut bytes = 0;
        let (start, mut more) = match self.query.offset {
            0 => (plan.after.clone(), true),
            _ => Box::pin(self.skip(&mut staleness)).await?,
        };
        while more && items.len() < wanted {
            let after = items.last().map_or(&start, |last| &last.position);
            let rest = PAGE_ITEMS_MAX.min(wanted - items.len());
            let mut page = self.page(plan, after, rest).await?;
            add_initial_values(class, &plan.fields, &mut page.items);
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

    /// Returns the position of the last object that the offset skips, and whether more follow.
    async fn skip(&self, staleness: &mut Staleness) -> Result<(Bytes, bool), H::Error> {
        let PlannedQuery { plan, sets, .. } = self.query;
        let positions = QueryObjects {
            fields: Vec::new(),
            computed_fields: Vec::new(),
            ..plan.clone()
        };
        let (mut after, mut left) = (plan.after.clone(), self.query.offset);

        // The host of a single group can count the rows, and need not send them.
        while let [partitions] = &sets[..]
            && left > 0
        {
            let query = QueryObjects {
                partitions: partitions.clone(),
                after: after.clone(),
                limit: u32::try_from(left).unwrap_or(u32::MAX),
                ..positions.clone()
            };
            let counted = self.count_in(partitions[0], query).await?;
            if !counted.skipped.is_empty() {
                break; // The group was split.
            }
            staleness.add(counted.stale_ms);
            if counted.last.is_empty() {
                return Ok((after, false));
            }
            (after, left) = (counted.last, left.saturating_sub(counted.count));
        }
        while left > 0 {
            let limit = PAGE_ITEMS_MAX.min(left as usize);
            let mut page = self.page(&positions, &after, limit).await?;
            staleness.add(page.stale_ms);
            left -= page.items.len() as u64;
            match page.items.pop() {
                Some(last) if page.more => after = last.position,
                _ => return Ok((after, false)),
            }
        }
        Ok((after, true))
    }

    async fn page(
        &self,
        plan: &QueryObjects,
        after: &Bytes,
        limit: usize,
    ) -> Result<ItemPage<QueryMatch>, H::Error> {
        let send = |partition, query| self.page_in(partition, query);
        find_page(plan, self.query.sets.clone(), after, limit, send).await
    }

    async fn page_in(
        &self,
        partition: PartitionId,
        mut query: QueryObjects,
    ) -> Result<QueryPage, H::Error> {
        let read = self.begin_read(partition, &mut query)?;
        let page = self.hosts.page(partition, query).await?;
        self.end_read(partition, read, page.is_built)?;
        // Each group fills a page of its own, most of which the merge drops.
        let examined_max = FILTER_OBJECTS_MAX * self.query.sets.len() as u64;
        self.add_findings(page.examined, examined_max, page.expires_in_ms)?;
        Ok(page)
    }

    async fn count_in(
        &self,
        partition: PartitionId,
        mut query: QueryObjects,
    ) -> Result<QueryCount, H::Error> {
        let read = self.begin_read(partition, &mut query)?;
        let counted = self.hosts.count(partition, query).await?;
        self.end_read(partition, read, counted.is_built)?;
        self.add_findings(counted.examined, FILTER_OBJECTS_MAX, counted.expires_in_ms)?;
        Ok(counted)
    }

    /// Adds the session to a request, and drops the ids that belong to other partitions. Returns
    /// the id of the read.
    fn begin_read(&self, partition: PartitionId, query: &mut QueryObjects) -> Result<u64, Problem> {
        if let Some(listed) = &mut query.listed {
            (listed.items).retain(|object| query.partitions.contains(&object.partition));
        }
        let request = (self.session).map(|it| it.begin_read(partition, self.query.is_unchecked));
        query.session = request.transpose()?;
        Ok(query.session.as_ref().map_or(0, |request| request.read))
    }

    fn end_read(&self, partition: PartitionId, read: u64, has_result: bool) -> Result<(), Problem> {
        if let Some(session) = self.session.filter(|_| has_result) {
            session.end_read(partition, read);
        }
        let plan = &self.query.plan;
        match has_result {
            true => Ok(()),
            false if plan.is_scan => Err(plan.scan_too_large()),
            false => Err(index_not_built(plan)),
        }
    }

    /// # Errors
    /// `missing-index` if the filter has examined too many objects in this response, or more than
    /// `examined_max` in all responses.
    fn add_findings(
        &self,
        examined: u64,
        examined_max: u64,
        expires_in_ms: Option<u64>,
    ) -> Result<(), Problem> {
        let mut findings = self.findings.lock();
        findings.examined += examined;
        findings.expires_in_ms = expires_in_ms
            .into_iter()
            .chain(findings.expires_in_ms)
            .min();
        if examined > FILTER_OBJECTS_MAX || findings.examined > examined_max {
            return Err(self.query.plan.filter_too_large());
        }
        Ok(())
    }
}

fn index_not_built(QueryObjects { class, index, .. }: &QueryObjects) -> Problem {
    let detail = format!("the index {} of {class} is being built", index.name);
    Problem::not_run(Code::Unavailable, detail)
        .retry_after_ms(BUILD_RETRY_MS)
        .hint(format!(
            "repeat the query later; `oprc class describe {class}` shows the state of the index"
        ))
}

/// The error of a result that has too much. `fitting` objects would fit.
fn too_large(excess: &str, fitting: usize) -> Problem {
    let detail = format!("the query finds {excess}, so it needs a smaller `limit`");
    Problem::new(Code::Invalid, detail).hint(format!(
        "read pages, for example with the `limit` {fitting}, and pass `next` as `after`"
    ))
}
