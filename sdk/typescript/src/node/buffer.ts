// The package `buffer`, with the engine's native conversions of text. Its own ones are loops, which
// are slow in an interpreter, and they lack `base64url`.
import { Buffer } from "buffer/index.js";

import { fromLatin1, TextDecoder, TextEncoder, toLatin1 } from "../runtime/encoding.js";

interface Codec {
  toText(bytes: Uint8Array): string;
  /** Throws for malformed text. The package then reads it as leniently as Node.js does. */
  toBytes(text: string): Uint8Array;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const UTF8: Codec = {
  toText: (bytes) => decoder.decode(bytes),
  toBytes: (text) => encoder.encode(text),
};
const LATIN1: Codec = { toText: toLatin1, toBytes: fromLatin1 };
const URL_SAFE = { alphabet: "base64url", omitPadding: true } as const;

/** Node.js accepts both alphabets under both names. */
function fromBase64(text: string): Uint8Array {
  try {
    return Uint8Array.fromBase64(text);
  } catch {
    return Uint8Array.fromBase64(text, URL_SAFE);
  }
}

const CODECS = new Map<string, Codec>([
  ["utf8", UTF8],
  ["utf-8", UTF8],
  ["latin1", LATIN1],
  ["binary", LATIN1],
  ["hex", { toText: (bytes) => bytes.toHex(), toBytes: (text) => Uint8Array.fromHex(text) }],
  ["base64", { toText: (bytes) => bytes.toBase64(), toBytes: fromBase64 }],
  ["base64url", { toText: (bytes) => bytes.toBase64(URL_SAFE), toBytes: fromBase64 }],
]);

const codecOf = (encoding: unknown) => CODECS.get(String(encoding || "utf8").toLowerCase());
/** The name under which the package reads an encoding. */
const readable = <T>(encoding: T) =>
  typeof encoding === "string" && encoding.toLowerCase() === "base64url" ? "base64" : encoding;

/** Returns undefined if the value is left to the package. */
function nativeBytes(value: unknown, encoding: unknown): Uint8Array | undefined {
  try {
    return typeof value === "string" ? codecOf(encoding)?.toBytes(value) : undefined;
  } catch {
    return undefined;
  }
}

const { byteLength, from, isEncoding } = Buffer;
const { fill, indexOf, toString, write } = Buffer.prototype;

Buffer.isEncoding = (encoding) => isEncoding(readable(encoding));

Buffer.byteLength = (value, encoding) =>
  nativeBytes(value, encoding)?.length ?? byteLength(value, readable(encoding));

// `from` and `write` have several overloads, so their arguments are passed on without types.
Buffer.from = (value: unknown, encoding?: unknown, length?: number) => {
  const bytes = nativeBytes(value, encoding);
  if (bytes) return Object.setPrototypeOf(bytes, Buffer.prototype);
  return Reflect.apply(from, undefined, [value, readable(encoding), length]);
};

Buffer.prototype.write = function (text: string, ...rest: unknown[]) {
  const encoding = rest.find((argument) => typeof argument === "string");
  const [offset = 0, length = Infinity] = rest.filter((argument) => typeof argument === "number");
  const bytes = nativeBytes(text, encoding);
  if (!bytes) return Reflect.apply(write, this, [text, ...rest.map(readable)]);

  if (offset < 0 || offset > this.length || length < 0) {
    throw new RangeError("the offset or the length is outside of the buffer");
  }
  let size = Math.min(bytes.length, length, this.length - offset);
  // A character is written whole or not at all.
  if (codecOf(encoding) === UTF8) while ((bytes[size] & 0xc0) === 0x80) size--;
  this.set(bytes.subarray(0, size), offset);
  return size;
};

Buffer.prototype.toString = function (encoding, start = 0, end = Infinity) {
  const codec = codecOf(encoding);
  if (!codec) return toString.call(this, encoding, start, end);

  const bytes = new Uint8Array(this.buffer, this.byteOffset, this.length);
  return codec.toText(bytes.subarray(Math.max(start, 0), Math.max(end, 0)));
};

Buffer.prototype.fill = function (value: unknown, ...rest: unknown[]) {
  const isSimple = typeof value === "number" && rest.length === 0;
  return Reflect.apply(isSimple ? Uint8Array.prototype.fill : fill, this, [value, ...rest]);
};

Buffer.prototype.equals = function (other: Uint8Array) {
  if (!(other instanceof Uint8Array)) throw new TypeError("expected a Buffer or a Uint8Array");
  return this.length === other.length && this.toBase64() === other.toBase64();
};

/** Lets the engine find each candidate by its first byte. `wanted` is not empty. */
function search(bytes: Uint8Array, wanted: Uint8Array, start?: number): number {
  const indexOfByte = Uint8Array.prototype.indexOf;
  let at = indexOfByte.call(bytes, wanted[0], start);
  while (at >= 0) {
    let length = 1;
    while (length < wanted.length && bytes[at + length] === wanted[length]) length++;
    if (length === wanted.length) return at;
    at = indexOfByte.call(bytes, wanted[0], at + 1);
  }
  return -1;
}

// The package's search rejects a plain `Uint8Array`, and is too slow for a multipart body.
Buffer.prototype.indexOf = function (value, start, encoding) {
  return value instanceof Uint8Array && value.length > 0 && !encoding
    ? search(this, value, start)
    : indexOf.call(this, value, start, encoding);
};

export { Buffer };
