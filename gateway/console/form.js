// Inputs for the values of a JSON Schema. Each is `{element, read}`, and `read` returns the value.
// They give a value its shape. Patterns, lengths and formats are left to the host, which names the
// member that does not fit.
//
// A `scope` has the named types (`defs`), and the names of those that contain the input (`within`).
// The last parameter of an input is its initial value, if it has one.

import { h } from "./dom.js";
import { alternatives, constants, referred, referredName, typeName, uniform } from "./schema.js";
import { parseStrictly } from "./strict-json.js";
import { ZONE, parsePeriod } from "./times.js";

const INPUTS = { boolean, integer, number, string, array, object };

/** How strings of some formats are written. */
const EXAMPLES = new Map([
  ["date", "2026-12-24"],
  ["time", "18:00:00Z"],
]);

/** Creates the inputs for the parameters in a method's schema. `read` returns them by name. */
export const parameterInputs = ({ params, $defs: defs }) => members(params, { defs, within: [] });

/** Creates an empty input for a value. */
export const emptyInput = (schema, label, defs) => input(schema, label, { defs, within: [] });

/**
 * Creates an input that shows a value. Returns null unless it reads back the same value, so that
 * saving changes nothing but what the user has changed.
 */
export const filledInput = (schema, label, defs, value) =>
  fitting(schema, label, { defs, within: [] }, value);

function fitting(schema, label, scope, value) {
  const filled = input(schema, label, scope, value);
  try {
    return sortedJson(filled.read()) === sortedJson(value) ? filled : null;
  } catch (error) {
    if (error instanceof InvalidInput) return null;
    throw error;
  }
}

const isRecord = (value) =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !JSON.isRawJSON(value);

const byName = ([one], [other]) => (one < other ? -1 : 1);

/** JSON that does not depend on the order of members. */
const sortedJson = (value) =>
  JSON.stringify(value, (_, inner) =>
    isRecord(inner) ? Object.fromEntries(Object.entries(inner).sort(byName)) : inner,
  );

function input(given, label, scope, value) {
  const schema = uniform(given);
  if (schema.$ref) return named(schema, label, scope, value);
  if (schema.anyOf) return union(schema, label, scope, value);
  if (constants(schema)) return choice(schema, label, value);
  return (INPUTS[schema.type] ?? anyJson)(schema, label, scope, value);
}

/** Where a type contains itself, it is entered as JSON: its form would have no end. */
function named(schema, label, scope, value) {
  const { defs, within } = scope;
  const name = referredName(schema);
  if (within.includes(name)) return anyJson(schema, label, scope, value);
  const inner = { defs, within: [...within, name] };
  return input({ title: name, ...referred(schema, defs) }, label, inner, value);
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

function checkbox(heading, checked) {
  const box = h("input", { type: "checkbox", checked });
  return { element: h("label", { class: "check" }, box, heading), read: () => box.checked };
}

function boolean({ description }, label, _scope, value) {
  return checkbox(caption(label, "", description), value === true);
}

function integer(schema, label, _scope, initial) {
  // A bound that is no exact `number` is raw JSON.
  const [min, max] = [schema.minimum, schema.maximum].map((bound) => JSON.stringify(bound));
  const control = line({ inputmode: "numeric", value: JSON.stringify(initial) });
  return field(captionOf(schema, label), control, (text) => {
    if (!/^-?\d+$/.test(text.trim())) throw new Error("Enter a whole number.");
    const value = BigInt(text);
    if (min && value < BigInt(min)) throw new Error(`Enter at least ${min}.`);
    if (max && value > BigInt(max)) throw new Error(`Enter at most ${max}.`);
    return JSON.rawJSON(String(value));
  });
}

/** The number is sent with the digits that were entered, which matter for a decimal. */
function number(schema, label, _scope, value) {
  const control = line({ inputmode: "decimal", value: JSON.stringify(value) });
  return field(captionOf(schema, label), control, (text) => {
    const isValid = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i.test(text.trim());
    if (!isValid) throw new Error("Enter a number, such as 0.5.");
    return JSON.rawJSON(text.trim());
  });
}

function string(schema, label, _scope, value) {
  if (schema.contentEncoding) return bytes(schema, label);
  const initial = typeof value === "string" ? value : "";
  if (schema.format === "date-time") return dateTime(schema, label, initial);
  const control = initial.includes("\n")
    ? textArea(initial)
    : line({ placeholder: EXAMPLES.get(schema.format), value: initial });
  return field(captionOf(schema, label), control, (text) => text);
}

/** A time that RFC 3339 allows is sent as it is. Another time is in the console's time zone. */
function dateTime({ description }, label, initial) {
  const heading = caption(label, `date-time, in ${ZONE} unless it has an offset`, description);
  return field(heading, line({ placeholder: "2026-12-24 18:00", value: initial }), (text) => {
    if (/T\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i.test(text)) return text;
    const period = parsePeriod(text);
    if (!period) throw new Error("Enter a time, such as 2026-12-24 18:00.");
    return new Date(period.start).toISOString().replace(".000Z", "Z");
  });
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
function choice(schema, label, value) {
  const all = constants(schema);
  if (all.length === 1) return { element: [], read: () => all[0] };
  const control = select(all.map(constantText));
  const at = all.findIndex((constant) => sortedJson(constant) === sortedJson(value));
  control.selectedIndex = Math.max(0, at);
  return field(
    caption(label, schema.title, schema.description),
    control,
    () => all[control.selectedIndex],
  );
}

function union(schema, label, scope, value) {
  const { anyOf: _, ...own } = schema;
  const cases = alternatives(schema);
  if (cases.length === 1) return input({ ...cases[0], ...own }, label, scope, value);
  if (cases.every(constants)) {
    return choice({ ...own, enum: cases.flatMap(constants) }, label, value);
  }
  // A state stores such a case inside of a wrapper, which its schema does not describe.
  if (cases.some(({ tag }) => tag)) return anyJson(schema, label, scope, value);

  const control = select(cases.map(typeName), { "aria-label": `Case of ${label}` });
  const content = h("div");
  const inputs = cases.map((one) =>
    value === undefined ? null : fitting(one, label, scope, value),
  );
  const show = () => {
    const at = control.selectedIndex;
    inputs[at] ??= input(cases[at], label, scope);
    content.replaceChildren(...[inputs[at].element].flat());
  };
  control.selectedIndex = Math.max(0, inputs.findIndex(Boolean));
  control.addEventListener("change", show);
  show();
  const read = () => inputs[control.selectedIndex].read();
  return { element: group(schema, label, control, content), read };
}

function array(schema, label, scope, value) {
  const { prefixItems = [], items = {}, maxItems, uniqueItems } = schema;
  const initial = Array.isArray(value) ? value : [];
  if (uniqueItems && items.enum) return flags(schema, label, initial);

  const fixed = prefixItems.map((item, at) => input(item, `${at + 1}`, scope, initial[at]));
  const canGrow = items !== false && maxItems !== fixed.length;
  const item = (one) => input(items, "item", scope, one);
  // A map whose keys are not strings is an array of pairs.
  const keyOf = schema.format === "map" ? (pair) => pair[0] : uniqueItems && ((one) => one);
  const rest = repeated("Add item", item, initial.slice(fixed.length), keyOf);
  return {
    element: group(schema, label, elements(fixed), canGrow && rest.element),
    read: () => [...values(fixed), ...rest.read()],
  };
}

/** A set of constants. */
function flags(schema, label, initial) {
  const all = schema.items.enum;
  const boxes = all.map((value) => checkbox(constantText(value), initial.includes(value)));
  return {
    element: group(schema, label, elements(boxes)),
    read: () => all.filter((_, index) => boxes[index].read()),
  };
}

function object(schema, label, scope, value) {
  const { properties = {}, required = [], additionalProperties: others = {} } = schema;
  const initial = new Map(isRecord(value) ? Object.entries(value) : []);
  const described = ([name, member]) => ({
    name,
    required: required.includes(name),
    schema: uniform(member),
    value: initial.get(name),
  });
  const declared = members(Object.entries(properties).map(described), scope);

  const entry = ([key, one] = []) => {
    const pair = [
      string({ type: "string" }, "key", scope, key),
      input(others, "value", scope, one),
    ];
    return { element: elements(pair), read: () => values(pair) };
  };
  const undeclared = [...initial].filter(([name]) => others && !Object.hasOwn(properties, name));
  const entries = repeated("Add entry", entry, undeclared, ([key]) => key, Object.keys(properties));
  return {
    element: group(schema, label, declared.element, others && entries.element),
    read: () => ({ ...Object.fromEntries(entries.read()), ...declared.read() }),
  };
}

/** Parameters, or the members of an object: each is `{name, required, schema, value}`. */
function members(all, scope) {
  const inputs = all.map(({ name, required, schema, value }) =>
    (required ? input : optional)(schema, name, scope, value),
  );
  const read = () => Object.fromEntries(all.map(({ name }, index) => [name, inputs[index].read()]));
  return { element: elements(inputs), read };
}

/** A value that can be absent. It is `undefined` then, which JSON leaves out, unlike null. */
function optional(schema, label, scope, initial) {
  const hint = schema.default != null && `otherwise ${JSON.stringify(schema.default)}`;
  const given = checkbox(caption(`Set ${label}`, hint, schema.description), initial !== undefined);
  const content = h("div");
  const present = initial === null ? schema : withoutDefaultNull(schema);
  let value;
  const show = () => {
    if (given.read()) {
      value ??= input({ ...present, description: undefined }, label, scope, initial);
    }
    // A hidden control that is invalid would keep the browser from submitting the form.
    content.replaceChildren(...(given.read() ? [value.element].flat() : []));
  };
  given.element.addEventListener("change", show);
  show();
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

/**
 * Any number of the inputs that `create` returns, at first one for each of `initial`. With `keyOf`,
 * the keys of their values must differ from each other, and from the `reserved` keys.
 */
function repeated(action, create, initial, keyOf, reserved = []) {
  /** The row of each input. */
  const inputs = new Map();
  const rows = h("div");
  const add = (value) => {
    const entry = create(value);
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
    inputs.set(entry, row);
    rows.append(row);
  };
  for (const value of initial) add(value);
  const read = () => {
    const keys = new Set(reserved.map(sortedJson));
    return [...inputs].map(([entry, row]) => {
      const value = entry.read();
      const key = keyOf && sortedJson(keyOf(value));
      if (key && keys.has(key)) refuse(row, `${key} occurs twice. Change or remove one of them.`);
      keys.add(key);
      return value;
    });
  };
  return {
    element: [rows, h("button", { type: "button", onclick: () => add() }, action)],
    read,
  };
}

/** Shows why the value of a row is invalid, until the user changes the form or clicks in it. */
function refuse(row, reason) {
  const control = row.querySelector("input, select, textarea");
  control?.setCustomValidity(reason);
  control?.reportValidity();
  // The remedy can be in another row, and the browser submits no form with an invalid control.
  for (const type of ["input", "click"]) {
    const clear = () => control.setCustomValidity("");
    control?.form?.addEventListener(type, clear, { once: true, capture: true });
  }
  throw new InvalidInput();
}

const textArea = (text) => h("textarea", { rows: 3, spellcheck: "false" }, text);

function anyJson(schema, label, _scope, value) {
  const hint = schema.$ref ? `${referredName(schema)}, as JSON` : "JSON";
  return field(
    caption(label, hint, schema.description),
    textArea(JSON.stringify(value, null, 2)),
    parseStrictly,
  );
}

/** A JSON text. */
export const jsonInput = (label, hint, text = "") =>
  field(caption(label, hint), textArea(text), parseStrictly);
