// JSON text with exact numbers, and base64.

export function randomKey(): string {
  // Pages without HTTPS lack `randomUUID`.
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * A JSON number whose text a `number` would change, such as `9.00`. Only its schema tells whether
 * it is a decimal, which keeps the text.
 */
export class Digits {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Writes a `bigint` and {@link Digits} with all their digits, and `-0` with its sign. */
export function stringify(json: unknown): string {
  const mark = randomKey();
  const text = JSON.stringify(json, (_, value: unknown) => {
    if (Object.is(value, -0)) return `${mark}-0.0`;
    if (value instanceof Digits) return mark + value.text;
    return typeof value === "bigint" ? mark + value : value;
  });
  return text.includes(mark) ? text.replace(new RegExp(`"${mark}([^"]+)"`, "g"), "$1") : text;
}

/** A string, whose digits do not count, or a number. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;
/** Finds each number with a fraction, an exponent or many digits, and some strings. */
const MAYBE_INEXACT = /(^|[:,[])\s*-?(\d+[.eE]|\d{16})/;

export const isNumberText = (text: string): boolean => NUMBER.test(text);
const isInteger = (token: string) => /^-?\d+$/.test(token);

function isInexact(token: string): boolean {
  if (isInteger(token)) return !Number.isSafeInteger(Number(token));
  return isNumberText(token) && String(Number(token)) !== token;
}

/**
 * Parses JSON. An integer that a `number` could round becomes a `bigint`, and any other number
 * whose text it would change becomes {@link Digits}.
 */
export function parse(text: string): unknown {
  if (!MAYBE_INEXACT.test(text)) return JSON.parse(text);

  const mark = randomKey();
  const marked = text.replace(TOKEN, (token) => (isInexact(token) ? `"${mark}${token}"` : token));
  if (marked.length === text.length) return JSON.parse(text);
  return JSON.parse(marked, (_, value: unknown) => {
    if (typeof value !== "string" || !value.startsWith(mark)) return value;
    const token = value.slice(mark.length);
    return isInteger(token) ? BigInt(token) : new Digits(token);
  });
}

/** Copies JSON that no schema describes, with the nearest `number` for all {@link Digits}. */
export function rounded(json: unknown): unknown {
  if (json instanceof Digits) return Number(json.text);
  if (typeof json !== "object" || json === null) return json;
  if (Array.isArray(json)) return json.map(rounded);
  return Object.fromEntries(Object.entries(json).map(([name, part]) => [name, rounded(part)]));
}

export function toBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

export function fromBase64(text: string): Uint8Array {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}
