// Finds and counts objects by the values of their fields, or by their ids.
import { shown } from "./errors.js";
import { isPlainObject, type JsonObject, type Members } from "./json.js";
import { pageOf, type Joins, type Selection } from "./query_items.js";
import {
  cursorText,
  refuse,
  requestOf,
  resolve,
  send,
  stringsOf,
  wholeNumber,
  type Target,
} from "./query_request.js";
import type {
  CheckedIncludes,
  FieldName,
  Found,
  Included,
  Includes,
  Page,
  Query,
  Stored,
} from "./query_types.js";

/** Finds objects by the name of their class, with `include`. */
export function find<T = Record<string, unknown>, const I extends Includes<T> = Includes<T>>(
  className: string,
  query: Omit<Query<NoInfer<T>>, "include"> & { include: I & CheckedIncludes<NoInfer<T>, I> },
): Page<Partial<Stored<T>>, Included<T, I>>;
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
 * The types of `include` are inferred from the query. So declare a query in a variable with
 * `satisfies Query<Board>`, and not with an annotation.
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
export function find<T, K extends FieldName<T> = never, const I extends Includes<T> = never>(
  Class: new () => T,
  query?: Query<NoInfer<T>, K, I & CheckedIncludes<NoInfer<T>, I>>,
): Page<Pick<T, K>, Includes<T> extends I ? never : Included<T, I>>;
export function find(target: Target, query: object = {}): unknown {
  const { fields = [], include, offset, limit, after } = query as Query<Members>;
  const request = requestOf(query);
  const selection = selectionOf(target, fields);
  const joins = include && joinsOf(include);
  request.fields = selection.keys;
  if (joins?.length) request.include = includeOf(joins);
  if (offset != null) request.offset = wholeNumber("offset", offset);
  if (limit != null) request.limit = wholeNumber("limit", limit);
  if (after?.length) request.after = cursorText(after);
  return pageOf(send(selection.name, request), selection, joins);
}

/** Reads an object by the name of its class, with `include`. */
export function findById<T = Record<string, unknown>, const I extends Includes<T> = Includes<T>>(
  className: string,
  id: string,
  options: Pick<Query<NoInfer<T>>, "fields" | "snapshot"> & {
    include: I & CheckedIncludes<NoInfer<T>, I>;
  },
): Found<Partial<Stored<T>>, Included<T, I>> | undefined;
/** Reads an object by the name of its class. `T` is an interface with the fields to read. */
export function findById<T = Record<string, unknown>>(
  className: string,
  id: string,
  options?: Pick<Query<NoInfer<T>>, "fields" | "snapshot">,
): Found<Partial<Stored<T>>> | undefined;
/**
 * Reads fields of one object without calling it: `findById(User, id, { fields: ["name"] })`.
 * Returns undefined if the object does not exist, or if no object can have this id. It needs no
 * index.
 */
export function findById<T, K extends FieldName<T> = never, const I extends Includes<T> = never>(
  Class: new () => T,
  id: string,
  options?: {
    fields?: readonly K[];
    include?: I & CheckedIncludes<NoInfer<T>, I>;
    snapshot?: boolean;
  },
): Found<Pick<T, K>, Included<T, I>> | undefined;
export function findById(target: Target, id: string, options: object = {}): unknown {
  return find(target as string, { ...options, ids: [id] }).items[0];
}

/** Whether an object exists. Returns false if no object can have this id. It needs no index. */
export function exists(
  target: string | (new () => unknown),
  id: string,
  options: { snapshot?: boolean } = {},
): boolean {
  return count(target, { ...options, ids: [id] }) > 0;
}

/**
 * Counts all objects that {@link find} finds: `count(Order, { where: { paid: false } })`.
 *
 * It ignores `fields`, `include`, `offset`, `limit` and `after`, so the query of a page also gives
 * the total. `order` only selects the index.
 */
export function count<T = Record<string, unknown>>(
  target: string | (new () => T),
  query: Query<NoInfer<T>> = {},
): number {
  const request = { ...requestOf(query), count: true };
  return JSON.parse(send(resolve(target).name, request)).count;
}

function selectionOf(target: Target, fields: unknown): Selection {
  return { ...resolve(target), keys: stringsOf("fields", fields) };
}

function joinsOf(include: unknown): Joins {
  const example = '{ author: { class: User, fields: ["name"] } }';
  if (!isPlainObject(include)) refuse(`include is ${shown(include)}; write ${example}`);

  return Object.entries(include).map(([path, wanted]) => {
    const { class: target, fields = [], ...others } = isPlainObject(wanted) ? wanted : {};
    const isClass = typeof target === "string" || typeof target === "function";
    if (!isClass || Object.keys(others).length > 0) {
      refuse(`the include of ${path} needs a class, and can have fields; write ${example}`);
    }
    return [path, selectionOf(target as Target, fields)];
  });
}

function includeOf(joins: Joins): JsonObject {
  return Object.fromEntries(
    joins.map(([path, { name, keys }]) => [path, { class: name, fields: keys }]),
  );
}
