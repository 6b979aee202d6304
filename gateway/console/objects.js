// The objects of a class as a table of their fields. The address keeps its filters and its order.

import { get, path } from "./api.js";
import { selectionOf } from "./conditions.js";
import { badge, button, count, failure, h, href, notify, problem, table } from "./dom.js";
import { editInDialog } from "./editor.js";
import { FieldTypes } from "./field-types.js";
import { filterForm } from "./filters.js";
import { may, missingScope } from "./permissions.js";
import { COLUMNS_MAX, READ_FIELDS_MAX, readPage, readRows } from "./rows.js";
import { DeclaredState } from "./schema.js";
import { countElement, totalsForm } from "./totals.js";
import { valueElement } from "./values.js";
import { ALL_OBJECTS, readView, storeView } from "./view.js";
import { hasConditions } from "./walk.js";
import { ObjectGone } from "./write.js";

export async function objects({ name, query, signal }) {
  const document = await get(path(["classes", name]), signal);
  const state = new DeclaredState(document);
  const types = new FieldTypes(state, document.indexes);
  const canEdit = may(document, "write");
  const [trouble, bar, walks, list] = [h("div"), h("div", { class: "row" }), h("div"), h("div")];
  /** The view of the filters and of the address. The table follows when its page has arrived. */
  let view;
  /** The view of the table, with its `source` and first `rows`; undefined without a table. */
  let listed;
  let source;
  /** The error that says that the key may not read the objects. */
  let denial;
  /** Ends the requests and walks of the view. */
  let viewing = new AbortController();

  /** Makes `wanted` the view. `showControls` shows its filters and its count. */
  const select = (wanted) => {
    viewing.abort();
    viewing = new AbortController();
    view = wanted;
    prefix.value = view.prefix;
    if (!signal.aborted) storeView(name, view);
    const walking = Promise.withResolvers();
    source = {
      name,
      state,
      types,
      canEdit,
      view: selectionOf(view, types),
      signal: AbortSignal.any([signal, viewing.signal]),
      showProgress: (panel) => walking.resolve(walks.append(panel)),
    };
    walks.replaceChildren();
    const total = h("div");
    const counted = countElement(source).then((element) => element && total.append(element));
    const showControls = () => bar.replaceChildren(total, ...activeFilters(wanted, change));
    return { counted, walking: walking.promise, showControls };
  };

  /** Returns when the view is complete, or has a walk whose progress it can show. */
  const load = async (wanted) => {
    const { counted, walking, showControls } = select(wanted);
    const own = source;
    const controls = Promise.race([counted, walking]);
    const showPage = async (page) => {
      await controls;
      if (own.signal.aborted) return;
      listed = { view: wanted, source: own, rows: page.items };
      list.replaceChildren(listing(own, page, change));
      list.inert = false;
    };
    list.ariaBusy = "true";
    const read = readPage(own).then(showPage, (error) => own.signal.aborted || refuse(error));
    const isWalking = await Promise.race([read.then(() => false), walking.then(() => true)]);
    if (own.signal.aborted) return;
    list.inert = isWalking && listed?.source !== own;
    list.ariaBusy = null;
    showControls();
  };

  /** The table stays, and the filters return to those of the table. */
  const refuse = async (error) => {
    list.inert = false;
    list.ariaBusy = null;
    if (error.status === 403) denial = error;
    const isAll = !view.prefix && !view.where.length && !view.order;
    if (!listed && (isAll || error.status !== 400)) return list.replaceChildren(failure(error));

    const asked = [view.prefix, ...view.where, view.order && `order ${view.order}`];
    const title = h("p", {}, `Not applied: ${asked.filter(Boolean).join(", ") || "no filters"}`);
    trouble.replaceChildren(
      h("div", { class: "answer bad", role: "alert" }, title, problem(error)),
    );
    if (!listed) return load(ALL_OBJECTS);
    select(listed.view).showControls();
    // `select` has aborted the signal with which the table reads its rows.
    Object.assign(listed.source, source);
  };
  const change = (changed) => {
    trouble.replaceChildren();
    return load({ ...view, prefix: "", ...changed });
  };

  const prefix = h("input", {
    type: "search",
    autocomplete: "off",
    spellcheck: "false",
    enterkeyhint: "go",
    oninput: () => change({ prefix: prefix.value }),
  });
  const open = (event) => {
    event.preventDefault();
    if (prefix.value) location.hash = href("classes", name, "objects", prefix.value);
  };
  const label = h("span", {}, "Beginning of the id ", h("small", {}, "Enter opens it"));

  await load(readView(query));
  if (denial) throw denial;
  // Without a declared state, objects show which fields there are. A walk has found none yet.
  let rows = listed?.rows ?? [];
  if (!state.keys.length && !rows.length) {
    rows = (await readPage({ ...source, view: ALL_OBJECTS }).catch(() => ({ items: [] }))).items;
  }
  const keys = types.queryable(fieldsOf(state, rows));
  const add = (condition) => change({ where: [...new Set([...view.where, condition])] });
  return [
    h(
      "div",
      { class: "row filters" },
      h("form", { onsubmit: open }, h("label", {}, label, prefix)),
      filterForm(types, keys, add),
    ),
    totalsForm(types, keys, () => source),
    h("div", { class: "selected" }, trouble, bar, walks, list),
    !canEdit && missingScope(document, "write", "change objects"),
  ];
}

/** A button for each condition and for the order, which removes it. */
function activeFilters({ prefix, where, order }, change) {
  if (prefix && (where.length > 0 || order)) {
    return [h("small", {}, "The filters and the order apply again when the id is empty.")];
  }
  const chip = (text, rest) =>
    button([text, " ×"], () => change(rest), { class: "chip", "aria-label": `Remove ${text}` });
  return [
    ...where.map((one) => chip(one, { where: where.filter((other) => other !== one) })),
    ...(order ? [chip(`order ${order}`, { order: "" })] : []),
  ];
}

const storedKeys = (rows) => [...new Set(rows.flatMap(({ fields }) => Object.keys(fields)))];

/** The declared fields, or else those that the objects have, without the entries of collections. */
const fieldsOf = (state, rows) =>
  state.keys.length > 0 ? state.keys : storedKeys(rows).filter((key) => !key.includes("/"));

/** The table, and a button for its next page. */
function listing(source, first, change) {
  const { state, view } = source;
  if (!first.items.length && !first.next) {
    const isAll = !view.prefix && !hasConditions(view);
    const none = "The class has no objects. A call that writes creates one.";
    return h("p", { class: "empty" }, isAll ? none : "No object matches.");
  }

  const rows = [];
  const slot = h("div", { class: "objects" });
  const notes = h("p", { class: "omissions" });
  let cursor;
  const append = ({ items, next }) => {
    rows.push(...items);
    const keys = fieldsOf(state, rows).slice(0, COLUMNS_MAX);
    const columns = ["id", ...keys.map((key) => heading(source, key, change)), "version"];
    slot.replaceChildren(
      table(
        "Objects",
        columns,
        rows.map((row) => cells(source, keys, row)),
      ),
    );
    notes.replaceChildren(...omissions(state, rows, keys).map((note) => h("small", {}, note)));
    cursor = next;
    more.hidden = next === null;
  };
  const more = button("Show more", async () => append(await readPage(source, cursor)));
  append(first);
  return h("div", {}, slot, more, notes);
}

/** Sentences about what the table with the `columns` does not show. */
function omissions(state, rows, columns) {
  const others = [...new Set([...state.keys, ...storedKeys(rows)])].filter(
    (key) => !columns.includes(key),
  );
  const isEntry = (key) => key.includes("/") && !state.keys.includes(key);
  const hidden = others.filter((key) => !isEntry(key));
  const stored = others.filter(isEntry).map((key) => key.split("/")[0]);
  const collections = [...new Set([...state.collections, ...stored])];
  const notes = [
    hidden.length > 0 &&
      `${count(hidden.length, "field has", "fields have")} no column: ${hidden.join(", ")}.`,
    collections.length > 0 && `The entries of ${collections.join(", ")} have no columns.`,
    rows.some(({ isPartial }) => isPartial) &&
      `The table reads only the first ${READ_FIELDS_MAX} fields of each object.`,
    rows.some(({ omitted }) => omitted?.length) &&
      "A cell with … has a value that is too large for the table, or is not JSON.",
  ].filter(Boolean);
  return notes.length > 0 ? [...notes, "The page of an object has all its fields."] : [];
}

/** The name of a column. It orders the objects by the field, and then reverses that. */
function heading({ types, view: { order } }, key, change) {
  if (!types.of(key).isOrdered || !types.queryable([key]).includes(key)) return key;
  const arrow = (order === key && " ↑") || (order === `-${key}` && " ↓");
  const sort = () => change({ order: order === key ? `-${key}` : key });
  return button([key, arrow], sort, { class: "plain", "aria-label": `Order by ${key}` });
}

/** The cells of a row. An edit reads the object again, and changes `row` accordingly. */
function cells(source, keys, row) {
  const { name, state, types } = source;
  const { id } = row;
  const version = h("span", { class: "empty" });
  const values = keys.map(() => h("span", { class: "value" }));
  const content = (key) => {
    if (Object.hasOwn(row.fields, key)) return valueElement(row.fields[key], types.of(key));
    return h("span", { class: "empty" }, row.isPartial || row.omitted?.includes(key) ? "…" : "–");
  };
  const draw = () => {
    keys.forEach((key, at) => {
      const [earlier, current] = [values[at].firstChild, content(key)];
      if (earlier && !earlier.isEqualNode(current)) values[at].classList.add("changed");
      values[at].replaceChildren(current);
      editors[at].hidden = !source.canEdit || row.isDeleted === true;
    });
    version.replaceChildren(row.version);
    mark.replaceChildren(...(row.isDeleted ? [" ", badge("deleted", "bad deleted")] : []));
  };

  const edit = async (key) => {
    try {
      const saved = await editInDialog(state, ["classes", name, "objects", id], key, source.signal);
      if (saved) row.fields[key] = saved.value;
      draw();
    } catch (error) {
      if (!(error instanceof ObjectGone)) throw error;
      notify(error);
    }
    const [current] = await readRows(source, [id]);
    Object.assign(
      row,
      current ? { omitted: [], isPartial: false, ...current } : { isDeleted: true },
    );
    draw();
    if (row.isDeleted) opener.focus();
  };
  const editors = keys.map((key) =>
    button("✎", () => edit(key), { class: "plain edit", "aria-label": `Edit ${key} of ${id}` }),
  );
  const opener = h("a", { href: href("classes", name, "objects", id), title: id }, shortId(id));
  const mark = h("span");
  draw();
  const fields = values.map((value, at) => h("div", { class: "cell" }, value, editors[at]));
  return [[opener, mark], ...fields, version];
}

/** Keeps both ends of a long id: those of related objects often differ only at the end. */
const shortId = (id) => id.replace(/^(.{8}).{19,}(.{6})$/su, "$1…$2");
