// Checks that the search of the built site leads from the field's standard terms to the pages that
// explain them, although oprc has its own names for several of these things.
// Usage: node check-search.mjs SITE
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createContext, runInContext } from "node:vm";

/** For each term, the page that must be among the first three results. */
const PAGES = {
  actor: "concepts/objects.html",
  backoff: "operate/overload.html",
  migration: "build/changing-state.html",
  quota: "operate/overload.html",
  reactive: "build/live-methods.html",
  saga: "build/workflows.html",
  tenant: "operate/tenants.html",
  transaction: "build/calling-objects.html",
};

/**
 * Loads the site's own search library and index, so that the ranking is the one that readers get.
 * @param {string} site The folder of the built site.
 * @returns {(term: string) => string[]} A function that returns the results' URLs, best first.
 */
function loadSearch(site) {
  const browser = createContext({ window: { search: {} } });
  for (const prefix of ["elasticlunr", "searchindex"]) {
    const script = readdirSync(site).find((name) => name.startsWith(prefix));
    if (!script) throw new Error(`${site} has no script ${prefix}`);
    runInContext(readFileSync(join(site, script), "utf8"), browser);
  }
  const { index, search_options: options, doc_urls: urls } = browser.window.search;
  const loaded = browser.elasticlunr.Index.load(index);
  return (term) => loaded.search(term, options).map((result) => urls[result.ref]);
}

const search = loadSearch(process.argv[2]);
for (const [term, page] of Object.entries(PAGES)) {
  const results = search(term).slice(0, 3);
  if (!results.some((url) => url.startsWith(page))) {
    const found = results.join(", ") || "nothing";
    console.error(`a search for "${term}" finds ${found}; put the term into a heading of ${page}`);
    process.exitCode = 1;
  }
}
