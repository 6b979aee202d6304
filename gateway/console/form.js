// Inputs for values of WIT types. Each is `{element, read}`: `read` returns the value in the JSON
// form of the API.

import { parse } from "./api.js";
import { h } from "./dom.js";
import { INTEGERS } from "./types.js";

/** Creates the inputs for a value of `type`. */
export function input(type, label) {
  const create = INPUTS[type?.kind] ?? (type?.kind in INTEGERS ? integer : unknown);
  return create(type, label);
}

const INPUTS = {
  bool,
  char,
  string,
  f32: float,
  f64: float,
  list,
  option,
  record,
  tuple,
  variant,
  result,
  enum: choice,
  flags,
};

/**
 * A labelled control. `check` returns its value, or throws an error with the reason why it is
 * invalid.
 */
function field(label, hint, control, check) {
  const element = h("label", {}, h("span", {}, label, " ", h("small", {}, hint)), control);
  const read = () => {
    control.setCustomValidity("");
    try {
      return check(control.value);
    } catch (error) {
      control.setCustomValidity(error.message);
      control.reportValidity();
      throw new InvalidInput();
    }
  };
  control.addEventListener("input", () => control.setCustomValidity(""));
  return { element, read };
}

/** The browser has shown the user which input is invalid. */
export class InvalidInput extends Error {}

const line = (attributes) =>
  h("input", { autocomplete: "off", spellcheck: "false", ...attributes });

function integer({ kind }, label) {
  const { min, max } = INTEGERS[kind];
  return field(label, kind, line({ inputmode: "numeric" }), (text) => {
    const isValid = /^-?\d+$/.test(text.trim()) && BigInt(text) >= min && BigInt(text) <= max;
    if (!isValid) throw new Error(`Enter a whole number from ${min} to ${max}.`);
    return JSON.rawJSON(String(BigInt(text)));
  });
}

function float({ kind }, label) {
  return field(label, kind, line({ inputmode: "decimal" }), (text) => {
    if (!text.trim() || !Number.isFinite(Number(text))) throw new Error("Enter a number.");
    return Number(text);
  });
}

function char({ kind }, label) {
  return field(label, kind, line({ size: 2 }), (text) => {
    if ([...text].length !== 1) throw new Error("Enter one character.");
    return text;
  });
}

function string({ kind }, label) {
  return field(label, kind, line(), (text) => text);
}

function bool(_, label) {
  const box = h("input", { type: "checkbox" });
  return { element: h("label", { class: "check" }, box, label), read: () => box.checked };
}

function choice({ members }, label) {
  const options = members.map(({ name }) => h("option", {}, name));
  return field(label, "enum", h("select", {}, options), (name) => name);
}

function flags({ members }, label) {
  const boxes = members.map(({ name }) => ({ name, ...bool(null, name) }));
  const read = () => boxes.filter((box) => box.read()).map(({ name }) => name);
  return {
    element: group(
      label,
      "flags",
      boxes.map(({ element }) => element),
    ),
    read,
  };
}

const group = (label, hint, ...content) =>
  h("fieldset", {}, h("legend", {}, label, " ", h("small", {}, hint)), content);

function record({ members }, label) {
  const inputs = members.map(({ name, type }) => ({ name, ...input(type, name) }));
  const read = () => Object.fromEntries(inputs.map((member) => [member.name, member.read()]));
  return {
    element: group(
      label,
      "record",
      inputs.map(({ element }) => element),
    ),
    read,
  };
}

function tuple({ types }, label) {
  const inputs = types.map((type, index) => input(type, `${index + 1}`));
  return {
    element: group(
      label,
      "tuple",
      inputs.map(({ element }) => element),
    ),
    read: () => inputs.map(({ read }) => read()),
  };
}

function option({ types: [some] }, label) {
  const given = h("input", { type: "checkbox" });
  const value = input(some, label);
  const content = h("div", { hidden: true }, value.element);
  given.addEventListener("change", () => (content.hidden = !given.checked));
  const read = () => {
    if (!given.checked) return null;
    return some.kind === "option" ? { some: value.read() } : value.read();
  };
  return {
    element: h(
      "div",
      { class: "option" },
      h("label", { class: "check" }, given, `Set ${label}`),
      content,
    ),
    read,
  };
}

function list({ types: [item] }, label) {
  if (item.kind === "u8") return bytes(label);
  const inputs = new Set();
  const items = h("div");
  const add = () => {
    const entry = input(item, "item");
    const remove = () => {
      inputs.delete(entry);
      row.remove();
    };
    const row = h(
      "div",
      { class: "row" },
      entry.element,
      h("button", { type: "button", onclick: remove }, "Remove"),
    );
    inputs.add(entry);
    items.append(row);
  };
  const element = group(
    label,
    "list",
    items,
    h("button", { type: "button", onclick: add }, "Add item"),
  );
  return { element, read: () => [...inputs].map(({ read }) => read()) };
}

/** `list<u8>`, which is base64 in JSON. */
function bytes(label) {
  return field(label, "bytes, entered as text", line(), (text) => {
    const encoded = new TextEncoder().encode(text);
    return btoa(Array.from(encoded, (byte) => String.fromCharCode(byte)).join(""));
  });
}

/** A case without a value is its name, and one with a value `{name: value}`. */
function variant({ members }, label) {
  return cases("variant", members, label, (name, payload) =>
    payload ? { [name]: payload.read() } : name,
  );
}

/** `{ok: value}` or `{err: value}`, with null without a value. */
function result({ types: [ok = null, err = null] }, label) {
  const members = [
    { name: "ok", type: ok },
    { name: "err", type: err },
  ];
  return cases("result", members, label, (name, payload) => ({
    [name]: payload ? payload.read() : null,
  }));
}

function cases(hint, members, label, value) {
  const content = h("div");
  let payload;
  const select = h(
    "select",
    { "aria-label": `Case of ${label}` },
    members.map(({ name }) => h("option", {}, name)),
  );
  const show = () => {
    const { name, type } = members[select.selectedIndex];
    payload = type && input(type, name);
    content.replaceChildren(...(payload ? [payload.element] : []));
  };
  select.addEventListener("change", show);
  show();
  return { element: group(label, hint, select, content), read: () => value(select.value, payload) };
}

/** `json`, or a type that this version does not know. */
function unknown(type, label) {
  return jsonInput(label, type?.kind ?? "JSON");
}

/** A JSON text. */
export function jsonInput(label, hint, text = "") {
  const control = h("textarea", { rows: 3, spellcheck: "false" }, text);
  return field(label, hint, control, (entered) => parse(entered));
}
