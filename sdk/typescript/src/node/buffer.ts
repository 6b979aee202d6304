// The package `buffer`, with the encoding `base64url` that it lacks.
import { Buffer } from "buffer/index.js";

const isUrlSafe = (encoding: unknown) =>
  typeof encoding === "string" && encoding.toLowerCase() === "base64url";
// its decoder for `base64` accepts both alphabets
const readable = <T>(encoding: T) => (isUrlSafe(encoding) ? "base64" : encoding);
const { byteLength, from, isEncoding } = Buffer;
const { toString, write } = Buffer.prototype;

Buffer.isEncoding = (encoding) => isEncoding(readable(encoding));
Buffer.byteLength = (value, encoding) => byteLength(value, readable(encoding));
// `from` and `write` have several overloads, so their arguments are passed on without types.
Buffer.from = (value: unknown, encoding?: unknown, length?: number) =>
  Reflect.apply(from, undefined, [value, readable(encoding), length]);
Buffer.prototype.write = function (text, ...rest) {
  return Reflect.apply(write, this, [text, ...rest.map(readable)]);
};
Buffer.prototype.toString = function (encoding, start, end) {
  const text = toString.call(this, readable(encoding), start, end);
  return isUrlSafe(encoding)
    ? text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")
    : text;
};

export { Buffer };
