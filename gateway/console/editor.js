// Edits the value of one field, with inputs for its declared type or as JSON.

import { button, exclusively, failure, h } from "./dom.js";
import { readField } from "./field-pages.js";
import { InvalidInput, emptyInput, filledInput, jsonInput } from "./form.js";
import { ChangedMeanwhile, ObjectGone, submitOnce, writeObject } from "./write.js";

/** A value with more characters of JSON would have too many inputs. */
const FORM_CHARS_MAX = 4000;

/**
 * Writes a field, if the object still has the ETag `tag`, or does not exist for null. The field
 * expires at `expires`, if that is given. With `force`, the value need not fit the declared state.
 */
export function writeField(state, names, key, value, { tag, expires, force }) {
  // A new object must name the state version of its values.
  const version = !tag && state.version > 1 && { "$state-version": state.version };
  const body = {
    fields: { ...version, [key]: value },
    expires_at_ms: expires && { [key]: expires },
  };
  return writeObject("PATCH", names, { tag, body, query: { force: force || null } });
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

  let isEdited = false;
  input.element.addEventListener("input", () => (isEdited = true), { capture: true });
  const toJson = () => {
    const shown = entered(input);
    // The browser points to the invalid input. The stored value would replace what the user typed.
    if (shown === undefined && isEdited) return;
    input = asJson(shown === undefined ? value : shown);
    element.replaceChildren(input.element);
    focusInput(element);
  };
  const change = button("Edit as JSON", toJson, { class: "plain" });
  const element = h("div", {}, input.element, change);
  return { element, read: () => input.read() };
}

/** The value of an input, or undefined while it is invalid. */
function entered(input) {
  try {
    return input.read();
  } catch {
    return undefined;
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
      const value = input.read();
      if (value?.$delete) throw new Error("To delete a field, use its button Delete.");
      result.replaceChildren();
      await save(value, force);
    } catch (error) {
      if (error instanceof InvalidInput) return;
      const insist = button("Save anyway", () => exclusively(submit, () => attempt(true)), {
        class: "danger",
      });
      result.replaceChildren(failure(error), ...(canBeForced(error) ? [insist] : []));
    }
  };
  const submit = h("button", { class: "primary" }, "Save");
  const onsubmit = submitOnce(() => attempt(false));
  const buttons = h(
    "div",
    { class: "row" },
    submit,
    cancel && h("button", { type: "button", onclick: cancel }, "Cancel"),
  );
  return h("form", { onsubmit }, input.element, buttons, result);
}

/** Whether the host has refused a value because of the declared state. Its hint says so. */
const canBeForced = ({ problem }) => problem?.code === "invalid" && /\bforce\b/.test(problem.hint);

/** The error of a write that another one has come before. `current` says what the value is now. */
export const changedMeanwhile = (current, cause) =>
  new Error(
    `Not saved: the object has changed meanwhile. ${current} Save again to store your value.`,
    {
      cause,
    },
  );

/**
 * Edits a field of an existing object in a dialog. Returns `{value, version}` if the user has
 * saved, or else null. Throws `ObjectGone` if the object has been deleted.
 */
export async function editInDialog(state, names, key, signal) {
  let stored = await readField(names, key, signal);
  if (!stored.tag) throw new ObjectGone();
  let saved = null;
  let gone = null;
  let saving = null;
  const write = async (value, force) => {
    try {
      const response = await writeField(state, names, key, value, { ...stored, force });
      saved = { value, version: (await response.json()).version };
    } catch (error) {
      if (!(error instanceof ChangedMeanwhile)) throw error;
      stored = await readField(names, key, signal);
      if (!stored.tag) throw new ObjectGone();
      const current = JSON.stringify(stored.value)?.slice(0, 200) ?? "no value";
      throw changedMeanwhile(`The field has ${current} now.`, error);
    }
  };
  const save = async (value, force) => {
    saving = write(value, force).catch((error) => {
      if (!(error instanceof ObjectGone)) throw error;
      gone = error;
    });
    await saving.finally(() => (saving = null));
    dialog.close();
  };

  const title = `Edit ${names.at(-1)}`;
  const form = editor(fieldInput(state, key, key, stored.value), save, () => dialog.close());
  const dialog = h("dialog", { class: "editor", "aria-label": title }, h("h2", {}, title), form);
  document.body.append(dialog);
  dialog.showModal();
  signal.addEventListener("abort", () => dialog.close());
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
  await saving; // closing the dialog does not stop a write
  if (gone) throw gone;
  return saved;
}
