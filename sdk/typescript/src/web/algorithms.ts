// What the parts of `crypto.subtle` share. Tables have the names of algorithms in upper case.
import { sha1 } from "@noble/hashes/legacy.js";
import { sha256, sha384, sha512 } from "@noble/hashes/sha2.js";

import { notAvailable } from "../runtime/missing.js";

export const HASHES = { "SHA-1": sha1, "SHA-256": sha256, "SHA-384": sha384, "SHA-512": sha512 };
/** `public_keys.js` adds functions that read a key, and return its `algorithm` and a function `verify`. */
export const PUBLIC_KEYS = {};
export const BASE64URL = { alphabet: "base64url", omitPadding: true };

export const nameOf = (algorithm) => String(algorithm?.name ?? algorithm).toUpperCase();

export function select(table, algorithm) {
  const found = table[nameOf(algorithm)];
  if (!found) throw notAvailable(`this use of the algorithm ${algorithm?.name ?? algorithm} of crypto.subtle`);
  return found;
}
