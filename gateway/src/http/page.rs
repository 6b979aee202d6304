//! What all listings share: the parameters that select a page, and the JSON of a page with the
//! cursor of the next one.

use oprc_types::limits::{PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX};
use oprc_types::wire::Consistency;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::page_token::{self, ListingKind};
use crate::error::{ApiError, Result};

/// The query parameters of a listing.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PageParams {
    /// The maximum number of items on the page.
    #[param(minimum = 1, maximum = 1000, default = 100)]
    limit: Option<usize>,
    /// `next` of the previous page, unchanged. Without it, the listing begins at the start.
    #[param(pattern = "^[A-Za-z0-9_-]+$")]
    pub(crate) cursor: Option<String>,
}

// the attribute above takes only literals
const _: () = assert!(PAGE_ITEMS_MAX == 1_000 && PAGE_ITEMS_DEFAULT == 100);

impl PageParams {
    pub(crate) fn new(limit: Option<usize>, cursor: Option<String>) -> Self {
        Self { limit, cursor }
    }

    /// Selects the first `limit` items.
    pub(crate) fn first(limit: usize) -> Self {
        Self {
            limit: Some(limit),
            cursor: None,
        }
    }

    /// The maximum number of items on the page.
    ///
    /// # Errors
    /// `invalid` unless it is 1 to [`PAGE_ITEMS_MAX`].
    pub(crate) fn limit(&self) -> Result<usize> {
        let limit = self.limit.unwrap_or(PAGE_ITEMS_DEFAULT);
        if (1..=PAGE_ITEMS_MAX).contains(&limit) {
            return Ok(limit);
        }
        let detail = format!("limit = {limit} is outside the range from 1 to {PAGE_ITEMS_MAX}");
        Err(ApiError::invalid(detail).hint("follow `next` for further items"))
    }

    /// The page, without a prefix and with the default consistency.
    ///
    /// # Errors
    /// `invalid` for the limit, or if the cursor does not come from a listing of this `kind`.
    pub(crate) fn page(&self, kind: ListingKind) -> Result<Page> {
        let after = self
            .cursor
            .as_ref()
            .map(|cursor| page_token::decode(kind, cursor));
        Ok(Page {
            prefix: String::new(),
            limit: self.limit()?,
            after: after.transpose()?.unwrap_or_default(),
            consistency: None,
        })
    }
}

/// Which page of a listing to return.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// Only names with this prefix.
    pub(crate) prefix: String,
    /// Maximum of items, 1 to [`PAGE_ITEMS_MAX`].
    pub(crate) limit: usize,
    /// Only names after this one; empty for the first page.
    pub(crate) after: String,
    /// Required consistency of the listing; `None` for the gateway's default.
    pub(crate) consistency: Option<Consistency>,
}

impl Page {
    /// Checks the length of the name that the page begins after. The gateway sends it to all
    /// partitions at once, and gRPC clients can choose any text.
    ///
    /// # Errors
    /// `invalid` if no name is so long.
    pub(crate) fn check_after(&self, name_bytes_max: usize) -> Result<()> {
        let bytes = self.after.len();
        if bytes <= name_bytes_max {
            return Ok(());
        }
        Err(ApiError::invalid(format!(
            "a page after a name of {bytes} bytes; {name_bytes_max} are allowed"
        ))
        .hint("send the last name of the page before"))
    }
}

/// A page of a listing.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Listing<T> {
    pub items: Vec<T>,
    /// The cursor of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

impl<T> Listing<T> {
    /// A listing without further pages.
    pub(crate) fn complete(items: Vec<T>) -> Self {
        Self::with_cursor(items, None)
    }

    /// A page of the listing `kind`. If `more` items follow, the cursor contains the `position` of
    /// the last item.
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
