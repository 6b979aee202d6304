// The objects of a class as a table of their fields. The address keeps its filters and its order.

import { ApiError, get, path } from "./api.js";
import { badge, button, failure, h, href, table, time } from "./dom.js";
import { editInDialog, readFields } from "./editor.js";
import { filterForm, hasOrder } from "./filters.js";
import { DeclaredState, constants } from "./schema.js";
import { countElement, totalsForm } from "./totals.js";
import { findPage } from "./walk.js";

const PAGE_OBJECTS = 25;
/** The most fields that a query returns. */
const COLUMNS_MAX = 32;
/** The fields that are read of an object if no query returns them. */
const READ_FIELDS_MAX = 100;
/** A cell shows at most this number of characters. */
const CELL_CHARS_MAX = 200;

export async function objects({ name, query, signal }) {
  const document = await get(path(["classes", name]), signal);
  const state = new DeclaredState(document);
  const results = h("div");
  let view = {
    prefix: query.get("prefix") ?? "",
    where: query.getAll("where"),
    order: query.get("order") ?? "",
  };
  let rows = [];
  let source;
  /** Ends the requests and walks of the view. */
  let viewing = new AbortController();

  const load = async () => {
    viewing.abort();
    viewing = new AbortController();
    const [total, walks, list] = [h("div"), h("div"), h("div")];
    const walking = Promise.withResolvers();
    const showProgress = (panel) => walking.resolve(walks.append(panel));
    const signals = [signal, viewing.signal];
    const loaded = { name, state, view, signal: AbortSignal.any(signals), showProgress };
    source = loaded;
    const filters = activeFilters(view, change);
    const showPage = (page) => {
      rows = page.items;
      list.append(listing(loaded, page, change));
    };
    const complete = Promise.all([
      readPage(loaded).then(showPage, (error) => list.append(failure(error))),
      countElement(loaded).then((element) => element && total.append(element)),
    ]);
    // The old view stays until the new one is complete, or has a walk whose progress it can show.
    await Promise.race([complete, walking.promise]);
    if (loaded.signal.aborted) return;
    results.replaceChildren(h("div", { class: "row" }, total, filters), walks, list);
  };
  // A query cannot select by the id, so a prefix and conditions replace each other.
  const change = (changed) => {
    view = { prefix: "", where: [], order: "", ...changed };
    prefix.value = view.prefix;
    const search = new URL(path([], view), location).search;
    history.replaceState(null, "", href("classes", name, "objects") + search);
    return load();
  };

  const prefix = h("input", {
    type: "search",
    autocomplete: "off",
    spellcheck: "false",
    enterkeyhint: "go",
    value: view.prefix,
    oninput: () => change({ prefix: prefix.value }),
  });
  const open = (event) => {
    event.preventDefault();
    if (prefix.value) location.hash = href("classes", name, "objects", prefix.value);
  };
  const label = h("span", {}, "Beginning of the id ", h("small", {}, "Enter opens it"));

  await load();
  // Without a declared state, objects show which fields there are. A walk has found none yet.
  if (!state.keys.length && !rows.length) {
    const all = { ...source, view: { prefix: "", where: [], order: "" } };
    rows = (await readPage(all).catch(() => ({ items: [] }))).items;
  }
  const indexed = document.indexes.flatMap(({ fields }) =>
    fields.map((it) => it.replace(/^-/, "")),
  );
  const keys = [...new Set([...columnsOf(state, rows), ...indexed])];
  const add = (condition) => change({ where: [...new Set([...view.where, condition])] });
  return [
    h(
      "div",
      { class: "row filters" },
      h("form", { onsubmit: open }, h("label", {}, label, prefix)),
      filterForm(state, keys, add),
    ),
    totalsForm(keys, () => source),
    results,
  ];
}

/** A button for each condition and for the order, which removes it. */
function activeFilters({ where, order }, change) {
  const chip = (text, rest) =>
    button([text, " ×"], () => change(rest), { class: "chip", "aria-label": `Remove ${text}` });
  return [
    where.map((one) => chip(one, { where: where.filter((other) => other !== one), order })),
    order !== "" && chip(`order ${order}`, { where }),
  ];
}

/**
 * A page of objects, each with `fields`, and with `isPartial` if some were not read. A query
 * returns the declared fields at once. But it finds no ids, and fails for a large class without an
 * index. Then each object is read by itself.
 */
async function readPage(source, cursor) {
  const { name, state, view, signal } = source;
  const names = ["classes", name, "objects"];
  const list = (fields) => findPage(source, { fields, limit: PAGE_OBJECTS }, cursor);
  if (state.keys.length > 0 && !view.prefix) {
    try {
      return await list(state.keys.slice(0, COLUMNS_MAX));
    } catch (error) {
      if (!(error instanceof ApiError) || view.where.length > 0 || view.order) throw error;
    }
  }

  const withFields = async (item) => {
    const { items, next } = await readFields(
      [...names, item.id],
      { limit: READ_FIELDS_MAX },
      signal,
    );
    const fields = Object.fromEntries(items.map(({ key, value }) => [key, value]));
    return { ...item, fields, isPartial: next !== null };
  };
  const { items, next } = await list();
  return { items: await Promise.all(items.map(withFields)), next };
}

/** The declared fields, or else those that the objects have, without the entries of collections. */
function columnsOf(state, rows) {
  const stored = rows.flatMap(({ fields }) => Object.keys(fields));
  const plain = new Set(stored.filter((key) => !key.includes("/")));
  return (state.keys.length > 0 ? state.keys : [...plain]).slice(0, COLUMNS_MAX);
}

/** The table, and a button for its next page. */
function listing(source, first, change) {
  const { state, view } = source;
  if (!first.items.length && !first.next) {
    const isAll = !view.prefix && !view.where.length;
    const none = "The class has no objects. A call that writes creates one.";
    return h("p", { class: "empty" }, isAll ? none : "No object matches.");
  }

  const rows = [];
  const slot = h("div", { class: "objects" });
  let cursor;
  const append = ({ items, next }) => {
    rows.push(...items);
    const keys = columnsOf(state, rows);
    const columns = ["id", ...keys.map((key) => heading(source, key, change)), "version"];
    slot.replaceChildren(
      table(
        "Objects",
        columns,
        rows.map((row) => cells(source, keys, row)),
      ),
    );
    cursor = next;
    more.hidden = next === null;
  };
  const more = button("Show more", async () => append(await readPage(source, cursor)));
  append(first);

  const note = `The page of an object also has the entries of ${state.collections.join(", ")}.`;
  return h("div", {}, slot, more, state.collections.length > 0 && h("small", {}, note));
}

/** The name of a column. It orders the objects by the field, and then reverses that. */
function heading({ state, view: { where, order } }, key, change) {
  const isSearched = where.some((condition) => condition.startsWith(`${key}~=`));
  if (isSearched || !hasOrder(state.typeOf(key))) return key;
  const arrow = (order === key && " ↑") || (order === `-${key}` && " ↓");
  const sort = () => change({ where, order: order === key ? `-${key}` : key });
  return button([key, arrow], sort, { class: "plain", "aria-label": `Order by ${key}` });
}

function cells({ name, state, signal }, keys, { id, version, fields, omitted = [], isPartial }) {
  const versionCell = h("span", { class: "empty" }, version);
  const cell = (key) => {
    const type = state.typeOf(key);
    const isStored = Object.hasOwn(fields, key);
    const absent = h("span", { class: "empty" }, isPartial || omitted.includes(key) ? "…" : "–");
    const value = h("span", { class: "value" }, isStored ? shown(fields[key], type) : absent);
    const edit = async () => {
      const saved = await editInDialog(state, ["classes", name, "objects", id], key, signal);
      if (!saved) return;
      value.replaceChildren(shown(saved.value, type));
      value.classList.add("changed");
      versionCell.textContent = saved.version;
    };
    const attributes = { class: "plain edit", "aria-label": `Edit ${key} of ${id}` };
    return h("div", { class: "cell" }, value, button("✎", edit, attributes));
  };
  const opener = h("a", { href: href("classes", name, "objects", id), title: id }, shortId(id));
  return [opener, ...keys.map(cell), versionCell];
}

/** Keeps both ends of a long id: those of related objects often differ only at the end. */
const shortId = (id) => id.replace(/^(.{8}).{19,}(.{6})$/su, "$1…$2");

/** A value on one line. A text has quotes unless the field is declared as one. */
function shown(value, type) {
  if (typeof value === "string" && value !== "") {
    if (constants(type)?.includes(value)) return badge(value, "active");
    if (type.format === "date-time" && !Number.isNaN(Date.parse(value))) return time(value);
    const text = value.slice(0, CELL_CHARS_MAX);
    if (type.type === "string") return h("span", { title: text }, text);
  }
  const text = JSON.stringify(value).slice(0, CELL_CHARS_MAX);
  return h("code", { title: text }, text);
}
