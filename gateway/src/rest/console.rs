//! `/console`: the files of the web console. They are part of the binary and contain no data. The
//! page reads everything from the public interface, with the key of its user.

use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY};
use axum::http::{HeaderName, HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use oprc_types::error::Code;

use crate::error::{ApiError, Result};
use crate::http::bytes;

/// The routes of the page and of its files.
pub(crate) const ROUTES: [&str; 3] = ["/console", "/console/", "/console/{file}"];

/// The page loads nothing from other origins, is not part of other pages, and can insert text only
/// as text.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types 'none'",
);
/// A page that opens the console in a window has no access to this window.
const OPENER_POLICY: HeaderName = HeaderName::from_static("cross-origin-opener-policy");

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// A file of the console.
struct ConsoleFile {
    /// The path below `/console`; empty for the page.
    name: &'static str,
    content_type: &'static str,
    content: &'static str,
}

/// The file with this name and type in the folder `console` of this crate.
macro_rules! console_file {
    ($name:literal, $content_type:expr) => {
        ConsoleFile {
            name: $name,
            content_type: $content_type,
            content: include_str!(concat!("../../console/", $name)),
        }
    };
}

static FILES: &[ConsoleFile] = &[
    ConsoleFile {
        name: "",
        content_type: HTML,
        content: include_str!("../../console/index.html"),
    },
    console_file!("style.css", CSS),
    console_file!("editing.css", CSS),
    console_file!("listing.css", CSS),
    console_file!("operations.css", CSS),
    console_file!("icon.svg", SVG),
    console_file!("alerts.js", SCRIPT),
    console_file!("api.js", SCRIPT),
    console_file!("app.js", SCRIPT),
    console_file!("audit.js", SCRIPT),
    console_file!("chosen-files.js", SCRIPT),
    console_file!("classes.js", SCRIPT),
    console_file!("cluster.js", SCRIPT),
    console_file!("conditions.js", SCRIPT),
    console_file!("configuration.js", SCRIPT),
    console_file!("consent.js", SCRIPT),
    console_file!("deploy.js", SCRIPT),
    console_file!("dialog.js", SCRIPT),
    console_file!("dom.js", SCRIPT),
    console_file!("editor.js", SCRIPT),
    console_file!("exposure.js", SCRIPT),
    console_file!("field-pages.js", SCRIPT),
    console_file!("field-types.js", SCRIPT),
    console_file!("fields.js", SCRIPT),
    console_file!("filters.js", SCRIPT),
    console_file!("form.js", SCRIPT),
    console_file!("grids.js", SCRIPT),
    console_file!("hints.js", SCRIPT),
    console_file!("indexes.js", SCRIPT),
    console_file!("key-form.js", SCRIPT),
    console_file!("keys.js", SCRIPT),
    console_file!("logs.js", SCRIPT),
    console_file!("methods.js", SCRIPT),
    console_file!("object.js", SCRIPT),
    console_file!("objects.js", SCRIPT),
    console_file!("overview.js", SCRIPT),
    console_file!("permissions.js", SCRIPT),
    console_file!("plots.js", SCRIPT),
    console_file!("releases.js", SCRIPT),
    console_file!("rows.js", SCRIPT),
    console_file!("schema.js", SCRIPT),
    console_file!("statistics.js", SCRIPT),
    console_file!("status-view.js", SCRIPT),
    console_file!("strict-json.js", SCRIPT),
    console_file!("timeline.js", SCRIPT),
    console_file!("times.js", SCRIPT),
    console_file!("totals.js", SCRIPT),
    console_file!("values.js", SCRIPT),
    console_file!("versions.js", SCRIPT),
    console_file!("view.js", SCRIPT),
    console_file!("walk.js", SCRIPT),
    console_file!("work-item.js", SCRIPT),
    console_file!("work-requests.js", SCRIPT),
    console_file!("work.js", SCRIPT),
    console_file!("workers.js", SCRIPT),
    console_file!("write.js", SCRIPT),
];

/// Serves a file of the console.
pub(crate) async fn read(uri: Uri) -> Result<Response> {
    let name = uri.path().split('/').nth(2).unwrap_or_default();
    let file = FILES.iter().find(|file| file.name == name);
    let file = file.ok_or_else(|| ApiError::new(Code::NotFound, "the console has no such file"))?;
    let headers = [
        // another version of the gateway has other files with the same names
        (CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        (CONTENT_SECURITY_POLICY, POLICY),
        (OPENER_POLICY, HeaderValue::from_static("same-origin")),
        (REFERRER_POLICY, HeaderValue::from_static("same-origin")),
    ];
    Ok((headers, bytes(file.content_type, file.content)).into_response())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// A module that is missing in the list would be found only by a browser.
    #[test]
    fn every_file_of_the_folder_is_served() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/console");
        let names = std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().file_name());
        let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        names.retain(|name| name != "index.html");
        assert!(names.len() > 10, "the folder was read: {names:?}");
        for name in names {
            assert!(FILES.iter().any(|file| file.name == name), "{name}");
        }
    }
}
