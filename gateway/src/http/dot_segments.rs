//! Rejects paths that a proxy takes for another resource than the gateway does.
//!
//! The gateway does not resolve `..`. Proxies and caches decode a path and resolve it to choose a
//! rule, and can then forward the original. A client could so reach any class through a proxy that
//! publishes only one, or store a page as a file of the console.

use oprc_types::path_segment::{SEPARATORS, is_parent};
use percent_encoding::percent_decode_str;

use crate::error::{ApiError, Result};

/// Checks that no `..` in the decoded path is followed by a further segment. At the end, it names
/// only an ancestor of the resource.
///
/// # Errors
/// `invalid`.
pub(crate) fn check(path: &str) -> Result<()> {
    if !path.contains(['.', '%']) {
        return Ok(());
    }
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    if !decoded.rsplit(SEPARATORS).skip(1).any(is_parent) {
        return Ok(());
    }
    Err(
        ApiError::invalid("the path contains `..` between slashes, which proxies would resolve")
            .hint("in an object id or field key, write these dots as ..%7F"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_that_climbs_to_another_resource_is_rejected() {
        for (path, is_allowed) in [
            ("/a/../b", false),
            ("/a/../", false),
            ("/a/..%2Fb", false),
            ("/a/x%2f%2E%2e%2fb", false),
            ("/a/..%5Cb", false),
            ("/a/..;x/b", false),
            ("/a/..", true),
            ("/a/./b", true),
            ("/a/.../b..c/..d/e", true),
            ("/a/..%252Fb/c", true),
        ] {
            assert_eq!(check(path).is_ok(), is_allowed, "{path}");
        }
    }
}
