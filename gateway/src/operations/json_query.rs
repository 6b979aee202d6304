//! Runs a query whose request and result are JSON, as those of a guest's `objects.run-query`.

use oprc_mesh::listings::Found;
use oprc_types::id::ClassName;
use oprc_types::indexes::{QueryRequest, QueryResult};
use oprc_types::version::Feature;
use oprc_types::wire::Consistency;

use super::query;
use crate::context::Context;
use crate::error::Result;
use crate::http::ListingKind;
use crate::http::page_token::position_in;

/// Returns the JSON text of the result, and the maximum age of the data in milliseconds. A client
/// may scan without asking for it.
///
/// # Errors
/// `invalid` for a malformed request, `conflict` before cluster version 33, and those of
/// [`query::run`].
pub(crate) async fn run(
    context: &Context,
    class: &ClassName,
    json: &[u8],
    consistency: Option<Consistency>,
) -> Result<(String, Option<u64>)> {
    let mut request = QueryRequest::from_json(json)?;
    request.may_scan = true;
    // A cursor of `GET .../objects` has a prefix, with which no position in an index begins.
    if let Some(position) = position_in(ListingKind::Query, &request.query.after) {
        request.query.after = request.query.after.slice_ref(position);
    }

    // Earlier hosts leave out large values.
    let (view, _) = context.find_class(class).await?;
    view.version()
        .require(Feature::ReadSessions, "a query in JSON")?;

    let found = query::run(context, class, request, consistency).await?;
    Ok(match found {
        Found::Objects(page) => {
            let result = QueryResult::Objects {
                items: &page.items,
                more: page.more,
            };
            (result.to_json(), page.stale_ms)
        }
        Found::Count(total, stale_ms) => (QueryResult::Count(total.count).to_json(), stale_ms),
    })
}
