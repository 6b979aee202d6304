//! Lists the assets that a deployment opens to anyone. The host serves them without the HTTP
//! handler, so a login that the handler implements does not protect them.

use std::path::Path;

use oprc_types::catalog::HttpSettings;
use oprc_types::id::ClassName;
use oprc_types::manifest::Manifest;

use crate::failure::Result;
use crate::project::list_assets;
use crate::terminal::output::counted;

/// A deployment lists up to this many files, and a dry run lists all.
const LISTED_MAX: usize = 50;

/// The note about the public assets of a class in the project in `dir`; `None` if it has none.
///
/// # Errors
/// Those of [`list_assets`].
pub(super) fn note(
    class: &ClassName,
    manifest: &Manifest,
    dir: &Path,
    is_dry_run: bool,
) -> Result<Option<String>> {
    let settings = &manifest.settings;
    let Some((http, assets)) = settings.http.as_ref().zip(settings.assets()) else {
        return Ok(None);
    };
    let paths = list_assets(dir, &assets.folder)?.into_keys();
    let mut files: Vec<_> = paths.map(|path| format!("/{path}")).collect();
    files.retain(|file| is_public(http, file));
    if files.is_empty() {
        return Ok(None);
    }

    let count = files.len();
    if count > LISTED_MAX && !is_dry_run {
        files.truncate(LISTED_MAX);
        let more = count - LISTED_MAX;
        files.push(format!(
            "and {more} more, which `oprc deploy --dry-run` lists"
        ));
    }
    Ok(Some(format!(
        "note: anyone can read {} of {class}, without a token and without a login of its handler:\n  {}",
        counted(count as u64, "file"),
        files.join("\n  ")
    )))
}

/// Whether a public path leads to a file. A page is also served without `.html`, and an
/// `index.html` as its folder.
fn is_public(http: &HttpSettings, file: &str) -> bool {
    let folder = file.strip_suffix("/index.html");
    let with_slash = folder.map(|folder| format!("{folder}/"));
    let paths = [
        Some(file),
        file.strip_suffix(".html"),
        folder,
        with_slash.as_deref(),
    ];
    paths.into_iter().flatten().any(|path| http.is_public(path))
}
