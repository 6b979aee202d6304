// The hashes, secret keys and random values of `node:crypto`, over the noble libraries.
import { equalBytes } from "@noble/ciphers/utils.js";
import { hkdf } from "@noble/hashes/hkdf.js";
import { hmac } from "@noble/hashes/hmac.js";
import { md5, sha1 } from "@noble/hashes/legacy.js";
import { pbkdf2 } from "@noble/hashes/pbkdf2.js";
import { sha224, sha256, sha384, sha512 } from "@noble/hashes/sha2.js";
import type { CHash } from "@noble/hashes/utils.js";

import { notAvailable } from "../runtime/missing.js";
import { crypto } from "../web/crypto.js";
import { bytesOf, type ByteSource } from "../runtime/encoding.js";
import { Buffer } from "./buffer.js";
import { callBack } from "./callback.js";

type Input = string | ByteSource | KeyObject;

/** What the hashes and the HMAC of the library have in common. */
interface HashState {
  update(bytes: Uint8Array): unknown;
  clone(): HashState;
  digest(): Uint8Array;
}

const HASHES: Record<string, CHash> = { md5, sha1, sha224, sha256, sha384, sha512 };
const RANDOM_PART_BYTES = 65_536;
const RANDOM_INT_RANGE = 2 ** 48;

function hashOf(name: string) {
  const hash = HASHES[name.toLowerCase().replace("-", "")];
  if (!hash) throw notAvailable(`the hash ${name} of node:crypto`);
  return hash;
}

function input(data: Input, encoding?: string): Uint8Array {
  if (data instanceof KeyObject) return data.export() as Buffer;
  return bytesOf(typeof data === "string" ? Buffer.from(data, encoding) : data);
}

class KeyObject {
  #secret: Buffer;
  type = "secret";
  readonly symmetricKeySize: number;

  constructor(secret: Uint8Array) {
    this.#secret = Buffer.from(secret);
    this.symmetricKeySize = secret.length;
  }

  export({ format }: { format?: "buffer" | "jwk" } = {}) {
    return format === "jwk"
      ? { kty: "oct", k: this.#secret.toString("base64url") }
      : Buffer.from(this.#secret);
  }

  get [Symbol.toStringTag]() {
    return "KeyObject";
  }
}

function createSecretKey(key: Input, encoding?: string) {
  const secret = Buffer.from(input(key, encoding));
  // Libraries for tokens take a key for a secret if `createPublicKey` throws, which it always does
  // here. Everyone who knows a public key could then sign with it.
  if (secret.includes("-----BEGIN ")) throw notAvailable("a public or private key in node:crypto");
  return new KeyObject(secret);
}

class Hash {
  #state: HashState;

  constructor(state: HashState) {
    this.#state = state;
  }

  update(data: Input, encoding?: string) {
    this.#state.update(input(data, encoding));
    return this;
  }

  copy() {
    return new Hash(this.#state.clone());
  }

  digest(encoding = "buffer") {
    const digest = Buffer.from(this.#state.digest());
    return encoding === "buffer" ? digest : digest.toString(encoding);
  }
}

function randomFillSync<T extends ByteSource & { BYTES_PER_ELEMENT?: number }>(
  target: T,
  offset = 0,
  size = Infinity,
): T {
  const unit = target.BYTES_PER_ELEMENT ?? 1;
  const bytes = bytesOf(target).subarray(offset * unit, (offset + size) * unit);
  for (let start = 0; start < bytes.length; start += RANDOM_PART_BYTES) {
    crypto.getRandomValues(bytes.subarray(start, start + RANDOM_PART_BYTES));
  }
  return target;
}

const randomBytes = (size: number) => randomFillSync(Buffer.alloc(size));

function randomInt(...limits: number[]): number {
  const [min, max] = limits.length === 1 ? [0, ...limits] : limits;
  const range = max - min;
  if (!limits.every(Number.isSafeInteger) || !(range > 0 && range < RANDOM_INT_RANGE)) {
    throw new RangeError("randomInt: invalid range");
  }
  for (;;) {
    // values in the last, incomplete multiple of the range would favour low results
    const value = randomBytes(6).readUIntBE(0, 6);
    if (value < RANDOM_INT_RANGE - (RANDOM_INT_RANGE % range)) return min + (value % range);
  }
}

const createHash = (name: string) => new Hash(hashOf(name).create());
const pbkdf2Sync = (password: Input, salt: Input, c: number, dkLen: number, name: string) =>
  Buffer.from(pbkdf2(hashOf(name), input(password), input(salt), { c, dkLen }));
const withOptionalCallback =
  <Args extends unknown[]>(run: (...args: Args) => unknown) =>
  (...args: unknown[]) =>
    typeof args.at(-1) === "function" ? callBack(run, args) : run(...(args as Args));

export default {
  KeyObject,
  createHash,
  createHmac: (name: string, key: Input) => new Hash(hmac.create(hashOf(name), input(key))),
  createSecretKey,
  getHashes: () => Object.keys(HASHES),
  getRandomValues: crypto.getRandomValues,
  hash: (name: string, data: Input, encoding = "hex") =>
    createHash(name).update(data).digest(encoding),
  hkdfSync: (name: string, key: Input, salt: Input, info: Input, size: number) =>
    hkdf(hashOf(name), input(key), input(salt), input(info), size).slice().buffer,
  pbkdf2: (...args: unknown[]) => callBack(pbkdf2Sync, args),
  pbkdf2Sync,
  randomBytes: withOptionalCallback(randomBytes),
  randomFillSync,
  randomInt: withOptionalCallback(randomInt),
  randomUUID: crypto.randomUUID,
  subtle: crypto.subtle,
  timingSafeEqual(a: ByteSource, b: ByteSource) {
    if (a.byteLength !== b.byteLength) {
      throw new RangeError("timingSafeEqual: the buffers have different lengths");
    }
    return equalBytes(bytesOf(a), bytesOf(b));
  },
  webcrypto: crypto,
};
