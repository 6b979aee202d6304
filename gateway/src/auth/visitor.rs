//! Visitors: callers without a token. They reach the public paths of classes, and the methods and
//! functions with the mark for visitors.

use std::net::IpAddr;

use axum::http::HeaderValue;
use oprc_types::access::{Token, visitor_name};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::id::ClassName;
use oprc_types::rate_limits::RateLimits;

/// A caller without a token.
#[derive(Debug)]
pub(crate) struct Visitor {
    /// `None` for a Zenoh query.
    pub(crate) address: Option<IpAddr>,
    /// Under which it has its limits and shares.
    pub(super) name: String,
    pub(super) rate_limits: RateLimits,
}

impl Visitor {
    pub(crate) fn new(address: Option<IpAddr>, rate_limits: RateLimits) -> Self {
        Self {
            address,
            name: address.map_or_else(|| "mesh".to_owned(), visitor_name),
            rate_limits,
        }
    }
}

/// The right to request one public path.
#[derive(Debug)]
pub(crate) struct PublicPath {
    pub(super) class: ClassName,
    path: String,
}

impl PublicPath {
    /// Returns `None` unless `path` is public.
    pub(crate) fn find(view: &CatalogView, class: ClassName, path: &str) -> Option<Self> {
        let path = path.to_owned();
        Some(Self { class, path }).filter(|right| right.is_valid(view))
    }

    /// Whether the path is still public. A deployment can close it while a body is on its way. The
    /// class or its canary may serve a request, so both must have opened it.
    pub(super) fn is_valid(&self, view: &CatalogView) -> bool {
        let is_public = |version: &Class| {
            let http = version.settings.http.as_ref();
            http.is_some_and(|http| http.is_public(&self.path))
        };
        let class = view.class(self.class.as_str());
        class.is_some_and(|class| class.variants().all(is_public))
    }
}

/// Whether `class` has a method or function for visitors; without one, whether any class has.
pub(crate) fn admits_visitors(view: &CatalogView, class: Option<&str>) -> bool {
    let has_mark = |class: &Class| {
        let mut versions = class.variants();
        versions.any(|version| !version.settings.public_options.visitors.is_empty())
    };
    match class {
        Some(class) => view.class(class).is_some_and(has_mark),
        None => view.classes.iter().any(|class| has_mark(class)),
    }
}

/// Whether a value of `Authorization` contains an API key, under whatever scheme.
pub(crate) fn has_api_key(value: &HeaderValue) -> bool {
    let text = String::from_utf8_lossy(value.as_bytes());
    text.split_whitespace().any(Token::has_prefix)
}
