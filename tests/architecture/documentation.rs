//! Every page is on the documentation site.

use std::fs;
use std::path::Path;

use oprc_tests::root;

use crate::assert_none;
use crate::source_files::with_extension;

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
