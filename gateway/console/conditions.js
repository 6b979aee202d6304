// @ts-check
// Translates the conditions that the user has entered into those of a query. They differ for a
// field with times: the user names a period, such as a whole day, and a query compares instants.

import { parsePeriod } from "./times.js";

/** @import { FieldTypes } from "./field-types.js" */
/** @import { View } from "./view.js" */

/**
 * A view as the gateway gets it. `filter` is the member of a JSON query.
 * @typedef {View & { filter?: object }} Selection
 */

/** A comparison with a string, whose quotes are optional. */
const COMPARISON = /^([^=<>^]*[^=<>^!@~])(!=|<=|>=|=|<|>)"?([^"]*)"?$/;

/**
 * The gateway cannot select by the id and by fields at once, so a prefix suspends the conditions
 * and the order.
 * @param {View} view
 * @param {FieldTypes} types
 * @returns {Selection}
 */
export function selectionOf({ prefix, where: entered, order }, types) {
  if (prefix) return { prefix, where: [], order: "" };

  const where = [];
  const excluded = [];
  for (const condition of entered) {
    const [, key, operator, value] = COMPARISON.exec(condition) ?? [];
    const period = key && types.of(key).isTime ? parsePeriod(value) : null;
    if (!period) {
      where.push(condition);
      continue;
    }
    const [gte, lt] = [period.start, period.end].map((ms) => new Date(ms).toISOString());
    if (operator === "!=") excluded.push({ $not: { [key]: { gte, lt } } });
    if (operator === "=" || operator === ">=") where.push(`${key}>="${gte}"`);
    if (operator === "=" || operator === "<=") where.push(`${key}<"${lt}"`);
    if (operator === ">") where.push(`${key}>="${lt}"`);
    if (operator === "<") where.push(`${key}<"${gte}"`);
  }
  return { prefix, where, order, filter: excluded.length > 0 ? { $and: excluded } : undefined };
}
