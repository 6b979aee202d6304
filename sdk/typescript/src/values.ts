// Stored values: converts them to JSON and back by their declared types, as
// docs/reference/values.md specifies.
//
// A type is a JSON Schema, which bin/schema.ts derives from the source. Where the type does not
// tell what a JSON value stands for, in a union and in `any`, the value is tagged:
// `{"$type": "date-time", "$value": "2026-12-24T18:00:00.000Z"}`.
import { shown, UnrepresentableValue, ValueError } from "./errors.js";
import {
  ABSENT,
  DEPTH_MAX,
  fromBase64,
  isBase64,
  isPlainObject,
  mapItems,
  mapMembers,
  parse,
  stringify,
  toBase64,
  toNumber,
  type Json,
  type JsonObject,
  type Members,
} from "./json.js";
import { spellingIn } from "./names.js";
import { declaredMembers, fullestResult, isRecordLike, preferAssignable } from "./structural.js";

/**
 * The part of JSON Schema that describes the types of TypeScript. Without `type`, `anyOf` and
 * `$ref`, it is `any`.
 */
export type Schema = {
  type?: "null" | "boolean" | "number" | "integer" | "string" | "array" | "object";
  /** The type of the value, if JSON lacks it. */
  format?: "undefined" | "bigint" | "date-time" | "bytes" | "set" | "map";
  const?: boolean | number | string;
  /** The name of a member of an enum. */
  title?: string;
  description?: string;
  /** Only the host checks it. */
  pattern?: string;
  default?: Json;
  /** A stored record that lacks this member gets a value that only the class can tell. */
  computedDefault?: true;
  anyOf?: Schema[];
  $ref?: string;
  $defs?: Definitions;
  items?: Schema;
  prefixItems?: Schema[];
  minItems?: number;
  maxItems?: number;
  properties?: Record<string, Schema>;
  /** The schema of a value has it whenever it has `properties`. */
  required?: string[];
  propertyNames?: Schema;
  additionalProperties?: Schema;
  /** The name of the project's class that the value is an instance of. */
  class?: string;
};

export type Definitions = Record<string, Schema>;
/** The classes of values, by their names in the schemas. */
export type ValueClasses = Record<string, { prototype: object }>;

/**
 * Converts the values of one type. Both functions throw a `ValueError` for a value of another type.
 */
export interface Converter {
  encode(value: unknown): Json;
  decode(json: Json, initial?: unknown): unknown;
}

type Tagged = { $type: string; $value: Json };

export const ANY: Schema = {};
/** The types that a value of the type `any` can have in a tag. */
const TAGGED: Record<string, Schema> = {
  null: { type: "null" },
  undefined: { type: "null", format: "undefined" },
  bigint: { type: "integer", format: "bigint" },
  "date-time": { type: "string", format: "date-time" },
  bytes: { type: "string", format: "bytes" },
  set: { type: "array", format: "set" },
  map: { type: "object", format: "map" },
  object: { type: "object" },
};
const ARRAY: Schema = { type: "array" };
const TIME = /^(\d{4}|[+-]\d{6})-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i;

/** The name of a type in a tag, and in errors. */
const nameOf = (schema: Schema): string =>
  "const" in schema ? schema.type! : (schema.class ?? schema.format ?? schema.type ?? "any");

const isTag = (json: Json): json is Tagged =>
  isPlainObject(json) && typeof json.$type === "string" && "$value" in json;

/** A member of an object, unless it is inherited, as `constructor` is. */
export const own = <T>(object: Record<string, T> | undefined, name: string): T | undefined =>
  object && Object.hasOwn(object, name) ? object[name] : undefined;

export const isThenable = (value: unknown): boolean =>
  typeof (value as Members | undefined)?.then === "function";

/** Whether a key of a map can be the name of a member. Integers would not keep their order. */
export const isMemberName = (key: unknown): boolean =>
  typeof key === "string" && !/^\d+$/.test(key);

const isExactly = <T>(value: unknown, Class: { prototype: T }): value is T =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Class.prototype;

export const isOpen = ({ type, anyOf, $ref }: Schema): boolean => !type && !anyOf && !$ref;

export const definitionName = ($ref: string): string => $ref.slice("#/$defs/".length);

/** The schema that `schema` refers to, or itself. */
export const resolved = (schema: Schema, definitions: Definitions): Schema =>
  schema.$ref ? definitions[definitionName(schema.$ref)] : schema;

/** Converts the values of one class's state, or of one method. */
export class Codec {
  #definitions: Definitions;
  #classes: ValueClasses;
  #isPassing = false;
  #readsRecords = false;

  /**
   * A codec for arguments and results. An object can have more members than its type, and can be an
   * instance where the type is an interface: only the declared members are passed.
   */
  static forPassing(definitions?: Definitions, classes?: ValueClasses): Codec {
    const codec = new Codec(definitions, classes);
    codec.#isPassing = true;
    return codec;
  }

  /**
   * A codec for what a class in any language has returned. It also reads members in the spelling
   * of that language and the JSON of a record of WIT, and rejects an integer that a `number` would
   * round.
   */
  static forReplies(definitions?: Definitions, classes?: ValueClasses): Codec {
    const codec = Codec.forPassing(definitions, classes);
    codec.#readsRecords = true;
    return codec;
  }

  /**
   * `definitions` are the types that others refer to, and `classes` the constructors that they
   * name.
   */
  constructor(definitions: Definitions = {}, classes: ValueClasses = {}) {
    this.#definitions = definitions;
    this.#classes = classes;
  }

  /** Whether it is for arguments and results, and so drops undeclared members. */
  get isPassing(): boolean {
    return this.#isPassing;
  }

  /** Whether a member of an object can have another spelling than the declared one. */
  get readsRecords(): boolean {
    return this.#readsRecords;
  }

  /**
   * Returns the JSON of a value. Throws a `ValueError` if it does not have the type, or would come
   * back as something else.
   */
  encode(schema: Schema, value: unknown, depth = 0): Json {
    if (depth > DEPTH_MAX) {
      throw new UnrepresentableValue("the value contains itself, or is nested too deeply");
    }
    schema = this.resolve(schema);
    if (schema.anyOf) return this.#encodeUnion(schema, value, depth);
    if (!schema.type) return this.#encodeAny(value, depth);
    if (!this.#fits(schema, value)) throw this.#misfit(schema, value);

    // `#fits` has checked the type that each case assumes.
    const inner = (part: Schema | undefined, item: unknown) =>
      this.encode(part ?? ANY, item, depth + 1);
    switch (schema.format ?? schema.type) {
      case "undefined":
        return null;
      case "date-time":
        return (value as Date).toISOString();
      case "bytes":
        return toBase64(value as Uint8Array);
      case "set":
        return mapItems([...(value as Set<unknown>)], (item) => inner(schema.items, item));
      case "array":
        return mapItems(value as unknown[], (item, index) =>
          inner(schema.prefixItems?.[index] ?? schema.items, item),
        );
      case "map": {
        const entry = ([key, item]: [unknown, unknown]) => [
          inner(schema.propertyNames, key),
          inner(schema.additionalProperties, item),
        ];
        const entries = mapItems([...(value as Map<unknown, unknown>)], entry);
        // Two dates can have the same name.
        const names = new Set(entries.map(([key]) => key).filter(isMemberName));
        return names.size === entries.length ? Object.fromEntries(entries) : entries;
      }
      case "object": {
        const members = this.#isPassing
          ? declaredMembers(schema, value as Members)
          : (value as Members);
        return mapMembers(
          new Set([...Object.keys(members), ...(schema.required ?? [])]),
          (name) => {
            const member = own(schema.properties, name);
            if (
              members[name] === undefined &&
              (member ? !schema.required!.includes(name) : this.#isPassing)
            ) {
              return ABSENT;
            }
            return inner(member ?? schema.additionalProperties, members[name]);
          },
        );
      }
      default:
        return value as Json;
    }
  }

  /**
   * Returns the value of JSON. A member that it lacks is taken from `initial`. Throws a
   * `ValueError` if it does not have the type.
   */
  decode(schema: Schema, json: Json, initial?: unknown): unknown {
    schema = this.resolve(schema);
    if (schema.anyOf) return this.#decodeUnion(schema, json, initial);
    if (!schema.type) return this.#decodeAny(json);
    if (!this.#accepts(schema, json)) {
      throw new ValueError(`expected ${this.#text(schema)}, found ${shown(json)}`);
    }

    // `#accepts` has checked the type that each case assumes.
    const inner = (part: Schema | undefined, item: Json) => this.decode(part ?? ANY, item);
    switch (schema.format ?? schema.type) {
      case "undefined":
        return undefined;
      case "number":
      case "integer":
        return Number(json);
      case "bigint":
        return BigInt(json as number | bigint);
      case "date-time":
        return new Date((json as string).toUpperCase());
      case "bytes":
        return fromBase64(json as string);
      case "set":
        return new Set(mapItems(json as Json[], (item) => inner(schema.items, item)));
      case "array":
        return mapItems(json as Json[], (item, index) =>
          inner(schema.prefixItems?.[index] ?? schema.items, item),
        );
      case "map": {
        const entry = ([key, item]: [Json, Json]): [unknown, unknown] => [
          inner(schema.propertyNames, key),
          inner(schema.additionalProperties, item),
        ];
        const entries = Array.isArray(json)
          ? (json as [Json, Json][])
          : Object.entries(json as JsonObject);
        return new Map(mapItems(entries, entry));
      }
      case "object": {
        const object = json as JsonObject;
        const members = this.#readsRecords ? this.#fromRecord(schema, object) : object;
        const declared = this.#isPassing ? declaredMembers(schema, members) : members;
        const decoded = this.#decodeObject(schema, declared, initial as Members | undefined);
        // The only member names the case of a variant, so it stays even if its payload is `none`.
        const [only, other] = this.#readsRecords ? Object.keys(object) : [];
        const isCase =
          only !== undefined && other === undefined && Object.keys(members).length === 0;
        return isCase
          ? Object.assign(decoded, { [this.#declaredName(schema, object, only)]: undefined })
          : decoded;
      }
      default:
        return json;
    }
  }

  /**
   * Another language can have `unit-price` or `unit_price` for the member `unitPrice`, and `null`
   * for an optional member that is absent.
   */
  #fromRecord(schema: Schema, json: JsonObject): JsonObject {
    const { properties, required } = schema;
    const isOptional = (name: string) => own(properties, name) && !required!.includes(name);
    const isAbsent = ([name, member]: [string, Json]) =>
      member === null && isOptional(name) && !this.#allowsNull(properties![name]);
    const members = Object.entries(json).map(([name, member]): [string, Json] => [
      this.#declaredName(schema, json, name),
      member,
    ]);
    if (new Set(members.map(([name]) => name)).size < members.length) {
      throw new ValueError(`a member has two spellings in ${shown(json)}`);
    }
    return Object.fromEntries(members.filter((member) => !isAbsent(member)));
  }

  /** The name under which a type declares the member `name` of `json`, or else `name`. */
  #declaredName({ properties }: Schema, json: JsonObject, name: string): string {
    if (!properties || own(properties, name)) return name;
    const declared = spellingIn(properties, name);
    return declared === undefined || Object.hasOwn(json, declared) ? name : declared;
  }

  #allowsNull(schema: Schema): boolean {
    const { type, anyOf } = this.resolve(schema);
    return anyOf ? anyOf.some((branch) => this.#allowsNull(branch)) : !type || type === "null";
  }

  #decodeObject(schema: Schema, json: JsonObject, initial?: Members): object {
    const members = mapMembers(
      new Set([...Object.keys(json), ...(schema.required ?? [])]),
      (name) => {
        const member = own(schema.properties, name) ?? schema.additionalProperties ?? ANY;
        if (Object.hasOwn(json, name)) return this.decode(member, json[name], own(initial, name));
        if (initial && Object.hasOwn(initial, name)) return initial[name];
        if (member.default !== undefined) return this.decode(member, member.default);
        throw new ValueError("it is missing, and has no initial value");
      },
    );
    // The constructor does not run again: its arguments are not known.
    return schema.class
      ? Object.setPrototypeOf(members, this.constructorOf(schema.class).prototype)
      : members;
  }

  #encodeUnion(union: Schema, value: unknown, depth: number): Json {
    const branches = this.#branches(union);
    const candidates = this.#likely(
      branches.filter((branch) => this.#fits(branch, value)),
      value,
    );
    if (candidates.length === 0) throw this.#misfit(union, value);
    const [branch, json] = this.#choose(candidates, (candidate) =>
      this.encode(candidate, value, depth),
    );
    const tag = tagOf(branch, branches);
    const rivals = this.#readers(
      branches.filter((other) => tagOf(other, branches) === tag),
      json,
    );
    if (rivals.length > 1 && !this.#isReadBack(rivals, branch, json)) {
      throw new ValueError(
        "it would come back as another type of the union; give each type a member that tells them apart",
      );
    }
    if (!tag && !this.#isTagIn(branches, json)) return json;
    if (!tag && this.#isPassing) throw new ValueError("it would be taken for a tagged value");
    return { $type: nameOf(branch), $value: json };
  }

  /** A passed union has only the tags of its published schema. Any other is an ordinary object. */
  #isTagIn(branches: Schema[], json: Json): json is Tagged {
    if (!isTag(json)) return false;
    return !this.#isPassing || branches.some((branch) => tagOf(branch, branches) === json.$type);
  }

  /** Narrows the branches that a value fits at its top to those that are worth converting it. */
  #likely(branches: Schema[], value: unknown): Schema[] {
    return this.#isPassing ? preferAssignable(branches, value) : preferComplete(branches, value);
  }

  /** Returns the branch of a union that converts a value, and its result. */
  #choose<R>(branches: Schema[], convert: (branch: Schema) => R): [Schema, R] {
    return this.#isPassing ? fullestResult(branches, convert) : firstResult(branches, convert);
  }

  /** Whether the first of `readers` that reads `json` gives the same value as `branch`. */
  #isReadBack(readers: Schema[], branch: Schema, json: Json): boolean {
    const text = stringify(json);
    const [reader, value] = this.#choose(readers, (candidate) =>
      this.decode(candidate, parse(text)),
    );
    try {
      return reader === branch || stringify(this.encode(branch, value)) === text;
    } catch {
      return false;
    }
  }

  #decodeUnion(union: Schema, json: Json, initial: unknown): unknown {
    const branches = this.#branches(union);
    const isTagged = this.#isTagIn(branches, json);
    const value = isTagged ? json.$value : json;
    const meant = branches.filter((branch) =>
      isTagged ? nameOf(branch) === json.$type : !tagOf(branch, branches),
    );
    const readers = this.#readers(meant, value);
    if (readers.length === 0) {
      throw new ValueError(`expected ${this.#text(union)}, found ${shown(value)}`);
    }
    if (initial === undefined) {
      return this.#choose(readers, (reader) => this.decode(reader, value))[1];
    }

    // The initial value can be of another branch, so it only helps if no branch reads the value as
    // it is.
    const attempts = [undefined, initial].flatMap((defaults) =>
      readers.map((reader) => () => this.decode(reader, value, defaults)),
    );
    return firstResult(attempts, (attempt) => attempt())[1];
  }

  /**
   * Returns a schema, or a part of one, in which the branches of unions have their `tag`. A
   * deployment compares the tags too.
   */
  withTags(node: Schema | Json): Json {
    if (typeof node !== "object" || node === null) return node;
    if (Array.isArray(node)) return node.map((part) => this.withTags(part));
    const parts: Partial<Record<string, Schema | Json>> = node;
    const copy = mapMembers(Object.keys(parts), (name) =>
      parts[name] === undefined ? ABSENT : this.withTags(parts[name]),
    );
    const branches = Array.isArray(node.anyOf) ? this.#branches(node) : [];
    branches.forEach((branch, index) => {
      if (tagOf(branch, branches)) (copy.anyOf as JsonObject[])[index].tag = nameOf(branch);
    });
    return copy;
  }

  /** The branches that can read `json`. */
  #readers(branches: Schema[], json: Json): Schema[] {
    const readers = branches.filter((branch) => this.#accepts(branch, json));
    // `#likely` compares the exact names of members.
    const respells = (branch: Schema) =>
      isPlainObject(json) &&
      Object.keys(json).some((name) => this.#declaredName(branch, json, name) !== name);
    const hasOtherSpelling = this.#readsRecords && readers.length > 1 && readers.some(respells);
    return hasOtherSpelling ? readers : this.#likely(readers, json);
  }

  #encodeAny(value: unknown, depth: number): Json {
    if (
      value === null ||
      typeof value === "string" ||
      typeof value === "boolean" ||
      Number.isFinite(value)
    ) {
      return value as Json;
    }
    if (this.#fits(ARRAY, value)) return this.encode(ARRAY, value, depth);
    const schema = Object.values(TAGGED).find((tagged) => this.#fits(tagged, value));
    if (!schema) {
      throw new UnrepresentableValue(`${shown(value)} needs a declared type that allows it`);
    }
    const json = this.encode(schema, value, depth);
    return schema === TAGGED.object && !isTag(json)
      ? json
      : { $type: nameOf(schema), $value: json };
  }

  #decodeAny(json: Json): unknown {
    if (typeof json === "bigint") return toNumber(json);
    if (typeof json !== "object" || json === null) return json;
    if (!isTag(json)) return this.decode(Array.isArray(json) ? ARRAY : TAGGED.object, json);
    const schema = own(TAGGED, json.$type);
    // An open type accepts any JSON of a caller.
    if (this.#isPassing && !(schema && this.#accepts(schema, json.$value))) {
      return this.decode(TAGGED.object, json);
    }
    if (!schema) {
      throw new ValueError(`a value with the tag ${shown(json.$type)} needs a declared type`);
    }
    return this.decode(schema, json.$value);
  }

  /** Whether a value has a type that is no union, without looking at what it contains. */
  #fits(schema: Schema, value: unknown): boolean {
    if ("const" in schema) return value === schema.const;
    switch (schema.format ?? schema.type) {
      case "null":
        return value === null;
      case "number":
        return Number.isFinite(value);
      case "date-time":
        return isExactly(value, Date) && !Number.isNaN(value.getTime());
      case "bytes":
        return value instanceof Uint8Array;
      case "set":
        return isExactly(value, Set);
      case "map":
        return isExactly(value, Map);
      case "array":
        return isExactly(value, Array) && hasLength(schema, value);
      case "object":
        return this.#hasClass(schema, value) && hasConstants(schema, value as Members);
      default:
        return typeof value === nameOf(schema);
    }
  }

  /** The error for a value that does not fit a type, or any branch of a union. */
  #misfit(schema: Schema, value: unknown): ValueError {
    const isInvalid =
      (typeof value === "number" || value instanceof Date) && !Number.isFinite(Number(value));
    // TypeScript also allows an instance of a subclass, which would lose its class.
    const branches = schema.anyOf ? this.#branches(schema) : [schema];
    const isOfSubclass = branches.some(
      (branch) =>
        branch.class &&
        this.constructorOf(branch.class).prototype.isPrototypeOf(value as object) &&
        !this.#hasClass(branch, value),
    );
    const Misfit = isInvalid || isOfSubclass ? UnrepresentableValue : ValueError;
    return new Misfit(`expected ${this.#text(schema)}, found ${shown(value)}`);
  }

  #hasClass(schema: Schema, value: unknown): boolean {
    if (schema.class) return isExactly(value, this.constructorOf(schema.class));
    return this.#isPassing && schema.properties ? isRecordLike(value) : isPlainObject(value);
  }

  /** Like `#fits`, for JSON. */
  #accepts(schema: Schema, json: Json): boolean {
    if ("const" in schema) return json === schema.const;
    switch (schema.format ?? schema.type) {
      case "null":
      case "undefined":
        return json === null;
      case "number":
        return (
          typeof json === "number" ||
          (typeof json === "bigint" &&
            ((this.#isPassing && !this.#readsRecords) || typeof toNumber(json) === "number"))
        );
      case "bigint":
        return typeof json === "bigint" || Number.isSafeInteger(json);
      case "date-time":
        return (
          typeof json === "string" &&
          TIME.test(json) &&
          !Number.isNaN(Date.parse(json.toUpperCase())) &&
          isInItsMonth(json.slice(0, json.search(/t/i)))
        );
      case "bytes":
        return typeof json === "string" && isBase64(json);
      case "set":
      case "array":
        return Array.isArray(json) && hasLength(schema, json);
      case "map":
        return (
          isPlainObject(json) ||
          (Array.isArray(json) && json.every((entry) => Array.isArray(entry) && entry.length === 2))
        );
      case "object":
        return isPlainObject(json) && hasConstants(schema, json);
      default:
        return typeof json === schema.type;
    }
  }

  resolve(schema: Schema): Schema {
    return resolved(schema, this.#definitions);
  }

  /** A caller lacks the class if it imports only types from its module. */
  constructorOf(name: string): ValueClasses[string] {
    if (Object.hasOwn(this.#classes, name)) return this.#classes[name];
    throw new ValueError(
      `the class ${name} is not loaded; import its module, or in a test call server.useClasses({ ${name} })`,
    );
  }

  #branches(union: Schema): Schema[] {
    return union.anyOf!.map((branch) => this.resolve(branch));
  }

  #text(schema: Schema): string {
    if (schema.anyOf) {
      return [...new Set(this.#branches(schema).map((branch) => this.#text(branch)))].join(" or ");
    }
    return "const" in schema ? JSON.stringify(schema.const) : nameOf(schema);
  }
}

/** The types of JSON that a schema can be stored as. */
const formsOf = ({ type, format }: Schema): Schema["type"][] =>
  format === "map" ? ["object", "array"] : [type === "integer" ? "number" : type];

/**
 * The tag of a branch of a union. It has one if JSON lacks its type, and another type of the union
 * is stored in the same form. This depends only on the types, so a deployment can tell whether the
 * stored values remain readable.
 */
export function tagOf(branch: Schema, branches: Schema[]): string | undefined {
  const name = nameOf(branch);
  if (name === branch.type) return undefined;
  const isRival = (other: Schema) =>
    nameOf(other) !== name && formsOf(other).some((form) => formsOf(branch).includes(form));
  return branches.some(isRival) ? name : undefined;
}

/** `Date` takes February 30 for a day in March. */
const isInItsMonth = (day: string) => new Date(`${day}T00:00:00Z`).getUTCDate() === +day.slice(-2);

const hasLength = ({ minItems = 0, maxItems = Infinity }: Schema, { length }: unknown[]) =>
  length >= minItems && length <= maxItems;

/**
 * Whether an object has the constant members of its type, which tell the types of a union apart.
 * One that is new may be missing.
 */
function hasConstants({ properties = {} }: Schema, object: Members): boolean {
  for (const name in properties) {
    if ("const" in properties[name] && name in object && object[name] !== properties[name].const) {
      return false;
    }
  }
  return true;
}

/**
 * Of the types that an object can have, those that declare all its members and require no others;
 * all if there are none.
 */
function preferComplete(schemas: Schema[], object: unknown): Schema[] {
  if (schemas.length < 2 || !isPlainObject(object)) return schemas;
  const names = Object.keys(object);
  const isComplete = ({ properties, required }: Schema) =>
    !properties ||
    (names.every((name) => own(properties, name)) &&
      required!.every((name) => names.includes(name)));
  return schemas.some(isComplete) ? schemas.filter(isComplete) : schemas;
}

/**
 * Returns the first candidate that `convert` succeeds with, and its result. Throws the first error
 * if there is none.
 */
function firstResult<T, R>(candidates: T[], convert: (candidate: T) => R): [T, R] {
  let firstError: unknown;
  for (const candidate of candidates) {
    try {
      return [candidate, convert(candidate)];
    } catch (error) {
      firstError ??= error;
    }
  }
  throw firstError;
}
