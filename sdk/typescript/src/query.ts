// Queries for objects by the values of their fields. The host checks their names and types against
// the deployed class.
import { named, shown, ValueError } from "./errors.js";
import type { FieldList } from "./field_list.js";
import type { FieldMap } from "./field_map.js";
import { unreadable } from "./field_text.js";
import { host } from "./host.js";
import type { Problem } from "./imports.js";
import {
  fromBase64,
  isPlainObject,
  parse,
  plain,
  stringify,
  toBase64,
  toText,
  type Json,
  type JsonObject,
  type Members,
} from "./json.js";
import { saveBeforeQuery, StateModel } from "./state.js";
import { own } from "./values.js";

/** The values that a query can compare. */
export type Comparable = string | number | bigint | boolean | Date | Uint8Array;

/** The properties of `T` that are stored in one field each. */
export type FieldName<T> = {
  [K in keyof T & string]: unknown extends T[K]
    ? K
    : T[K] extends ReadonlyMap<unknown, unknown> // it has the methods of a `FieldMap`
      ? K
      : T[K] extends ((...args: never) => unknown) | FieldMap<infer _> | FieldList<infer _>
        ? never
        : K;
}[keyof T & string];

/** A member of a field, such as `address#/city`, or an entry of a map, such as `stock/apple`. */
export type FieldPath<T> = `${keyof T & string}${"#/" | "/"}${string}`;

/** What a value of the type `V` can be compared with. */
export type Operand<V> = unknown extends V ? Comparable : Extract<V, Comparable>;

/** What a value of the type `V` can be less or greater than. Bytes have no order. */
export type Bound<V> = Exclude<Operand<V>, Uint8Array>;

/** The properties of `T` that can be in the order of a query: all except bytes. */
export type OrderedName<T> = {
  [K in FieldName<T>]: unknown extends T[K] ? K : NonNullable<T[K]> extends Uint8Array ? never : K;
}[FieldName<T>];

/** Conditions for a field of the type `V`. `null` also stands for a missing field. */
export type Comparison<V> = {
  eq?: Operand<V> | null;
  ne?: Operand<V> | null;
  lt?: Bound<V>;
  lte?: Bound<V>;
  gt?: Bound<V>;
  gte?: Bound<V>;
  startsWith?: unknown extends V ? string : V extends string ? string : never;
  /**
   * Words, such as the input of a search box. Each must begin a word of the field, regardless of
   * case and accents. The index must list the field in its `words`.
   */
  search?: unknown extends V
    ? string
    : V extends string | readonly string[] | ReadonlySet<string>
      ? string
      : never;
  /** An element of an array or set. A query can have one such condition. */
  has?: unknown extends V
    ? Comparable
    : V extends readonly (infer Item)[] | ReadonlySet<infer Item>
      ? Operand<Item>
      : never;
};

/** For each field, the value that it must have, or a comparison. Objects meet all conditions. */
export type Where<T> = { [K in FieldName<T>]?: Operand<T[K]> | null | Comparison<T[K]> } & {
  [Path in FieldPath<T>]?: Comparable | null | Comparison<unknown>;
};

/** What {@link find} looks for. */
export type Query<T, K extends FieldName<T> = FieldName<T>> = {
  where?: Where<T>;
  /** The fields to order the objects by. A later one breaks the ties of those before it. */
  order?: { [Name in OrderedName<T> | FieldPath<T>]?: "asc" | "desc" };
  /** Fields to return with each object, up to 32. */
  fields?: readonly K[];
  /**
   * The maximum number of objects, 1 to 10,000. Without a limit, the query returns all matches, and
   * fails if they exceed 10,000 objects or 8 MiB.
   */
  limit?: number;
  /** `next` of the page before. */
  after?: Uint8Array | undefined;
  /**
   * Allows reading all objects of the class if no index fits. That works only up to 1,000 objects
   * in a partition, so it is for a class that stays small.
   */
  scan?: boolean;
  /**
   * Lets a transaction commit even if the result has changed in the meantime. That avoids retries,
   * but the method is then not serializable with this query.
   */
  snapshot?: boolean;
};

/** A page of objects that a query has found. `T` has the requested fields. */
export type Page<T = unknown> = {
  /**
   * The objects, in the order of the query. A field that an object has not stored yet has its
   * initial value, as in a method. An object that is not committed yet has the version 0.
   */
  items: { id: string; version: number; fields: T }[];
  /** Where the next page begins; undefined on the last page. */
  next: Uint8Array | undefined;
};

/** What is known about a stored `T` without its class: the types that JSON lacks are `unknown`. */
export type Stored<T> = T extends
  | bigint
  | Date
  | Uint8Array
  | ReadonlySet<unknown>
  | ReadonlyMap<unknown, unknown>
  | ((...args: never) => unknown)
  ? unknown
  : T extends undefined
    ? null | undefined
    : T extends object
      ? { [K in keyof T]: Stored<T[K]> }
      : T;

type Target = string | (new () => unknown);

/** An item in the result of a query. `bytes` has the values that are not exactly JSON. */
type FoundJson = {
  id: string;
  version: number;
  fields?: JsonObject;
  bytes?: Record<string, string>;
};
type PageJson = { items: FoundJson[]; next: string | null };

/** The name of each operator in a request. */
const OPERATORS: Record<keyof Comparison<unknown>, string> = {
  eq: "eq",
  ne: "ne",
  lt: "lt",
  lte: "lte",
  gt: "gt",
  gte: "gte",
  startsWith: "starts_with",
  has: "has",
  search: "search",
};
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

/**
 * Finds objects by the name of their class: for a class of another project, or for `private`
 * properties. `T` is an interface with the fields that the query uses.
 */
export function find<T = Record<string, unknown>>(
  className: string,
  query?: Query<NoInfer<T>>,
): Page<Partial<Stored<T>>>;
// The compiler explains a mistake by the last overload, so the usual one comes last.
/**
 * Finds objects of a class by the values of their fields:
 * `find(Board, { where: { members: { has: user } }, order: { updatedAt: "desc" } })`.
 *
 * The class needs a fitting `[[class.index]]` in its manifest. Without it, or with a field that the
 * class does not declare, the query ends the call with an error that has the lines to add.
 *
 * The query sees the changes that the running method or transaction has made so far.
 *
 * Without a `limit`, the result has all matches. To read many objects in pages:
 *
 * ```ts
 * let after: Uint8Array | undefined;
 * do {
 *   const page: Page = find(Order, { where: { status: "open" }, limit: 100, after });
 *   for (const order of page.items) console.log(order.id);
 *   after = page.next;
 * } while (after);
 * ```
 */
export function find<T, K extends FieldName<T> = never>(
  Class: new () => T,
  query?: Query<NoInfer<T>, K>,
): Page<Pick<T, K>>;
export function find(target: Target, query: object = {}): Page<unknown> {
  const { order = {}, fields = [], limit, after, ...selection } = query as Query<Members>;
  const request = requestOf(selection);
  const keys = [...new Set(fields)];
  request.order = orderOf(order);
  request.fields = keys;
  if (limit != null) request.limit = limitOf(limit);
  if (after?.length) request.after = cursorText(after);

  const [name, model] = resolve(target);
  const text = send(name, request);
  const page: PageJson = JSON.parse(text);
  // `JSON.parse` is fast, but rounds long integers. Few pages need the exact parser.
  let exactPage: PageJson | undefined;
  const items = page.items.map((found, index) => ({
    id: found.id,
    version: found.version,
    fields: valuesOf(name, model, keys, found, (key) => {
      exactPage ??= parse(text) as PageJson;
      return stringify(exactPage.items[index].fields![key]);
    }),
  }));
  return { items, next: page.next ? cursorBytes(page.next) : undefined };
}

/** Counts all objects that {@link find} finds: `count(Order, { where: { paid: false } })`. */
export function count<T = Record<string, unknown>>(
  target: string | (new () => T),
  query: Pick<Query<NoInfer<T>>, "where" | "scan" | "snapshot"> = {},
): number {
  const request = { ...requestOf(query as Query<Members>), count: true };
  return JSON.parse(send(resolve(target)[0], request)).count;
}

/** Returns the JSON text of the result. */
function send(className: string, request: JsonObject): string {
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

/**
 * The values of the fields with these `keys` in an object of the class `name`. `exactText` returns
 * the JSON text of a member of `fields`.
 */
function valuesOf(
  name: string,
  model: StateModel,
  keys: readonly string[],
  { id, fields = {}, bytes }: FoundJson,
  exactText: (key: string) => string,
): Members {
  const fromText = (key: string, text: string) => {
    try {
      // A member that was added after a value was stored comes from the initial value.
      return model.typeOf(key).parse(text, () => initialValue(model, key));
    } catch (error) {
      throw unreadable(`${key} of ${name}/${id}`, text, error);
    }
  };

  const values: Members = {};
  for (let index = 0; index < keys.length; index++) {
    const key = keys[index];
    if (Object.hasOwn(fields, key)) {
      try {
        values[key] = model.typeOf(key).fromCommonJson(fields[key]);
      } catch {
        values[key] = fromText(key, exactText(key));
      }
    } else if (bytes && Object.hasOwn(bytes, key)) {
      values[key] = fromText(key, toText(fromBase64(bytes[key])));
    } else if (model.valueNames.includes(key)) {
      const value = undeclaredDefault(name, id, model, key);
      if (value !== undefined) values[key] = value;
    }
  }
  return values;
}

const initialValue = (model: StateModel, key: string) => own(new model.Class() as Members, key);

/**
 * The value of a field that the host has neither filled in nor had computed: the property has no
 * initial value, or only a canary declares it. Throws if only the object can compute the value.
 */
function undeclaredDefault(name: string, id: string, model: StateModel, key: string): unknown {
  const value = initialValue(model, key);
  if (value !== undefined && model.schema.computed?.includes(key)) {
    throw new ValueError(
      `${name}/${id} has not stored ${key} yet, whose initial value only the object can ` +
        `compute; run \`oprc class upgrade ${name}\``,
    );
  }
  return value;
}

/** In a request and a result, a cursor is base64url without padding. */
function cursorText(cursor: unknown): string {
  if (!(cursor instanceof Uint8Array)) {
    refuse(`after is ${shown(cursor)}; pass \`next\` of the page before`);
  }
  return toBase64(cursor).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

const cursorBytes = (text: string): Uint8Array =>
  fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));

/** The name under which a class is deployed, and the types of its fields. */
function resolve(target: Target): [string, StateModel] {
  if (typeof target === "string") return [target, models.get(target) ?? UNKNOWN_STATE];
  if (models.size === 0) return [target.name, UNKNOWN_STATE];

  const found = [...models].find(([, model]) => model.Class === target);
  if (!found) {
    refuse(`${target.name} is not a class in this project's manifest; pass its name as a string`);
  }
  if (models.size > 1) return found;

  // The only class of a component can be deployed under any name.
  const [name, model] = found;
  const running = host("context").self() ?? host("tasks").current()?.owner;
  return [running?.class ?? name, model];
}

/** The members of a request that `find` and `count` have in common. */
function requestOf({ where = {}, scan, snapshot, ...others }: Query<Members>): JsonObject {
  refuseOptions(others);
  return {
    where: conditionsOf(where),
    ...(scan && { scan: true }),
    ...(snapshot && { snapshot: true }),
  };
}

function conditionsOf(where: unknown): JsonObject {
  if (!isPlainObject(where)) {
    refuse(
      `where is ${stringify(plain(where))}; write an object, such as { status: "open", tags: { has: "red" } }`,
    );
  }

  const conditions = Object.entries(where).map(([field, wanted]) => {
    const comparisons = Object.entries(isPlainObject(wanted) ? wanted : { eq: wanted });
    if (comparisons.length === 0) refuse(`the condition for ${field} is empty`);
    const operands = comparisons.map(([name, value]) => comparisonOf(field, name, value));
    return [field, Object.fromEntries(operands)];
  });
  return Object.fromEntries(conditions);
}

function comparisonOf(field: string, name: string, value: unknown): [string, Json] {
  const operator = own(OPERATORS, name);
  if (!operator) {
    const known = Object.keys(OPERATORS).join(", ");
    refuse(`${field}: ${name} is not one of ${known}; for a member, write "${field}#/${name}"`);
  }
  if (name === "search" && typeof value !== "string") {
    refuse(`the search in ${field} is ${shown(value)}; pass a text, or "" for all objects`);
  }
  // Skipping the condition, or taking it for `null`, would find objects that it should exclude.
  if (value === undefined) {
    refuse(`the condition for ${field} is undefined; leave it out, or write null for no value`);
  }
  if (typeof value === "string") return [operator, textOperand(field, name, value)];
  return [operator, named(field, () => plain(value))];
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

/** JSON would turn NaN into `null`. The host checks the range. */
function limitOf(limit: number): number {
  if (!Number.isInteger(limit)) {
    refuse(`limit is ${shown(limit)}; pass a whole number, or leave it out for all matches`);
  }
  return limit;
}

function orderOf(order: unknown): string[] {
  if (!isPlainObject(order)) {
    refuse(`order is ${shown(order)}; write an object, such as { due: "desc" }`);
  }
  return Object.entries(order).map(([field, direction]) => {
    const sign = own(SIGNS, String(direction));
    if (sign === undefined) refuse(`the order of ${field} must be "asc" or "desc"`);
    return sign + field;
  });
}

/** The build does not check types, and a misspelt `where` must not find all objects. */
function refuseOptions(others: object): void {
  const [name] = Object.keys(others);
  if (name === "offset") refuse("it has no option offset; pass the cursor in `next` as `after`");
  if (name) refuse(`it has no option ${name}; conditions belong in { where: { ... } }`);
}

/** Ends the call with `invalid`, as the host does for the mistakes that it finds in a query. */
function refuse(reason: string): never {
  return host("context").abort("misuse", `the query is invalid: ${reason}`, "");
}
