// The fields of an object, with an editor for each.

import { parse, path, send } from "./api.js";
import { badge, block, button, confirmed, failure, h, json, sequential } from "./dom.js";
import { InvalidInput, jsonInput } from "./form.js";

/** Fields that the page shows. */
const FIELDS_MAX = 1000;

/** Shows and edits the fields of the object with this path. */
export class FieldTable {
  /** The object's ETag when it was read last; null if it does not exist. */
  tag = null;
  element;
  version = h("p");
  #names;
  #signal;
  #list = h("ul", { class: "fields" });
  #note = h("p", { class: "empty" });
  /** By key. */
  #rows = new Map();

  constructor(names, signal) {
    this.#names = names;
    this.#signal = signal;
    this.element = h("div", {}, this.#list, this.#note, this.#newField());
  }

  /** Reads the fields again. Open editors stay as they are. */
  refresh = sequential(() => this.#refresh());

  async #refresh() {
    const { items, next, tag } = await this.#read();
    this.tag = tag;
    const rows = items.map(({ key, value }) => {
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
    this.version.textContent = tag ? `Version ${tag.match(/\d+(?="$)/)}` : missing;
    this.#note.textContent = next
      ? `These are the first ${FIELDS_MAX} fields.`
      : items.length
        ? ""
        : "No fields";
  }

  async #read() {
    try {
      const url = path([...this.#names, "fields"], { limit: FIELDS_MAX });
      const response = await send("GET", url, { signal: this.#signal });
      return { ...parse(await response.text()), tag: response.headers.get("etag") };
    } catch (error) {
      if (error.status !== 404) throw error;
      return { items: [], next: null, tag: null };
    }
  }

  /** Writes a field, if the object still has the ETag `tag`, or does not exist for null. */
  async write(key, value, tag) {
    const headers = tag ? { "if-match": tag } : { "if-none-match": "*" };
    try {
      await send("PATCH", path(this.#names), { body: { fields: { [key]: value } }, headers });
    } finally {
      await this.refresh();
    }
  }

  #newField() {
    const key = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
    const save = async (value) => {
      if (this.#rows.has(key.value)) throw new Error("The object has this field already.");
      await this.write(key.value, value, this.tag);
      details.open = false;
      details.firstChild.focus();
      form.reset();
    };
    const form = editor("Value", "", save, { before: h("label", {}, h("span", {}, "Key"), key) });
    const details = h("details", {}, h("summary", {}, "Add a field"), form);
    return details;
  }
}

/** A form for a JSON value. `save` gets the value. */
function editor(label, text, save, { before, buttons } = {}) {
  const input = jsonInput(label, "JSON", text);
  const result = h("div");
  const submit = async (event) => {
    event.preventDefault();
    result.replaceChildren();
    try {
      await save(input.read());
    } catch (error) {
      if (!(error instanceof InvalidInput)) result.replaceChildren(failure(error));
    }
  };
  return h(
    "form",
    { onsubmit: submit },
    before,
    input.element,
    h("div", { class: "row" }, h("button", { class: "primary" }, "Save"), buttons),
    result,
  );
}

/** A field with its buttons. `show` changes the displayed value. */
function fieldRow(table, key) {
  let text;
  const value = h("div");
  const edit = () => {
    let { tag } = table;
    const close = () => {
      form.replaceWith(actions);
      actions.firstChild.focus();
    };
    const save = async (changed) => {
      try {
        await table.write(key, changed, tag);
        close();
      } catch (error) {
        if (error.status !== 412) throw error;
        tag = table.tag;
        throw new Error(
          "Not saved: the object has changed meanwhile. The current value is shown above. " +
            "Save again to replace it.",
          { cause: error },
        );
      }
    };
    const cancel = h("button", { type: "button", onclick: close }, "Cancel");
    const form = editor(`New value of ${key}`, text, save, { buttons: cancel });
    form.addEventListener("keydown", (event) => event.key === "Escape" && close());
    actions.replaceWith(form);
    form.querySelector("textarea").focus();
  };
  const remove = async () => {
    const { tag } = table;
    if (await confirmed(`Delete the field ${key}?`, "Delete")) {
      await table.write(key, { $delete: true }, tag);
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
    value.classList.toggle("changed", text !== undefined);
    text = changed;
  };
  return { element: h("li", {}, h("code", {}, key), value, actions), show };
}

/** Values that are not JSON come as `{"$text": ...}` or `{"$base64": ...}`. */
function display(value) {
  if (typeof value?.$text === "string") return block(value.$text);
  if (typeof value?.$base64 === "string") {
    return h("div", {}, h("p", {}, badge("base64")), block(value.$base64));
  }
  return json(value);
}
