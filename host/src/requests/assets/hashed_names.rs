//! Recognises the files whose names have a hash of their content, as bundlers write them. Such a
//! name never gets another content.
//!
//! A name is no proof, so there are two rules. [`may_be_hashed`] selects the files of earlier
//! versions that stay available, where a wrong no breaks an open page. [`is_hashed`] selects the
//! files that browsers cache for a year. There a wrong yes hides each later deployment of the file,
//! and a wrong no costs one conditional request, so this rule also rejects a hash that a person
//! could have written.

/// What bundlers write anywhere. Other files count only in [`VITE_FOLDER`] and
/// [`FRAMEWORK_FOLDERS`].
const CODE_EXTENSIONS: [&str; 6] = ["css", "js", "map", "mjs", "wasm", "woff2"];
/// Sites without a bundler use this name too.
const VITE_FOLDER: &str = "assets";
/// The output folders of Astro, Next.js, Nuxt and `SvelteKit`, which have no hand-named files.
const FRAMEWORK_FOLDERS: [&str; 4] = ["_astro", "_next", "_nuxt", "immutable"];
/// The length of a hash of Rollup and esbuild. Hexadecimal ones can be longer.
const HASH_CHARS: usize = 8;

/// Whether `path` is like `assets/index-Cx1a_b3c.js`, `app-5XKQ2F7A.js` or `main.3f2a1b9c.css`,
/// and not like `app-ToDoList.js`.
pub(super) fn is_hashed(path: &str) -> bool {
    find_hash(path).is_some_and(|hash| is_of_framework(path) || !reads_as_words(hash))
}

/// Whether the name in `path` has the form that a bundler gives to a name with a hash.
pub(super) fn may_be_hashed(path: &str) -> bool {
    find_hash(path).is_some()
}

fn is_of_framework(path: &str) -> bool {
    folders(path).any(|folder| FRAMEWORK_FOLDERS.contains(&folder))
}

fn folders(path: &str) -> impl Iterator<Item = &str> {
    path.rsplit('/').skip(1)
}

/// Returns the part of the file name that has the place and the form of a hash.
fn find_hash(path: &str) -> Option<&[u8]> {
    let (name, extension) = path.rsplit('/').next()?.rsplit_once('.')?;
    let is_code = CODE_EXTENSIONS.contains(&extension);
    let is_of_framework = is_of_framework(path);
    let is_of_bundler = is_code || is_of_framework || folders(path).any(|it| it == VITE_FOLDER);
    if !is_of_bundler || extension == "html" {
        return None;
    }
    // Only frameworks name a file by nothing but its hash. Elsewhere, that is `VRButton.js`.
    let mut stems = name.split('.').enumerate();
    stems.find_map(|(index, stem)| hash_at_end(stem, index == 0 && !(is_code && is_of_framework)))
}

/// Returns the hash with which `stem` ends. With `needs_name`, a name and `-` must precede a hash
/// that is not hexadecimal.
fn hash_at_end(stem: &str, needs_name: bool) -> Option<&[u8]> {
    let word = stem.rsplit('-').next().unwrap_or_default().as_bytes();
    let is_hexadecimal = word.len() >= HASH_CHARS
        && word.iter().all(u8::is_ascii_hexdigit)
        && word.iter().any(u8::is_ascii_digit)
        && word.iter().any(u8::is_ascii_alphabetic);
    if is_hexadecimal {
        return Some(word);
    }

    // The alphabet of Rollup has `-` too. Words have few capitals and digits, and dates no capital.
    let (before, last) = stem
        .as_bytes()
        .split_at(stem.len().checked_sub(HASH_CHARS)?);
    let inner = || last.iter().skip(1);
    let capitals = inner().filter(|it| it.is_ascii_uppercase()).count();
    let digits = inner().filter(|it| it.is_ascii_digit()).count();
    let is_separate = before.last().map_or(!needs_name, |it| *it == b'-');
    (is_separate && capitals >= 1 && capitals + digits >= 2).then_some(last)
}

/// Whether `hash` consists of a few words, acronyms and numbers, as `MyAppBar` and `RGB_2024` do.
fn reads_as_words(hash: &[u8]) -> bool {
    // A capital continues into small letters, so an acronym and the word after it are one part.
    let continues = |one: &u8, next: &u8| {
        one.is_ascii_alphabetic() && next.is_ascii_lowercase()
            || one.is_ascii_uppercase() && next.is_ascii_uppercase()
            || one.is_ascii_digit() && next.is_ascii_digit()
    };
    let is_word = |part: &&[u8]| {
        part.len() >= 3
            || !part.iter().any(u8::is_ascii_lowercase)
            || part
                .iter()
                .any(|it| b"aeiouvxy".contains(&it.to_ascii_lowercase()))
    };
    let parts = hash.chunk_by(continues);
    let parts: Vec<&[u8]> = parts
        .filter(|part| part[0].is_ascii_alphanumeric())
        .collect();
    parts.len() <= 3 || parts.len() == 4 && parts.iter().all(is_word)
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
            "_nuxt/DScnRm_p.js",
            "_app/immutable/chunks/BxK3_a9Z.js",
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
            "js/fetchAPI.js",
            "js/ToDoList.js",
            "css/MyAppBar.css",
            "assets/VRButton.js",
        ] {
            assert!(!may_be_hashed(path) && !is_hashed(path), "{path}");
        }
    }

    #[test]
    fn hash_that_reads_as_words_is_not_certain() {
        for path in [
            "js/app-fetchAPI.js",
            "js/app.ToDoList.js",
            "assets/index-MyAppBar.css",
            "assets/three-VRButton.js",
            "assets/math-Vector3D.js",
            "assets/menu-NewUI_v2.js",
            "assets/logo-RGB_2024.png",
            "assets/icon-HD_32x32.png",
            "assets/facade01.jpg",
        ] {
            assert!(may_be_hashed(path) && !is_hashed(path), "{path}");
        }
    }
}
