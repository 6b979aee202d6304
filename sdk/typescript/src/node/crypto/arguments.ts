// The arguments, results and errors of `node:crypto`.
import type { HostError } from "../../runtime/crypto.js";
import { bytesOf, type ByteSource } from "../../runtime/encoding.js";
import { notAvailable } from "../../runtime/missing.js";
import { Buffer } from "../buffer.js";

export type Input = string | ByteSource;

/** The size of each hash in bytes. The host has the same names. */
export const HASH_BYTES: Record<string, number> = {
  md5: 16,
  sha1: 20,
  sha224: 28,
  sha256: 32,
  sha384: 48,
  sha512: 64,
  "sha512-256": 32,
  "sha3-256": 32,
  "sha3-384": 48,
  "sha3-512": 64,
};

/** Returns an error with one of the codes of Node.js. */
export const coded = (code: string, message: string, Type = Error): Error =>
  Object.assign(new Type(message), { code });

export const invalidValue = (message: string) => coded("ERR_INVALID_ARG_VALUE", message, TypeError);
export const invalidState = (message: string) => coded("ERR_CRYPTO_INVALID_STATE", message);
export const unsupported = (what: string) => notAvailable(`${what} of node:crypto`);

export function nodeError({ code, message }: HostError): Error {
  if (code === "too-large") return coded("ERR_OUT_OF_RANGE", message, RangeError);
  if (code === "unsupported") return new DOMException(message, "NotSupportedError");
  return coded("ERR_CRYPTO_OPERATION_FAILED", message);
}

/** Returns the host's name for one of OpenSSL's, such as `RSA-SHA256` or `SHA-512/256`. */
export function hashOf(name: unknown): string {
  if (typeof name !== "string") {
    throw coded("ERR_INVALID_ARG_TYPE", "expected the name of a hash", TypeError);
  }
  if (Object.hasOwn(HASH_BYTES, name)) return name;

  const hash = name
    .toLowerCase()
    .replace(/^rsa-|withrsaencryption$/, "")
    .replace(/^sha2?-/, "sha")
    .replace("/", "-");
  if (!Object.hasOwn(HASH_BYTES, hash)) throw unsupported(`the hash ${name}`);
  return hash;
}

export function integer(name: string, value: unknown, min = 0, max = 2 ** 31 - 1): number {
  if (typeof value !== "number") {
    throw coded("ERR_INVALID_ARG_TYPE", `\`${name}\` must be a number`, TypeError);
  }
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw coded(
    "ERR_OUT_OF_RANGE",
    `\`${name}\` must be an integer from ${min} to ${max}`,
    RangeError,
  );
}

export const isInput = (data: unknown): data is Input =>
  typeof data === "string" || ArrayBuffer.isView(data) || data instanceof ArrayBuffer;

/** Node.js ignores a name that is no encoding, such as `buffer`. */
export const encodingOf = (name?: string) => (name && Buffer.isEncoding(name) ? name : undefined);

/** Returns a view of the bytes. Copy it to keep it, because the caller can change it. */
export function input(data: unknown, encoding?: string): Uint8Array {
  if (!isInput(data)) throw coded("ERR_INVALID_ARG_TYPE", "expected a string or bytes", TypeError);
  return bytesOf(typeof data === "string" ? Buffer.from(data, encodingOf(encoding)) : data);
}

/** Returns a view of the bytes. */
export const toBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer as ArrayBuffer, bytes.byteOffset, bytes.length);

export const output = (bytes: Uint8Array, encoding?: string): Buffer | string =>
  encodingOf(encoding) ? toBuffer(bytes).toString(encoding) : toBuffer(bytes);
