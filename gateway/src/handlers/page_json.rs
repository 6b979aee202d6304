//! The JSON shape that all listings share: a page of items and the cursor of the next page.

use schemars::JsonSchema;
use serde::Serialize;

use crate::http::request::page_token;
use crate::http::request::page_token::ListingKind;

/// A page of a listing.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}List")]
pub(crate) struct Listing<T> {
    items: Vec<T>,
    /// The cursor of the next page; null on the last page.
    next: Option<String>,
}

impl<T> Listing<T> {
    /// A listing without further pages.
    pub(crate) fn complete(items: Vec<T>) -> Self {
        Self::with_cursor(items, None)
    }

    /// A page of the listing `kind`. If `more` items follow, the cursor contains the `position` of the last
    /// item.
    pub(crate) fn page(
        kind: ListingKind,
        items: Vec<T>,
        more: bool,
        position: impl FnOnce(&T) -> String,
    ) -> Self {
        let last = items.last().filter(|_| more);
        let next = last.map(|last| page_token::encode(kind, &position(last)));
        Self::with_cursor(items, next)
    }

    /// A page with the cursor of the next one; `None` for the last page.
    pub(crate) fn with_cursor(items: Vec<T>, next: Option<String>) -> Self {
        Self { items, next }
    }
}
