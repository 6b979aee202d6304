// The fields of an object, with an editor for each.

import { badge, block, button, confirmed, field, h, json, sequential } from "./dom.js";
import {
  changedMeanwhile,
  editor,
  fieldInput,
  focusInput,
  readFields,
  writeField,
} from "./editor.js";
import { typeName } from "./schema.js";

/** Fields that the page shows. */
const FIELDS_MAX = 1000;

/** Shows and edits the fields of the object with this path. */
export class FieldTable {
  /** The object's ETag when it was read last; null if it does not exist. */
  tag = null;
  /** What the class declares. */
  state;
  element;
  version = h("p");
  #names;
  #signal;
  #list = h("ul", { class: "fields" });
  #note = h("p", { class: "empty" });
  /** By key. */
  #rows = new Map();

  constructor(state, names, signal) {
    this.state = state;
    this.#names = names;
    this.#signal = signal;
    this.element = h("div", {}, this.#list, this.#note, this.#newField());
  }

  /** Reads the fields again. Open editors stay as they are. */
  refresh = sequential(() => this.#refresh());

  async #refresh() {
    const { items, next, tag } = await readFields(this.#names, { limit: FIELDS_MAX }, this.#signal);
    this.tag = tag;
    // The declared fields come first, also those without a value. Beyond the first fields, that is
    // not known.
    const values = new Map(next ? [] : this.state.keys.map((key) => [key, undefined]));
    for (const { key, value } of items) values.set(key, value);
    const rows = [...values].map(([key, value]) => {
      const row = this.#rows.get(key) ?? fieldRow(this, key);
      row.show(value);
      return [key, row];
    });
    const earlier = this.#rows;
    this.#rows = new Map(rows);
    // a row that stays is not moved: its editor would lose the focus
    for (const [key, { element }] of earlier) if (!this.#rows.has(key)) element.remove();
    rows.forEach(
      ([key, { element }], at) =>
        earlier.has(key) || this.#list.insertBefore(element, this.#list.children[at] ?? null),
    );
    const missing = "This object has no state yet. Its first committed write creates it.";
    this.version.textContent = tag ? `Version ${tag.match(/(?<=\.)\d+/)}` : missing;
    this.#note.textContent = next
      ? `These are the first ${FIELDS_MAX} fields.`
      : rows.length
        ? ""
        : "No fields";
  }

  /** See `writeField`. */
  async write(key, value, options) {
    try {
      await writeField(this.#names, key, value, options);
    } finally {
      await this.refresh();
    }
  }

  #newField() {
    const key = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
    const slot = h("div");
    let value;
    const reset = () => {
      value = {
        ...fieldInput(this.state, key.value, "Value"),
        schema: this.state.schemaOf(key.value),
      };
      slot.replaceChildren(value.element);
    };
    key.addEventListener("input", () => this.state.schemaOf(key.value) === value.schema || reset());
    reset();

    const save = async (entered, force) => {
      if (this.#rows.has(key.value)) throw new Error("This field is in the list above.");
      await this.write(key.value, entered, { tag: this.tag, force });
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

/** A field with its buttons. `show` changes the displayed value. */
function fieldRow(table, key) {
  let stored;
  let text = null;
  const value = h("div");
  const edit = () => {
    let { tag } = table;
    const close = () => {
      form.replaceWith(actions);
      actions.firstChild.focus();
    };
    const save = async (changed, force) => {
      try {
        await table.write(key, changed, { tag, force });
        close();
      } catch (error) {
        if (error.status !== 412) throw error;
        tag = table.tag;
        throw changedMeanwhile("The current value is shown above.", error);
      }
    };
    const form = editor(fieldInput(table.state, key, `New value of ${key}`, stored), save, close);
    form.addEventListener("keydown", (event) => event.key === "Escape" && close());
    actions.replaceWith(form);
    focusInput(form);
  };
  const remove = async () => {
    const { tag } = table;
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
    const changed = JSON.stringify(current, null, 2);
    if (changed === text) return;
    value.replaceChildren(display(current));
    value.classList.toggle("changed", text !== null);
    actions.lastChild.hidden = current === undefined;
    stored = current;
    text = changed;
  };
  const schema = table.state.schemaOf(key);
  const name = h("code", { title: schema && typeName(schema) }, key);
  return { element: h("li", {}, name, value, actions), show };
}

/** Values that are not JSON come as `{"$text": ...}` or `{"$base64": ...}`. */
function display(value) {
  if (value === undefined) return h("span", { class: "empty" }, "not set");
  if (typeof value?.$text === "string") return block(value.$text);
  if (typeof value?.$base64 === "string") {
    return h("div", {}, h("p", {}, badge("base64")), block(value.$base64));
  }
  return json(value);
}
