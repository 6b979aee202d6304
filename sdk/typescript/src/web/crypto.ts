import { getRandomBytes } from "wasi:random/random@0.2.12";

import { requireCall } from "../host.js";
import { bytesOf } from "../runtime/encoding.js";

const RANDOM_BYTES_MAX = 65_536;

export class Crypto {
  /** Set by `subtle.ts`. */
  subtle: object | undefined;

  getRandomValues<T extends ArrayBufferView & { [Symbol.toStringTag]: string }>(array: T): T {
    requireCall("random values");
    if (!/^(Big)?(Int|Uint)/.test(array?.[Symbol.toStringTag])) {
      throw new DOMException("expected an array of integers", "TypeMismatchError");
    }
    if (array.byteLength > RANDOM_BYTES_MAX) {
      throw new DOMException(`more than ${RANDOM_BYTES_MAX} random bytes`, "QuotaExceededError");
    }
    bytesOf(array).set(getRandomBytes(BigInt(array.byteLength)));
    return array;
  }

  /** RFC 9562, version 4. */
  randomUUID(): string {
    const bytes = crypto.getRandomValues(new Uint8Array(16));
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    return bytes.toHex().replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }
}

export const crypto = new Crypto();
