//! Limits the items in the headers that the gateway parses as lists. Each item costs far more time than its bytes.

use hyper::StatusCode;
use hyper::header::{
    ACCEPT, CONNECTION, COOKIE, HeaderMap, HeaderName, IF_NONE_MATCH, SEC_WEBSOCKET_PROTOCOL,
};

use crate::http::api_error::ApiError;

static LIST_HEADERS: [HeaderName; 5] = [
    ACCEPT,
    CONNECTION,
    IF_NONE_MATCH,
    HeaderName::from_static("prefer"),
    SEC_WEBSOCKET_PROTOCOL,
];
/// Items in all headers of one name, including empty ones. Each parameter after `;` counts as an item.
const ITEMS_MAX: usize = 128;
/// Cookies of a request, including empty ones. Browsers store at most 180 for a site.
const COOKIES_MAX: usize = 512;

/// Checks the lists of a request.
///
/// # Errors
/// `invalid` with the status 431.
pub(crate) fn check(headers: &HeaderMap) -> Result<(), ApiError> {
    for name in &LIST_HEADERS {
        check_items(headers, name, b",;", ITEMS_MAX)?;
    }
    check_items(headers, &COOKIE, b";", COOKIES_MAX)
}

fn check_items(
    headers: &HeaderMap,
    name: &HeaderName,
    separators: &[u8],
    items_max: usize,
) -> Result<(), ApiError> {
    let lists = headers.get_all(name).iter();
    let mut items = lists.flat_map(|list| list.as_bytes().split(|byte| separators.contains(byte)));
    if items.nth(items_max).is_none() {
        return Ok(());
    }
    let detail = format!("the header {name} has more than {items_max} items");
    Err(ApiError::invalid(detail).status(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::headers;

    #[test]
    fn items_of_all_headers_with_one_name_count_together() {
        let full = ";".repeat(ITEMS_MAX - 2) + ",";
        for name in LIST_HEADERS.iter().map(HeaderName::as_str) {
            assert!(check(&headers(&[(name, &full)])).is_ok(), "{name}");
            assert!(
                check(&headers(&[(name, &full), (name, "a")])).is_err(),
                "{name}"
            );
        }
        assert!(check(&headers(&[("x-data", &full), ("x-data", &full)])).is_ok());
    }

    #[test]
    fn cookies_are_limited_and_may_contain_commas() {
        let full = ["a=1,2"; COOKIES_MAX].join("; ");
        assert!(check(&headers(&[("cookie", &full)])).is_ok());
        assert!(check(&headers(&[("cookie", &full), ("cookie", "b=1")])).is_err());
    }
}
