// Finds out whether a value has changed since it was read, without encoding it.
//
// A *snapshot* has the parts of a value in arrays. It shares the strings, so taking and comparing
// it costs much less than writing the JSON. And how its writer has spelled that does not matter.
import { evaluated, isOwnName, numbered } from "./generated.js";
import { toBase64 } from "./json.js";
import type { Codec, Schema } from "./values.js";

/** Takes and compares the snapshots of one type. */
export interface Comparer {
  take(value: unknown): unknown;
  /** The value can have any type by now. */
  isSame(value: unknown, snapshot: unknown): boolean;
}

/** A value that was read, with its snapshot. */
export interface Loaded<V = unknown> {
  value: V;
  comparer: Comparer;
  snapshot: unknown;
}

const { getPrototypeOf, is, keys, values } = Object;
const OBJECT = Object.prototype;
const ARRAY = Array.prototype;
const DATE = Date.prototype;

export const loaded = (value: unknown, comparer: Comparer): Loaded => ({
  value,
  comparer,
  snapshot: comparer.take(value),
});

/** All that is stored of an object, in a new array. */
function partsOf(object: object): unknown[] {
  if (Array.isArray(object)) return object.slice();
  if (getPrototypeOf(object) !== OBJECT) {
    if (object instanceof Date) return [object.getTime()];
    if (object instanceof Set) return [...object];
    if (object instanceof Map) return [...object.keys(), ...object.values()];
    if (object instanceof Uint8Array) return [toBase64(object)];
  }
  return (keys(object) as unknown[]).concat(values(object));
}

/** Compares values of any type. The snapshot of an object has its parts, and then its prototype. */
export const ANY_COMPARER: Comparer = {
  take(value) {
    if (typeof value !== "object" || value === null) return value;
    const parts = partsOf(value);
    for (let index = parts.length; index-- > 0;) {
      if (typeof parts[index] === "object") parts[index] = ANY_COMPARER.take(parts[index]);
    }
    parts.push(getPrototypeOf(value));
    return parts;
  },

  isSame(value, snapshot) {
    if (typeof snapshot !== "object" || snapshot === null) return is(value, snapshot);
    const taken = snapshot as unknown[];
    if (value == null || getPrototypeOf(value) !== taken[taken.length - 1]) return false;
    const parts = partsOf(value);
    if (parts.length !== taken.length - 1) return false;
    for (let index = parts.length; index-- > 0;) {
      const part = parts[index];
      // `===` takes -0 for 0.
      if (part === taken[index] && part !== 0) continue;
      if (!ANY_COMPARER.isSame(part, taken[index])) return false;
    }
    return true;
  },
};

const DATE_COMPARER: Comparer = {
  take: (date) => (date as Date | undefined)?.getTime(),
  isSame: (value, time) =>
    value == null
      ? value === time
      : getPrototypeOf(value) === DATE && (value as Date).getTime() === time,
};

const arrayOf = (item: Comparer): Comparer => ({
  take: (items) => (items as unknown[] | undefined)?.map(item.take),
  isSame(value, snapshot) {
    if (value == null || !snapshot) return value === snapshot;
    const items = value as unknown[];
    const taken = snapshot as unknown[];
    if (getPrototypeOf(items) !== ARRAY || items.length !== taken.length) return false;
    for (let index = items.length; index-- > 0;) {
      if (!item.isSame(items[index], taken[index])) return false;
    }
    return true;
  },
});

/** The snapshot has the members, and then their number. */
function recordOf(
  { properties, required }: Schema,
  compile: (member: Schema) => Comparer,
): Comparer {
  const members = Object.entries(properties!).map(([name, schema], index) => {
    const member = `value[${JSON.stringify(name)}]`;
    const isText = schema.type === "string" && !schema.format;
    const isScalar = isText || (!schema.format && ["number", "boolean"].includes(schema.type!));
    const isDefined = required!.includes(name) && schema.type && schema.format !== "undefined";
    const isSame = isScalar ? "is" : `isSame${index}`;
    return {
      comparer: compile(schema),
      taken: isScalar ? member : `take${index}(${member})`,
      counted: isDefined ? "1" : `(${JSON.stringify(name)} in value)`,
      isSame: isText ? `${member} === taken[${index}]` : `${isSame}(${member}, taken[${index}])`,
    };
  });
  const count = ["0", ...members.map(({ counted }) => counted)].join(" + ");
  const conditions = [
    "getPrototypeOf(value) === OBJECT",
    ...members.map(({ isSame }) => isSame),
    // Together, they leave no room for an undeclared member.
    `${count} === taken[${members.length}]`,
    `keys(value).length === taken[${members.length}]`,
  ];

  const comparers = members.map(({ comparer }) => comparer);
  return evaluated(
    `{
      take: (value) => value && [${[...members.map(({ taken }) => taken), count].join(", ")}],
      isSame: (value, taken) => value == null || !taken ? value === taken : ${conditions.join(" && ")},
    }`,
    {
      ...{ getPrototypeOf, is, keys, OBJECT },
      ...numbered(
        "take",
        comparers.map(({ take }) => take),
      ),
      ...numbered(
        "isSame",
        comparers.map(({ isSame }) => isSame),
      ),
    },
  );
}

/**
 * A comparer that is faster than {@link ANY_COMPARER}, for values that have no undeclared members.
 * Each one also takes `undefined`, for an optional member.
 */
export function comparerOf(codec: Codec, root: Schema): Comparer {
  const known = new Map<Schema, Comparer>();
  const compile = (reference: Schema): Comparer => {
    const schema = codec.resolve(reference);
    if (!known.has(schema)) {
      known.set(schema, ANY_COMPARER); // where a type contains itself
      known.set(schema, choose(schema));
    }
    return known.get(schema)!;
  };
  const choose = (schema: Schema): Comparer => {
    const { type, format, items, properties } = schema;
    if (format === "date-time") return DATE_COMPARER;
    if (format || schema.class || schema.prefixItems || schema.additionalProperties) {
      return ANY_COMPARER;
    }
    if (type === "array" && items) {
      const item = compile(items);
      return item === ANY_COMPARER ? item : arrayOf(item);
    }
    return properties && keys(properties).every(isOwnName)
      ? recordOf(schema, compile)
      : ANY_COMPARER;
  };
  return compile(root);
}
