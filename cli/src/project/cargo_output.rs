//! What Cargo's files say about a component that Cargo has built: its sources, and its profile.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The end of the panic messages that `overflow-checks` adds to a component.
const OVERFLOW_MESSAGE: &[u8] = b" with overflow";

/// The source files of a component, including those in other packages of its workspace. Cargo lists
/// them in a dep-info file beside the component, as a rule of a Makefile.
///
/// Returns `None` without that file, and for a copied project: the rule then names the files of the
/// original.
pub(super) fn sources(component: &Path) -> Option<Vec<PathBuf>> {
    let text = fs::read_to_string(component.with_extension("d")).ok()?;
    let (output, inputs) = text.lines().next()?.split_once(": ")?;
    let output = fs::canonicalize(paths(output).first()?).ok()?;
    (output == fs::canonicalize(component).ok()?).then(|| paths(inputs))
}

/// Splits paths at spaces. A backslash escapes a space within a path.
fn paths(text: &str) -> Vec<PathBuf> {
    let masked = text.replace("\\ ", "\0");
    let paths = masked.split(' ').filter(|path| !path.is_empty());
    paths.map(|path| path.replace('\0', " ").into()).collect()
}

/// One of the [`sources`] that was written after the component. A time in the future does not
/// count, because no build could be newer.
pub(super) fn newer_source(component: &Path) -> Option<PathBuf> {
    let modified = |file: &Path| fs::metadata(file).and_then(|it| it.modified()).ok();
    let built = modified(component)?;
    let now = SystemTime::now();
    let is_newer = |file: &PathBuf| modified(file).is_some_and(|at| built < at && at <= now);
    sources(component)?.into_iter().find(is_newer)
}

/// Whether Cargo has built the component at `path`, whose bytes are `content`, so that an integer
/// overflow wraps.
///
/// The panic messages show the checks, wherever they were turned on. A component without any
/// arithmetic has no messages, so the profile of its workspace counts too.
pub(crate) fn lacks_overflow_checks(path: &Path, content: &[u8]) -> bool {
    // The layout is TARGET-DIR/TRIPLE/PROFILE/NAME.wasm.
    let path = fs::canonicalize(path).unwrap_or_default();
    let name = |level| path.ancestors().nth(level)?.file_name()?.to_str();
    let (Some(profile), Some(triple)) = (name(1), name(2)) else {
        return false;
    };
    if !triple.starts_with("wasm32-") || profile == "debug" {
        return false;
    }

    let in_profile = || {
        let workspace = path.ancestors().nth(4)?;
        let text = oprc_text::read(workspace.join("Cargo.toml")).ok()?;
        let manifest: toml::Table = text.parse().ok()?;
        let profile = manifest.get("profile")?.get(profile)?;
        profile.get("overflow-checks")?.as_bool()
    };
    let mut windows = content.windows(OVERFLOW_MESSAGE.len());
    in_profile() != Some(true) && !windows.any(|bytes| bytes == OVERFLOW_MESSAGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_space_belongs_to_its_path() {
        let expected = ["/my shop/lib.rs", "/b.rs"].map(PathBuf::from);
        assert_eq!(paths("/my\\ shop/lib.rs /b.rs"), expected);
    }
}
