//! Every page is on the documentation site, and the pages of experimental interfaces say so.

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

/// Each such page links to `stability.md`, because readers can open it without that list.
#[test]
fn pages_of_experimental_interfaces_link_to_the_list() {
    let reference = root().join("docs/reference");
    let stability = fs::read_to_string(reference.join("stability.md")).unwrap();
    let (_, rest) = stability.split_once("\n## Experimental\n").unwrap();
    let pages: Vec<_> = rest
        .lines()
        .take_while(|line| !line.starts_with("## "))
        .filter(|line| line.starts_with('|'))
        .flat_map(|row| row.split("](").skip(1))
        .filter_map(|link| link.split(['#', ')']).next())
        .collect();
    assert!(!pages.is_empty(), "the table has no links");

    let mut silent = Vec::new();
    for page in pages {
        let text = fs::read_to_string(reference.join(page)).unwrap();
        if !text.contains("stability.md#experimental") {
            silent.push(format!("{page} does not link to stability.md#experimental"));
        }
    }
    assert_none(&silent);
}
