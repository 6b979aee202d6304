// Converts arguments to JSON and JSON to results, by the schemas that the server publishes for
// classes of all languages. docs/reference/values.md specifies the JSON.
//
// Types are checked as far as that decides the branch of a union. Ranges and patterns are left to
// the server. cli/src/client_code/typescript.rs writes the types of the same values.
import { Digits, fromBase64, isNumberText, toBase64 } from "./json.js";
import type { Schema } from "./protocol.js";

type Members = Record<string, unknown>;

/** The values of parts of JSON, by their identity. */
export type Decoded = WeakMap<object, { schema: Schema; value: unknown }>;

export const ANY: Schema = {};
/** The tags of the types that JavaScript tells apart by itself, with their schemas in `any`. */
const NATIVE = new Map<unknown, Schema>([
  ["undefined", { type: "null", format: "undefined" }],
  ["bigint", { type: "integer", format: "bigint" }],
  ["date-time", { type: "string", format: "date-time" }],
  ["bytes", { type: "string", contentEncoding: "base64" }],
  ["set", { type: "array", format: "set" }],
  ["map", { type: "array", format: "map", items: { type: "array", minItems: 2, maxItems: 2 } }],
]);
/** Deeper arguments are rejected. This also ends one that contains itself. */
const DEPTH_MAX = 128;
const TIME = /\dT.*(Z|[+-]\d\d:\d\d)$/i;
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;

/** A value lacks its type. It is no `Error`, whose stack would make each tried branch costly. */
export class Misfit {
  readonly path: string;
  readonly reason: string;

  constructor(path: string, reason: string) {
    this.path = path;
    this.reason = reason;
  }
}

const kindOf = (value: unknown) => Object.prototype.toString.call(value).slice(8, -1);
const isObject = (value: unknown): value is Members =>
  kindOf(value) === "Object" && !(value instanceof Digits);
const isTagged = (value: Members) => typeof value.$type === "string" && "$value" in value;
const isMap = (schema: Schema) => schema.type === "array" && schema.format === "map";
const isDecimal = (schema: Schema) => schema.type === "number" && schema.format === "decimal";
const isRecord = (schema: Schema) => !!schema.properties || schema.additionalProperties === false;

/** Whether an object has a member, which `constructor` is only if it is its own. */
const has = (object: object, name: string) =>
  name in Object.prototype ? Object.hasOwn(object, name) : name in object;

/** The tag of a branch that is written as `{"$type": tag, "$value": ...}`. */
const tagOf = ({ properties = {} }: Schema) =>
  properties.$value && Object.keys(properties).length === 2 ? properties.$type?.const : undefined;

/** The name of a type, as far as it matters in JavaScript. */
function typeOf({ type, format, contentEncoding, minimum, maximum }: Schema): string {
  if (type === "integer") {
    const end = Number(minimum) < 0 ? 2 ** 31 : 2 ** 32;
    return -end <= Number(minimum) && Number(maximum) < end ? "integer" : "bigint";
  }
  if (isDecimal({ type, format })) return "decimal";
  if (contentEncoding === "base64") return "bytes";
  return type && type === NATIVE.get(format)?.type ? format! : (type ?? "any");
}

/** The walk through a schema that both directions share. Its methods throw a {@link Misfit}. */
abstract class Conversion {
  /** The number of members that their types do not declare. */
  undeclared = 0;
  readonly #definitions: Record<string, Schema>;
  protected readonly path: (string | number)[] = [];

  constructor(definitions: Record<string, Schema> = {}) {
    this.#definitions = definitions;
  }

  /** Converts the part of a value that has this name or index. */
  part(name: string | number, schema: Schema, value: unknown): unknown {
    this.path.push(name);
    try {
      return this.convert(schema, value);
    } finally {
      this.path.pop();
    }
  }

  protected abstract single(schema: Schema, value: unknown): unknown;
  protected abstract tagged(tag: unknown, schema: Schema, value: unknown): unknown;

  protected convert(schema: Schema, value: unknown): unknown {
    schema = this.resolve(schema);
    if (schema.anyOf) return this.#union(schema.anyOf, value);

    const constants = "const" in schema ? [schema.const] : schema.enum;
    const scalar = value instanceof Digits ? Number(value.text) : value;
    if (constants?.includes(scalar)) return scalar;
    if (constants) throw this.misfit(constants.join(" or "), value);

    const tag = tagOf(schema);
    if (tag === undefined) return this.single(schema, value);
    const inner = this.resolve(schema.properties!.$value!);
    const isUnwrapped = NATIVE.has(tag) || isRecord(inner);
    return isUnwrapped ? this.tagged(tag, inner, value) : this.single(schema, value);
  }

  protected resolve(schema: Schema): Schema {
    const name = schema.$ref?.slice("#/$defs/".length);
    return name === undefined ? schema : this.resolve(this.#definitions[name] ?? ANY);
  }

  protected misfit(expected: string, value: unknown): Misfit {
    const isShown = typeof value === "number" || value === undefined || value === null;
    const found = isShown ? value : kindOf(value);
    return new Misfit(this.path.join("."), `expected ${expected}, found ${found}`);
  }

  protected items(schema: Schema, items: unknown): unknown[] {
    const { prefixItems, minItems = 0, maxItems = Infinity } = schema;
    if (!Array.isArray(items)) throw this.misfit("array", items);
    if (items.length < minItems || items.length > maxItems) {
      throw this.misfit(`${minItems} to ${maxItems} items`, items.length);
    }
    return Array.from(items, (item, index) =>
      this.part(index, prefixItems?.[index] ?? schema.items ?? ANY, item),
    );
  }

  /** Converts the declared members of an object, and counts the others. */
  protected members(schema: Schema, object: unknown): Members {
    const { properties = {}, required = [], additionalProperties = true } = schema;
    if (!isObject(object)) throw this.misfit("object", object);
    // Constants tell the branches of a union apart before anything deep is read, which would take
    // exponential time in a recursive union.
    for (const name of required) {
      if (!has(object, name)) throw this.misfit(`the member ${name}`, undefined);
      const member = properties[name] ?? ANY;
      if ("const" in member || member.enum) this.part(name, member, object[name]);
    }

    const others = additionalProperties === true ? ANY : additionalProperties;
    const members: [string, unknown][] = [];
    for (const name of new Set([...Object.keys(object), ...Object.keys(properties)])) {
      if (!has(object, name) || (object[name] === undefined && !required.includes(name))) continue;
      const member = has(properties, name) ? properties[name] : others;
      if (member) members.push([name, this.part(name, member, object[name])]);
      else if (name !== "$type") this.undeclared += 1;
    }
    // not by assignment, for which the name `__proto__` is special
    return Object.fromEntries(members);
  }

  /** Of the branches that fit, takes the first with the fewest undeclared members. */
  #union(anyOf: Schema[], value: unknown): unknown {
    const before = this.undeclared;
    const fits: { converted: unknown; undeclared: number; tag: unknown }[] = [];
    const misfits: Misfit[] = [];
    for (const branch of this.#candidates(anyOf, value)) {
      this.undeclared = before;
      try {
        const converted = this.convert(branch, value);
        const tag = tagOf(branch);
        if (tag === undefined && this.undeclared === before) return converted;
        fits.push({ converted, undeclared: this.undeclared, tag });
      } catch (error) {
        if (!(error instanceof Misfit)) throw error;
        misfits.push(error);
      }
    }

    const [best, next] = fits.toSorted((a, b) => a.undeclared - b.undeclared);
    if (!best) throw misfits.reduce((a, b) => (b.path.length > a.path.length ? b : a));
    if (best.tag && next?.tag && best.tag !== next.tag && best.undeclared === next.undeclared) {
      throw this.misfit(`the member $type with "${best.tag}" or "${next.tag}"`, undefined);
    }
    this.undeclared = best.undeclared;
    return best.converted;
  }

  #candidates(anyOf: Schema[], value: unknown): Schema[] {
    const branches = anyOf.map((branch) => this.resolve(branch));
    // Python also accepts a tagged branch without its tag, but may then read it as another one.
    const name = isObject(value)
      ? (value.$type ?? value.constructor?.name)
      : typeof value === "object" && nativeType(value);
    const named = branches.filter((branch) => name && tagOf(branch) === name);
    if (named.length > 0) return named;

    // The list of a map's pairs also stands for its other form, an object.
    const hasMap = branches.some(isMap);
    // A decimal likewise stands for its other form, a string with a pattern.
    const hasDecimal = branches.some(isDecimal);
    const distinct = branches
      .filter((it) => !hasMap || it.type !== "object" || isRecord(it))
      .filter((it) => !hasDecimal || typeOf(it) !== "string" || !it.pattern || it.format);
    // `number` comes last, because it would round a long integer.
    return distinct.toSorted((a, b) => Number(a.type === "number") - Number(b.type === "number"));
  }
}

/** Converts values to JSON. Undeclared members are left out, because TypeScript allows them. */
export class Encoder extends Conversion {
  protected single(schema: Schema, value: unknown): unknown {
    if (this.path.length > DEPTH_MAX) {
      throw new Misfit(`${this.path[0]}`, "it contains itself, or is nested too deeply");
    }

    const type = typeOf(schema);
    if (type === "any") return this.#any(value);
    if (type === "object") return this.members(schema, value);
    if (type === "array") return this.items(schema, value);
    if (type === "null" && value === null) return null;
    if (type === "integer" && Number.isInteger(value)) return value;
    if (type === "bigint" && Number.isSafeInteger(value)) return value;
    if (type === "decimal" && typeof value === "string" && isNumberText(value)) {
      return new Digits(value);
    }
    if (type === "decimal" && ["number", "bigint"].includes(nativeType(value))) return value;
    if (type !== nativeType(value)) throw this.misfit(type, value);

    if (value instanceof Date) return value.toISOString();
    if (value instanceof Uint8Array) return toBase64(value);
    if (value instanceof Set || value instanceof Map) return this.items(schema, [...value]);
    return value ?? null;
  }

  protected tagged(tag: unknown, schema: Schema, value: unknown): unknown {
    return { $type: tag, $value: this.convert(schema, value) };
  }

  #any(value: unknown): unknown {
    const type = nativeType(value);
    const native = NATIVE.get(type);
    if (native) return this.tagged(type, native, value);
    if (value === null || ["boolean", "number", "string"].includes(type)) return value;
    if (Array.isArray(value)) return this.items(ANY, value);
    if (!isObject(value)) throw this.misfit("data", value);

    const members = this.members(ANY, value);
    const isMistakable = isTagged(value) && (NATIVE.has(value.$type) || value.$type === "object");
    return isMistakable ? { $type: "object", $value: members } : members;
  }
}

/** The type of a value, in the words of `typeOf`. */
function nativeType(value: unknown): string {
  if ((typeof value === "number" || value instanceof Date) && !Number.isFinite(Number(value))) {
    return "invalid";
  }
  if (value instanceof Date) return "date-time";
  if (value instanceof Uint8Array) return "bytes";
  if (value instanceof Set) return "set";
  return value instanceof Map ? "map" : typeof value;
}

/** Converts JSON to values. */
export class Decoder extends Conversion {
  /** With it, a part that was decoded before keeps its value. */
  decoded?: Decoded;

  protected override convert(schema: Schema, json: unknown): unknown {
    if (!this.decoded || typeof json !== "object" || json === null) {
      return super.convert(schema, json);
    }
    const known = this.decoded.get(json);
    if (known?.schema === schema) return known.value;

    const undeclared = this.undeclared;
    const value = super.convert(schema, json);
    if (this.undeclared === undeclared) this.decoded.set(json, { schema, value });
    return value;
  }

  protected single(schema: Schema, json: unknown): unknown {
    const type = typeOf(schema);
    if (json instanceof Digits) {
      if (type === "decimal") return json.text;
      json = Number(json.text);
    }
    if (type === "decimal" && ["number", "bigint"].includes(typeof json)) return String(json);
    if (type === "any") return this.#any(json);
    if (type === "object") return this.members(schema, json);
    if (type === "array") return this.items(schema, json);
    if (type === "set") return new Set(this.items(schema, json));
    if (type === "map") {
      const pairs = this.items(schema, isObject(json) ? Object.entries(json) : json);
      return new Map(pairs as [unknown, unknown][]);
    }

    if (type === typeof json || (type === "null" && json === null)) return json;
    if (type === "undefined" && json === null) return undefined;
    if (type === "number" && typeof json === "bigint") return Number(json);
    if (type === "integer" && Number.isSafeInteger(json)) return json;
    if (type === "bigint" && Number.isSafeInteger(json)) return BigInt(json as number);
    if (typeof json === "string") {
      if (type === "bytes" && json.length % 4 === 0 && BASE64.test(json)) return fromBase64(json);
      const time = type === "date-time" && TIME.test(json) ? Date.parse(json) : NaN;
      if (!Number.isNaN(time)) return new Date(time);
    }
    throw this.misfit(type, json);
  }

  /** The client lacks the classes of the server, so their instances keep the tag as a member. */
  protected tagged(tag: unknown, schema: Schema, json: unknown): unknown {
    if (!isObject(json) || json.$type !== tag) throw this.misfit(`the tag ${tag}`, json);
    const value = this.convert(schema, json.$value);
    return NATIVE.has(tag) ? value : { $type: tag, ...(value as Members) };
  }

  #any(json: unknown): unknown {
    // A large `number` is written with all the digits before its point.
    if (typeof json === "bigint" && `${Number(json)}` === `${json}`) return Number(json);
    if (Array.isArray(json)) return this.items(ANY, json);
    if (!isObject(json)) return json;

    const schema = json.$type === "object" ? ({ type: "object" } as const) : NATIVE.get(json.$type);
    try {
      if (schema && isTagged(json)) return this.convert(schema, json.$value);
    } catch (error) {
      // Any JSON is allowed, also such that only looks like a tag.
      if (!(error instanceof Misfit)) throw error;
    }
    return this.members(ANY, json);
  }
}

/**
 * Copies arguments, which their caller may change while the call waits. `structuredClone` would
 * reject the proxies of reactive stores, and forget the classes that choose the branch of a union.
 */
export function snapshot<T>(value: T, copies: Map<unknown, unknown> = new Map()): T {
  if (typeof value !== "object") return value;
  if (copies.has(value)) return copies.get(value) as T;
  // A value that contains itself stays as it is there, for the encoder to reject.
  copies.set(value, value);

  const inner = <Part>(part: Part) => snapshot(part, copies);
  let copy: unknown = value;
  if (Array.isArray(value)) copy = value.map(inner);
  else if (value instanceof Date) copy = new Date(value);
  else if (value instanceof Uint8Array) copy = new Uint8Array(value);
  else if (value instanceof Set) copy = new Set(inner([...value]));
  else if (value instanceof Map) copy = new Map(inner([...value]));
  else if (isObject(value)) {
    const members = Object.fromEntries(inner(Object.entries(value)));
    copy = Object.setPrototypeOf(members, Object.getPrototypeOf(value));
  }
  copies.set(value, copy);
  return copy as T;
}

/** A text that is the same for equal arguments, and differs for others. */
export function fingerprint(args: unknown[]): string {
  return JSON.stringify(args, function (name: string) {
    const value: unknown = this[name]; // before `toJSON`
    if (Array.isArray(value)) return value;
    if (isObject(value)) return { ...value, $class: value.constructor?.name };
    if (value instanceof Set || value instanceof Map) return { [kindOf(value)]: [...value] };
    return `${kindOf(value)} ${String(value instanceof Date ? value.getTime() : value)}`;
  });
}
