//! The site of `make docs`: its links lead somewhere, its search finds pages, and its code is
//! readable.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oprc_tests::{Key, WebPage, root, run};
use tempfile::TempDir;

/// One test, because the build takes most of its time.
#[test]
#[ignore = "needs the tools of `make docs`, and Chromium"]
fn links_and_search_work() {
    let folder = build_site();
    let site = folder.path().canonicalize().unwrap();
    no_link_is_dead(&site);
    search_leads_to_the_tutorial_with_named_and_highlighted_code(&site);
}

fn no_link_is_dead(site: &Path) {
    let pages = read_pages(site);
    assert!(pages.len() > 50, "the site has {} pages", pages.len());
    let mut dead = BTreeSet::new();
    // Links into the API references count. Their own links are those of their generators, whose
    // scripts resolve some anchors.
    let references = site.join("api");
    for (page, html) in &pages {
        if page.starts_with(&references) {
            continue;
        }
        for link in relative_links(html) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                _ => page.with_file_name(file).canonicalize().unwrap_or_default(),
            };
            let has_anchor = |html: &String| html.contains(&format!(" id=\"{anchor}\""));
            let is_alive = target.starts_with(site)
                && target.is_file()
                && (anchor.is_empty() || pages.get(&target).is_some_and(has_anchor));
            if !is_alive {
                dead.insert(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(dead.is_empty(), "{dead:#?}");
}

fn search_leads_to_the_tutorial_with_named_and_highlighted_code(site: &Path) {
    run(async {
        let mut page = WebPage::open(&format!("file://{}/index.html", site.display())).await;
        page.see("main h1", "oprc").await;
        page.evaluate(
            "document.readyState === 'complete' || new Promise((resolve) => addEventListener('load', () => resolve()))",
        );
        page.click("#mdbook-search-toggle", "").await;
        page.see("#mdbook-searchbar:focus", "").await;
        // The index loads when the search opens.
        page.see_no(".searching", "").await;
        page.type_text("seats");
        page.press(Key::Enter);
        page.click("#mdbook-searchresults a", "TypeScript").await;

        page.see(".file-name", "src/index.ts").await;
        page.see(".file-name + pre .hljs-keyword", "class").await;
        page.see(".language-console .hljs-meta", "$").await;
    });
}

fn build_site() -> TempDir {
    let site = tempfile::tempdir().unwrap();
    let built = Command::new(root().join("scripts/docs"))
        .arg("build")
        .arg(site.path())
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&built.stderr);
    // mdBook only warns of text that it takes for an HTML tag, which readers then do not see.
    assert!(built.status.success() && !log.contains("WARN"), "{log}");
    site
}

/// The HTML files below `folder`, with their content.
fn read_pages(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut pages = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            pages.extend(read_pages(&path));
        } else if path
            .extension()
            .is_some_and(|extension| extension == "html")
        {
            let html = fs::read_to_string(&path).unwrap();
            pages.insert(path, html);
        }
    }
    pages
}

/// The targets of links and pictures, without those that have a scheme such as `https:`.
fn relative_links(html: &str) -> impl Iterator<Item = &str> {
    ["<a href=\"", "<img src=\""]
        .into_iter()
        .flat_map(|start| html.split(start).skip(1))
        .filter_map(|rest| rest.split('"').next())
        .filter(|target| !target.contains(':'))
}
