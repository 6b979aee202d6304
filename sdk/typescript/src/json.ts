// JSON text with exact numbers. In the trees here, an integer can be a `bigint`, and `-0` keeps its
// sign.
import { ValueError, within } from "./errors.js";

export type Json = null | boolean | number | bigint | string | Json[] | JsonObject;
export type JsonObject = { [name: string]: Json };
/** An object whose members have not been checked. */
export type Members = Record<string, unknown>;

export const toBytes = (text: string): Uint8Array<ArrayBuffer> => new TextEncoder().encode(text);

let decoder: { decode(bytes: Uint8Array): string } | undefined;
export const toText = (bytes: Uint8Array): string =>
  (decoder ??= new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })).decode(bytes);

export const toBase64 = (bytes: Uint8Array): string => bytes.toBase64();
export const fromBase64 = (text: string): Uint8Array<ArrayBuffer> => Uint8Array.fromBase64(text);

/** Whether a text is base64 with padding, and nothing else. */
export function isBase64(text: string): boolean {
  if (text.length % 4 !== 0) return false;

  // In QuickJS, a regular expression takes 40 times as long as decoding. Decoding skips white
  // space, which shows in the length.
  const padding = text.endsWith("==") ? 2 : Number(text.endsWith("="));
  try {
    return Uint8Array.fromBase64(text).length === (text.length / 4) * 3 - padding;
  } catch {
    return false;
  }
}

/** Deeper values are rejected, as by the host. It also ends a value that contains itself. */
export const DEPTH_MAX = 128;

export function isPlainObject(value: unknown): value is Members {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
}

/**
 * Converts each item of an array. An error gets the index. Unlike `map`, it does not skip holes.
 */
export function mapItems<T, R>(items: ArrayLike<T>, convert: (item: T, index: number) => R): R[] {
  const result: R[] = [];
  try {
    while (result.length < items.length) result.push(convert(items[result.length], result.length));
  } catch (error) {
    throw within(`[${result.length}]`, error);
  }
  return result;
}

/**
 * Converts the members with these names, and leaves out those for which `convert` returns
 * {@link ABSENT}. An error gets the name.
 */
export function mapMembers<R>(
  names: Iterable<string>,
  convert: (name: string) => R | typeof ABSENT,
): Record<string, R> {
  const members: [string, R][] = [];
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

export const ABSENT: unique symbol = Symbol("absent");

export function stringify(json: Json): string {
  if (typeof json === "bigint") return json.toString();
  if (typeof json !== "object" || json === null) {
    return Object.is(json, -0) ? "-0.0" : JSON.stringify(json);
  }
  if (Array.isArray(json)) return `[${json.map(stringify).join(",")}]`;
  const members = Object.keys(json).map(
    (name) => `${JSON.stringify(name)}:${stringify(json[name])}`,
  );
  return `{${members.join(",")}}`;
}

/** A string, whose digits do not count, or a number. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const LONG_INTEGER = /^-?\d{16,}$/;

/** Parses JSON. An integer beyond 2^53 becomes a `bigint`, because a `number` could round it. */
export function parse(text: string): Json {
  if (text.length < 16 || text[0] === '"' || !/\d{16}/.test(text)) return JSON.parse(text);
  // such an integer becomes a string that begins with NUL; other strings that begin so get a second
  // one, but names of members do not
  const marked = text.replace(TOKEN, (token, at) => {
    if (LONG_INTEGER.test(token) && !Number.isSafeInteger(Number(token))) {
      return `"\\u0000${token}"`;
    }
    const isMarked =
      token.startsWith('"\\u0000') &&
      !text
        .slice(at + token.length)
        .trimStart()
        .startsWith(":");
    return isMarked ? `"\\u0000${token.slice(1)}` : token;
  });
  return JSON.parse(marked, (_name, value) => {
    if (typeof value !== "string" || !value.startsWith("\0")) return value;
    return value.startsWith("\0\0") ? value.slice(1) : BigInt(value.slice(1));
  });
}

/** Parses JSON, and returns each number as a string with all its digits. */
export const parseNumbersAsText = (text: string): Json =>
  JSON.parse(text.replace(TOKEN, (token) => (token[0] === '"' ? token : `"${token}"`)));

/**
 * A parsed number as a `number`, if that is the number which the text had. Otherwise the `bigint`.
 */
export const toNumber = (json: number | bigint): number | bigint =>
  typeof json === "bigint" && String(Number(json)) !== String(json) ? json : Number(json);

/**
 * The JSON of a value for a reader that has no declared type, such as the subscriber of an event.
 * It has the forms in which typed values are stored: a `Date` is its ISO text, a `Set` an array,
 * bytes are base64.
 */
export function plain(value: unknown, depth = 0): Json {
  if (depth > DEPTH_MAX) throw new ValueError("the value contains itself, or is nested too deeply");
  const inner = (part: unknown) => plain(part, depth + 1);
  if (value === undefined || value === null) return null;
  if (typeof value === "number" && !Number.isFinite(value)) {
    throw new ValueError(`JSON has no ${value}`);
  }
  if (typeof value === "function" || typeof value === "symbol") {
    throw new ValueError(`JSON has no ${typeof value}`);
  }
  if (typeof value !== "object") return value as boolean | number | bigint | string;
  if (value instanceof Uint8Array) return toBase64(value);
  if (value instanceof Date && Number.isNaN(value.getTime())) {
    throw new ValueError("the date is invalid");
  }
  const members = value as Members;
  if (typeof members.toJSON === "function") return inner(members.toJSON());
  if (value instanceof Map && [...value.keys()].every((key) => typeof key === "string")) {
    return mapMembers(value.keys(), (key) => inner(value.get(key)));
  }
  if (Symbol.iterator in value) return mapItems([...(value as Iterable<unknown>)], inner);
  return mapMembers(Object.keys(value), (name) =>
    members[name] === undefined ? ABSENT : inner(members[name]),
  );
}
