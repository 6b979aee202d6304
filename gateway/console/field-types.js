// @ts-check
// What a query can do with a field. The rules are those by which the gateway checks a query against
// the declared state (crates/types/src/indexes/declared_fields.rs).

import { alternatives, constants, referred, uniform } from "./schema.js";

/** @import { DeclaredState } from "./schema.js" */

/**
 * The keywords of a JSON Schema that matter for queries.
 * @typedef {object} Schema
 * @property {string} [type]
 * @property {string} [format]
 * @property {string} [contentEncoding]
 * @property {string | string[]} [order]
 * @property {unknown[]} [enum]
 * @property {Schema} [items]
 * @property {Record<string, Schema>} [properties]
 */

/**
 * @typedef {object} FieldType
 * @property {string[]} kinds The JSON types of its values other than null.
 * @property {Schema} schema That of its values other than null; `{}` if they have several types.
 * @property {boolean} canBeNull Whether it can be null, or lack a value.
 * @property {boolean} isTime Whether its strings are compared as instants.
 * @property {boolean} isDecimal Whether its strings are compared as numbers.
 * @property {boolean} isScalar Whether it can be a boolean, a number or a string.
 * @property {boolean} isOrdered Whether it can have a range, order objects, and have a minimum.
 * @property {boolean} hasWords Whether it can be searched for words.
 * @property {FieldType | null} element The type of its elements, if it can be a list.
 */

/** @typedef {{ fields: string[], times?: string[] }} Index */

const SCALARS = ["boolean", "integer", "number", "string"];
const ALL_KINDS = [...SCALARS, "array", "object"];
/** A type can be an alias of itself. */
const ALIASES_MAX = 8;

/** The types of the fields of a class. */
export class FieldTypes {
  #state;
  #indexes;

  /**
   * @param {DeclaredState} state
   * @param {Index[]} indexes
   */
  constructor(state, indexes) {
    this.#state = state;
    this.#indexes = indexes;
  }

  /**
   * The fields that a query can name among `keys`, and the indexed fields. The text of a condition
   * or of an order has no way to escape its operators.
   * @param {string[]} keys
   */
  queryable(keys) {
    const indexed = this.#indexes.flatMap(({ fields }) => fields.map((it) => it.replace(/^-/, "")));
    const plain = keys.filter((key) => !/^[-\s]|[=<>^#,]|[\s!@~*$|:]$/.test(key));
    return [...new Set([...plain, ...indexed])];
  }

  /**
   * @param {string} path A key, or a member of a record such as `address#/city`.
   * @returns {FieldType}
   */
  of(path) {
    const [key, pointer = ""] = path.split("#");
    const declared = this.#state.schemaOf(key);
    let cases = this.#cases(declared);
    for (const step of pointer.split("/").slice(1)) {
      const name = step.replaceAll("~1", "/").replaceAll("~0", "~");
      const records = cases.filter(({ type }) => type !== "null");
      cases = records.flatMap(({ properties }) => this.#cases(properties?.[name]));
    }
    const hasTimes = this.#indexes.some(({ times }) => times?.includes(path));
    const type = describe(cases, hasTimes);
    const lists = cases.filter((one) => kindsOf(one).includes("array"));
    const elements = lists.flatMap(({ items }) => this.#cases(items));
    const element = lists.length > 0 ? describe(elements, hasTimes) : null;
    // A field without an initial value counts as null in an object that has not stored it.
    const canBeNull = type.canBeNull || pointer !== "" || declared?.default === undefined;
    return { ...type, canBeNull, element };
  }

  /**
   * The cases of a type, with names and unions resolved.
   * @param {unknown} given
   * @returns {Schema[]}
   */
  #cases(given, depth = 0) {
    const schema = uniform(given);
    if (depth > ALIASES_MAX) return [{}];
    if (schema.$ref) return this.#cases(referred(schema, this.#state.defs), depth + 1);
    if (!schema.anyOf) return [schema];
    return alternatives(schema).flatMap((/** @type {Schema} */ one) =>
      this.#cases({ order: schema.order, ...one }, depth + 1),
    );
  }
}

/**
 * The JSON types of one case, including `null`.
 * @param {Schema} schema
 * @returns {string[]}
 */
function kindsOf(schema) {
  /** @param {unknown} value */
  const kindOf = (value) => (value === null ? "null" : typeof value);
  // A constant that a double would round is raw JSON.
  const values = constants(schema) && JSON.parse(JSON.stringify(constants(schema)));
  return values?.map(kindOf) ?? (schema.type ? [schema.type] : [...ALL_KINDS, "null"]);
}

/**
 * @param {Schema[]} cases
 * @param {boolean} hasTimes Whether an index lists the field in `times`.
 * @returns {FieldType}
 */
function describe(cases, hasTimes) {
  const present = cases.filter((one) => kindsOf(one).some((kind) => kind !== "null"));
  const kinds = [...new Set(present.flatMap(kindsOf))].filter((kind) => kind !== "null");
  /** @param {(one: Schema) => unknown} test */
  const all = (test) => present.length > 0 && present.every(test);
  const isTime = hasTimes || all(({ format, order }) => format === "date-time" || order === "time");
  const isDecimal = all(({ order }) => order === "decimal");
  const isScalar = kinds.some((kind) => SCALARS.includes(kind));
  const isEnum = all(constants);
  const values = present.flatMap(constants).filter((value) => value !== null);
  const single = present.length === 1 ? present[0] : {};
  /** @type {Schema} */
  const schema = isEnum ? { enum: values, order: present[0].order } : single;
  const isPlain = !isTime && !isDecimal && !isEnum && !schema.format && !schema.contentEncoding;
  return {
    kinds,
    schema,
    canBeNull: cases.flatMap(kindsOf).includes("null"),
    isTime,
    isDecimal,
    isScalar,
    isOrdered: isScalar && !present.some(({ order }) => order === "none"),
    hasWords: kinds.includes("string") && isPlain,
    element: null,
  };
}
