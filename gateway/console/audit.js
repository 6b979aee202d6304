// Which operations have changed the cluster.

import { get, path } from "./api.js";
import { badge, failure, h, pages, sequential, time } from "./dom.js";

/** The prefixes of the clients in the log: API keys, and the subjects of JWTs. */
const CALLER_PREFIXES = ["key:", "jwt:"];

export async function audit({ signal }) {
  const text = (label) => {
    const input = h("input", { type: "search", autocomplete: "off", spellcheck: "false" });
    return { input, element: h("label", {}, h("span", {}, label), input) };
  };
  const [name, caller] = [text("Class"), text("Client")];
  const results = h("div");
  const show = sequential(async () => {
    const query = { order: "newest", class: name.input.value.trim() };
    const read = (one, cursor) => get(path(["audit"], { ...query, caller: one, cursor }), signal);
    const first = callersOf(caller.input.value.trim()).map((one) => ({ caller: one, items: [] }));
    const load = (listings = first) => mergePages(listings, read);
    results.replaceChildren(
      ...(await pages(load, row, { empty: "No such operation has changed the cluster." })),
    );
  });
  const search = (event) => {
    event.preventDefault();
    show().catch((error) => results.replaceChildren(failure(error)));
  };
  await show();
  const form = h(
    "form",
    { class: "row", onsubmit: search },
    name.element,
    caller.element,
    h("button", {}, "Search"),
  );
  return [h("h1", {}, "Audit log"), form, results];
}

/** The clients that a name stands for: `root` is `key:root` or `jwt:root`. */
function callersOf(name) {
  const isComplete = !name || CALLER_PREFIXES.some((prefix) => name.startsWith(prefix));
  return isComplete ? [name] : CALLER_PREFIXES.map((prefix) => prefix + name);
}

/**
 * The next page of the records of several clients, newest first. Each of `listings` has a `caller`,
 * the `items` that were read but not shown, and the cursor `next`. The listings that result are the
 * cursor of the page.
 */
async function mergePages(listings, read) {
  const fill = async (listing) =>
    listing.items.length > 0 || listing.next === null
      ? listing
      : { ...listing, ...(await read(listing.caller, listing.next)) };
  const filled = await Promise.all(listings.map(fill));
  // The unread records of a listing are older than its last item, so they can precede only the
  // records below this number.
  const unfinished = filled.filter(({ next }) => next !== null);
  const oldest = Math.max(0, ...unfinished.map(({ items }) => items.at(-1)?.number ?? Infinity));
  const items = filled.flatMap((listing) => listing.items.filter(({ number }) => number >= oldest));
  const rest = filled.map((listing) => ({
    ...listing,
    items: listing.items.filter(({ number }) => number < oldest),
  }));
  items.sort((one, other) => other.number - one.number);
  return { items, next: unfinished.length > 0 ? rest : null };
}

function row({
  at_ms: at,
  caller,
  address,
  operation,
  class: name,
  object,
  key,
  host,
  version,
  details,
}) {
  const subject = object ? `${name}/${object}` : (name ?? key ?? host);
  const more = Object.entries({ version, ...details }).filter(([, value]) => value !== undefined);
  return h(
    "li",
    {},
    time(at),
    h("strong", {}, `${operation} ${subject ?? ""}`),
    more.map(([detail, value]) =>
      badge(`${detail}: ${typeof value === "string" ? value : JSON.stringify(value)}`),
    ),
    h(
      "span",
      {},
      [caller && `by ${caller}`, address && `from ${address}`].filter(Boolean).join(" "),
    ),
  );
}
