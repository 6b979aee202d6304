// Passed values: arguments, results and errors. Their types are those of WIT, to which
// declaration.ts adds those of TypeScript.
//
// A value has three forms: the one that methods see (docs/reference/values.md), the JSON of calls,
// and the one that QuickJS passes to and from the component. QuickJS wraps and clamps numbers, so
// each value is checked before it leaves a method.
import { named, shown, ValueError, within } from "./errors.js";
import {
  fromBase64,
  mapItems,
  parse,
  plain,
  stringify,
  toBase64,
  type Json,
  type JsonObject,
  type Members,
} from "./json.js";
import { camel } from "./names.js";
import type { TextCodec } from "./text_codec.js";
import { ANY, Codec, type Converter } from "./values.js";

type IntegerKind = `${"u" | "s"}${8 | 16 | 32 | 64}`;
export type ScalarKind = IntegerKind | "bool" | "f32" | "f64" | "char" | "string";
/** A case of a variant or enum, or a flag. */
export type Case = [name: string, payload?: WitType];
/** `key` is the name in camel case. */
export type RecordMember = [name: string, type: WitType, key: string];
export type Param = [name: string, type: WitType];

/**
 * A type has a `kind`, and `of` with its parts. declaration.ts adds the other members, which say
 * what WIT cannot.
 */
interface TypeOf<Kind, Part> {
  kind: Kind;
  of: Part[];
  /** Converts between the value that a method sees and the one that travels. */
  convert?: { encode(value: unknown): unknown; decode(passed: unknown): unknown };
  /** In a `json`: does what `convert` does, but faster, and from and to text. */
  text?: TextCodec;
  /** In an option: the value of none. */
  none?: null;
  /** In a record: the members that are left out if they are none. */
  optional?: string[];
}

/** `bytes` stands for `list<u8>`, and `json` for a record whose only member is `json-text`. */
export type WitType =
  | TypeOf<ScalarKind | "json", never>
  | TypeOf<"list" | "bytes" | "option" | "tuple", WitType>
  | TypeOf<"result", WitType | undefined>
  | TypeOf<"variant" | "enum" | "flags", Case>
  | TypeOf<"record", RecordMember>;

export interface Signature {
  name: string;
  params: Param[];
  /** The last parameter is a list with the remaining arguments. */
  hasRest?: boolean;
  /** The type of the value that the method returns. */
  ok?: WitType;
  /** The type of its error. */
  err?: WitType;
  canFail: boolean;
}

/** The value of a variant, a result or a nested option. */
interface Variant {
  tag: string;
  val?: unknown;
}

/** A `json` as QuickJS passes it. */
interface JsonText {
  jsonText: string;
}

/** How checked values are written, where QuickJS and JSON differ. */
interface Form {
  name(name: string, key: string): string;
  json(json: Json): unknown;
  integer(kind: WitType["kind"], value: number | bigint): unknown;
  bytes(bytes: Uint8Array): unknown;
  flags(names: string[]): unknown;
  case(kind: WitType["kind"], tag: string, val: unknown): unknown;
}

const codec = Codec.forPassing();
/** Converts a `json` whose type in TypeScript is not known. */
const UNDECLARED: Converter = { encode: plain, decode: (json) => codec.decode(ANY, json) };

/**
 * The error type of a derived method without `@throws`. Any payload is allowed: one that `any`
 * cannot hold travels as its plain JSON.
 */
export const ANY_ERROR: { convert: Converter } & WitType = {
  kind: "json",
  of: [],
  convert: {
    decode: UNDECLARED.decode,
    encode(payload) {
      try {
        return codec.encode(ANY, payload ?? null);
      } catch {
        return plain(
          payload instanceof Error
            ? { ...payload, name: payload.name, message: payload.message }
            : payload,
        );
      }
    },
  },
};

/**
 * Parses a signature that the host has printed, such as
 * `add: func(by: u32) -> result<u64, string>`.
 */
export function parseSignature(text: string): Signature {
  const tokens = text.match(/->|[\w.-]+|\S/g)!;
  let at = 0;
  const take = (token: string) => tokens[at] === token && ++at > 0;
  const until = <T>(end: string, item: () => T) => {
    const items = [];
    while (!take(end)) {
      items.push(item());
      take(",");
    }
    return items;
  };
  const member = (): Case => {
    const name = tokens[at++];
    return [name, take(":") ? type() : take("(") ? until(")", type)[0] : undefined];
  };
  const type = (): WitType | undefined => {
    const kind = tokens[at++];
    if (kind === "_") return undefined;
    const of = take("<") ? until(">", type) : take("{") ? until("}", member) : [];
    if (kind === "record") return recordType(of as Param[]);
    const parsed = { kind, of } as WitType;
    return parsed.kind === "list" && parsed.of[0].kind === "u8"
      ? { kind: "bytes", of: parsed.of }
      : parsed;
  };
  at = 4; // after `name: func(`
  const params = until(")", member) as Param[];
  const result = take("->") ? type() : undefined;
  const [ok, err] = result?.kind === "result" ? result.of : [result];
  return { name: tokens[0], params, ok, err, canFail: result?.kind === "result" };
}

function recordType(members: Param[]): WitType {
  const isJson =
    members.length === 1 && members[0][0] === "json-text" && members[0][1].kind === "string";
  if (isJson) return { kind: "json", of: [] };
  return { kind: "record", of: members.map(([name, type]) => [name, type, camel(name)]) };
}

/** The cases of a type whose values are `{ tag, val }`; undefined for other types. */
function casesOf({ kind, of }: WitType): Case[] | undefined {
  if (kind === "variant") return of;
  if (kind === "result") {
    return [
      ["ok", of[0]],
      ["err", of[1]],
    ];
  }
  if (kind === "option" && of[0].kind === "option") {
    return [
      ["none", undefined],
      ["some", of[0]],
    ];
  }
  return undefined;
}

const converterOf = (type: WitType): WitType["convert"] =>
  type.convert ?? (type.kind === "json" ? UNDECLARED : undefined);

function decoded(type: WitType, json: unknown): unknown {
  const converter = converterOf(type);
  return converter ? converter.decode(json) : json;
}

/** Builds a record from what `read` returns for each of its parts. */
function record(
  of: RecordMember[],
  { optional }: WitType,
  read: (member: RecordMember) => unknown,
): Members {
  const members = of.map((part) => [part[2], named(`.${part[2]}`, () => read(part))] as const);
  return Object.fromEntries(
    members.filter(([key, value]) => value !== undefined || !optional?.includes(key)),
  );
}

/** Converts what QuickJS has passed to the arguments of a method. */
export function argumentsFromEngine(
  { name, params, hasRest }: Signature,
  args: unknown[],
): unknown[] {
  const values: unknown[] = [];
  try {
    for (let index = 0; index < params.length; index++) {
      values[index] = fromEngine(params[index][1], args[index]);
    }
  } catch (error) {
    throw within(`${name}(${params[values.length][0]})`, error);
  }
  return hasRest
    ? [...values.slice(0, -1), ...((values.at(-1) as unknown[] | undefined) ?? [])]
    : values;
}

const fromEngine = (type: WitType, value: unknown): unknown =>
  type.text
    ? type.text.parse((value as JsonText).jsonText)
    : decoded(type, readEngine(type, value));

/** The component model guarantees that `value` has the type. */
function readEngine(type: WitType, value: unknown): unknown {
  const { kind, of } = type;
  const variant = value as Variant;
  const payload = casesOf(type)?.find(([tag]) => tag === variant.tag);
  if (payload) {
    return payload[1] ? { tag: variant.tag, val: fromEngine(payload[1], variant.val) } : value;
  }
  switch (kind) {
    case "json":
      return parse((value as JsonText).jsonText);
    case "u32":
      return (value as number) >>> 0;
    case "option":
      return value === null || value === undefined ? type.none : fromEngine(of[0], value);
    case "list":
      return mapItems(value as unknown[], (item) => fromEngine(of[0], item));
    case "tuple":
      return of.map((item, index) => fromEngine(item, (value as unknown[])[index]));
    case "record":
      return record(of, type, ([, member, key]) => fromEngine(member, (value as Members)[key]));
    default:
      return value;
  }
}

/**
 * Converts the JSON of an error. A method can pass on the error of its callee, which need not have
 * the method's own error type. So an error that this type cannot reproduce is read as `unknown`.
 */
export function errorFromJson(type: WitType, json: Json): unknown {
  try {
    const error = fromJson(type, json);
    if (haveSameShape(toJson(type, error), json)) return error;
  } catch {
    // It has another type.
  }
  return UNDECLARED.decode(json);
}

/** Whether two values have the same members and types of JSON, at any depth. */
function haveSameShape(left: Json, right: Json): boolean {
  if (typeOfJson(left) !== typeOfJson(right)) return false;
  if (typeof left !== "object" || left === null) return true;
  const parts = Object.entries(left);
  const others = right as JsonObject;
  return (
    parts.length === Object.keys(others).length &&
    parts.every(([name, part]) => haveSameShape(part, others[name]))
  );
}

function typeOfJson(json: Json): string {
  if (json === null) return "null";
  if (Array.isArray(json)) return "array";
  return typeof json === "bigint" ? "number" : typeof json;
}

/** Converts the JSON text of a result. */
export const fromJsonText = (type: WitType, text: string): unknown =>
  type.text ? type.text.parse(text) : fromJson(type, parse(text));

const fromJson = (type: WitType, json: Json): unknown => decoded(type, readJson(type, json));

/** The type of JSON that the host writes for a kind. */
const JSON_TYPES: Partial<Record<string, string>> = Object.fromEntries(
  Object.entries({
    boolean: ["bool"],
    number: ["u8", "u16", "u32", "u64", "s8", "s16", "s32", "s64", "f32", "f64"],
    string: ["string", "char", "enum", "bytes"],
    array: ["list", "tuple", "flags"],
    object: ["record"],
  }).flatMap(([type, kinds]) => kinds.map((kind) => [kind, type])),
);

/** Throws if `json` has another type, as the recorded result of an earlier version can. */
function readJson(type: WitType, json: Json): unknown {
  const { kind, of } = type;
  const cases = casesOf(type);
  if (cases) {
    const tag = json === null ? "none" : typeof json === "string" ? json : Object.keys(json)[0];
    const [, payload] = cases.find(([name]) => name === tag)!;
    return payload ? { tag, val: fromJson(payload, (json as JsonObject)[tag]) } : { tag };
  }
  const expected = JSON_TYPES[kind];
  if (expected && expected !== typeOfJson(json)) {
    throw new ValueError(`expected ${expected}, found ${shown(json)}`);
  }
  switch (kind) {
    case "u64":
    case "s64":
      return BigInt(json as number | bigint);
    case "f32":
      return Math.fround(Number(json));
    case "f64":
      return Number(json);
    case "bytes":
      return fromBase64(json as string);
    case "option":
      return json == null ? type.none : fromJson(of[0], json);
    case "list":
      return (json as Json[]).map((item) => fromJson(of[0], item));
    case "tuple":
      return of.map((item, index) => fromJson(item, (json as Json[])[index]));
    case "record":
      return record(of, type, ([name, member]) => fromJson(member, (json as JsonObject)[name]));
    case "flags":
      return Object.fromEntries(
        of.map(([name]) => [camel(name), (json as string[]).includes(name)]),
      );
    default:
      return json;
  }
}

/** How checked values are written for QuickJS. */
const ENGINE: Form = {
  name: (_name, key) => key,
  json: (json) => ({ jsonText: stringify(json) }),
  // QuickJS takes the bits of an s32
  integer: (kind, value) => (kind === "u32" ? (value as number) | 0 : value),
  bytes: (bytes) => bytes,
  flags: (names) => Object.fromEntries(names.map((name) => [camel(name), true])),
  case: (_kind, tag, val) => ({ tag, val }),
};

/** How they are written as JSON. */
const CALL: Form = {
  name: (name) => name,
  json: (json) => json,
  integer: (_kind, value) => value,
  bytes: toBase64,
  flags: (names) => names,
  case(kind, tag, val) {
    if (kind === "option" && tag === "none") return null;
    return kind === "variant" && val === undefined ? tag : { [tag]: val ?? null };
  },
};

/** Throws a `ValueError` if the value does not have the type, or is out of its range. */
export const toEngine = (type: WitType, value: unknown): unknown =>
  type.text ? { jsonText: type.text.stringify(value) } : write(type, value, ENGINE);

/** The JSON text of an argument. Throws like {@link toEngine}. */
export function toJsonText(type: WitType, value: unknown): string {
  const { text } = type.kind === "option" && value !== null ? type.of[0] : type;
  return text ? text.stringify(value) : stringify(toJson(type, value));
}

const toJson = (type: WitType, value: unknown) => write(type, value, CALL) as Json;

const isText = (value: unknown): value is string =>
  typeof value === "string" && value.isWellFormed();
const isList = (value: unknown): value is ArrayLike<unknown> =>
  Array.isArray(value) || ArrayBuffer.isView(value);
const isObject = (value: unknown): value is Members =>
  typeof value === "object" && value !== null && !isList(value);

const PLAIN_CHECKS: Partial<Record<string, (value: unknown) => boolean>> = {
  bool: (value) => typeof value === "boolean",
  f64: Number.isFinite,
  string: isText,
};

/**
 * If QuickJS passes the values of a type as a method sees them, returns the function that accepts
 * the valid ones.
 */
export const plainCheck = (type: WitType): ((value: unknown) => boolean) | undefined =>
  type.convert ? undefined : PLAIN_CHECKS[type.kind];

/** Checks a string for the host. The engine traps on any other value, without a source line. */
export function checkedText(what: string, value: unknown): string {
  if (!isText(value)) throw new TypeError(`${what} must be a valid string, not ${shown(value)}`);
  return value;
}

function write(type: WitType, given: unknown, form: Form): unknown {
  const { kind, of } = type;
  const converter = converterOf(type);
  const value = converter ? converter.encode(given) : given;
  const check = (isRight: boolean, expected: string = kind) => {
    if (!isRight) throw new ValueError(`expected ${expected}, found ${shown(value)}`);
    return value;
  };
  const cases = casesOf(type);
  if (cases) {
    const variant = value as Variant | undefined;
    const found = cases.find(([tag]) => tag === variant?.tag);
    check(found !== undefined, `an object whose tag is ${cases.map(([tag]) => tag).join(" or ")}`);
    const [tag, payload] = found!;
    return form.case(kind, tag, payload && named(".val", () => write(payload, variant?.val, form)));
  }
  switch (kind) {
    case "json":
      return form.json(value as Json);
    case "bool":
      return check(typeof value === "boolean");
    case "string":
      check(typeof value === "string", "a string");
      return check(isText(value), "a string without lone surrogates");
    case "char":
      return check(isText(value) && [...value].length === 1);
    case "f32":
    case "f64":
      return check(
        Number.isFinite(value) && (kind === "f64" || Number.isFinite(Math.fround(value as number))),
        `a finite ${kind}`,
      );
    case "enum":
      return check(
        of.some(([name]) => name === value),
        of.map(([name]) => name).join(" or "),
      );
    case "option":
      return value === undefined || value === null ? null : write(of[0], value, form);
    case "bytes":
      if (value instanceof Uint8Array) return form.bytes(value);
      return form.bytes(Uint8Array.from(write({ kind: "list", of }, value, form) as number[]));
    case "list":
      return mapItems(check(isList(value)) as unknown[], (item) => write(of[0], item, form));
    case "tuple":
      check(isList(value) && value.length === of.length, `a tuple of ${of.length}`);
      return mapItems(value as unknown[], (item, index) => write(of[index], item, form));
    case "record": {
      check(isObject(value));
      const member = ([name, part, key]: RecordMember) => [
        form.name(name, key),
        named(`.${key}`, () => write(part, (value as Members)[key], form)),
      ];
      return Object.fromEntries(of.map(member));
    }
    case "flags": {
      const names = of.map(([name]) => name);
      const isFlag = (key: string) => names.some((name) => camel(name) === key);
      check(
        isObject(value) && Object.keys(value).every(isFlag),
        `an object with the flags ${names.map(camel).join(", ")}`,
      );
      return form.flags(names.filter((name) => (value as Members)[camel(name)]));
    }
    default: {
      const bits = Number(kind.slice(1));
      check(typeof value === "bigint" || Number.isSafeInteger(value));
      // Both sides are `bigint`: QuickJS compares a negative one wrongly with a large `number`.
      const count = 1n << BigInt(bits);
      const min = kind[0] === "u" ? 0n : -count / 2n;
      const integer = BigInt(value as number | bigint);
      check(integer >= min && integer < min + count);
      return form.integer(kind, bits === 64 ? integer : Number(value));
    }
  }
}
