import { getRandomBytes } from "wasi:random/random@0.2.12";

import { requireCall } from "../host.js";
import { bytesOf } from "../runtime/encoding.js";
import { randomUuid } from "../runtime/random.js";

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
    return randomUuid((length) => crypto.getRandomValues(new Uint8Array(length)));
  }
}

export const crypto = new Crypto();
