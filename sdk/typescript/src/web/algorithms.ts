// What the parts of `crypto.subtle` share. Tables have the names of algorithms in upper case.
import { sha1 } from "@noble/hashes/legacy.js";
import { sha256, sha384, sha512 } from "@noble/hashes/sha2.js";

import type { ByteSource } from "../runtime/encoding.js";
import { notAvailable } from "../runtime/missing.js";

export type Named = string | { name: string };

/**
 * The parameters of all algorithms. Each algorithm reads only its own, and throws if the caller has
 * left one out.
 */
export interface AlgorithmParams {
  name: string;
  hash: Named;
  length: number;
  iv: ByteSource;
  counter: ByteSource;
  additionalData?: ByteSource;
  tagLength?: number;
  salt: ByteSource;
  info: ByteSource;
  iterations: number;
  namedCurve: string;
}

/** The member `algorithm` of a key. */
export interface KeyDescription {
  name: string;
  hash?: { name: string };
  length?: number;
  namedCurve?: string;
  modulusLength?: number;
  publicExponent?: Uint8Array;
}

export type KeyData = ByteSource | JsonWebKey;
export type Verify = (
  signature: Uint8Array,
  message: Uint8Array,
  params: AlgorithmParams,
) => boolean;
type ReadPublicKey = (
  format: KeyFormat,
  data: KeyData,
  params: AlgorithmParams,
) => { algorithm: KeyDescription; verify: Verify };

export const HASHES = { "SHA-1": sha1, "SHA-256": sha256, "SHA-384": sha384, "SHA-512": sha512 };
/**
 * `public_keys.ts` adds functions that read a key, and return its `algorithm` and a function
 * `verify`.
 */
export const PUBLIC_KEYS: Partial<Record<string, ReadPublicKey>> = {};
export const BASE64URL = { alphabet: "base64url", omitPadding: true } as const;

const givenName = (algorithm?: Named) => (algorithm as Algorithm | undefined)?.name ?? algorithm;
export const nameOf = (algorithm?: Named): string => String(givenName(algorithm)).toUpperCase();

export function select<T>(table: Record<string, T>, algorithm?: Named): T {
  const found = table[nameOf(algorithm)];
  if (!found) {
    throw notAvailable(`this use of the algorithm ${givenName(algorithm)} of crypto.subtle`);
  }
  return found;
}
