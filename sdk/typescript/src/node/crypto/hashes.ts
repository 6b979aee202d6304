// Hashes, HMAC, and the functions that derive keys with them.
import type { ScryptOptions } from "node:crypto";
import type { Hasher } from "oprc:primitives/crypto@0.1.0";

import { rejectPublicKey, withHost } from "../../runtime/crypto.js";
import { concat } from "../../runtime/encoding.js";
import {
  coded,
  HASH_BYTES,
  hashOf,
  input,
  integer,
  invalidValue,
  nodeError,
  output,
  toBuffer,
  type Input,
} from "./arguments.js";
import { Incremental } from "./incremental.js";
import { secretOf } from "./keys.js";

/** Up to this size, a hash needs one call of the host, and none of a run's limited resources. */
const BUFFERED_BYTES_MAX = 65_536;

abstract class Digest extends Incremental {
  readonly #hash: string;
  readonly #key: Uint8Array | null;
  /** The input that follows what `#hasher` has got. */
  #buffered: Uint8Array[] = [];
  #bufferedBytes = 0;
  #hasher?: Hasher;
  #result?: Uint8Array;
  #isDigested = false;

  constructor(id: string, key: Uint8Array | null) {
    super();
    this.#hash = id;
    this.#key = key;
  }

  update(data: Input, encoding?: string): this {
    if (this.#result) throw finalized();
    const bytes = input(data, encoding);
    this.#bufferedBytes += bytes.length;
    if (this.#bufferedBytes <= BUFFERED_BYTES_MAX) this.#buffered.push(bytes.slice());
    else this.#flush().update(bytes);
    return this;
  }

  digest(encoding?: string) {
    if (this.#isDigested) throw finalized();
    this.#isDigested = true;
    return output(this.lastOutput(), encoding);
  }

  override lastOutput(): Uint8Array {
    return (this.#result ??= this.#finish());
  }

  protected toHash(): Hash {
    if (this.#result) throw finalized();
    const copy = new Hash(this.#hash);
    copy.#buffered = [...this.#buffered];
    copy.#bufferedBytes = this.#bufferedBytes;
    copy.#hasher = this.#hasher?.copy();
    return copy;
  }

  #flush(): Hasher {
    this.#hasher ??= withHost((host) => host.newHasher(this.#hash, this.#key), nodeError);
    this.#hasher.update(concat(this.#buffered.splice(0)));
    this.#bufferedBytes = 0;
    return this.#hasher;
  }

  #finish(): Uint8Array {
    if (!this.#hasher) {
      const data = concat(this.#buffered.splice(0));
      return withHost((host) => host.digest(this.#hash, this.#key, data), nodeError);
    }
    const result = this.#flush().digest();
    this.#hasher[Symbol.dispose]();
    return result;
  }
}

const finalized = () => coded("ERR_CRYPTO_HASH_FINALIZED", "the digest has already been computed");

export class Hash extends Digest {
  constructor(name: string, options?: { outputLength?: number }) {
    const id = hashOf(name);
    if ((options?.outputLength ?? HASH_BYTES[id]) !== HASH_BYTES[id]) {
      throw invalidValue(`the outputLength of ${name} is ${HASH_BYTES[id]}`);
    }
    super(id, null);
  }

  copy(): Hash {
    return this.toHash();
  }
}

export class Hmac extends Digest {
  constructor(name: string, key: unknown, options?: { encoding?: string }) {
    const secret = secretOf(key, options?.encoding);
    rejectPublicKey(secret);
    super(hashOf(name), secret);
  }
}

export function hash(name: string, data: Input, encoding = "hex") {
  const digest = withHost((host) => host.digest(hashOf(name), null, input(data)), nodeError);
  return output(digest, encoding);
}

export function hkdfSync(name: string, key: unknown, salt: Input, info: Input, size: number) {
  integer("keylen", size);
  return withHost(
    (host) => host.hkdf(hashOf(name), secretOf(key), input(salt), input(info), size).buffer,
    nodeError,
  );
}

export function pbkdf2Sync(
  password: Input,
  salt: Input,
  count: number,
  size: number,
  name: string,
) {
  integer("iterations", count, 1);
  integer("keylen", size);
  return withHost(
    (host) => toBuffer(host.pbkdf2(hashOf(name), input(password), input(salt), count, size)),
    nodeError,
  );
}

/** The limit `memory_mib` takes the place of the option `maxmem`. */
export function scryptSync(password: Input, salt: Input, size: number, options?: ScryptOptions) {
  const n = integer("N", options?.N ?? options?.cost ?? 16_384);
  const r = integer("r", options?.r ?? options?.blockSize ?? 8);
  const p = integer("p", options?.p ?? options?.parallelization ?? 1);
  integer("keylen", size);
  return withHost(
    (host) => toBuffer(host.scrypt(input(password), input(salt), n, r, p, size)),
    nodeError,
  );
}
