// @ts-check
// Counts, groups and sums the selected objects of a class, with or without an index.

import { get, path } from "./api.js";
import { button, count, failure, h, table } from "./dom.js";
import { valueElement } from "./values.js";
import { needsWalk, post, walk } from "./walk.js";

/** @import { FieldType, FieldTypes } from "./field-types.js" */
/** @import { Source } from "./walk.js" */
/** @typedef {"sum" | "avg" | "min" | "max"} FunctionName */
/** @typedef {Record<string, unknown>} Values */
/** @typedef {{ key: Values, count: number } & Partial<Record<FunctionName, Values>>} Group */
/** @typedef {{ groupBy: string, operation: FunctionName, operand: string }} Wanted */

/** @type {[FunctionName, string][]} */
const FUNCTIONS = [
  ["sum", "sum"],
  ["avg", "average"],
  ["min", "minimum"],
  ["max", "maximum"],
];

/** @param {FieldType} type */
const canBeGrouped = ({ isScalar, element }) => isScalar || element?.isScalar;

/**
 * @param {string} operation
 * @param {FieldType} type
 */
const canBeComputed = (operation, { kinds, isDecimal, isOrdered }) =>
  operation === "min" || operation === "max"
    ? isOrdered
    : isDecimal || kinds.includes("integer") || kinds.includes("number");

/**
 * The result of a query with `count` or `aggregate`.
 * @param {Source} source
 * @param {string} label
 * @param {object} query
 */
async function total(source, label, query) {
  try {
    return await post(source, "query", { ...query, filter: source.view.filter });
  } catch (error) {
    if (!needsWalk(error)) throw error;
    return (await walk(source, label, query)).result;
  }
}

/**
 * The number of selected objects as an element; null if they cannot be counted. A count above
 * 100,000 can take long, so it waits for a click.
 * @param {Source} source
 */
export async function countElement(source) {
  const { name, view, signal } = source;
  if (view.prefix) return null;
  const query = { count: true };
  const counting = view.filter
    ? total(source, "Counting", query)
    : get(path(["classes", name, "object-count"], { where: view.where }), signal).catch(
        async (error) => needsWalk(error) && (await walk(source, "Counting", query)).result,
      );
  // The table shows the error of a malformed condition.
  const found = await counting.catch(() => null);
  if (!found) return null;

  const text = h("p", {}, found.more && "more than ", count(found.count, "object"));
  const countAll = button("Count all", async () => {
    text.textContent = count((await total(source, "Counting", query)).count, "object");
    countAll.remove();
  });
  return h("div", { class: "row" }, text, found.more && countAll);
}

/**
 * A form that groups and sums the objects by some of the fields `keys`, and the place of its
 * result. The result disappears when the user selects other objects.
 * @param {FieldTypes} types
 * @param {string[]} keys
 * @param {() => Source} selected Returns the objects that the page shows now.
 */
export function totalsForm(types, keys, selected) {
  /** @param {(type: FieldType) => unknown} fits */
  const keyOptions = (fits) =>
    options([
      ["", "nothing"],
      ...keys.filter((key) => fits(types.of(key))).map((key) => [key, key]),
    ]);
  const groupBy = h("select", {}, keyOptions(canBeGrouped));
  const operand = h("select");
  const offerOperands = () => {
    const chosen = operand.value;
    operand.replaceChildren(...keyOptions((type) => canBeComputed(operation.value, type)));
    operand.value = chosen;
    operand.selectedIndex = Math.max(0, operand.selectedIndex);
  };
  const operation = h("select", { oninput: offerOperands }, options(FUNCTIONS));
  offerOperands();
  const slot = h("div");
  let computing = new AbortController();
  const clear = () => {
    computing.abort();
    computing = new AbortController();
    slot.replaceChildren();
  };

  /** @param {Event} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    clear();
    selected().signal.addEventListener("abort", clear);
    const signal = AbortSignal.any([selected().signal, computing.signal]);
    /** @type {Source} */
    const source = { ...selected(), signal, showProgress: (panel) => slot.append(panel) };
    const wanted = { groupBy: groupBy.value, operation: operation.value, operand: operand.value };
    const result = await groupTable(source, types, wanted).catch(failure);
    if (!signal.aborted) slot.replaceChildren(result);
  };
  const form = h(
    "form",
    { class: "row", onsubmit },
    h("label", {}, h("span", {}, "Group by"), groupBy),
    h("label", {}, h("span", {}, "Compute the"), operation),
    h("label", {}, h("span", {}, "Of the field"), operand),
    h("button", {}, "Show totals"),
  );
  const summary = h("summary", {}, "Group and sum");
  const content = h("div", {}, h("div", { class: "row filters" }, form), slot);
  return h("details", { class: "totals" }, summary, content);
}

/** @param {string[][]} all The value and the text of each option. */
const options = (all) => all.map(([value, text]) => h("option", { value }, text));

/**
 * A table of the groups, with the largest computed value or count first.
 * @param {Source} source
 * @param {FieldTypes} types
 * @param {Wanted} wanted An empty field stands for none.
 */
async function groupTable(source, types, { groupBy, operation, operand }) {
  if (source.view.prefix) {
    throw new Error("Totals cannot select objects by their ids. Clear the beginning of the id.");
  }
  const keys = groupBy ? [groupBy] : [];
  const operands = operand ? [operand] : [];
  const computed = operands.map((key) => `${operation}(${key})`);
  const order = [...computed, "count()"].map((column) => `-${column}`);
  const aggregate = { group_by: keys, [operation]: operands, order };
  /** @type {{ groups: Group[] }} */
  const { groups } = await total(source, "Computing", { aggregate });
  if (!groups.length) return h("p", { class: "empty" }, "No object matches.");

  /** @type {(values: Values | undefined, key: string) => HTMLElement} */
  const cell = (values, key) => {
    const type = types.of(key);
    return valueElement(values?.[key], type.isScalar ? type : (type.element ?? type));
  };
  const rows = groups.map((group) => [
    ...keys.map((key) => cell(group.key, key)),
    h("code", {}, group.count),
    ...operands.map((key) => cell(group[operation], key)),
  ]);
  return table("Totals", [...keys, "count", ...computed], rows);
}
