// The work of a class or an object: one listing with filters for kind and state.

import { button, h, href, refresh, sequential } from "./dom.js";
import { bulkVerbs, workItem } from "./work-item.js";
import { STOPPED_STATES, permittedVerbs, readWork } from "./work-requests.js";

/** Most changes of work cause no event, so the listing is read this often. */
const REFRESH_MS = 2000;
const PAGE_ITEMS = 20;
const KINDS = ["workflow", "task", "message", "call", "lock"];
/** The gateway lists these kinds only for an object. */
const OBJECT_KINDS = ["timer", "turn"];
const STATES = [
  "pending",
  "running",
  "waiting",
  "retrying",
  "paused",
  "dead-letter",
  "failed",
  "done",
  "cancelled",
];

/** The address of the work of a class with a filter, such as `{ state: "paused" }`. */
export const workHref = (name, filter) =>
  `${href("classes", name, "work")}?${new URLSearchParams(filter)}`;

/** The part of a class's page that lists its work. The address keeps the filter. */
export async function classWork({ name, query, signal }) {
  const filter = { kind: query.get("kind") ?? "", state: query.get("state") ?? "" };
  const filtered = () => history.replaceState(null, "", workHref(name, filter));
  const { elements, read } = listing(name, filter, signal, { filtered });
  await read();
  return [
    h("div", { id: "work" }, elements),
    h("small", {}, "Timers, waiting turns and stored outcomes are on the pages of their objects."),
  ];
}

/** The paused work and the dead letters of a class, with a heading. */
export async function stoppedWork(name, signal) {
  const filter = { kind: "", state: STOPPED_STATES };
  const { elements, read } = listing(name, filter, signal, { isFixed: true });
  await read().catch(() => {}); // the next read shows the failure
  return [h("h2", {}, `Stopped work of ${name}`), h("div", { id: "work" }, elements)];
}

/** The work of an object. It opens when the object is first seen to have some. */
export function objectWork(name, object, signal) {
  let hasOpened = false;
  const found = () => {
    element.open ||= !hasOpened;
    hasOpened = true;
  };
  const { elements, read } = listing(name, { object, kind: "", state: "" }, signal, { found });
  const element = h(
    "details",
    { id: "work" },
    h("summary", {}, "Work ", h("small", {}, "workflows, tasks, messages, calls and timers")),
    h("div", {}, elements),
  );
  read().catch(() => {}); // the next read shows the failure
  return element;
}

/**
 * A listing that follows its work, with controls that change `filter` unless it `isFixed`.
 * `filtered` runs after such a change, and `found` after each read with items.
 */
function listing(name, filter, signal, { filtered, found, isFixed }) {
  const list = h("ul", { class: "cards" });
  const empty = h("p", { class: "empty", hidden: true });
  const kinds = filter.object ? [...KINDS, ...OBJECT_KINDS] : KINDS;
  let wanted = PAGE_ITEMS;
  let shown = new Map();
  let permitted;

  const read = sequential(async () => {
    const asked = { ...filter };
    // The gateway lists stored outcomes only if their kind is named.
    const kind = asked.kind || kinds;
    const load = async () => {
      permitted ??= await permittedVerbs(name, signal);
      const page = await readWork(name, { ...asked, kind }, wanted, signal);
      return { ...page, items: page.items.map(permitted) };
    };
    const { items, next } = await load().catch((error) => {
      empty.hidden = true; // work may have appeared
      throw error;
    });
    shown = showItems(list, shown, items, (item) => workItem(name, item, read));
    bulk.show(asked, { items, next });
    const isFiltered = asked.kind || asked.state;
    if (isFixed) empty.textContent = "No work is stopped.";
    else empty.textContent = isFiltered ? "No work matches." : "No work is unfinished.";
    empty.hidden = items.length > 0;
    more.hidden = !next;
    if (items.length > 0) found?.();
  });
  const bulk = bulkVerbs(name, read);
  const showMore = () => {
    wanted += PAGE_ITEMS;
    return read();
  };
  const more = button("Show more", showMore, { hidden: true });

  const choice = (label, member, any, values) => {
    const oninput = ({ target }) => {
      filter[member] = target.value;
      wanted = PAGE_ITEMS;
      filtered?.();
      read().catch(() => {}); // the next read shows the failure
    };
    const option = (value) =>
      h("option", { value, selected: value === filter[member] }, value || any);
    return h(
      "label",
      {},
      h("span", {}, label),
      h("select", { oninput }, ["", ...values].map(option)),
    );
  };
  const controls = h(
    "form",
    { class: "row" },
    !isFixed && choice("Kind", "kind", "all", kinds),
    !isFixed && choice("State", "state", "unfinished or failed", STATES),
    bulk.buttons,
  );
  return { elements: [controls, refresh(signal, REFRESH_MS, read), list, empty, more], read };
}

/**
 * Makes `list` show `items`. Returns their elements by content, which the next call gets as
 * `shown`: an unchanged item keeps its element, with the focus and what the user has opened.
 */
function showItems(list, shown, items, create) {
  const current = new Map();
  for (const item of items) {
    const content = JSON.stringify(item);
    current.set(content, shown.get(content) ?? create(item));
  }
  for (const [content, element] of shown) {
    if (!current.has(content)) element.remove();
  }
  [...current.values()].forEach((element, index) => {
    const present = list.children.item(index);
    if (present !== element) list.insertBefore(element, present);
  });
  return current;
}
