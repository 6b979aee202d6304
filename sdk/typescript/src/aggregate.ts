// Counts, sums, averages, minima and maxima of the objects that a query finds. The host computes
// them exactly, and this module gives them the types of their fields.
import { named, shown, ValueError } from "./errors.js";
import {
  parse,
  parseNumbersAsText,
  toNumber,
  type Json,
  type JsonObject,
  type Members,
} from "./json.js";
import {
  orderOf,
  refuse,
  requestOf,
  resolve,
  send,
  stringsOf,
  wholeNumber,
  type Target,
} from "./query_request.js";
import type {
  FieldName,
  FieldPath,
  OrderedName,
  Query,
  Several,
  Stored,
  ValueAt,
} from "./query_types.js";
import type { StateModel } from "./state.js";
import { ANY, own, type Schema } from "./values.js";

/** The properties of `T` that have a sum and an average. */
export type NumericName<T> = {
  [K in FieldName<T>]: unknown extends T[K]
    ? K
    : NonNullable<T[K]> extends number | bigint
      ? K
      : never;
}[FieldName<T>];

/** What {@link aggregate} computes, besides the count of each group. */
export type Aggregation<T> = {
  /**
   * Up to 4 fields whose values are the key of a group. An object with an array or set counts in
   * the group of each distinct element.
   */
  groupBy?: readonly (FieldName<T> | FieldPath<T>)[];
  sum?: readonly (NumericName<T> | FieldPath<T>)[];
  avg?: readonly (NumericName<T> | FieldPath<T>)[];
  min?: readonly (OrderedName<T> | FieldPath<T>)[];
  max?: readonly (OrderedName<T> | FieldPath<T>)[];
  /**
   * The order of the groups, by fields of `groupBy` and by values such as `count()` and
   * `sum(total)`. By default the groups ascend by their keys.
   */
  order?: {
    [
      Name in
        | FieldName<T>
        | FieldPath<T>
        | "count()"
        | `${"sum" | "avg" | "min" | "max"}(${FieldName<T> | FieldPath<T>})`
    ]?: "asc" | "desc";
  };
  /** The maximum number of groups. */
  limit?: number;
  /** Returns sums and averages as decimal strings, which can have more digits than a `number`. */
  exact?: boolean;
};

/** The key of the group of a field of the type `V`. A missing value has the key `null`. */
export type GroupKey<V> = V extends Several<infer Item> ? Item : V extends undefined ? null : V;

/** The sum of a field of the type `V`. Another language can store a decimal as a string. */
export type Sum<V> = unknown extends V
  ? number | bigint | string
  : V extends number
    ? number
    : V extends bigint
      ? bigint
      : never;

/**
 * A group of objects of the type `T`, with the values that the aggregation `A` has asked for. They
 * ignore fields without a value. If no field has one, the sum is 0 and the others are `null`.
 */
export type Group<T, A> = {
  key: {
    [Path in A extends { groupBy: readonly (infer P extends string)[] } ? P : never]: GroupKey<
      ValueAt<T, Path>
    >;
  };
  count: number;
} & {
  -readonly [Name in keyof A & ("sum" | "avg" | "min" | "max")]: {
    [Path in A[Name] extends readonly (infer P extends string)[] ? P : never]: Name extends "sum"
      ? A extends { exact: true }
        ? string
        : Sum<ValueAt<T, Path>> | (A extends { exact?: false; sum?: unknown } ? never : string)
      : Name extends "avg"
        ? A extends { exact: true }
          ? string | null
          : number | null | (A extends { exact?: false; avg?: unknown } ? never : string)
        : Exclude<ValueAt<T, Path>, undefined> | null;
  };
};

/** The result of {@link aggregate}. Without `groupBy`, it has exactly one group. */
export type Groups<T, A> = "groupBy" extends keyof A ? Group<T, A>[] : [Group<T, A>];

type Measure = (typeof MEASURES)[number];
type GroupJson = { key: JsonObject; count: number } & { [Name in Measure]?: JsonObject };
type GroupsJson = { groups: GroupJson[] };
/** Converts a value of a group. For a number, `digits` is its exact text. */
type Reader = (json: Json, digits: string) => unknown;

const MEASURES = ["sum", "avg", "min", "max"] as const;

/**
 * Aggregates objects by the name of their class: for a class of another project, or for `private`
 * properties. `T` is an interface with the fields that the query uses. TypeScript does not infer
 * `A` beside an explicit `T`, so a typed result needs both: `aggregate<Order, typeof totals>`.
 */
export function aggregate<
  T = Record<string, unknown>,
  const A extends Aggregation<T> = Required<Aggregation<T>>,
>(
  className: string,
  query: Query<NoInfer<T>>,
  aggregation: A | NoInfer<Aggregation<T>>,
): Groups<Stored<T>, A>;
/**
 * Groups the objects that {@link find} finds, and computes values for each group:
 *
 * ```ts
 * const query = { where: { year: 2027 } };
 * const groups = aggregate(Order, query, { groupBy: ["status"], sum: ["total"] });
 * for (const { key, count, sum } of groups) console.log(key.status, count, sum.total);
 * ```
 *
 * Like {@link count}, it ignores the members of the query that select a page.
 *
 * The sum of a `bigint` is exact. The sum of a `number` is the nearest `number` to the exact sum.
 * Beyond 2^53 that can be another integer, and then this function throws; use `exact` there.
 */
export function aggregate<T, const A extends Aggregation<T>>(
  Class: new () => T,
  query: Query<NoInfer<T>>,
  aggregation: A & Record<Exclude<keyof A, keyof Aggregation<T>>, never>,
): Groups<T, A>;
export function aggregate(target: Target, query: object, aggregation: object): unknown {
  const { name, model } = resolve(target);
  const wanted = aggregationOf(aggregation);
  const text = send(name, { ...requestOf(query), aggregate: wanted });

  const isExact = Boolean((aggregation as Members).exact);
  const columns = (["key", ...MEASURES] as const).flatMap((member) => {
    const paths = wanted[member === "key" ? "group_by" : member] as string[] | undefined;
    const readers = paths?.map((path) => [path, readerOf(model, member, path, isExact)] as const);
    return readers ? [[member, readers] as const] : [];
  });

  const { groups } = parse(text) as GroupsJson;
  const { groups: texts } = parseNumbersAsText(text) as GroupsJson;
  return groups.map((group, index) => {
    const result: Members = { key: {}, count: group.count };
    for (const [member, readers] of columns) {
      const values = readers.map(([path, read]) => {
        const [json, digits] = [group[member]![path], texts[index][member]![path] as string];
        const value = () => (json === null ? null : read(json, digits));
        return [path, named(`${member}(${path}) of ${name}`, value)];
      });
      result[member] = Object.fromEntries(values);
    }
    return result;
  });
}

/** The member `aggregate` of the request. */
function aggregationOf(aggregation: unknown): JsonObject {
  if (typeof aggregation !== "object" || aggregation === null) {
    refuse(
      `the aggregation is ${shown(aggregation)}; write aggregate(Class, query, { sum: [...] })`,
    );
  }
  const { groupBy, order, limit, exact: _, ...measures } = aggregation as Aggregation<Members>;
  const request: JsonObject = {};
  if (groupBy !== undefined) request.group_by = stringsOf("groupBy", groupBy);
  for (const [name, paths] of Object.entries(measures)) {
    if (!MEASURES.includes(name as Measure)) {
      refuse(
        `an aggregation has groupBy, ${MEASURES.join(", ")}, order, limit and exact, not ${name}`,
      );
    }
    if (paths !== undefined) request[name] = stringsOf(name, paths);
  }
  if (order !== undefined) request.order = orderOf(order);
  if (limit != null) request.limit = wholeNumber("the limit of groups", limit);
  return request;
}

function readerOf(
  model: StateModel,
  member: Measure | "key",
  path: string,
  isExact: boolean,
): Reader {
  const types = typesAt(model, path);
  const branches = types.flatMap((type) => branchesOf(model, type));
  if (member === "sum" || member === "avg") {
    if (isExact) return (_, digits) => digits;
    return member === "sum" ? sumReader(branches) : (_, digits) => Number(digits);
  }

  // The key of a list is one of its elements.
  const lists = member === "key" ? branches.filter(({ type }) => type === "array") : [];
  const elements = lists.flatMap((list) => [...(list.prefixItems ?? []), list.items ?? ANY]);
  // A value of a union can arrive without its tag, because the host compares only the value.
  const candidates = [...types, ...elements].flatMap((type) => [type, ...branchesOf(model, type)]);
  return (json) => decodeAsOneOf(model, candidates, json);
}

function sumReader(branches: Schema[]): Reader {
  const present = branches.filter(({ type }) => type !== "null");
  if (present.every(({ format }) => format === "bigint")) return (_, digits) => BigInt(digits);

  const canBeBigint = present.some(({ type, format }) => !type || format === "bigint");
  return (json, digits) => {
    if (typeof json === "string") return json;
    const nearest = Number(digits);
    if (Math.abs(nearest) <= Number.MAX_SAFE_INTEGER) return nearest;
    if (typeof json === "bigint" && canBeBigint) return json;
    if (typeof json === "bigint" && typeof toNumber(json) === "number") return nearest;
    throw new ValueError(
      `a number would round ${digits}; declare the field as a bigint, or pass exact: true`,
    );
  };
}

function decodeAsOneOf(model: StateModel, types: Schema[], json: Json): unknown {
  let firstError: unknown;
  for (const type of types) {
    try {
      return model.codec.decode(type, json);
    } catch (error) {
      firstError ??= error;
    }
  }
  throw firstError;
}

/** The types that the value at a path can have: several if the path leads through a union. */
function typesAt(model: StateModel, path: string): Schema[] {
  const [field, ...pointer] = path.split("#/");
  const entries = field.includes("/") ? ["*", "#"].map((it) => `${field.split("/")[0]}/${it}`) : [];
  let types = [field, ...entries].flatMap((name) => own(model.schema.properties, name) ?? []);

  // The members are a JSON Pointer (RFC 6901).
  for (const step of pointer.length > 0 ? pointer.join("#/").split("/") : []) {
    const name = step.replaceAll("~1", "/").replaceAll("~0", "~");
    const memberOf = ({ properties, additionalProperties, prefixItems, items }: Schema) =>
      own(properties, name) ?? additionalProperties ?? prefixItems?.[Number(name)] ?? items ?? [];
    types = types.flatMap((type) => branchesOf(model, type)).flatMap(memberOf);
  }
  return types.length > 0 ? types : [ANY];
}

function branchesOf({ codec }: StateModel, type: Schema): Schema[] {
  const schema = codec.resolve(type);
  return schema.anyOf?.map((branch) => codec.resolve(branch)) ?? [schema];
}
