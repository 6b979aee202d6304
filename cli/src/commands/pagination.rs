//! Listings, which the server returns in pages.

use oprc_types::limits::{MIB, PAGE_ITEMS_MAX};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::args::Format;
use crate::client::Client;
use crate::failure::Failure;
use crate::message;
use crate::output;

/// Number of items that [`show`] prints.
const SHOWN_ITEMS_MAX: usize = 1_000;
/// It reads no further page after this many bytes. A dead letter can have 16 MiB.
const SHOWN_BYTES_MAX: usize = 64 * MIB;

/// Prints the first items of a listing: as JSON, or as the text that `table` makes of them. `name` is the plural of an item.
pub(crate) async fn show<T: DeserializeOwned>(
    client: &Client,
    format: Format,
    path: &[&str],
    name: &str,
    table: impl FnOnce(Vec<T>) -> String,
) -> Result<(), Failure> {
    let page =
        Page::collect_within(client, path, &[], None, SHOWN_ITEMS_MAX, SHOWN_BYTES_MAX).await?;
    if format == Format::Json {
        return output::json(&page);
    }
    let items = page
        .items
        .iter()
        .map(|item| client.parse(item.get().as_bytes()));
    output::line(&table(items.collect::<Result<_, Failure>>()?))?;
    if page.next.is_some() {
        message::print(&format!(
            "there are more {name}; these are the first {}",
            page.items.len()
        ));
    }
    Ok(())
}

/// Items of a listing.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Page {
    pub(crate) items: Vec<Box<RawValue>>,
    /// Cursor of the items after these, if there are any.
    pub(crate) next: Option<String>,
}

impl Page {
    /// Reads pages until there are `items_max` items or the listing ends. Begins at `cursor`, or at the first
    /// item.
    pub(crate) async fn collect(
        client: &Client,
        path: &[&str],
        query: &[(&str, &str)],
        cursor: Option<String>,
        items_max: usize,
    ) -> Result<Self, Failure> {
        Self::collect_within(client, path, query, cursor, items_max, usize::MAX).await
    }

    /// Like [`Self::collect`], but also ends after the page with which the items reach `bytes_max`.
    async fn collect_within(
        client: &Client,
        path: &[&str],
        query: &[(&str, &str)],
        cursor: Option<String>,
        items_max: usize,
        bytes_max: usize,
    ) -> Result<Self, Failure> {
        let mut bytes = 0;
        let mut all = Self {
            items: Vec::new(),
            next: cursor,
        };
        loop {
            let limit = (items_max - all.items.len())
                .min(PAGE_ITEMS_MAX)
                .to_string();
            let mut query = query.to_vec();
            query.push(("limit", &limit));
            query.extend(all.next.as_deref().map(|cursor| ("cursor", cursor)));
            let body = client.get(path, &query).await?.body;
            bytes += body.len();
            let page: Self = client.parse(&body)?;
            all.items.extend(page.items);
            all.next = page.next;
            if all.next.is_none() || all.items.len() >= items_max || bytes >= bytes_max {
                return Ok(all);
            }
        }
    }
}
