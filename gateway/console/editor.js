// Edits the value of one field, with inputs for its declared type or as JSON.

import { parse, path, send } from "./api.js";
import { button, failure, h } from "./dom.js";
import { InvalidInput, emptyInput, filledInput, jsonInput } from "./form.js";

/** A value with more characters of JSON would have too many inputs. */
const FORM_CHARS_MAX = 4000;

/**
 * Reads fields of the object with the path `names`: `{items, next, tag}`. The ETag `tag` is null if
 * the object does not exist.
 */
export async function readFields(names, query, signal) {
  try {
    const response = await send("GET", path([...names, "fields"], query), { signal });
    return { ...parse(await response.text()), tag: response.headers.get("etag") };
  } catch (error) {
    if (error.status !== 404) throw error;
    return { items: [], next: null, tag: null };
  }
}

/**
 * Writes a field, if the object still has the ETag `tag`, or does not exist for null. With `force`,
 * the value need not fit the declared state.
 */
export function writeField(names, key, value, { tag, force }) {
  const headers = tag ? { "if-match": tag } : { "if-none-match": "*" };
  const url = path(names, { force: force || null });
  return send("PATCH", url, { body: { fields: { [key]: value } }, headers });
}

/**
 * An input for a field: `{element, read}`. `value` is undefined if the field has none. It takes
 * JSON if the field has no type, if its value does not fit that, or if the user prefers it.
 */
export function fieldInput(state, key, label, value) {
  const schema = state.schemaOf(key);
  const asJson = (shown) => jsonInput(label, "JSON", JSON.stringify(shown, null, 2));
  const typed = () => {
    if (!schema) return null;
    if (value === undefined) return emptyInput(schema, label, state.defs);
    const isSmall = JSON.stringify(value).length <= FORM_CHARS_MAX;
    return isSmall ? filledInput(schema, label, state.defs, value) : null;
  };
  let input = typed();
  if (!input) return asJson(value);

  const toJson = () => {
    input = asJson(entered(input, value));
    element.replaceChildren(input.element);
    focusInput(element);
  };
  const change = button("Edit as JSON", toJson, { class: "plain" });
  const element = h("div", {}, input.element, change);
  return { element, read: () => input.read() };
}

/** The value of an input, or `otherwise` while it is invalid. */
function entered(input, otherwise) {
  try {
    return input.read();
  } catch {
    return otherwise;
  }
}

/** Moves the focus to the first control inside of `element`. */
export const focusInput = (element) =>
  element.querySelector("input, select, textarea, button").focus();

/**
 * A form around an input. `save` gets the value, and whether the user insists on one that the host
 * has refused. The form has a button for `cancel`, if that is given.
 */
export function editor(input, save, cancel) {
  const result = h("div");
  const attempt = async (force) => {
    try {
      await save(input.read(), force);
      result.replaceChildren();
    } catch (error) {
      if (error instanceof InvalidInput) return;
      const insist = button("Save anyway", () => attempt(true), { class: "danger" });
      result.replaceChildren(failure(error), ...(canBeForced(error) ? [insist] : []));
    }
  };
  const onsubmit = (event) => {
    event.preventDefault();
    attempt(false);
  };
  const buttons = h(
    "div",
    { class: "row" },
    h("button", { class: "primary" }, "Save"),
    cancel && h("button", { type: "button", onclick: cancel }, "Cancel"),
  );
  return h("form", { onsubmit }, input.element, buttons, result);
}

/** Whether the host has refused a value because of the declared state. Its hint says so. */
const canBeForced = ({ problem }) => problem?.code === "invalid" && /\bforce\b/.test(problem.hint);

/** The error of a write that another one has come before. `current` says what the value is now. */
export const changedMeanwhile = (current, cause) =>
  new Error(`Not saved: the object has changed meanwhile. ${current} Save again to replace it.`, {
    cause,
  });

/** Edits a field in a dialog. Returns `{value, version}` if the user has saved, or else null. */
export async function editInDialog(state, names, key, signal) {
  const read = async () => {
    const { items, tag } = await readFields(names, { prefix: key, limit: 1 }, signal);
    return { tag, value: items.find((item) => item.key === key)?.value };
  };
  let stored = await read();
  let saved = null;
  const save = async (value, force) => {
    try {
      const response = await writeField(names, key, value, { tag: stored.tag, force });
      saved = { value, version: (await response.json()).version };
      dialog.close();
    } catch (error) {
      if (error.status !== 412) throw error;
      stored = await read();
      const current = JSON.stringify(stored.value)?.slice(0, 200) ?? "no value";
      throw changedMeanwhile(`The field has ${current} now.`, error);
    }
  };

  const title = `Edit ${names.at(-1)}`;
  const form = editor(fieldInput(state, key, key, stored.value), save, () => dialog.close());
  const dialog = h("dialog", { class: "editor", "aria-label": title }, h("h2", {}, title), form);
  document.body.append(dialog);
  dialog.showModal();
  signal.addEventListener("abort", () => dialog.close());
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
  return saved;
}
