// A form that makes conditions for a query, such as `status="paid"`.

import { h } from "./dom.js";
import { InvalidInput, emptyInput } from "./form.js";
import { constants, presentType } from "./schema.js";

/** The operators of the API, with their names. */
const EQUALITY = [
  ["=", "is"],
  ["!=", "is not"],
];
const RANGES = [
  ["<", "<"],
  ["<=", "≤"],
  [">", ">"],
  [">=", "≥"],
];
const PREFIX = ["^=", "begins with"];
const WORDS = ["~=", "has the words"];
const ELEMENT = ["@=", "has"];

/** The operators that a query accepts for a type. An unknown type gets all. */
function operators(type) {
  if (constants(type) || type.type === "boolean") return EQUALITY;
  if (type.type === "array") return type.items?.type === "string" ? [ELEMENT, WORDS] : [ELEMENT];
  if (type.type === "object" || type.contentEncoding) return [];
  if (!type.type) return [...EQUALITY, ...RANGES, PREFIX, WORDS, ELEMENT];
  const isText = type.type === "string" && !type.format;
  return [...EQUALITY, ...RANGES, ...(isText ? [PREFIX, WORDS] : [])];
}

/** Whether a query can order objects by a field of this type. */
export const hasOrder = (type) => operators(type).includes(EQUALITY[0]);

/**
 * A form for a condition on one of `keys`, or nothing if none can have one. `add` gets the
 * condition.
 */
export function filterForm(state, keys, add) {
  const comparable = keys.filter((key) => operators(state.typeOf(key)).length > 0);
  if (!comparable.length) return null;

  const option = ([value, text]) => h("option", { value }, text);
  const key = h(
    "select",
    {},
    comparable.map((one) => option([one, one])),
  );
  const operator = h("select");
  const slot = h("div");
  let value;
  const choose = () => {
    const type = state.typeOf(key.value);
    operator.replaceChildren(...operators(type).map(option));
    value = valueInput(type.type === "array" ? presentType(type.items, state.defs) : type);
    slot.replaceChildren(...[value.element].flat());
  };
  key.addEventListener("input", choose);
  choose();

  const onsubmit = (event) => {
    event.preventDefault();
    try {
      add(`${key.value}${operator.value}${value.read()}`);
    } catch (error) {
      if (!(error instanceof InvalidInput)) throw error;
    }
  };
  return h(
    "form",
    { class: "row", onsubmit },
    h("label", {}, h("span", {}, "Field"), key),
    h("label", {}, h("span", {}, "Condition"), operator),
    slot,
    h("button", {}, "Add filter"),
  );
}

/** An input whose `read` returns a value as a condition has it. */
function valueInput(type) {
  const isScalar =
    constants(type) || ["boolean", "integer", "number", "string"].includes(type.type);
  if (isScalar) {
    const schema = type.type === "boolean" ? { enum: [true, false] } : type;
    const { element, read } = emptyInput({ ...schema, description: undefined }, "Value", {});
    return { element, read: () => JSON.stringify(read()) };
  }
  // The gateway reads `5` as a number, and `open` as a text.
  const text = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
  return { element: h("label", {}, h("span", {}, "Value"), text), read: () => text.value };
}
