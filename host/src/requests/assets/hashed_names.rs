//! Recognises the files whose names have a hash of their content, as bundlers write them. Such a
//! name never gets another content.
//!
//! A wrong yes would keep an old file in browsers for a year, and a wrong no costs one request. So
//! the rule is narrow.

/// What bundlers write anywhere. Other files count only in [`BUNDLER_FOLDERS`].
const CODE_EXTENSIONS: [&str; 6] = ["css", "js", "map", "mjs", "wasm", "woff2"];
/// Those of Vite, Astro, Next.js, Nuxt and `SvelteKit`.
const BUNDLER_FOLDERS: [&str; 5] = ["assets", "_astro", "_next", "_nuxt", "immutable"];
/// The length of a hash of Rollup and esbuild. Hexadecimal ones can be longer.
const HASH_CHARS: usize = 8;

/// Whether `path` is like `assets/index-Cx1a_b3c.js`, `app-5XKQ2F7A.js` or `main.3f2a1b9c.css`.
pub(super) fn is_hashed(path: &str) -> bool {
    let (folders, name) = path.rsplit_once('/').unwrap_or(("", path));
    let Some((_, extension)) = name.rsplit_once('.') else {
        return false;
    };
    let is_code = CODE_EXTENSIONS.contains(&extension);
    let is_of_bundler = is_code || folders.split('/').any(|it| BUNDLER_FOLDERS.contains(&it));
    let mut stems = name[..name.len() - extension.len() - 1]
        .split('.')
        .enumerate();
    let has_hash = stems.any(|(index, stem)| ends_with_hash(stem, index == 0 && !is_code));
    is_of_bundler && extension != "html" && has_hash
}

/// A first part of a name is no hash by itself, because cameras name their files alike.
fn ends_with_hash(stem: &str, is_first: bool) -> bool {
    let word = stem.rsplit('-').next().unwrap_or_default().as_bytes();
    let is_hexadecimal = word.len() >= HASH_CHARS
        && word.iter().all(u8::is_ascii_hexdigit)
        && word.iter().any(u8::is_ascii_digit)
        && word.iter().any(u8::is_ascii_alphabetic);

    // The alphabet of Rollup has `-` too. Words have few capitals and digits, and dates no capital.
    let looks_random = |(before, last): (&[u8], &[u8])| {
        let inner = || last.iter().skip(1);
        let capitals = inner().filter(|it| it.is_ascii_uppercase()).count();
        let digits = inner().filter(|it| it.is_ascii_digit()).count();
        before.last().map_or(!is_first, |it| *it == b'-') && capitals >= 1 && capitals + digits >= 2
    };
    let start = stem.len().checked_sub(HASH_CHARS);
    is_hexadecimal || start.is_some_and(|start| looks_random(stem.as_bytes().split_at(start)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_bundlers_are_hashed_and_those_of_people_are_not() {
        for path in [
            "assets/index-Cx1A_b3c.js",
            "assets/logo-B-x9Qk2a.svg",
            "app-5XKQ2F7A.js",
            "static/js/main.3f2a1b9c.chunk.js",
            "_next/static/chunks/472-0f3a9c1d2e4b5a67.js",
            "_astro/hoisted.DScnRm_p.js",
        ] {
            assert!(is_hashed(path), "{path}");
        }
        for path in [
            "assets/user-settings.js",
            "assets/app-UserList.js",
            "assets/IMG_1234.jpg",
            "assets/Logo_RGB.png",
            "assets/photo-20240101.jpg",
            "assets/report-2024v001.pdf",
            "assets/page-Cx1A_b3c.html",
            "downloads/file-3f2a1b9c.zip",
            "jquery-3.7.1.min.js",
            "sw.js",
        ] {
            assert!(!is_hashed(path), "{path}");
        }
    }
}
