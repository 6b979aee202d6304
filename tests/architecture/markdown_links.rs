//! Relative links in Markdown files lead to a file, and their anchors to a heading. The paths that
//! the pages for contributors name exist.

use std::collections::HashMap;
use std::fs;
use std::path::Path;

use crate::assert_none;
use crate::source_files::with_extension;

#[test]
fn relative_links_and_anchors_resolve() {
    let mut checked = 0;
    let mut found = Vec::new();
    for page in with_extension("md") {
        for link in relative_links(&fs::read_to_string(&page).unwrap()) {
            checked += 1;
            if let Err(reason) = resolve(&page, &link) {
                found.push(format!("{}: {link}: {reason}", page.display()));
            }
        }
    }
    assert!(checked > 100, "only {checked} links were found");
    assert_none(&found);
}

#[test]
fn paths_in_pages_for_contributors_exist() {
    let root = oprc_tests::root();
    let places = ["docs/ARCHITECTURE.md", "docs/internals", "CONTRIBUTING.md"];
    let mut pages = with_extension("md");
    pages.retain(|page| {
        places
            .iter()
            .any(|place| page.starts_with(root.join(place)))
    });
    let mut checked = 0;
    let mut found = Vec::new();
    for page in pages {
        for path in repository_paths(&fs::read_to_string(&page).unwrap()) {
            checked += 1;
            if !root.join(&path).exists() {
                found.push(format!("{}: {path} does not exist", page.display()));
            }
        }
    }
    assert!(checked > 30, "only {checked} paths were found");
    assert_none(&found);
}

/// The first words of code spans that begin with a top-level folder. Patterns such as
/// `sdk/*/README.md` are left out.
fn repository_paths(text: &str) -> Vec<String> {
    const FOLDERS: [&str; 12] = [
        "cli",
        "crates",
        "docs",
        "gateway",
        "guest-examples",
        "host",
        "odgm",
        "packaging",
        "scripts",
        "sdk",
        "tests",
        "wit",
    ];
    let is_path = |word: &&str| {
        let folder = word.split_once('/').map_or("", |(folder, _)| folder);
        FOLDERS.contains(&folder) && !word.contains(['*', '{', '<'])
    };
    let prose = prose_lines(text).collect::<Vec<_>>().join("\n");
    prose
        .split("\n\n")
        .flat_map(|paragraph| paragraph.split('`').skip(1).step_by(2))
        .filter_map(|span| span.split_whitespace().next())
        .filter(is_path)
        .map(str::to_owned)
        .collect()
}

fn resolve(page: &Path, link: &str) -> Result<(), &'static str> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() {
        page.to_owned()
    } else {
        page.parent().unwrap().join(file)
    };
    if !target.exists() {
        return Err("the file does not exist");
    }
    let is_page = target
        .extension()
        .is_some_and(|extension| extension == "md");
    if is_page && !anchor.is_empty() {
        let anchors = anchors(&fs::read_to_string(target).unwrap());
        return anchors
            .iter()
            .any(|one| one == anchor)
            .then_some(())
            .ok_or("no heading has this anchor");
    }
    Ok(())
}

/// The lines outside of code blocks.
fn prose_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The targets of links and images, without those in code and those with a scheme such as `https:`.
fn relative_links(text: &str) -> Vec<String> {
    let prose = prose_lines(text).collect::<Vec<_>>().join("\n");
    // a code span can continue on the next line, but not in the next paragraph
    let outside_code: String = prose
        .split("\n\n")
        .flat_map(|paragraph| paragraph.split('`').step_by(2))
        .collect();
    let targets = outside_code
        .split("](")
        .skip(1)
        .filter_map(|rest| rest.split([')', ' ']).next());
    targets
        .filter(|target| !target.contains(':'))
        .map(str::to_owned)
        .collect()
}

/// The anchors that GitHub gives to the headings. A heading that is repeated gets `-1`, `-2` and so
/// on.
fn anchors(text: &str) -> Vec<String> {
    let headings = prose_lines(text).filter(|line| line.starts_with('#'));
    let mut uses = HashMap::new();
    let anchors = headings.map(|heading| {
        let mut anchor = heading
            .trim_start_matches('#')
            .trim()
            .to_lowercase()
            .replace(' ', "-");
        anchor.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let earlier = *uses
            .entry(anchor.clone())
            .and_modify(|count| *count += 1)
            .or_insert(0);
        if earlier == 0 {
            anchor
        } else {
            format!("{anchor}-{earlier}")
        }
    });
    anchors.collect()
}

#[test]
fn links_in_code_and_to_other_sites_are_ignored() {
    let text = "[`a`](a.md#b) ![c](c.png \"C\") `[d](d)` [e](https://e.example)\n```\n[f](f)\n```\n[g\nh](#i)";
    assert_eq!(relative_links(text), ["a.md#b", "c.png", "#i"]);
}

#[test]
fn only_code_spans_with_a_top_level_folder_are_paths() {
    let text = "`host/a.rs` host/b `src/c` `host` `sdk/*/d` `scripts/e --f`\n```\n`cli/g`\n```";
    assert_eq!(repository_paths(text), ["host/a.rs", "scripts/e"]);
}

#[test]
fn anchors_are_those_of_github() {
    let text = "# Is a retry safe?\n## `[[class.index]]`\n```\n# comment\n```\n## Logs\n### Logs";
    assert_eq!(
        anchors(text),
        ["is-a-retry-safe", "classindex", "logs", "logs-1"]
    );
}

#[test]
fn missing_file_and_missing_heading_are_found() {
    let page = oprc_tests::root().join("CONTRIBUTING.md");
    assert_eq!(resolve(&page, "#writing-a-test"), Ok(()));
    assert_eq!(
        resolve(&page, "docs/missing.md"),
        Err("the file does not exist")
    );
    assert_eq!(
        resolve(&page, "README.md#missing"),
        Err("no heading has this anchor")
    );
}
