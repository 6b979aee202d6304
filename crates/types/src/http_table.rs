//! Checks the table `[class.http]` of a manifest.

use serde::Deserialize;

use crate::catalog::{AssetSettings, HttpSettings};
use crate::error::{Code, Problem};

/// The gateway compares each request with all of them.
const PUBLIC_PATHS_MAX: usize = 64;

/// The table as the manifest has it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HttpTable {
    #[serde(default)]
    public: Vec<String>,
    assets: Option<String>,
    fallback: Option<String>,
}

impl HttpTable {
    /// Returns the settings that the catalog stores.
    ///
    /// # Errors
    /// `invalid`, with what is allowed.
    pub(crate) fn check(self) -> Result<HttpSettings, Problem> {
        Ok(HttpSettings {
            public: check_public(self.public)?,
            assets: check_assets(self.assets, self.fallback.as_deref())?,
        })
    }
}

/// The deployment checks that the files exist.
fn check_assets(
    folder: Option<String>,
    fallback: Option<&str>,
) -> Result<Option<AssetSettings>, Problem> {
    if folder.is_none() && fallback.is_some() {
        let detail = "http.fallback names a file among the assets; set http.assets to their folder";
        return Err(invalid(detail.to_owned()));
    }

    let fallback = fallback.map(|path| path.trim_start_matches("./").trim_start_matches('/'));
    Ok(folder.map(|folder| AssetSettings {
        folder,
        fallback: fallback.map(str::to_owned),
    }))
}

/// Returns the patterns sorted and without duplicates.
fn check_public(mut patterns: Vec<String>) -> Result<Vec<String>, Problem> {
    if patterns.len() > PUBLIC_PATHS_MAX {
        let count = patterns.len();
        return Err(invalid(format!(
            "http.public lists {count} paths; {PUBLIC_PATHS_MAX} are allowed"
        )));
    }
    if let Some(pattern) = patterns.iter().find(|pattern| !is_pattern(pattern)) {
        return Err(invalid(format!(
            "{pattern:?} in http.public is not allowed; it may be a path as a URL spells it, such as \
             \"/webhook\", or all paths below one, such as \"/app/*\" or \"/*\""
        )));
    }

    patterns.sort();
    patterns.dedup();
    Ok(patterns)
}

/// Rejects what no request would match as its author expects, such as the `/:id` of a router.
fn is_pattern(pattern: &str) -> bool {
    let folder = pattern.strip_suffix('*').filter(|rest| rest.ends_with('/'));
    let path = folder.unwrap_or(pattern);
    let is_literal = |c: char| c.is_ascii_alphanumeric() || "/-._~%!$&'()+,=:@".contains(c);
    let is_name = |part: &str| !matches!(part, "." | "..") && !part.starts_with(':');

    path.starts_with('/')
        && !path.contains("//")
        && path.chars().all(is_literal)
        && path.split('/').all(is_name)
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::Invalid, detail).on("parse", "manifest")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_is_a_literal_path_with_at_most_a_final_star() {
        for pattern in ["/", "/*", "/hook", "/.well-known/*", "/caf%C3%A9/"] {
            assert!(is_pattern(pattern), "{pattern}");
        }
        for pattern in [
            "", "*", "hook", "/app*", "/*/a", "/**", "/*.js", "/a?b", "/:id", "/{id}", "/a/../*",
            "//a", "/café",
        ] {
            assert!(!is_pattern(pattern), "{pattern}");
        }
    }
}
