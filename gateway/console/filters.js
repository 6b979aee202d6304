// A form that makes conditions for a query, such as `status="paid"`.

import { parse } from "./api.js";
import { h } from "./dom.js";
import { InvalidInput, emptyInput } from "./form.js";
import { constants } from "./schema.js";
import { ZONE, parsePeriod } from "./times.js";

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
/** These include their value. */
const NULL_TESTS = [
  ["=null", "is null"],
  ["!=null", "is not null"],
];

/** The operators that a query accepts for a `FieldType`. */
function operators({ kinds, schema, isScalar, isOrdered, hasWords, canBeNull, element }) {
  const isComparable = isScalar && !schema.contentEncoding;
  const isChoice = constants(schema) ? !Array.isArray(schema.order) : kinds.join() === "boolean";
  return [
    isComparable && EQUALITY,
    isComparable && isOrdered && !isChoice && RANGES,
    hasWords && [PREFIX],
    element?.isScalar && [ELEMENT],
    (hasWords || element?.hasWords) && [WORDS],
    canBeNull && NULL_TESTS,
  ].flatMap((some) => some || []);
}

/**
 * A form for a condition on one of `keys`, or nothing if none can have one. `add` gets the
 * condition.
 */
export function filterForm(types, keys, add) {
  const comparable = keys.filter((key) => operators(types.of(key)).length > 0);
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
  const chooseOperator = () => {
    const entered = slot.querySelector("input, select");
    value = valueInput(types.of(key.value), operator.value);
    slot.replaceChildren(...[value.element].flat());
    const control = slot.querySelector("input, select");
    if (entered && control?.tagName === entered.tagName) control.value = entered.value;
  };
  const chooseKey = () => {
    operator.replaceChildren(...operators(types.of(key.value)).map(option));
    slot.replaceChildren();
    chooseOperator();
  };
  key.addEventListener("input", chooseKey);
  operator.addEventListener("input", chooseOperator);
  chooseKey();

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

/** An input whose `read` returns a value as a condition with this operator has it. */
function valueInput(field, operator) {
  if (operator.endsWith("null")) return { element: [], read: () => "" };
  if (operator === PREFIX[0] || operator === WORDS[0]) return textInput("", JSON.stringify);

  const type = operator === ELEMENT[0] ? field.element : field;
  if (type.isTime) return timeInput(type, operator);
  if (type.isDecimal) return typedInput({ type: "number" });
  if (type.kinds.join() === "boolean") return typedInput({ enum: [true, false] });
  return type.schema.type || constants(type.schema)
    ? typedInput(type.schema)
    : textInput("", (text) => untypedValue(text, type));
}

function typedInput(schema) {
  const { element, read } = emptyInput({ ...schema, description: undefined }, "Value", {});
  return { element, read: () => JSON.stringify(read()) };
}

/** `convert` returns the JSON for the entered text, or throws an error that says what to enter. */
function textInput(hint, convert, placeholder) {
  const attributes = { required: true, autocomplete: "off", spellcheck: "false", placeholder };
  const input = h("input", { ...attributes, oninput: () => input.setCustomValidity("") });
  const read = () => {
    try {
      return convert(input.value);
    } catch (error) {
      input.setCustomValidity(error.message);
      input.reportValidity();
      throw new InvalidInput();
    }
  };
  return { element: h("label", {}, h("span", {}, "Value ", h("small", {}, hint)), input), read };
}

/** A comparison takes a period. A query can search a list only for one instant. */
function timeInput({ schema }, operator) {
  const isInstant = operator === ELEMENT[0] && schema.format !== "date";
  const example = isInstant ? "2026-12-24 18:00:00" : "2026-12-24";
  const convert = (text) => {
    const period = parsePeriod(text);
    if (!period || (isInstant && !text.includes(":"))) {
      throw new Error(`Enter a time such as ${example}.`);
    }
    if (operator === ELEMENT[0]) return JSON.stringify(new Date(period.start));
    // The condition is also the label of the filter, so it names its zone.
    const labelled = `${text.trim()} ${ZONE}`;
    return JSON.stringify(parsePeriod(labelled) ? labelled : text.trim());
  };
  return textInput(`${isInstant ? "exact time" : "day or time"} in ${ZONE}`, convert, example);
}

/** Reads `5` as a number and `true` as a boolean if the type has those. `"5"` is a string. */
function untypedValue(text, { kinds }) {
  const literals = {
    number: /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i,
    integer: /^-?(0|[1-9]\d*)$/,
    boolean: /^(true|false)$/,
    string: /^".*"$/,
  };
  if (kinds.some((kind) => literals[kind]?.test(text.trim()))) return JSON.stringify(parse(text));
  if (kinds.includes("string")) return JSON.stringify(text);
  throw new Error(`Enter a value of the type ${kinds.join(" or ")}.`);
}
