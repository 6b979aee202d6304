//! Limits the items in the headers that the gateway parses as lists. Each item costs far more time than its bytes.

use hyper::StatusCode;
use hyper::header::HeaderMap;

use crate::http::api_error::ApiError;

const LIST_HEADERS: [&str; 5] = [
    "accept",
    "connection",
    "if-none-match",
    "prefer",
    "sec-websocket-protocol",
];
/// Items in all headers of one name, including empty ones. Each parameter after `;` counts as an item.
const ITEMS_MAX: usize = 128;

/// Checks the lists of a request.
///
/// # Errors
/// `invalid` with the status 431.
pub(crate) fn check(headers: &HeaderMap) -> Result<(), ApiError> {
    for name in LIST_HEADERS {
        let lists = headers.get_all(name).iter();
        let mut items = lists.flat_map(|list| list.as_bytes().split(|byte| b",;".contains(byte)));
        if items.nth(ITEMS_MAX).is_some() {
            let detail = format!("the header {name} has more than {ITEMS_MAX} items");
            return Err(
                ApiError::invalid(detail).status(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE)
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::headers;

    #[test]
    fn items_of_all_headers_with_one_name_count_together() {
        let full = ";".repeat(ITEMS_MAX - 2) + ",";
        for name in LIST_HEADERS {
            assert!(check(&headers(&[(name, &full)])).is_ok(), "{name}");
            assert!(
                check(&headers(&[(name, &full), (name, "a")])).is_err(),
                "{name}"
            );
        }
        assert!(check(&headers(&[("x-data", &full), ("x-data", &full)])).is_ok());
    }
}
