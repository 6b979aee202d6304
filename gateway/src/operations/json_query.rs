//! Runs a query whose request and result are JSON, as those of a guest's `objects.run-query`.

use std::sync::Arc;

use oprc_mesh::listings::{Found, Isolation, PlannedQuery, Session, in_own_session};
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use oprc_types::indexes::{Include, QueryRequest, QueryResult};
use oprc_types::version::Feature;
use oprc_types::wire::{Condition, Consistency};

use super::query::{ClassHosts, as_fault_of_client, other_result, plan};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::Result;
use crate::http::ListingKind;
use crate::http::page_token::position_in;

/// Runs a request with further `conditions`. Returns the JSON text of the result, and the maximum
/// age of the data in milliseconds. A client may scan without asking for it. With `"scan": false`,
/// its query fails as a guest's query does.
///
/// # Errors
/// `invalid` for a malformed request, and for a query beyond its limits; `denied` for an included
/// class that the caller may not read; `conflict` before cluster version 33; `unavailable` while
/// the index is being built.
pub(crate) async fn run(
    context: &Context,
    class: &ClassName,
    json: &[u8],
    conditions: Vec<Condition>,
    consistency: Option<Consistency>,
) -> Result<(String, Option<u64>)> {
    let mut request = QueryRequest::from_client_json(json)?;
    request.query.conditions.extend(conditions);
    // A cursor of `GET .../objects` has a prefix, with which no position in an index begins.
    if let Some(position) = position_in(ListingKind::Query, &request.query.after) {
        request.query.after = request.query.after.slice_ref(position);
    }
    for include in &request.includes {
        context.check(Permission::InClass(Action::Read, &include.class))?;
    }

    let may_scan = request.may_scan;
    match Box::pin(run_request(context, class, request, consistency)).await {
        Err(error) if may_scan => Err(as_fault_of_client(error)),
        result => result,
    }
}

async fn run_request(
    context: &Context,
    class: &ClassName,
    request: QueryRequest,
    consistency: Option<Consistency>,
) -> Result<(String, Option<u64>)> {
    // Earlier hosts leave out large values.
    let (view, _) = context.find_class(class).await?;
    view.version()
        .require(Feature::ReadSessions, "a query in JSON")?;

    let query = &ClientQuery {
        hosts: ClassHosts { context, class },
        includes: request.includes.clone(),
        is_unchecked: request.is_unchecked,
        planned: plan(context, class, request, consistency).await?,
        consistency,
    };
    let isolation = match query.planned.isolation(&view) {
        Isolation::ProbablyOneRequest if !query.includes.is_empty() => Isolation::Session,
        isolation => isolation,
    };
    let read = |session: Option<Arc<Session>>| async move { query.read(session.as_deref()).await };
    in_own_session(&query.hosts, isolation, context.deadline.at, read).await
}

/// A query with its includes, which are read in the same session.
struct ClientQuery<'c> {
    hosts: ClassHosts<'c>,
    planned: PlannedQuery,
    includes: Vec<Include>,
    is_unchecked: bool,
    consistency: Option<Consistency>,
}

impl ClientQuery<'_> {
    async fn read(&self, session: Option<&Session>) -> Result<(String, Option<u64>)> {
        let mut page = match self.planned.run(&self.hosts, session).await?.found {
            Found::Objects(page) => page,
            Found::Count(total, stale_ms) => {
                return Ok((QueryResult::Count(total.count).to_json()?, stale_ms));
            }
            Found::Groups(groups, stale_ms) => return Ok((groups.to_json(), stale_ms)),
        };

        let mut included = Vec::with_capacity(self.includes.len());
        for include in &self.includes {
            let (context, class) = (self.hosts.context, &include.class);
            let request = include.request(&page.items, self.is_unchecked)?;
            let query = plan(context, class, request, self.consistency).await;
            let query = query.map_err(|error| error.problem().clone().on("include", class))?;
            let hosts = ClassHosts { context, class };
            let Found::Objects(referenced) = Box::pin(query.run(&hosts, session)).await?.found
            else {
                return Err(other_result());
            };
            page.stale_ms = page
                .stale_ms
                .map(|ms| ms.max(referenced.stale_ms.unwrap_or(0)));
            included.push(include.clone().with_objects(referenced.items));
        }
        let result = QueryResult::Objects {
            items: &page.items,
            more: page.more,
            included: &included,
        };
        Ok((result.to_json()?, page.stale_ms))
    }
}
