// Converts a query to the JSON request of `objects.run-query`, and sends it. The host checks the
// names and types against the deployed class.
import { named, shown } from "./errors.js";
import { host } from "./host.js";
import type { Problem } from "./imports.js";
import {
  DEPTH_MAX,
  fromBase64,
  isPlainObject,
  plain,
  stringify,
  toBase64,
  type Json,
  type JsonObject,
  type Members,
} from "./json.js";
import type { Comparison, Query } from "./query_types.js";
import { saveBeforeQuery, StateModel } from "./state.js";
import { own } from "./values.js";

export type Target = string | (new () => unknown);

/** The name under which a class is deployed, and the types of its fields. */
export type QueriedClass = { name: string; model: StateModel };

/** The name of each operator in a request. */
const OPERATORS: Record<keyof Comparison<unknown>, string> = {
  eq: "eq",
  ne: "ne",
  lt: "lt",
  lte: "lte",
  gt: "gt",
  gte: "gte",
  startsWith: "starts_with",
  in: "in",
  has: "has",
  hasAny: "has_any",
  search: "search",
};
/** The members of a query that select a page and its content, and not the matches. */
const PAGE_OPTIONS = ["fields", "include", "offset", "limit", "after"];
const SIGNS = { asc: "", desc: "-" };

/** With the flag `u`, a surrogate matches only if it is not a part of a pair. */
const LONE_SURROGATES = /[\ud800-\udfff]/gu;
const CUT_CHARACTER = /[\ud800-\udbff]$/u;

/** The state of a class of another project, whose fields have no known types. */
const UNKNOWN_STATE = new StateModel(Object, { properties: {} });

/** The classes of the project, by their names in the manifest. Empty in a unit test. */
let models: ReadonlyMap<string, StateModel> = new Map();

export function setModels(all: ReadonlyMap<string, StateModel>): void {
  models = all;
}

/** Returns the JSON text of the result. */
export function send(className: string, request: JsonObject): string {
  const text = stringify(request);
  saveBeforeQuery();
  try {
    return host("objects").runQuery(className, text);
  } catch (thrown) {
    const problem = ((thrown as Members | undefined)?.payload ?? thrown) as Problem | undefined;
    if (problem?.code !== "invalid") throw thrown;
    return host("context").abort("misuse", problem.detail, "");
  }
}

export function resolve(target: Target): QueriedClass {
  if (typeof target === "string") {
    return { name: target, model: models.get(target) ?? UNKNOWN_STATE };
  }
  if (models.size === 0) return { name: target.name, model: UNKNOWN_STATE };

  const found = [...models].find(([, model]) => model.Class === target);
  if (!found) {
    refuse(`${target.name} is not a class in this project's manifest; pass its name as a string`);
  }
  const [name, model] = found;
  if (models.size > 1) return { name, model };

  // The only class of a component can be deployed under any name.
  const running = host("context").self() ?? host("tasks").current()?.owner;
  return { name: running?.class ?? name, model };
}

/**
 * The members of a request that select the matches. They include the order, so that a count and its
 * page use the same index, and a missing index has one hint for both.
 */
export function requestOf(query: object): JsonObject {
  const {
    where = {},
    ids,
    filter,
    order = {},
    scan,
    snapshot,
    ...others
  } = query as Query<Members>;
  const unknown = Object.keys(others).find((name) => !PAGE_OPTIONS.includes(name));
  // The build does not check types, and a misspelt `where` must not find all objects.
  if (unknown) {
    const known = ["ids", "filter", "order", ...PAGE_OPTIONS, "scan", "snapshot"].join(", ");
    refuse(`it has no option ${unknown}; conditions belong in { where: { ... } }, beside ${known}`);
  }

  return {
    where: conditionsOf(where),
    // An `ids` that is undefined by mistake must not find all objects either.
    ...("ids" in query && { ids: idsOf(ids) }),
    ...(filter !== undefined && { filter: filterOf(filter, 0) }),
    order: orderOf(order),
    ...(scan && { scan: true }),
    ...(snapshot && { snapshot: true }),
  };
}

function conditionsOf(where: unknown): JsonObject {
  const conditions = membersOf("where", where).map(([field, wanted]) => {
    if (["$or", "$and", "$not"].includes(field)) refuse(`${field} belongs in filter, not in where`);
    return [field, conditionOf(field, wanted)];
  });
  return Object.fromEntries(conditions);
}

function filterOf(filter: unknown, depth: number): JsonObject {
  if (depth > DEPTH_MAX) refuse("the filter contains itself, or is nested too deeply");
  const inner = (part: unknown) => filterOf(part, depth + 1);
  const members = membersOf("a filter", filter).map(([name, value]) => {
    if (name === "$not") return [name, inner(value)];
    if (name === "$or" || name === "$and") return [name, listOf(name, value).map(inner)];
    return [name, conditionOf(name, value)];
  });
  return Object.fromEntries(members);
}

function membersOf(what: string, conditions: unknown): [string, unknown][] {
  if (!isPlainObject(conditions)) {
    refuse(
      `${what} is ${stringify(plain(conditions))}; write an object, such as { status: "open", tags: { has: "red" } }`,
    );
  }
  return Object.entries(conditions);
}

function conditionOf(field: string, wanted: unknown): JsonObject {
  const comparisons = Object.entries(isPlainObject(wanted) ? wanted : { eq: wanted });
  if (comparisons.length === 0) refuse(`the condition for ${field} is empty`);
  return Object.fromEntries(comparisons.map(([name, value]) => comparisonOf(field, name, value)));
}

function comparisonOf(field: string, name: string, value: unknown): [string, Json] {
  const operator = own(OPERATORS, name);
  if (!operator) {
    const known = Object.keys(OPERATORS).join(", ");
    refuse(`${field}: ${name} is not one of ${known}; a member of a record is "${field}#/NAME"`);
  }
  if (name === "search" && typeof value !== "string") {
    refuse(`the search in ${field} is ${shown(value)}; pass a text, or "" for all objects`);
  }
  if (name !== "in" && name !== "hasAny") return [operator, operandOf(field, name, value)];
  const values = listOf(`${name} of ${field}`, value);
  return [operator, values.map((item) => operandOf(field, name, item))];
}

function operandOf(field: string, name: string, value: unknown): Json {
  // Skipping the condition, or taking it for `null`, would find objects that it should exclude.
  if (value === undefined) {
    refuse(`the condition for ${field} is undefined; leave it out, or write null for no value`);
  }
  if (typeof value === "string") return textOperand(field, name, value);
  return named(field, () => plain(value));
}

/** `slice` can cut typed text within an emoji. A search and a prefix ignore the remaining half. */
function textOperand(field: string, name: string, text: string): string {
  if (text.isWellFormed()) return text;
  if (name === "search") return text.replace(LONE_SURROGATES, "");
  const whole = name === "startsWith" ? text.replace(CUT_CHARACTER, "") : text;
  if (!whole.isWellFormed()) {
    refuse(
      `the condition for ${field} has a lone surrogate, such as half of an emoji, in ` +
        `${shown(text)}; cut strings between characters, or use toWellFormed()`,
    );
  }
  return whole;
}

/** The host leaves out impossible ids, but cannot parse a string with a lone surrogate. */
function idsOf(ids: unknown): string[] {
  return stringsOf("ids", ids).filter((id) => id.isWellFormed());
}

/** The distinct strings of an array or set. */
export function stringsOf(what: string, values: unknown): string[] {
  return [...new Set(listOf(what, values))].map((value) =>
    typeof value === "string" ? value : refuse(`${what} has ${shown(value)}; pass only strings`),
  );
}

function listOf(what: string, values: unknown): unknown[] {
  if (Array.isArray(values) || values instanceof Set) return [...values];
  return refuse(`${what} is ${shown(values)}; pass an array or a set`);
}

/** JSON would turn NaN into `null`. The host checks the range. */
export function wholeNumber(what: string, value: number): number {
  if (!Number.isInteger(value)) {
    refuse(`${what} is ${shown(value)}; pass a whole number, or leave it out`);
  }
  return value;
}

export function orderOf(order: unknown): string[] {
  if (!isPlainObject(order)) {
    refuse(`order is ${shown(order)}; write an object, such as { due: "desc" }`);
  }
  return Object.entries(order).map(([field, direction]) => {
    const sign = own(SIGNS, String(direction));
    if (sign === undefined) refuse(`the order of ${field} must be "asc" or "desc"`);
    return sign + field;
  });
}

/** In a request and a result, a cursor is base64url without padding. */
export function cursorText(cursor: unknown): string {
  if (!(cursor instanceof Uint8Array)) {
    refuse(`after is ${shown(cursor)}; pass \`next\` of the page before`);
  }
  return toBase64(cursor).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

export const cursorBytes = (text: string): Uint8Array =>
  fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));

/** Ends the call with `invalid`, as the host does for the mistakes that it finds in a query. */
export function refuse(reason: string): never {
  return host("context").abort("misuse", `the query is invalid: ${reason}`, "");
}
