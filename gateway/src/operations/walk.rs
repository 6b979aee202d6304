//! Walks a class: runs a query over all its objects, in steps of bounded cost, without an index.
//!
//! A step lists the next ids, and runs the query for batches of these ids. The cursor has the last
//! examined id, which is the same in all partitions and so survives splits. It also has the partial
//! result, so that neither the gateway nor a client keeps or joins anything.

use std::mem::take;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use oprc_mesh::listings::{Found, ItemPage};
use oprc_types::id::ClassName;
use oprc_types::indexes::{
    Groups, ObjectQuery, QueryOutput, QueryRequest, QueryResult, add_initial_values,
};
use oprc_types::limits::{
    PAGE_BYTES_MAX, PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX, WALK_STEP_OBJECTS_MAX,
};
use oprc_types::wire::{Condition, GroupTotals, ObjectEntry, QueryMatch};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};
use utoipa::ToSchema;

use super::listing::fetch_page;
use super::query::{self, other_result};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::Page;

/// Objects that one query reads, which takes about a millisecond. Other calls run in between.
const BATCH_OBJECTS: usize = 250;
/// Length of the checksum at the end of a cursor.
const CHECKSUM_BYTES: usize = 8;

/// A request for the next step of a walk.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WalkRequest {
    /// A query with `where`, `filter`, `order`, `fields`, `limit`, `count` or `aggregate`. It must
    /// be the same in all steps, except for its `limit` if it has no `order`.
    #[schema(value_type = Option<Object>)]
    pub query: Option<Box<RawValue>>,
    /// `next` of the previous step.
    pub cursor: Option<String>,
}

/// One step of a walk.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct WalkStep {
    /// Like the result of a query. For objects without an `order`, it has the matches of this step,
    /// which can be none. Otherwise it is null until the last step.
    #[schema(value_type = Option<Object>, required = true)]
    pub result: Option<Box<RawValue>>,
    /// The number of objects that all steps so far have examined.
    pub examined: u64,
    /// The cursor of the next step; null after the last step.
    #[schema(required = true)]
    pub next: Option<String>,
}

/// How far a walk is. Clients get it as an opaque text. `Feature::QueryOperators`.
#[derive(Clone, PartialEq, prost::Message)]
struct WalkCursor {
    /// The id of the last examined object.
    #[prost(string, tag = "1")]
    last_id: String,
    #[prost(uint64, tag = "2")]
    examined: u64,
    /// For a count: the number of matches.
    #[prost(uint64, tag = "3")]
    count: u64,
    /// For an aggregate: the totals of the matches.
    #[prost(message, repeated, tag = "4")]
    groups: Vec<GroupTotals>,
    /// For an order: the ids of the first matches in that order.
    #[prost(string, repeated, tag = "5")]
    best: Vec<String>,
}

/// What a walk collects.
enum Collected {
    /// Up to this many matches of the current step, in the order of their ids.
    Matches(Vec<QueryMatch>, usize),
    /// This many first matches of all steps in the order of the query, in [`WalkCursor::best`].
    Best(usize),
    Count,
    Groups(Box<Groups>),
}

/// A walk during one step.
struct Walk<'w> {
    context: &'w Context,
    class: &'w ClassName,
    request: QueryRequest,
    cursor: WalkCursor,
}

/// Runs one step of a walk, whose query has the further `conditions`.
///
/// # Errors
/// `invalid` for a malformed query, and for a cursor of another query. Those of a query by ids.
pub(crate) async fn walk_step(
    context: &Context,
    class: &ClassName,
    request: WalkRequest,
    conditions: Vec<Condition>,
    after_id: Option<String>,
) -> Result<WalkStep> {
    let json = request.query.as_deref().map_or("{}", RawValue::get);
    let mut wanted = QueryRequest::from_json(json.as_bytes())?;
    wanted.query.conditions.extend(conditions);
    check_members(&wanted)?;
    // A session would let the walk reserve its objects against writers.
    wanted.is_unchecked = true;

    let subject = subject_of(class, &wanted);
    let cursor = match request.cursor {
        Some(text) => WalkCursor::parse(&text, &subject)?,
        None => WalkCursor {
            last_id: after_id.unwrap_or_default(),
            ..WalkCursor::default()
        },
    };
    let mut walk = Walk {
        context,
        class,
        request: wanted,
        cursor,
    };
    let mut collected = walk.begin().await?;
    let has_more = walk.advance(&mut collected).await?;
    let result = walk.end(collected, has_more).await?;
    let result = result.map(RawValue::from_string).transpose();
    Ok(WalkStep {
        result: result.map_err(|_| wrong_cursor())?,
        examined: walk.cursor.examined,
        next: has_more.then(|| walk.cursor.to_text(&subject)),
    })
}

impl Walk<'_> {
    /// Checks the query, also for a class without objects, and takes up the partial result.
    async fn begin(&mut self) -> Result<Collected> {
        let mut checked = None;
        if !self.lists_only() {
            checked = Some(self.run(self.request_for(Vec::new())).await?);
        }
        Ok(match (checked, &self.request.output) {
            (Some(Found::Groups(mut groups, _)), _) => {
                let mut totals = take(&mut self.cursor.groups).into_iter();
                totals.try_for_each(|totals| groups.add(totals))?;
                Collected::Groups(groups)
            }
            (_, QueryOutput::Objects(limit)) if self.request.query.order.is_empty() => {
                Collected::Matches(Vec::new(), limit.unwrap_or(PAGE_ITEMS_MAX))
            }
            (_, QueryOutput::Objects(limit)) => {
                Collected::Best(limit.unwrap_or(PAGE_ITEMS_DEFAULT))
            }
            _ => Collected::Count,
        })
    }

    /// Examines the objects of one step. Returns whether more objects follow.
    async fn advance(&mut self, collected: &mut Collected) -> Result<bool> {
        let mut left = WALK_STEP_OBJECTS_MAX;
        while left > 0 {
            let wanted = Page {
                prefix: String::new(),
                after: self.cursor.last_id.clone(),
                limit: left.min(PAGE_ITEMS_MAX),
                consistency: None,
            };
            let listed = fetch_page(self.context, self.class, &wanted).await?;
            let mut rest = &listed.items[..];
            while !rest.is_empty() {
                let batch = &rest[..rest.len().min(BATCH_OBJECTS)];
                let (examined, is_full) = self.examine(batch, collected).await?;
                self.cursor.last_id.clone_from(&batch[examined - 1].id);
                self.cursor.examined = self.cursor.examined.saturating_add(examined as u64);
                rest = &rest[examined..];
                if is_full {
                    return Ok(listed.more || !rest.is_empty());
                }
                tokio::task::yield_now().await;
            }
            if !listed.more {
                return Ok(false);
            }
            // Large objects make short pages, and such a page has taken as long as a full page.
            left = left.saturating_sub(PAGE_ITEMS_MAX);
        }
        Ok(true)
    }

    /// Adds the matches among some objects. Returns how many of the objects that has used up, which
    /// is at least one, and whether the step has no room for further matches.
    async fn examine(
        &mut self,
        batch: &[ObjectEntry],
        collected: &mut Collected,
    ) -> Result<(usize, bool)> {
        let ids = || batch.iter().map(|entry| entry.id.clone());
        match collected {
            Collected::Matches(matches, limit) => {
                let page = self.matches(batch, *limit - matches.len()).await?;
                let last = page.items.last().filter(|_| page.more);
                let used = last.map_or(batch.len(), |last| {
                    batch.partition_point(|entry| entry.id <= last.object.id)
                });
                matches.extend(page.items);
                let values = matches.iter().flat_map(|found| &found.fields);
                let bytes: usize = values.map(|field| field.value.len()).sum();
                return Ok((used, matches.len() >= *limit || bytes >= PAGE_BYTES_MAX));
            }
            Collected::Best(limit) => {
                let candidates = take(&mut self.cursor.best).into_iter().chain(ids());
                let mut request = self.request_for(candidates.collect());
                request.query.fields.clear();
                request.output = QueryOutput::Objects(Some(*limit));
                let best = self.objects(request).await?.items.into_iter();
                self.cursor.best = best.map(|found| found.object.id).collect();
            }
            Collected::Count => {
                let count = if self.lists_only() {
                    batch.len() as u64
                } else {
                    match self.run(self.request_for(ids().collect())).await? {
                        Found::Count(total, _) => total.count,
                        _ => return Err(other_result()),
                    }
                };
                self.cursor.count = self.cursor.count.saturating_add(count);
            }
            Collected::Groups(groups) => match self.run(self.request_for(ids().collect())).await? {
                Found::Groups(own, _) => own.into_totals().try_for_each(|it| groups.add(it))?,
                _ => return Err(other_result()),
            },
        }
        Ok((batch.len(), false))
    }

    /// The first matches among some objects. Large values make the page shorter than `limit`.
    async fn matches(&self, batch: &[ObjectEntry], limit: usize) -> Result<ItemPage<QueryMatch>> {
        if self.lists_only() {
            let entries = batch.iter().take(limit).cloned();
            let items = entries.map(|object| QueryMatch {
                object,
                ..QueryMatch::default()
            });
            return Ok(ItemPage {
                items: items.collect(),
                more: batch.len() > limit,
                stale_ms: None,
            });
        }
        let mut request = self.request_for(batch.iter().map(|entry| entry.id.clone()).collect());
        request.output = QueryOutput::Page(limit);
        let mut page = self.objects(request).await?;
        let (_, class) = self.context.find_class(self.class).await?;
        add_initial_values(&class, &self.request.query.fields, &mut page.items);
        Ok(page)
    }

    /// The JSON of the step's result, if it has one. The partial result goes into the cursor.
    async fn end(&mut self, collected: Collected, has_more: bool) -> Result<Option<String>> {
        let items = match collected {
            Collected::Matches(matches, _) => matches,
            Collected::Groups(groups) if has_more => {
                self.cursor.groups = groups.into_totals().collect();
                return Ok(None);
            }
            Collected::Best(_) | Collected::Count if has_more => return Ok(None),
            Collected::Groups(groups) => return Ok(Some(groups.to_json())),
            Collected::Count => return Ok(Some(QueryResult::Count(self.cursor.count).to_json()?)),
            Collected::Best(_) => {
                let best = take(&mut self.cursor.best);
                self.objects(self.request_for(best)).await?.items
            }
        };
        let result = QueryResult::Objects {
            items: &items,
            more: false,
            included: &[],
        };
        Ok(Some(result.to_json()?))
    }

    /// Whether the ids alone answer the query. Then no object needs an upgrade.
    fn lists_only(&self) -> bool {
        self.request.query == ObjectQuery::default()
            && !matches!(self.request.output, QueryOutput::Aggregate(_))
    }

    fn request_for(&self, ids: Vec<String>) -> QueryRequest {
        let mut request = self.request.clone();
        request.query.ids = Some(ids);
        request
    }

    async fn run(&self, request: QueryRequest) -> Result<Found> {
        query::run(self.context, self.class, request, None).await
    }

    async fn objects(&self, request: QueryRequest) -> Result<ItemPage<QueryMatch>> {
        match self.run(request).await? {
            Found::Objects(page) => Ok(page),
            _ => Err(other_result()),
        }
    }
}

/// Refuses the members of a query that a walk would ignore.
fn check_members(request: &QueryRequest) -> Result<()> {
    let query = &request.query;
    let members = [
        ("ids", query.ids.is_some()),
        ("include", !request.includes.is_empty()),
        ("offset", query.offset > 0),
        ("after", !query.after.is_empty()),
    ];
    if let Some((name, _)) = members.into_iter().find(|(_, is_present)| *is_present) {
        let detail = format!("the query of a walk cannot have `{name}`");
        return Err(ApiError::invalid(detail));
    }
    if matches!(request.output, QueryOutput::Objects(Some(limit)) if limit > PAGE_ITEMS_MAX) {
        let detail = format!("the `limit` of a walk is at most {PAGE_ITEMS_MAX}");
        return Err(ApiError::invalid(detail));
    }
    Ok(())
}

/// What gives a cursor its meaning. A position among ids alone fits any query for objects.
fn subject_of(class: &ClassName, request: &QueryRequest) -> String {
    let QueryRequest { query, output, .. } = request;
    if matches!(output, QueryOutput::Objects(_)) && query.order.is_empty() {
        return class.to_string();
    }
    format!("{class} {query:?} {output:?}")
}

impl WalkCursor {
    fn to_text(&self, subject: &str) -> String {
        let mut bytes = self.encode_to_vec();
        bytes.extend(checksum(&bytes, subject));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    fn parse(text: &str, subject: &str) -> Result<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| wrong_cursor())?;
        let parts = bytes.split_last_chunk();
        let own = parts.filter(|(encoded, sum)| **sum == checksum(encoded, subject));
        let cursor = own.and_then(|(encoded, _)| Self::decode(encoded).ok());
        cursor.ok_or_else(wrong_cursor)
    }
}

fn checksum(encoded: &[u8], subject: &str) -> [u8; CHECKSUM_BYTES] {
    let digest = Sha256::new_with_prefix(subject)
        .chain_update(encoded)
        .finalize();
    std::array::from_fn(|position| digest[position])
}

fn wrong_cursor() -> ApiError {
    ApiError::invalid("the cursor is not from a walk of this query")
        .hint("pass `next` of the previous step with the same query, or begin without a cursor")
}
