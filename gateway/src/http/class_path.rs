//! The paths at which the API serves the HTTP handlers of classes. Requests to a site get such a
//! path before they are routed.

use oprc_types::id::ClassName;

/// The header in which a page sends its token to the API of its site.
pub(crate) const PAGE_TOKEN_HEADER: &str = "oprc-authorization";

/// An extension of a request: it was sent to a site, where its class has the whole origin.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OnSite;

/// An extension of a request: it was sent to a path of the API that a site has for its pages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FromSite;

/// The path that the handler of `class` sees as `/`.
pub(crate) fn own_path(class: &ClassName) -> String {
    format!("/api/v1/classes/{class}/http")
}

/// What follows [`own_path`] in the path of a request to a handler. It begins with a slash.
pub(crate) fn handler_path(path: &str) -> &str {
    let slash = path.match_indices('/').nth(5);
    slash.map_or("/", |(position, _)| &path[position..])
}
