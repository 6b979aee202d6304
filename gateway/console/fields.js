// The fields of an object, with an editor for each.

import {
  badge,
  block,
  button,
  confirmed,
  field,
  h,
  json,
  notify,
  sequential,
  time,
} from "./dom.js";
import { changedMeanwhile, editor, fieldInput, focusInput, writeField } from "./editor.js";
import { FieldPager, fieldOf, readField, versionOf } from "./field-pages.js";
import { may, missingScope } from "./permissions.js";
import { DeclaredState, typeName } from "./schema.js";
import { ChangedMeanwhile, ObjectGone } from "./write.js";

/** Fields that one page of the search for undeclared fields examines. */
const PAGE_FIELDS = 1000;
/** Entries on one page of a collection. */
const PAGE_ENTRIES = 25;

/** Shows and edits the fields of the object with this path. `document` describes its class. */
export class FieldTable {
  /** The object's ETag when it was read last; null if it does not exist. */
  tag = null;
  /** What the class declares. */
  state;
  canWrite;
  element;
  version = h("p");
  names;
  signal;
  /** Whether the page has shown the object. Its writes and calls then never create the object. */
  hasExisted = false;
  /** The list of the fields outside of collections, and then a list for each collection. */
  #lists;

  constructor(document, names, signal) {
    this.state = new DeclaredState(document);
    this.canWrite = may(document, "write");
    this.names = names;
    this.signal = signal;
    this.#lists = [undefined, ...this.state.collections].map((name) => fieldList(this, name));
    this.element = h(
      "div",
      {},
      this.#lists.map(({ element }) => element),
      this.canWrite ? this.#newField() : missingScope(document, "write", "change the object"),
    );
  }

  /** Reads the fields again. Open editors stay as they are. */
  refresh = sequential(() => this.#refresh());

  async #refresh() {
    const [tag] = await Promise.all(this.#lists.map((list) => list.refresh()));
    this.tag = tag;
    this.hasExisted ||= tag !== null;
    const missing = this.hasExisted
      ? "This object no longer exists. To create it again, reload the page."
      : "This object has no state yet. Its first committed write creates it.";
    this.version.textContent = tag ? `Version ${versionOf(tag)}` : missing;
  }

  /** See `writeField`. */
  async write(key, value, options) {
    if (this.hasExisted && !options.tag) throw new ObjectGone();
    try {
      await writeField(this.state, this.names, key, value, options);
    } finally {
      // The failure of this read must not hide the outcome of the write.
      await this.refresh().catch(() => {});
    }
  }

  #newField() {
    const key = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
    const slot = h("div");
    let value;
    let isEdited = false;
    slot.addEventListener("input", () => (isEdited = true), { capture: true });
    const reset = () => {
      isEdited = false;
      value = {
        ...fieldInput(this.state, key.value, "Value"),
        schema: this.state.schemaOf(key.value),
      };
      slot.replaceChildren(value.element);
    };
    // A value that the user has entered stays. The host checks it against the type of the key.
    key.addEventListener("input", () => {
      if (!isEdited && this.state.schemaOf(key.value) !== value.schema) reset();
    });
    reset();

    const save = async (entered, force) => {
      // The write succeeds only if the object is unchanged since before this read of the field.
      const { tag } = this;
      const name = key.value;
      const stored = await readField(this.names, name, this.signal);
      if (this.hasExisted && !(tag && stored.tag)) throw new ObjectGone();
      if (stored.value !== undefined) {
        throw new Error(`Not added: ${name} exists already. Edit it to change its value.`);
      }
      await this.write(name, entered, { tag, force });
      notify(`The field ${name} is added.`);
      details.open = false;
      details.firstChild.focus();
      key.value = "";
      reset();
    };
    const hint = this.state.collections.map((name) => `${name}/…`).join(", ");
    const input = { element: [field("Key", hint, key), slot], read: () => value.read() };
    const details = h("details", {}, h("summary", {}, "Add a field"), editor(input, save));
    return details;
  }
}

/**
 * A page of the entries of a collection. Without a collection, it has all declared fields, and a
 * page of the undeclared fields. `refresh` returns the object's ETag.
 */
function fieldList(table, collection) {
  const { names, signal, state } = table;
  const declared = collection ? [] : state.keys;
  const range = collection
    ? { prefix: `${collection}/`, limit: PAGE_ENTRIES }
    : { prefix: "", limit: PAGE_FIELDS };
  const noun = collection ? `entries of ${collection}` : "undeclared fields";
  const list = h("ul", { class: "fields" });
  const empty = h("p", { class: "empty" }, collection ? "No entries" : "No fields");
  /** By key. */
  let rows = new Map();
  const refresh = sequential(async () => {
    const page = await pager.read();
    const listed = page.items.map(({ key }) => key);
    const edited = [...rows.keys()].filter((key) => rows.get(key).isEdited());
    const own = listed.filter((key) => state.collectionOf(key) === collection);
    const keys = [...new Set([...declared, ...own, ...edited])];
    const read = (key) =>
      page.isComplete || listed.includes(key) ? fieldOf(page, key) : readField(names, key, signal);
    const fields = await Promise.all(keys.map(read));

    const earlier = rows;
    rows = new Map(keys.map((key) => [key, earlier.get(key) ?? fieldRow(table, key)]));
    // a row that stays is not moved: its editor would lose the focus
    for (const [key, { element }] of earlier) if (!rows.has(key)) element.remove();
    [...rows].forEach(([key, { element, show }], at) => {
      show(fields[at]);
      if (!earlier.has(key)) list.insertBefore(element, list.children[at] ?? null);
    });
    empty.hidden = rows.size > 0 || (!collection && state.collections.length > 0);
    return page.tag;
  });
  const pager = new FieldPager({ ...range, names, signal }, noun, refresh);
  const heading = collection && h("h3", {}, h("code", {}, collection));
  const content = [heading, list, empty, pager.element];
  return { element: h("div", { class: collection && "collection" }, content), refresh };
}

/** A field with its buttons. `show` changes the displayed `StoredField`. */
function fieldRow(table, key) {
  let stored;
  let text = null;
  const value = h("div");
  const edit = () => {
    let seen = stored;
    const close = () => {
      form.replaceWith(actions);
      actions.firstChild.focus();
    };
    const save = async (changed, force) => {
      try {
        await table.write(key, changed, { ...seen, force });
        close();
      } catch (error) {
        if (!(error instanceof ChangedMeanwhile)) throw error;
        if (stored.tag) seen = stored;
        throw changedMeanwhile("The current value is shown above.", error);
      }
    };
    const input = fieldInput(table.state, key, `New value of ${key}`, stored.value);
    const form = editor(input, save, close);
    form.addEventListener("keydown", (event) => event.key === "Escape" && close());
    actions.replaceWith(form);
    focusInput(form);
  };
  const remove = async () => {
    const { tag } = stored;
    if (await confirmed(`Delete the field ${key}?`, "Delete")) {
      await table.write(key, { $delete: true }, { tag });
    }
  };
  const actions = h(
    "div",
    { class: "row" },
    button("Edit", edit, { "aria-label": `Edit ${key}` }),
    button("Delete", remove, { "aria-label": `Delete ${key}` }),
  );
  const show = (current) => {
    stored = current;
    const changed = JSON.stringify({ ...current, tag: undefined });
    if (changed === text) return;
    const expiry = current.expires ? [h("small", {}, "expires ", time(current.expires))] : [];
    value.replaceChildren(display(current.value, schema?.default), ...expiry);
    value.classList.toggle("changed", text !== null);
    actions.lastChild.hidden = current.value === undefined;
    text = changed;
  };
  const schema = table.state.schemaOf(key);
  const name = h("code", { title: schema && typeName(schema) }, key);
  const element = h("li", {}, name, value, table.canWrite && actions);
  return { element, show, isEdited: () => element.querySelector("form") !== null };
}

/** Values that are not JSON come as `{"$text": ...}` or `{"$base64": ...}`. */
function display(value, initial) {
  if (value === undefined) {
    const seen =
      initial !== undefined && `, so it has its initial value ${JSON.stringify(initial)}`;
    return h("span", { class: "empty" }, "not set", seen);
  }
  if (typeof value?.$text === "string") return block(value.$text);
  if (typeof value?.$base64 === "string") {
    return h("div", {}, h("p", {}, badge("base64")), block(value.$base64));
  }
  return json(value);
}
