// The types of queries and of the objects that they find.
import type { FieldList } from "./field_list.js";
import type { FieldMap } from "./field_map.js";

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

/** The values of `in` and `hasAny`, or the ids of a query. */
export type Several<V> = readonly V[] | ReadonlySet<V>;

/** What the elements of an array or set of the type `V` can be compared with. */
export type ElementOperand<V> = unknown extends V
  ? Comparable
  : V extends Several<infer Item>
    ? Operand<Item>
    : never;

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
  /** The field equals one of up to 1,000 values. Without values, nothing matches. */
  in?: Several<Operand<V> | null>;
  /** An element of an array or set. `where` can have one `has` or `hasAny`. */
  has?: ElementOperand<V>;
  /** An array or set has one of up to 1,000 elements. `where` can have one `hasAny` or `in`. */
  hasAny?: Several<ElementOperand<V>>;
};

/** For each field, the value that it must have, or a comparison. Objects meet all conditions. */
export type Where<T> = { [K in FieldName<T>]?: Operand<T[K]> | null | Comparison<T[K]> } & {
  [Path in FieldPath<T>]?: Comparable | null | Comparison<unknown>;
};

/** Conditions that need no index. Objects meet all members. */
export type Filter<T> = Where<T> & {
  /** One of the filters matches. */
  $or?: readonly Filter<T>[];
  /** All filters match. */
  $and?: readonly Filter<T>[];
  /** The filter does not match. */
  $not?: Filter<T>;
};

/** The properties of `T` that can hold an id, or an array or set of ids. */
export type ReferenceName<T> = {
  [K in FieldName<T>]: unknown extends T[K]
    ? K
    : NonNullable<T[K]> extends string | number | bigint | Several<string | number | bigint>
      ? K
      : never;
}[FieldName<T>];

/** For each field of `T` that holds ids, the class of those objects and the fields to return. */
export type Includes<T> = {
  [Name in ReferenceName<T> | FieldPath<T>]?: {
    class: string | (new () => unknown);
    // With a literal in this type, `satisfies Query<T>` does not widen the names to `string`.
    fields?: readonly ("" | (string & {}))[];
  };
};

/** Restricts the includes `I` to the references of `T`, and to the fields of each class. */
export type CheckedIncludes<T, I> = {
  [Name in keyof I]: Name extends ReferenceName<T> | FieldPath<T>
    ? I[Name] extends { class: new () => infer Other }
      ? { class: unknown; fields?: readonly FieldName<Other>[] }
      : unknown
    : never;
};

/**
 * What {@link find} looks for. The same query can be passed to {@link count} and
 * {@link aggregate}, which ignore `fields`, `include`, `offset`, `limit` and `after`.
 */
export type Query<T, K extends FieldName<T> = FieldName<T>, I = Includes<T>> = {
  /** Conditions that an index must serve, unless the query has `ids`. */
  where?: Where<T>;
  /**
   * Reads only these objects, up to 10,000, and needs no index. Ids without an object are left
   * out. Without `order`, the objects have the order of their ids here.
   */
  ids?: Several<string>;
  /** Further conditions, which are checked on each of up to 32,000 candidates. */
  filter?: Filter<T>;
  /** The fields to order the objects by. A later one breaks the ties of those before it. */
  order?: { [Name in OrderedName<T> | FieldPath<T>]?: "asc" | "desc" };
  /** Fields to return with each object, up to 32. */
  fields?: readonly K[];
  /**
   * Also returns the objects whose ids a field holds, for up to 8 fields:
   * `{ author: { class: User, fields: ["name"] } }`.
   */
  include?: I;
  /** The number of matches to skip, up to 1,000,000. A cursor in `after` is cheaper. */
  offset?: number;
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

/**
 * An object that a query has found. `T` has the requested fields, and `Others` the included
 * objects.
 */
export type Found<T = unknown, Others = never> = [Others] extends [never]
  ? { id: string; version: number; fields: T }
  : { id: string; version: number; fields: T; included: Others };

/** A page of objects that a query has found. */
export type Page<T = unknown, Others = never> = {
  /**
   * The objects, in the order of the query. A field that an object has not stored yet has its
   * initial value, as in a method. An object that is not committed yet has the version 0.
   */
  items: Found<T, Others>[];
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

/** The type of the value at a path such as `total`, `address#/city` or `stock/apple`. */
export type ValueAt<T, Path> = Path extends keyof T
  ? T[Path]
  : Path extends `${infer Field}#/${infer Rest}`
    ? MemberAt<ValueAt<T, Field>, Rest>
    : Path extends `${infer Field extends keyof T & string}/${string}`
      ? T[Field] extends FieldMap<infer V> | FieldList<infer V>
        ? V | undefined
        : unknown
      : unknown;

/** The type of the member of `V` at a path such as `address/city`. */
export type MemberAt<V, Path> = V extends null | undefined
  ? undefined
  : Path extends `${infer Name}/${infer Rest}`
    ? MemberAt<MemberAt<V, Name>, Rest>
    : Path extends keyof V
      ? V[Path] | (string extends keyof V ? undefined : never)
      : unknown;

/** The fields that one member of `include` selects. A class that is named has no known types. */
export type IncludedFields<Include> = Include extends {
  fields: readonly (infer K extends string)[];
}
  ? Include extends { class: new () => infer Other }
    ? Pick<Other, K & keyof Other>
    : Record<K, unknown>
  : Record<string, unknown>;

/** What a field of the type `V` refers to: an array for a list of ids, otherwise one object. */
export type Referenced<V, Item> = unknown extends V
  ? Item | Item[] | null
  : V extends Several<unknown>
    ? Item[]
    : V extends null | undefined
      ? null
      : Item | null;

/**
 * The member `included` of a found `T`, for the includes `I`. An object that does not exist is
 * `null`, or is left out of an array.
 */
export type Included<T, I> = [I] extends [never]
  ? never
  : { -readonly [Name in keyof I]: Referenced<ValueAt<T, Name>, Found<IncludedFields<I[Name]>>> };
