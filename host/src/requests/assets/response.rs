//! Decides the status and headers for a file, with conditions and ranges (RFC 9110, 13 and 14).

use std::ops::Range;

use axum::http::StatusCode;
use mime_guess::mime;
use oprc_types::wire::{HandleHttp, HttpHeader, HttpResponse};
use oprc_wasm::Asset;

use super::hashed_names::is_hashed;

/// A response whose body is not read yet.
pub(super) struct FileResponse {
    pub(super) head: HttpResponse,
    /// Where the body is in the component.
    pub(super) body: Range<u64>,
}

impl FileResponse {
    /// Answers a GET or HEAD with the file at `path`.
    pub(super) fn new(request: &HandleHttp, path: &str, asset: &Asset) -> Self {
        // The ranges of a player or a download refer to the file itself.
        let is_wanted = accepts_gzip(request) && value(request, "range").is_none();
        let gzip = asset.gzip_position.as_ref().filter(|_| is_wanted);
        let Range { start, end } = *gzip.unwrap_or(&asset.position);
        let size = end - start;
        let tag = format!("\"{}{}\"", asset.digest, gzip.map_or("", |_| "-gzip"));
        let (status, part) = select(request, &tag, size);

        // For other files, caches ask before each use, so a deployment is visible at once.
        let caching = if is_hashed(path) {
            "max-age=31536000, immutable"
        } else {
            "no-cache"
        };
        let mut headers = vec![header("etag", tag), header("cache-control", caching)];
        if asset.gzip_position.is_some() {
            headers.push(header("vary", "accept-encoding"));
        }
        if status.is_success() && gzip.is_some() {
            headers.push(header("content-encoding", "gzip"));
        }
        if status.is_success() {
            headers.extend([
                header("content-type", media_type(path)),
                header("content-length", (part.end - part.start).to_string()),
                header("accept-ranges", "bytes"),
                header("x-content-type-options", "nosniff"),
            ]);
        }
        if status == StatusCode::PARTIAL_CONTENT {
            let range = format!("bytes {}-{}/{size}", part.start, part.end - 1);
            headers.push(header("content-range", range));
        } else if status == StatusCode::RANGE_NOT_SATISFIABLE {
            headers.push(header("content-range", format!("bytes */{size}")));
        }

        Self {
            head: head(status, headers),
            body: start + part.start..start + part.end,
        }
    }
}

/// Returns the status, and the part of the file to send. The order is that of RFC 9110, 13.2.2.
fn select(request: &HandleHttp, tag: &str, size: u64) -> (StatusCode, Range<u64>) {
    let is_current = |listed: &str| listed == "*" || listed == tag;
    if value(request, "if-match").is_some() && !items(request, "if-match").any(is_current) {
        return (StatusCode::PRECONDITION_FAILED, 0..0);
    }
    // a proxy that compresses the response makes its tag weak
    if items(request, "if-none-match").any(|listed| is_current(listed.trim_start_matches("W/"))) {
        return (StatusCode::NOT_MODIFIED, 0..0);
    }

    let is_same_file = value(request, "if-range").is_none_or(|known| known == tag);
    let range = value(request, "range").filter(|_| is_same_file && request.method == "GET");
    match range.and_then(|range| parse_range(range, size)) {
        Some(part) if part.is_empty() => (StatusCode::RANGE_NOT_SATISFIABLE, 0..0),
        Some(part) => (StatusCode::PARTIAL_CONTENT, part),
        None => (StatusCode::OK, 0..size),
    }
}

/// Returns what a file has of one range of bytes. `None` for anything else, such as several
/// ranges, which a server may ignore.
///
/// `Range` of the crate `headers` does not fit: it drops a suffix that is longer than the file,
/// although such a suffix selects the whole file (RFC 9110, 14.1.2).
fn parse_range(range: &str, size: u64) -> Option<Range<u64>> {
    let number = |text: &str| text.parse::<u64>().ok();
    match range.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => Some(size.saturating_sub(number(length)?)..size),
        (first, "") => Some(number(first)?..size),
        (first, last) => Some(number(first)?..size.min(number(last)?.saturating_add(1))),
    }
}

/// Whether `Accept-Encoding` has gzip, with another weight than 0 (RFC 9110, 12.5.3).
fn accepts_gzip(request: &HandleHttp) -> bool {
    items(request, "accept-encoding").any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let is_refused = weight.trim().trim_end_matches(['0', '.']) == "q=";
        coding.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}

fn media_type(path: &str) -> String {
    let guess = mime_guess::from_path(path).first_or_octet_stream();
    if guess.type_() == mime::TEXT {
        format!("{guess}; charset=utf-8")
    } else {
        guess.to_string()
    }
}

/// Adds a slash to the path, so that relative links in the folder's page resolve within it. The
/// target is relative, because the host does not know below which path the class is served.
pub(super) fn redirect_to_folder(request: &HandleHttp) -> HttpResponse {
    let target = &request.path;
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let name = path.rsplit('/').next().unwrap_or_default();
    let location = header("location", format!("./{name}/{query}"));
    head(StatusCode::TEMPORARY_REDIRECT, vec![location])
}

/// Whether the client wants a page. Requests for scripts, images and data do not name HTML.
pub(super) fn is_navigation(request: &HandleHttp) -> bool {
    let is_html = |range: &str| range.split(';').next() == Some("text/html");
    value(request, "sec-fetch-mode") == Some("navigate") || items(request, "accept").any(is_html)
}

/// Tells caches that a response depends on [`is_navigation`].
pub(super) fn vary_by_navigation() -> HttpHeader {
    header("vary", "accept, sec-fetch-mode")
}

fn values<'a>(request: &'a HandleHttp, name: &str) -> impl Iterator<Item = &'a str> {
    let named = request.headers.iter().filter(move |it| it.name == name);
    named.map(|it| str::from_utf8(&it.value).unwrap_or_default())
}

fn value<'a>(request: &'a HandleHttp, name: &str) -> Option<&'a str> {
    values(request, name).next()
}

/// The items of a header that is a list.
fn items<'a>(request: &'a HandleHttp, name: &str) -> impl Iterator<Item = &'a str> {
    values(request, name).flat_map(|list| list.split(',').map(str::trim))
}

fn head(status: StatusCode, headers: Vec<HttpHeader>) -> HttpResponse {
    HttpResponse {
        status: status.as_u16().into(),
        headers,
        ..HttpResponse::default()
    }
}

fn header(name: &str, value: impl Into<bytes::Bytes>) -> HttpHeader {
    HttpHeader {
        name: name.to_owned(),
        value: value.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer for a file of ten bytes with the tag `"a"`.
    fn answer(headers: &[(&str, &'static str)]) -> (u16, Range<u64>) {
        let headers = headers.iter().map(|(name, value)| header(name, *value));
        let request = HandleHttp {
            method: "GET".into(),
            headers: headers.collect(),
            ..HandleHttp::default()
        };
        let (status, part) = select(&request, r#""a""#, 10);
        (status.as_u16(), part)
    }

    #[test]
    fn one_range_is_cut_to_the_file_and_others_are_ignored() {
        for (range, expected) in [
            ("bytes=2-4", (206, 2..5)),
            ("bytes=9-", (206, 9..10)),
            ("bytes=-3", (206, 7..10)),
            ("bytes=-30", (206, 0..10)),
            ("bytes=1-18446744073709551615", (206, 1..10)),
            ("bytes=10-", (416, 0..0)),
            ("bytes=4-2", (416, 0..0)),
            ("bytes=-0", (416, 0..0)),
            ("bytes=0-1,4-5", (200, 0..10)),
            ("lines=1-2", (200, 0..10)),
        ] {
            assert_eq!(answer(&[("range", range)]), expected, "{range}");
        }
    }

    #[test]
    fn conditions_apply_before_the_range() {
        for (name, tags, expected) in [
            ("if-none-match", r#""b", W/"a""#, 304),
            ("if-none-match", "*", 304),
            ("if-none-match", r#""b""#, 206),
            ("if-match", r#""b", "a""#, 206),
            ("if-match", r#"W/"a""#, 412),
            ("if-range", r#""a""#, 206),
            ("if-range", r#""b""#, 200),
        ] {
            let (status, _) = answer(&[(name, tags), ("range", "bytes=1-")]);
            assert_eq!(status, expected, "{name}: {tags}");
        }
    }
}
