//! Reads the fields of an object page by page. Each further request has the `ETag` of the first
//! response in `If-Match`, so a result never mixes two versions of the object.

use oprc_gateway::documents::{FieldDocument, FieldListing};
use oprc_types::limits::PAGE_ITEMS_MAX;

use crate::client::{Request, Response, parse_json};
use crate::failure::{Failure, Result};

/// How often an object of several pages is read, if it changes between them.
const ATTEMPTS: usize = 20;

/// Consecutive fields of one version of an object.
pub(super) struct FieldPages {
    pub(super) fields: Vec<FieldDocument>,
    /// The cursor of the fields that follow; `None` at the end of the listing.
    pub(super) next: Option<String>,
    /// The response that had the first page.
    pub(super) first: Response,
}

impl FieldPages {
    /// Reads one page of `listing`, which is the request for an object's fields. The server ends
    /// the page before `limit` if the values are large.
    pub(super) async fn read_page(
        listing: &Request<'_>,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<Self> {
        let first = send(listing, cursor, limit, None).await?;
        let FieldListing { items, next, .. } = parse_json(&first.body)?;
        Ok(Self {
            fields: items,
            next,
            first,
        })
    }

    /// Reads up to `limit` fields. If the object changes in between, the result ends early, and has
    /// the cursor of the rest.
    pub(super) async fn read_up_to(
        listing: &Request<'_>,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<Self> {
        let mut pages = Self::read_page(listing, cursor, limit).await?;
        match pages.extend(listing, limit).await {
            Err(failure) if !is_change(&failure) => Err(failure),
            _ => Ok(pages),
        }
    }

    /// Reads all fields. Fails with `version-mismatch` if the object changes in between.
    pub(super) async fn read_all(listing: &Request<'_>) -> Result<Self> {
        let mut pages = Self::read_page(listing, None, usize::MAX).await?;
        pages.extend(listing, usize::MAX).await?;
        Ok(pages)
    }

    /// The version of the object, which is the second part of its `ETag`.
    pub(super) fn version(&self) -> Result<u64> {
        let etag = self.first.etag()?;
        let part = etag.trim_matches('"').split('.').nth(1);
        part.and_then(|version| version.parse().ok())
            .ok_or_else(|| Failure::unexpected(format!("the ETag {etag} has no version")))
    }

    /// Adds further pages, until there are `limit` fields or the listing ends.
    async fn extend(&mut self, listing: &Request<'_>, limit: usize) -> Result<()> {
        let etag = self.first.etag()?;
        while self.next.is_some() && self.fields.len() < limit {
            let missing = limit - self.fields.len();
            let response = send(listing, self.next.as_deref(), missing, Some(&etag)).await?;
            let page: FieldListing = parse_json(&response.body)?;
            self.fields.extend(page.items);
            self.next = page.next;
        }
        Ok(())
    }
}

/// Repeats `read` while it fails with `version-mismatch`. `object` is the address of the object
/// that it reads.
///
/// # Errors
/// Any other error of `read`. If the object changes during each attempt, an error with `hint`.
pub(crate) async fn until_unchanged<T, F: Future<Output = Result<T>>>(
    object: &str,
    hint: &'static str,
    read: impl Fn() -> F,
) -> Result<T> {
    for _ in 0..ATTEMPTS {
        match read().await {
            Err(failure) if is_change(&failure) => {}
            result => return result,
        }
    }
    Err(Failure::Unsuccessful(
        format!("{object} is large, and has changed during {ATTEMPTS} attempts to read it"),
        hint,
    ))
}

fn is_change(failure: &Failure) -> bool {
    failure.code() == "version-mismatch"
}

async fn send(
    listing: &Request<'_>,
    cursor: Option<&str>,
    limit: usize,
    etag: Option<&str>,
) -> Result<Response> {
    let limit = limit.min(PAGE_ITEMS_MAX).to_string();
    let query = [("limit", Some(limit.as_str())), ("cursor", cursor)];
    let complete = |request: reqwest::RequestBuilder| match etag {
        Some(etag) => request.query(&query).header("if-match", etag),
        None => request.query(&query),
    };
    listing.send_with(complete).await
}
