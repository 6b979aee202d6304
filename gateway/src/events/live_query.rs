//! Live queries: the objects that a query finds, and then which objects enter its result, change,
//! and leave.
//!
//! A live query subscribes to the class first, and then finds the matching objects. Each event says
//! whether its object meets the conditions, in a version that is at least as new as the event. So
//! an object that changes while the query runs is in its result, or its event arrives afterwards.
//! Versions tell which of both is newer.

use std::collections::HashMap;
use std::future::ready;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::wire::{Consistency, ObjectEntry, Tag};

use super::item::{Item, ResultChange, StreamEnd, Subscription, until_end};
use super::registry::Hubs;
use super::subscribe::subscribe;
use super::subscription_request::SubscriptionRequest;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::rest::objects::query::{ClassQuery, parse_conditions};

/// Objects in the result of a live query; one more ends the stream.
pub(super) const OBJECTS_MAX: usize = 10_000;
/// A live query counts as at least this many partitions, because it also needs memory for its
/// result.
const PARTITIONS_MIN: usize = 16;

/// Opens a stream with the result of a query and its changes.
///
/// # Errors
/// `invalid` without conditions or a fitting index; `payload-too-large` if the query finds too many
/// objects; `overloaded` if the gateway has the maximum of live queries; those of [`subscribe`] and
/// [`ClassQuery::read_page`].
pub(crate) async fn open(
    context: &Context,
    hubs: &Hubs,
    class: &ClassName,
    conditions: Vec<String>,
) -> Result<Subscription> {
    if conditions.is_empty() {
        let hint =
            "add where=status=open, for example; the events of a class contain all its objects";
        return Err(ApiError::invalid("a live query needs a condition").hint(hint));
    }
    // an old replica may lack changes whose events were delivered before the subscription
    let consistency = match context.state.consistency(None) {
        Consistency::Stale => Consistency::Lease,
        current => current,
    };
    let query = ObjectQuery {
        conditions: parse_conditions(&conditions)?,
        ..ObjectQuery::default()
    };
    let query = ClassQuery::plan(context, class, query, consistency).await?;
    if query.plan.is_scan {
        // it would work until the class has grown, and then fail when its client reconnects
        return Err(query.plan.missing_index("a live query needs one").into());
    }
    let partitions: usize = query.sets.iter().map(Vec::len).sum();
    let permit = hubs.live_queries.take(partitions.max(PARTITIONS_MIN))?;
    let request = SubscriptionRequest::for_query(query.plan.conditions.clone());
    let events = subscribe(context, hubs, class, None, request).await?;

    let mut result = QueryResult::default();
    let mut first = vec![ResultChange::Reset];
    let mut after = Bytes::new();
    loop {
        let page = query.read_page(context, &after, PAGE_ITEMS_MAX).await?;
        for found in &page.items {
            first.extend(result.add(&found.object).map_err(|_| too_many_objects())?);
        }
        match page.items.last() {
            Some(last) if page.more => after = last.position.clone(),
            _ => break,
        }
    }
    first.push(ResultChange::Ready(result.versions.len()));
    let changes = events.filter_map(move |item| {
        let _permit = &permit; // the stream owns it
        ready(result.convert(item))
    });
    Ok(until_end(
        stream::iter(first).map(Item::Result).chain(changes),
    ))
}

fn too_many_objects() -> ApiError {
    let detail = format!("the query finds more than {OBJECTS_MAX} objects");
    ApiError::new(Code::PayloadTooLarge, detail)
        .execution(Execution::NotRun)
        .hint("add conditions")
}

/// The result of a query, as its client knows it.
#[derive(Default)]
pub(super) struct QueryResult {
    /// The version in which each matching object was seen last.
    versions: HashMap<String, Tag>,
}

impl QueryResult {
    /// Adds an object that the query has found.
    pub(super) fn add(&mut self, found: &ObjectEntry) -> Result<Option<ResultChange>, StreamEnd> {
        self.observe(&found.id, found.tag, true, found.tag.version)
    }

    /// Converts an item of the class's events; `None` if the result does not change.
    pub(super) fn convert(&mut self, item: Item) -> Option<Item> {
        let change = match item {
            // the positions in the class's stream are no positions of this one
            Item::Opened(_) => return Some(Item::Opened(None)),
            Item::Heartbeat(_) => return Some(Item::Heartbeat(None)),
            Item::Result(_) | Item::End(_) => return Some(item),
            Item::Gap(_) => Err(StreamEnd::Outdated),
            Item::Commit(commit) => {
                let event = &commit.event;
                match event
                    .values
                    .as_ref()
                    .map(|values| (values.tag, values.is_match))
                {
                    Some((seen, Some(is_match))) => {
                        let shown = if seen.version > 0 { seen } else { event.tag };
                        self.observe(&event.object, seen, is_match, shown.version)
                    }
                    // the host has not compared the object with the conditions
                    _ => Err(StreamEnd::Outdated),
                }
            }
        };
        change.map_or_else(
            |end| Some(Item::End(end)),
            |change| change.map(Item::Result),
        )
    }

    /// Takes a state of an object into account. `seen` is its version, or zeros if it does not
    /// exist. `shown` is the version for the client.
    fn observe(
        &mut self,
        id: &str,
        seen: Tag,
        is_match: bool,
        shown: u64,
    ) -> Result<Option<ResultChange>, StreamEnd> {
        let is_full = self.versions.len() >= OBJECTS_MAX;
        Ok(match self.versions.get_mut(id) {
            // the client knows this version or a newer one
            Some(known) if seen.version > 0 && seen <= *known => None,
            Some(known) if is_match => {
                *known = seen;
                Some(ResultChange::Change(id.to_owned(), shown))
            }
            Some(_) => {
                self.versions.remove(id);
                Some(ResultChange::Leave(id.to_owned(), shown))
            }
            None if !is_match => None,
            None if is_full => return Err(StreamEnd::TooManyObjects),
            None => {
                self.versions.insert(id.to_owned(), seen);
                Some(ResultChange::Enter(id.to_owned(), shown))
            }
        })
    }
}
