//! Every page is on the documentation site, and the pages that people read from top to bottom stay short.

use std::fs;
use std::path::Path;

use oprc_tests::root;

use crate::assert_none;
use crate::source_files::with_extension;

/// The words that a file, or each page of a folder, may have. They are counted as by `wc -w`, so code counts too.
const WORDS_MAX: [(&str, usize); 7] = [
    ("README.md", 700),
    ("docs/ARCHITECTURE.md", 1200),
    ("docs/start", 1200),
    ("docs/concepts", 1200),
    ("docs/build", 1200),
    ("docs/call", 1200),
    ("docs/operate", 1200),
];

/// mdBook leaves out other pages without a warning.
#[test]
fn every_page_is_in_the_summary() {
    let docs = root().join("docs");
    let summary = fs::read_to_string(docs.join("SUMMARY.md")).unwrap();
    let missing: Vec<_> = with_extension("md")
        .iter()
        .filter_map(|page| page.strip_prefix(&docs).ok())
        .filter(|page| *page != Path::new("SUMMARY.md"))
        .filter(|page| !summary.contains(&format!("]({})", page.display())))
        .map(|page| format!("docs/SUMMARY.md does not list {}", page.display()))
        .collect();
    assert_none(&missing);
}

#[test]
fn pages_keep_their_word_limits() {
    let pages = with_extension("md");
    let mut found = Vec::new();
    for (path, limit) in WORDS_MAX {
        let path = root().join(path);
        assert!(path.exists(), "{} does not exist", path.display());
        for page in pages.iter().filter(|page| page.starts_with(&path)) {
            let words = fs::read_to_string(page).unwrap().split_whitespace().count();
            if words > limit {
                found.push(format!("{} has {words} words of {limit}", page.display()));
            }
        }
    }
    assert_none(&found);
}
