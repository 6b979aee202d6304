// @ts-check
// Shows the value of a field on one line of a table.

import { badge, h, time } from "./dom.js";
import { constants } from "./schema.js";
import { parsePeriod } from "./times.js";

/** @import { FieldType } from "./field-types.js" */

/** A cell has at most this number of characters of a string or of JSON. */
const CELL_CHARS_MAX = 200;
/** The strings that need quotes, because they would look like a missing value. */
const AMBIGUOUS = new Set(["", "null", "–", "…"]);

/** @param {string} text */
const shortened = (text) =>
  text.length > CELL_CHARS_MAX ? `${text.slice(0, CELL_CHARS_MAX)}…` : text;

/**
 * A number with all its digits. The style sheet never cuts it off.
 * @param {string} digits
 */
const number = (digits) => h("code", { class: "number" }, digits);

/**
 * A string has quotes unless the field is declared as one. `parse` has kept the text of each number
 * that a double would round.
 * @param {unknown} value
 * @param {FieldType} type
 * @returns {HTMLElement}
 */
export function valueElement(value, type) {
  if (typeof value === "string" && !AMBIGUOUS.has(value)) {
    if (constants(type.schema)?.includes(value)) return badge(value, "active");
    if (type.isDecimal && Number.isFinite(Number(value))) return number(value);
    // A date without a time of day is shown as it is stored.
    const period = type.isTime && value.includes(":") && parsePeriod(value);
    if (period) return h("span", { title: value }, time(period.start));
    const text = shortened(value);
    if (type.schema.type === "string") return h("span", { title: text }, text);
  }
  const json = JSON.stringify(value);
  if (/^-?\d/.test(json)) return number(json);
  const text = shortened(json);
  return h("code", { title: text, class: value === null && "empty" }, text);
}
