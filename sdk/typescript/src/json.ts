// JSON text with exact numbers. In the trees here, an integer can be a `bigint`, and `-0` keeps its sign.
import { ValueError, within } from "./errors.js";

export const toBytes = (text) => new TextEncoder().encode(text);
export const toText = (bytes) => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);

// QuickJS has the native functions; Node.js 20, which runs unit tests, has only `Buffer`.
export const toBase64 = (bytes) => bytes.toBase64?.() ?? Buffer.from(bytes).toString("base64");
export const fromBase64 = (text) => Uint8Array.fromBase64?.(text) ?? new Uint8Array(Buffer.from(text, "base64"));

/** Deeper values are rejected. It also ends a value that contains itself. */
export const DEPTH_MAX = 100;

export function isPlainObject(value) {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
}

/** Converts each item of an array. An error gets the index. Unlike `map`, it does not skip holes. */
export function mapItems(items, convert) {
  const result = [];
  try {
    while (result.length < items.length) result.push(convert(items[result.length], result.length));
  } catch (error) {
    throw within(`[${result.length}]`, error);
  }
  return result;
}

/** Converts the members with these names, and leaves out those for which `convert` returns {@link ABSENT}. An error gets the name. */
export function mapMembers(names, convert) {
  const members = [];
  for (const name of names) {
    try {
      const member = convert(name);
      if (member !== ABSENT) members.push([name, member]);
    } catch (error) {
      throw within(`.${name}`, error);
    }
  }
  // not by assignment, for which the name `__proto__` is special
  return Object.fromEntries(members);
}

export const ABSENT = Symbol("absent");

export function stringify(json) {
  if (typeof json === "bigint") return json.toString();
  if (typeof json !== "object" || json === null) return Object.is(json, -0) ? "-0.0" : JSON.stringify(json);
  if (Array.isArray(json)) return `[${json.map(stringify).join(",")}]`;
  const members = Object.keys(json).map((name) => `${JSON.stringify(name)}:${stringify(json[name])}`);
  return `{${members.join(",")}}`;
}

/** A string, whose digits do not count, or a number. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const LONG_INTEGER = /^-?\d{16,}$/;

/** Parses JSON. An integer beyond 2^53 becomes a `bigint`, because a `number` could round it. */
export function parse(text) {
  if (text.length < 16 || !/\d{16}/.test(text)) return JSON.parse(text);
  // such an integer becomes a string that begins with NUL; other strings that begin so get a second one, but names of members do not
  const marked = text.replace(TOKEN, (token, at) => {
    if (LONG_INTEGER.test(token) && !Number.isSafeInteger(Number(token))) return `"\\u0000${token}"`;
    const isMarked = token.startsWith('"\\u0000') && !text.slice(at + token.length).trimStart().startsWith(":");
    return isMarked ? `"\\u0000${token.slice(1)}` : token;
  });
  return JSON.parse(marked, (_name, value) => {
    if (typeof value !== "string" || !value.startsWith("\0")) return value;
    return value.startsWith("\0\0") ? value.slice(1) : BigInt(value.slice(1));
  });
}

/** A parsed number as a `number`, if that is the number which the text had. Otherwise the `bigint`. */
export const toNumber = (json) => (typeof json === "bigint" && String(Number(json)) !== String(json) ? json : Number(json));

/**
 * The JSON of a value for a reader that has no declared type, such as the subscriber of an event. It has the forms in which typed
 * values are stored: a `Date` is its ISO text, a `Set` an array, bytes are base64.
 */
export function plain(value, depth = 0) {
  if (depth > DEPTH_MAX) throw new ValueError("the value contains itself, or is nested too deeply");
  const inner = (part) => plain(part, depth + 1);
  if (value === undefined || value === null) return null;
  if (typeof value === "number" && !Number.isFinite(value)) throw new ValueError(`JSON has no ${value}`);
  if (typeof value === "function" || typeof value === "symbol") throw new ValueError(`JSON has no ${typeof value}`);
  if (typeof value !== "object") return value;
  if (value instanceof Uint8Array) return toBase64(value);
  if (value instanceof Date && Number.isNaN(value.getTime())) throw new ValueError("the date is invalid");
  if (typeof value.toJSON === "function") return inner(value.toJSON());
  if (value instanceof Map && [...value.keys()].every((key) => typeof key === "string")) {
    return mapMembers(value.keys(), (key) => inner(value.get(key)));
  }
  if (Symbol.iterator in value) return mapItems([...value], inner);
  return mapMembers(Object.keys(value), (name) => (value[name] === undefined ? ABSENT : inner(value[name])));
}
