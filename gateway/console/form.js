// Inputs for the values of a JSON Schema. Each is `{element, read}`, and `read` returns the value.
// They give a value its shape. Patterns, lengths and formats are left to the host, which names the
// member that does not fit.
//
// A `scope` has the named types (`defs`), and the names of those that contain the input (`within`).

import { parse } from "./api.js";
import { h } from "./dom.js";
import { alternatives, constants, referred, referredName, typeName } from "./schema.js";

const INPUTS = { boolean, integer, number, string, array, object };

/** How strings of some formats are written. */
const EXAMPLES = new Map([
  ["date-time", "2026-12-24T18:00:00Z"],
  ["date", "2026-12-24"],
  ["time", "18:00:00Z"],
]);

/** Creates the inputs for the parameters in a method's schema. `read` returns them by name. */
export const parameterInputs = ({ params, $defs: defs }) => members(params, { defs, within: [] });

function input(schema, label, scope) {
  if (schema.$ref) return named(schema, label, scope);
  if (schema.anyOf) return union(schema, label, scope);
  if (constants(schema)) return choice(schema, label);
  return (INPUTS[schema.type] ?? anyJson)(schema, label, scope);
}

/** Where a type contains itself, it is entered as JSON: its form would have no end. */
function named(schema, label, { defs, within }) {
  const name = referredName(schema);
  if (within.includes(name)) return anyJson(schema, label);
  return input({ title: name, ...referred(schema, defs) }, label, {
    defs,
    within: [...within, name],
  });
}

/** The name of an input, with its type and description. */
const caption = (label, hint, description) => [
  h("span", {}, label, " ", h("small", {}, hint)),
  description && h("small", { class: "doc" }, description),
];

const captionOf = (schema, label) => caption(label, typeName(schema), schema.description);

/**
 * A labelled control. `check` returns its value, or throws an error with the reason why it is
 * invalid.
 */
function field(heading, control, check) {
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
  return { element: h("label", {}, heading, control), read };
}

/** The browser has shown the user which input is invalid. */
export class InvalidInput extends Error {}

function group(schema, label, ...content) {
  const [name, description] = captionOf(schema, label);
  return h("fieldset", {}, h("legend", {}, name), description, content);
}

const elements = (inputs) => inputs.map(({ element }) => element);
const values = (inputs) => inputs.map(({ read }) => read());

const line = (attributes) =>
  h("input", { autocomplete: "off", spellcheck: "false", ...attributes });

function select(texts, attributes = {}) {
  const options = texts.map((text) => h("option", {}, text));
  return h("select", attributes, options);
}

function checkbox(...heading) {
  const box = h("input", { type: "checkbox" });
  return { element: h("label", { class: "check" }, box, heading), read: () => box.checked };
}

function boolean({ description }, label) {
  return checkbox(caption(label, "", description));
}

function integer(schema, label) {
  // A bound that is no exact `number` is raw JSON.
  const [min, max] = [schema.minimum, schema.maximum].map((bound) => JSON.stringify(bound));
  return field(captionOf(schema, label), line({ inputmode: "numeric" }), (text) => {
    if (!/^-?\d+$/.test(text.trim())) throw new Error("Enter a whole number.");
    const value = BigInt(text);
    if (min && value < BigInt(min)) throw new Error(`Enter at least ${min}.`);
    if (max && value > BigInt(max)) throw new Error(`Enter at most ${max}.`);
    return JSON.rawJSON(String(value));
  });
}

/** The number is sent with the digits that were entered, which matter for a decimal. */
function number(schema, label) {
  return field(captionOf(schema, label), line({ inputmode: "decimal" }), (text) => {
    const isValid = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i.test(text.trim());
    if (!isValid) throw new Error("Enter a number, such as 0.5.");
    return JSON.rawJSON(text.trim());
  });
}

function string(schema, label) {
  if (schema.contentEncoding) return bytes(schema, label);
  const control = line({ placeholder: EXAMPLES.get(schema.format) });
  return field(captionOf(schema, label), control, (text) => text);
}

/** Bytes are base64 in JSON. */
function bytes({ description }, label) {
  return field(caption(label, "bytes, entered as text", description), line(), (text) => {
    const encoded = new TextEncoder().encode(text);
    return btoa(Array.from(encoded, (byte) => String.fromCharCode(byte)).join(""));
  });
}

const constantText = (value) => (typeof value === "string" ? value : JSON.stringify(value));

/** One of some constants. A single one needs no control. */
function choice(schema, label) {
  const all = constants(schema);
  if (all.length === 1) return { element: [], read: () => all[0] };
  const control = select(all.map(constantText));
  return field(
    caption(label, schema.title, schema.description),
    control,
    () => all[control.selectedIndex],
  );
}

function union(schema, label, scope) {
  const { anyOf: _, ...own } = schema;
  const cases = alternatives(schema);
  if (cases.length === 1) return input({ ...cases[0], ...own }, label, scope);
  if (cases.every(constants)) return choice({ ...own, enum: cases.flatMap(constants) }, label);

  const control = select(cases.map(typeName), { "aria-label": `Case of ${label}` });
  const content = h("div");
  let chosen;
  const show = () => {
    chosen = input(cases[control.selectedIndex], label, scope);
    content.replaceChildren(...[chosen.element].flat());
  };
  control.addEventListener("change", show);
  show();
  return { element: group(schema, label, control, content), read: () => chosen.read() };
}

function array(schema, label, scope) {
  const { prefixItems = [], items = {}, maxItems, uniqueItems } = schema;
  if (uniqueItems && items.enum) return flags(schema, label);

  const fixed = prefixItems.map((item, index) => input(item, `${index + 1}`, scope));
  const canGrow = items !== false && maxItems !== fixed.length;
  const rest = repeated("Add item", () => input(items, "item", scope));
  return {
    element: group(schema, label, elements(fixed), canGrow && rest.element),
    read: () => [...values(fixed), ...rest.read()],
  };
}

/** A set of constants. */
function flags(schema, label) {
  const all = schema.items.enum;
  const boxes = all.map((value) => checkbox(constantText(value)));
  return {
    element: group(schema, label, elements(boxes)),
    read: () => all.filter((_, index) => boxes[index].read()),
  };
}

function object(schema, label, scope) {
  const { properties = {}, required = [], additionalProperties: others = {} } = schema;
  const described = ([name, member]) => ({
    name,
    required: required.includes(name),
    schema: member,
  });
  const declared = members(Object.entries(properties).map(described), scope);
  const entries = repeated("Add entry", () => {
    const pair = [string({ type: "string" }, "key"), input(others, "value", scope)];
    return { element: elements(pair), read: () => values(pair) };
  });
  return {
    element: group(schema, label, declared.element, others && entries.element),
    read: () => ({ ...Object.fromEntries(entries.read()), ...declared.read() }),
  };
}

/** Parameters, or the members of an object: each is `{name, required, schema}`. */
function members(all, scope) {
  const inputs = all.map(({ name, required, schema }) =>
    (required ? input : optional)(schema, name, scope),
  );
  const read = () => Object.fromEntries(all.map(({ name }, index) => [name, inputs[index].read()]));
  return { element: elements(inputs), read };
}

/** A value that can be absent. It is `undefined` then, which JSON leaves out, unlike null. */
function optional(schema, label, scope) {
  const hint = schema.default != null && `otherwise ${JSON.stringify(schema.default)}`;
  const given = checkbox(caption(`Set ${label}`, hint, schema.description));
  const content = h("div");
  let value;
  given.element.addEventListener("change", () => {
    value ??= input({ ...withoutDefaultNull(schema), description: undefined }, label, scope);
    // A hidden control that is invalid would keep the browser from submitting the form.
    content.replaceChildren(...(given.read() ? [value.element].flat() : []));
  });
  return {
    element: h("div", { class: "option" }, given.element, content),
    read: () => (given.read() ? value.read() : undefined),
  };
}

/** Where null is the default, it is given by leaving the value out, and needs no case. */
function withoutDefaultNull(schema) {
  if (!schema.anyOf || schema.default !== null) return schema;
  return { ...schema, anyOf: schema.anyOf.filter(({ type }) => type !== "null") };
}

/** Any number of the inputs that `create` returns. */
function repeated(action, create) {
  const inputs = new Set();
  const rows = h("div");
  const add = () => {
    const entry = create();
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
    rows.append(row);
  };
  return {
    element: [rows, h("button", { type: "button", onclick: add }, action)],
    read: () => values([...inputs]),
  };
}

const textArea = (text) => h("textarea", { rows: 3, spellcheck: "false" }, text);

function anyJson(schema, label) {
  const hint = schema.$ref ? `${referredName(schema)}, as JSON` : "JSON";
  return field(caption(label, hint, schema.description), textArea(""), parse);
}

/** A JSON text. */
export const jsonInput = (label, hint, text = "") =>
  field(caption(label, hint), textArea(text), parse);
