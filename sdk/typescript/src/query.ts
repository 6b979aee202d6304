import { host } from "./host.js";
import { parse, toText } from "./json.js";

/** The JSON in which a value is stored. An integer beyond 2^53 is a `bigint`. */
export type Stored<T> = T extends Date | Uint8Array
  ? string
  : T extends bigint
    ? number | bigint
    : T extends ReadonlySet<infer V>
      ? Stored<V>[]
      : T extends ReadonlyMap<infer K, infer V>
        ? Record<string, Stored<V>> | [Stored<K>, Stored<V>][]
        : T extends undefined
          ? null
          : T extends object
            ? { [K in keyof T]: Stored<T[K]> }
            : T;

/** What {@link find} looks for. */
export type Query<K extends string = string> = {
  /**
   * Conditions such as `status=open`, `status!=open`, `due<5` or `name^=Al` (begins with). Objects
   * meet all of them.
   */
  where?: string[];
  /**
   * Fields of the index to order the objects by, such as `-due,name`; `-` stands for descending
   * order.
   */
  order?: string;
  /** Fields to return with each object, up to 8. */
  fields?: K[];
  /**
   * The maximum number of objects, 1 to 1000; 100 by default. A page can have fewer even if more
   * follow.
   */
  limit?: number;
  /** `next` of the page before. */
  after?: Uint8Array | undefined;
};

/** A page of objects that a query has found. */
export type Page<T> = {
  /**
   * The objects, in the order of the query. A field that is missing or has more than 64 KiB is not
   * in `fields`.
   */
  items: { id: string; version: number; fields: Partial<Stored<T>> }[];
  /** Where the next page begins; undefined on the last page. */
  next: Uint8Array | undefined;
};

/**
 * Finds objects of a class by the values of their fields:
 * `find<Order>("Order", { where: ["status=open"], order: "-due", fields: ["due"] })`.
 *
 * A class with many objects needs a fitting `[[class.index]]` in its manifest, or the query ends
 * the call.
 *
 * To read all pages:
 *
 * ```ts
 * let after: Uint8Array | undefined;
 * do {
 *   const page: Page<Order> = find("Order", { where: ["status=open"], after });
 *   for (const order of page.items) console.log(order.id);
 *   after = page.next;
 * } while (after);
 * ```
 */
export function find<T>(
  className: string,
  { where = [], order = "", fields = [], limit = 100, after }: Query<keyof T & string> = {},
): Page<T> {
  const page = host("objects").find(className, { conditions: where, order, fields, after }, limit);
  const items = page.items.map((found) => ({
    id: found.id,
    version: Number(found.version),
    fields: Object.fromEntries(
      found.fields.map(([key, value]) => [key, parse(toText(value))]),
    ) as Partial<Stored<T>>,
  }));
  return { items, next: page.next ?? undefined };
}
