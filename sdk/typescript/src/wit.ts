// Passed values: arguments, results and errors. Their types are those of WIT, to which declaration.js adds those of TypeScript.
//
// A value has three forms: the one that methods see (docs/reference/values.md), the JSON of calls, and the one that QuickJS passes
// to and from the component. QuickJS wraps and clamps numbers, so each value is checked before it leaves a method.
import { named, shown, ValueError, within } from "./errors.js";
import { fromBase64, mapItems, parse, plain, stringify, toBase64 } from "./json.js";
import { camel } from "./names.js";
import { ANY, Codec } from "./values.js";

const codec = Codec.forPassing();
/** Converts a `json` whose type in TypeScript is not known. */
const UNDECLARED = { encode: plain, decode: (json) => codec.decode(ANY, json) };
/** The host reads a plain `null` for an option as none. */
const TAGGED_NULL = { $type: "null", $value: null };

/** The error type of a derived method. Any payload is allowed: one that `any` cannot hold travels as its plain JSON. */
export const ANY_ERROR = {
  kind: "json",
  convert: {
    encode(payload) {
      try {
        return codec.encode(ANY, payload ?? null);
      } catch {
        return plain(payload instanceof Error ? { ...payload, name: payload.name, message: payload.message } : payload);
      }
    },
  },
};

/**
 * Parses `add: func(by: u32) -> result<u64, string>`. Returns the `name`, the `params` as pairs of name and type, the type `ok` of the
 * value that the method returns, and the type `err` of its error. A type has a `kind`, and `of` with its parts. Those of a
 * record are triples: the name, the type, and the name in camel case.
 */
export function parseSignature(text) {
  const tokens = text.match(/->|[\w.-]+|\S/g);
  let at = 0;
  const take = (token) => tokens[at] === token && ++at > 0;
  const until = (end, item) => {
    const items = [];
    while (!take(end)) {
      items.push(item());
      take(",");
    }
    return items;
  };
  const member = () => {
    const name = tokens[at++];
    return [name, take(":") ? type() : take("(") ? until(")", type)[0] : undefined];
  };
  const type = () => {
    const kind = tokens[at++];
    if (kind === "_") return undefined;
    const of = take("<") ? until(">", type) : take("{") ? until("}", member) : [];
    if (kind === "record" && of.length === 1 && of[0][0] === "json-text" && of[0][1].kind === "string") return { kind: "json", of: [] };
    if (kind === "record") return { kind, of: of.map(([name, member]) => [name, member, camel(name)]) };
    return { kind: kind === "list" && of[0].kind === "u8" ? "bytes" : kind, of };
  };
  at = 4; // after `name: func(`
  const params = until(")", member);
  const result = take("->") ? type() : undefined;
  const [ok, err] = result?.kind === "result" ? result.of : [result];
  return { name: tokens[0], params, ok, err, canFail: result?.kind === "result" };
}

/** The cases of a type whose values are `{ tag, val }`; undefined for other types. */
function casesOf({ kind, of }) {
  if (kind === "variant") return of;
  if (kind === "result") return [["ok", of[0]], ["err", of[1]]];
  if (kind === "option" && of[0].kind === "option") return [["none", undefined], ["some", of[0]]];
}

const converterOf = (type) => type.convert ?? (type.kind === "json" ? UNDECLARED : undefined);

function decoded(type, json) {
  const converter = converterOf(type);
  return converter ? converter.decode(json) : json;
}

/** Builds a record from what `read` returns for each of its parts. */
function record({ of, optional }, read) {
  const members = of.map((part) => [part[2], named(`.${part[2]}`, () => read(part))]);
  return Object.fromEntries(members.filter(([key, value]) => value !== undefined || !optional?.includes(key)));
}

/** Converts what QuickJS has passed to the arguments of a method. */
export function argumentsFromEngine({ name, params, hasRest }, args) {
  const values = [];
  try {
    for (let index = 0; index < params.length; index++) values[index] = fromEngine(params[index][1], args[index]);
  } catch (error) {
    throw within(`${name}(${params[values.length][0]})`, error);
  }
  return hasRest ? [...values.slice(0, -1), ...(values.at(-1) ?? [])] : values;
}

const fromEngine = (type, value) => decoded(type, readEngine(type, value));

function readEngine(type, value) {
  const { kind, of } = type;
  const payload = casesOf(type)?.find(([tag]) => tag === value.tag);
  if (payload) return payload[1] ? { tag: value.tag, val: fromEngine(payload[1], value.val) } : value;
  switch (kind) {
    case "json":
      return parse(value.jsonText);
    case "u32":
      return value >>> 0;
    case "option":
      return value === null || value === undefined ? type.none : fromEngine(of[0], value);
    case "list":
      return mapItems(value, (item) => fromEngine(of[0], item));
    case "tuple":
      return of.map((item, index) => fromEngine(item, value[index]));
    case "record":
      return record(type, ([, member, key]) => fromEngine(member, value[key]));
    default:
      return value;
  }
}

/** Converts the JSON of a result or error. */
export const fromJson = (type, json) => decoded(type, readJson(type, json));

function readJson(type, json) {
  const { kind, of } = type;
  const cases = casesOf(type);
  if (cases) {
    const tag = json === null ? "none" : typeof json === "string" ? json : Object.keys(json)[0];
    const [, payload] = cases.find(([name]) => name === tag);
    return payload ? { tag, val: fromJson(payload, json[tag]) } : { tag };
  }
  switch (kind) {
    case "u64":
    case "s64":
      return BigInt(json);
    case "f32":
      return Math.fround(Number(json));
    case "f64":
      return Number(json);
    case "bytes":
      return fromBase64(json);
    case "option":
      return json === null ? type.none : fromJson(of[0], json);
    case "list":
      return json.map((item) => fromJson(of[0], item));
    case "tuple":
      return of.map((item, index) => fromJson(item, json[index]));
    case "record":
      return record(type, ([name, member]) => fromJson(member, json[name]));
    case "flags":
      return Object.fromEntries(of.map(([name]) => [camel(name), json.includes(name)]));
    default:
      return json;
  }
}

/** How checked values are written for QuickJS. */
const ENGINE = {
  name: (_name, key) => key,
  json: (json) => ({ jsonText: stringify(json) }),
  // QuickJS takes the bits of an s32
  integer: (kind, value) => (kind === "u32" ? value | 0 : value),
  bytes: (bytes) => bytes,
  flags: (names) => Object.fromEntries(names.map((name) => [camel(name), true])),
  case: (_kind, tag, val) => ({ tag, val }),
};

/** How they are written as JSON. */
const CALL = {
  name: (name) => name,
  json: (json) => json,
  integer: (_kind, value) => value,
  bytes: toBase64,
  flags: (names) => names,
  case: (kind, tag, val) => (kind === "option" && tag === "none" ? null : { [tag]: val ?? null }),
};

/** Both throw a `ValueError` if the value does not have the type, or is out of its range. */
export const toEngine = (type, value) => write(type, value, ENGINE);
export const toJson = (type, value) => write(type, value, CALL);

const isText = (value) => typeof value === "string" && value.isWellFormed();
const isList = (value) => Array.isArray(value) || ArrayBuffer.isView(value);
const isObject = (value) => typeof value === "object" && value !== null && !isList(value);

function write(type, given, form) {
  const { kind, of } = type;
  const converter = converterOf(type);
  const value = converter ? converter.encode(given) : given;
  const check = (isRight, expected = kind) => {
    if (!isRight) throw new ValueError(`expected ${expected}, found ${shown(value)}`);
    return value;
  };
  const cases = casesOf(type);
  if (cases) {
    const found = cases.find(([tag]) => tag === value?.tag);
    check(found, `an object whose tag is ${cases.map(([tag]) => tag).join(" or ")}`);
    return form.case(kind, value.tag, found[1] && named(".val", () => write(found[1], value.val, form)));
  }
  switch (kind) {
    case "json":
      return form.json(value);
    case "bool":
      return check(typeof value === "boolean");
    case "string":
      return check(isText(value), "a string without lone surrogates");
    case "char":
      return check(isText(value) && [...value].length === 1);
    case "f32":
    case "f64":
      return check(Number.isFinite(value) && (kind === "f64" || Number.isFinite(Math.fround(value))), `a finite ${kind}`);
    case "enum":
      return check(of.some(([name]) => name === value), of.map(([name]) => name).join(" or "));
    case "option":
      if (value === null && type.keepsNull) return form.json(TAGGED_NULL);
      return value === undefined || value === null ? null : write(of[0], value, form);
    case "bytes":
      if (value instanceof Uint8Array) return form.bytes(value);
      return form.bytes(Uint8Array.from(write({ kind: "list", of }, value, form)));
    case "list":
      return mapItems(check(isList(value)), (item) => write(of[0], item, form));
    case "tuple":
      check(isList(value) && value.length === of.length, `a tuple of ${of.length}`);
      return mapItems(value, (item, index) => write(of[index], item, form));
    case "record": {
      check(isObject(value));
      const member = ([name, member, key]) => [form.name(name, key), named(`.${key}`, () => write(member, value[key], form))];
      return Object.fromEntries(of.map(member));
    }
    case "flags": {
      const names = of.map(([name]) => name);
      const isFlag = (key) => names.some((name) => camel(name) === key);
      check(isObject(value) && Object.keys(value).every(isFlag), `an object with the flags ${names.map(camel).join(", ")}`);
      return form.flags(names.filter((name) => value[camel(name)]));
    }
    default: {
      const bits = Number(kind.slice(1));
      check(typeof value === "bigint" || Number.isSafeInteger(value));
      // Both sides are `bigint`: QuickJS compares a negative one wrongly with a large `number`.
      const count = 1n << BigInt(bits);
      const min = kind[0] === "u" ? 0n : -count / 2n;
      check(BigInt(value) >= min && BigInt(value) < min + count);
      return form.integer(kind, bits === 64 ? BigInt(value) : Number(value));
    }
  }
}
