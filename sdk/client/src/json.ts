// JSON text with exact numbers, and base64.

export function randomKey(): string {
  // Pages without HTTPS lack `randomUUID`.
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Writes a `bigint` with all its digits, and `-0` with its sign. */
export function stringify(json: unknown): string {
  const mark = randomKey();
  const text = JSON.stringify(json, (_, value: unknown) => {
    if (Object.is(value, -0)) return `${mark}-0.0`;
    return typeof value === "bigint" ? mark + value : value;
  });
  return text.includes(mark) ? text.replace(new RegExp(`"${mark}([^"]+)"`, "g"), "$1") : text;
}

/** A string, whose digits do not count, or a number. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

const isLong = (token: string) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));

/** Parses JSON. An integer that a `number` could round becomes a `bigint`. */
export function parse(text: string): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text);

  const mark = randomKey();
  const marked = text.replace(TOKEN, (token) => (isLong(token) ? `"${mark}${token}"` : token));
  return JSON.parse(marked, (_, value: unknown) =>
    typeof value === "string" && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value,
  );
}

export function toBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

export function fromBase64(text: string): Uint8Array {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}
