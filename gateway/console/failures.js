// The classes with work that needs an operator.

import { get, path } from "./api.js";
import { count, failure, h, link } from "./dom.js";
import { readWork, workHref } from "./work.js";

/** Larger numbers are shown as `100+`. */
const COUNT_MAX = 100;
/** The states that the page counts, and what it calls their work. */
const STATES = [
  ["paused", "paused item"],
  ["dead-letter", "dead letter"],
  ["retrying", "retrying item"],
  ["failed", "failed workflow"],
];

/** The page of these classes. Those that the user may not read are left out. */
export function failures({ signal }) {
  const found = h("ul", { class: "list" });
  const state = h("p", { role: "status", "aria-busy": "true" }, "Searching…");
  const search = async () => {
    let searched = 0;
    let cursor;
    do {
      const { items, next } = await get(path(["classes"], { cursor }), signal);
      for (const { class: name } of items) {
        const failed = await failuresOf(name, signal);
        if (!failed) continue;
        searched += 1;
        if (failed.some(({ items: some }) => some.length)) found.append(classItem(name, failed));
      }
      cursor = next;
    } while (cursor);
    const result = found.childElementCount
      ? "These classes have work that has failed. Searched"
      : "No work has failed in";
    state.removeAttribute("aria-busy");
    state.textContent = `${result} ${count(searched, "class", "classes")}.`;
  };
  search().catch((error) => signal.aborted || state.replaceWith(failure(error)));
  return [
    h("h1", {}, "Failures"),
    state,
    found,
    h("p", {}, "The page of each ", link("class", "classes"), " lists its recent failed calls."),
  ];
}

/**
 * The first work of a class in each of `STATES`, or null if the user may not read it or the class
 * was removed.
 */
async function failuresOf(name, signal) {
  try {
    return await Promise.all(STATES.map(([state]) => readWork(name, { state }, COUNT_MAX, signal)));
  } catch (error) {
    if (error.status === 403 || error.status === 404) return null;
    throw error;
  }
}

function classItem(name, listings) {
  const links = STATES.map(([state, noun], index) => {
    const { items, next } = listings[index];
    const text = count(items.length, noun).replace(" ", next ? "+ " : " ");
    return items.length > 0 && h("a", { href: workHref(name, { state }) }, text);
  });
  return h("li", {}, h("strong", {}, link(name, "classes", name)), links);
}
