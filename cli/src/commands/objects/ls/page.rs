//! Finds and prints one page of objects.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use oprc_gateway::documents::{Listing, ObjectSummary};
use oprc_types::id::FieldKey;
use oprc_types::json::write_fields;
use oprc_types::limits::{PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX};
use serde_json::json;
use serde_json::value::RawValue;

use super::args::LsArgs;
use super::fallback::or_walk;
use crate::arguments::address::class_path;
use crate::client::{WalkItem, parse_json};
use crate::commands::selection::Selection;
use crate::failure::{Failure, Result};
use crate::terminal::output;

const END_OF_ORDER_HINT: &str = "narrow the --where, leave out --order, or deploy an index";

/// Where a page of a walk begins. Its text has a dot, which no cursor of the server has.
enum WalkPosition {
    /// Without an order: after the object with this id.
    AfterId(String),
    /// With an order: after this number of objects.
    AfterRank(usize),
}

impl WalkPosition {
    /// Returns `None` for any other cursor, which the server then checks.
    fn parse(cursor: &str, has_order: bool) -> Option<Self> {
        match cursor.split_once('.')? {
            ("id", id) if !has_order => {
                let id = URL_SAFE_NO_PAD.decode(id).ok()?;
                String::from_utf8(id).ok().map(Self::AfterId)
            }
            ("rank", rank) if has_order => rank.parse().ok().map(Self::AfterRank),
            _ => None,
        }
    }
}

impl fmt::Display for WalkPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AfterId(id) => write!(f, "id.{}", URL_SAFE_NO_PAD.encode(id)),
            Self::AfterRank(rank) => write!(f, "rank.{rank}"),
        }
    }
}

/// The page that the user has asked for.
struct Page<'a> {
    selection: &'a Selection<'a>,
    args: &'a LsArgs,
    order: Vec<&'a str>,
    fields: Vec<&'a str>,
    limit: usize,
}

pub(super) async fn print(selection: &Selection<'_>, args: &LsArgs) -> Result<()> {
    let wanted = Page {
        selection,
        args,
        order: args.order(),
        fields: args.fields.iter().map(FieldKey::as_str).collect(),
        limit: (args.limit).map_or(PAGE_ITEMS_DEFAULT, |limit| limit as usize),
    };
    let page = wanted.find().await?;
    let rows = page.items.iter().map(|object| {
        let fields = object.fields.as_deref().map_or("", RawValue::get);
        [object.id.clone(), object.version.to_string(), fields.into()]
    });
    let fields = if args.fields.is_empty() { "" } else { "fields" };
    let client = selection.client;
    client.print(&page, &output::table(["id", "version", fields], rows))?;
    if let Some(next) = &page.next {
        let more = match wanted.walk_position(next) {
            Some(WalkPosition::AfterRank(PAGE_ITEMS_MAX..)) => {
                client.note(&format!("{}: {END_OF_ORDER_HINT}", end_of_order()));
                return Ok(());
            }
            Some(WalkPosition::AfterId(_)) => "there may be more objects",
            _ if selection.filter.is_some() => "there may be more objects",
            _ => "there are more objects",
        };
        client.note(&format!(
            "{more}: raise --limit, or continue with --cursor {next}"
        ));
    }
    Ok(())
}

impl Page<'_> {
    async fn find(&self) -> Result<Listing<ObjectSummary>> {
        // A prefix would be lost in a walk, and needs no index.
        if self.args.prefix.is_some() {
            return self.query().await;
        }
        let Some(cursor) = &self.args.cursor else {
            let start = if self.order.is_empty() {
                WalkPosition::AfterId(String::new())
            } else {
                WalkPosition::AfterRank(0)
            };
            return or_walk(self.query().await, self.walk(start)).await;
        };
        // A query and a walk can have different orders, so neither continues the other.
        match self.walk_position(cursor) {
            Some(position) => self.walk(position).await,
            None => self.query().await,
        }
    }

    fn walk_position(&self, cursor: &str) -> Option<WalkPosition> {
        WalkPosition::parse(cursor, !self.order.is_empty())
    }

    async fn query(&self) -> Result<Listing<ObjectSummary>> {
        if self.selection.filter.is_some() {
            return self.query_with_filter().await;
        }
        let args = self.args;
        let request = (self.selection.client)
            .get(&class_path(&args.class, &["objects"]))
            .query("where", self.selection.conditions)
            .query("order", &args.order)
            .query("field", &args.fields)
            .query("prefix", &args.prefix);
        request.items(args.cursor.clone(), self.limit).await
    }

    /// Only the JSON form of a query can have a filter.
    async fn query_with_filter(&self) -> Result<Listing<ObjectSummary>> {
        let mut items = Vec::new();
        let mut next = self.args.cursor.clone();
        loop {
            let limit = (self.limit - items.len()).min(PAGE_ITEMS_MAX);
            let members = json!({
                "order": self.order, "fields": self.fields, "limit": limit, "after": next
            });
            let result: Box<RawValue> = self.selection.query(&members).read().await?;
            let page: Listing<WalkItem> = parse_json(result.get().as_bytes())?;
            items.extend(page.items);
            next = page.next;
            if next.is_none() || items.len() >= self.limit {
                return self.listing(items, next);
            }
        }
    }

    async fn walk(&self, start: WalkPosition) -> Result<Listing<ObjectSummary>> {
        let (items, next) = match start {
            WalkPosition::AfterId(id) => self.walk_by_id(&id).await?,
            WalkPosition::AfterRank(rank) => self.walk_in_order(rank).await?,
        };
        self.listing(items, next.as_ref().map(WalkPosition::to_string))
    }

    /// Stops as soon as the page is full, so the next page can be empty.
    async fn walk_by_id(&self, after: &str) -> Result<(Vec<WalkItem>, Option<WalkPosition>)> {
        let members = json!({ "fields": self.fields, "limit": self.limit.min(PAGE_ITEMS_MAX) });
        let mut walk = self.selection.walk(&members).after_id(after);
        let mut items = Vec::new();
        while items.len() < self.limit
            && let Some(found) = walk.next_items().await?
        {
            items.extend(found);
        }
        let has_more = items.len() > self.limit || walk.cursor().is_some();
        items.truncate(self.limit);
        let last = items.last().filter(|_| has_more);
        let next = last.map(|last| WalkPosition::AfterId(last.id.clone()));
        Ok((items, next))
    }

    /// Finds the first objects up to the end of the page, and drops the `skipped` first ones.
    async fn walk_in_order(&self, skipped: usize) -> Result<(Vec<WalkItem>, Option<WalkPosition>)> {
        if skipped >= PAGE_ITEMS_MAX {
            return Err(end_of_order());
        }
        let end = (skipped + self.limit).min(PAGE_ITEMS_MAX);
        // One further object shows that there is a next page.
        let limit = (end + 1).min(PAGE_ITEMS_MAX);
        let members = json!({ "order": self.order, "fields": self.fields, "limit": limit });
        let result = self.selection.walk(&members).finish().await?;
        let first: Listing<WalkItem> = parse_json(result.get().as_bytes())?;
        let next = (first.items.len() == limit).then_some(WalkPosition::AfterRank(end));
        let items = first.items.into_iter().take(end).skip(skipped);
        Ok((items.collect(), next))
    }

    /// Gives the items of a JSON query the form that `GET .../objects` has.
    fn listing(
        &self,
        items: Vec<WalkItem>,
        next: Option<String>,
    ) -> Result<Listing<ObjectSummary>> {
        let summary = |item: WalkItem| {
            let fields = (!self.fields.is_empty()).then(|| field_map(&item, &self.fields));
            Ok(ObjectSummary {
                fields: fields.transpose()?,
                id: item.id,
                version: item.version,
                omitted: Vec::new(),
            })
        };
        let items = items.into_iter().map(summary).collect::<Result<_>>()?;
        Ok(Listing { items, next })
    }
}

/// The fields of an item as one JSON object. A value that is not JSON gets `$text` or `$base64`.
fn field_map(item: &WalkItem, keys: &[&str]) -> Result<Box<RawValue>> {
    let texts: BTreeMap<String, Box<RawValue>> = parse_json(item.fields.get().as_bytes())?;
    let encoded = item.bytes.as_deref().map_or("{}", RawValue::get);
    let encoded: BTreeMap<String, String> = parse_json(encoded.as_bytes())?;
    let mut values = Vec::new();
    for key in keys.iter().copied() {
        if let Some(text) = texts.get(key) {
            values.push((key, text.get().as_bytes().to_vec()));
        } else if let Some(text) = encoded.get(key) {
            values.push((key, STANDARD.decode(text).map_err(Failure::unexpected)?));
        }
    }
    let mut map = Vec::new();
    write_fields(
        &mut map,
        values.iter().map(|(key, value)| (*key, &value[..])),
    );
    parse_json(&map)
}

fn end_of_order() -> Failure {
    Failure::Unsuccessful(
        format!("without an index, an order reaches only the first {PAGE_ITEMS_MAX} objects"),
        END_OF_ORDER_HINT,
    )
}
