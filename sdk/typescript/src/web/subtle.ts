// `crypto.subtle` with the algorithms for secret keys, over the noble libraries.
import { cbc, ctr, gcm } from "@noble/ciphers/aes.js";
import { equalBytes, type Cipher } from "@noble/ciphers/utils.js";
import { hkdf } from "@noble/hashes/hkdf.js";
import { hmac } from "@noble/hashes/hmac.js";
import { pbkdf2 } from "@noble/hashes/pbkdf2.js";

import { notAvailable } from "../runtime/missing.js";
import {
  BASE64URL,
  HASHES,
  nameOf,
  PUBLIC_KEYS,
  select,
  type AlgorithmParams,
  type KeyData,
  type KeyDescription,
  type Named,
  type Verify,
} from "./algorithms.js";
import { crypto } from "./crypto.js";
import { bytesOf, type ByteSource } from "../runtime/encoding.js";

/** `size` is that of the data or of the output, in bytes. */
type Operation<T> = (secret: Uint8Array, params: AlgorithmParams, size: number) => T;

const SIGNATURES = {
  HMAC: (secret: Uint8Array, { hash }: KeyDescription, data: ByteSource) =>
    hmac(select(HASHES, hash), secret, bytesOf(data)),
};
const CIPHERS: Record<string, Operation<Cipher>> = {
  "AES-CBC": (secret, { iv }) => cbc(secret, bytesOf(iv)),
  "AES-CTR"(secret, { counter, length }, size) {
    // the library counts with all 128 bits
    const first = BigInt.asUintN(length, BigInt(`0x${bytesOf(counter).toHex()}`));
    if (first + BigInt(Math.ceil(size / 16)) > 1n << BigInt(length)) {
      throw notAvailable("AES-CTR with a counter that wraps around");
    }
    return ctr(secret, bytesOf(counter));
  },
  "AES-GCM"(secret, { iv, additionalData, tagLength = 128 }) {
    if (tagLength !== 128) throw notAvailable(`AES-GCM with the tagLength ${tagLength}`);
    return gcm(secret, bytesOf(iv), additionalData && bytesOf(additionalData));
  },
};
const DERIVATIONS: Record<string, Operation<Uint8Array>> = {
  HKDF: (secret, { hash, salt, info }, size) =>
    hkdf(select(HASHES, hash), secret, bytesOf(salt), bytesOf(info), size),
  PBKDF2: (secret, { hash, salt, iterations }, size) =>
    pbkdf2(select(HASHES, hash), secret, bytesOf(salt), { c: iterations, dkLen: size }),
};
const WITH_KEYS = { ...SIGNATURES, ...CIPHERS, ...DERIVATIONS };

const bufferOf = (bytes: Uint8Array) => bytes.slice().buffer;

/** The bytes of each secret key, and the function `verify` of each public one. */
const secrets = new WeakMap<CryptoKey, Uint8Array | Verify>();

export class CryptoKey {
  declare readonly type: KeyType;
  declare readonly algorithm: KeyDescription;
  declare readonly extractable: boolean;
  declare readonly usages: KeyUsage[];

  get [Symbol.toStringTag]() {
    return "CryptoKey";
  }
}

function newKey(
  secret: Uint8Array,
  parameters: AlgorithmParams,
  extractable: boolean,
  usages: KeyUsage[],
): CryptoKey {
  const name = nameOf(parameters);
  const length = secret.length * 8;
  const algorithm: KeyDescription = name in DERIVATIONS ? { name } : { name, length };
  if (name === "HMAC") {
    algorithm.hash = select(HASHES, parameters.hash) && { name: nameOf(parameters.hash) };
  }
  const isValid =
    name === "HMAC"
      ? length > 0 && length === (parameters.length ?? length)
      : name in DERIVATIONS || [128, 192, 256].includes(length);
  if (!isValid) {
    throw new DOMException(`this key for ${name} cannot have ${length} bits`, "DataError");
  }
  return keyOf("secret", secret, algorithm, extractable, usages);
}

function keyOf(
  type: KeyType,
  secret: Uint8Array | Verify,
  algorithm: KeyDescription,
  extractable: boolean,
  usages: KeyUsage[],
): CryptoKey {
  const key = Object.freeze(
    Object.assign(new CryptoKey(), { type, algorithm, extractable, usages: [...usages] }),
  );
  secrets.set(key, secret);
  return key;
}

function secretFor<Secret extends Uint8Array | Verify = Uint8Array>(
  usage: KeyUsage,
  key: CryptoKey,
  algorithm: Named,
): Secret {
  if (nameOf(key.algorithm) === nameOf(algorithm) && key.usages.includes(usage)) {
    return secrets.get(key) as Secret;
  }
  throw new DOMException(
    `the key does not allow ${usage} with ${nameOf(algorithm)}`,
    "InvalidAccessError",
  );
}

function keyBits(algorithm: AlgorithmParams): number {
  select(WITH_KEYS, algorithm);
  return algorithm.length ?? select(HASHES, algorithm.hash).blockLen * 8;
}

function crypt(
  usage: "encrypt" | "decrypt",
  algorithm: AlgorithmParams,
  key: CryptoKey,
  data: ByteSource,
) {
  const cipher = select(CIPHERS, algorithm)(
    secretFor(usage, key, algorithm),
    algorithm,
    data.byteLength,
  );
  try {
    return bufferOf(cipher[usage](bytesOf(data)));
  } catch (error) {
    throw new DOMException((error as Error).message, "OperationError");
  }
}

const sign = (usage: KeyUsage, algorithm: Named, key: CryptoKey, data: ByteSource) =>
  select(SIGNATURES, algorithm)(secretFor(usage, key, algorithm), key.algorithm, data);
const derive = (usage: KeyUsage, algorithm: AlgorithmParams, key: CryptoKey, bits: number) =>
  select(DERIVATIONS, algorithm)(secretFor(usage, key, algorithm), algorithm, bits / 8);

export class SubtleCrypto {
  async digest(algorithm: Named, data: ByteSource) {
    return bufferOf(select(HASHES, algorithm)(bytesOf(data)));
  }

  async generateKey(algorithm: AlgorithmParams, extractable: boolean, usages: KeyUsage[]) {
    return newKey(
      crypto.getRandomValues(new Uint8Array(keyBits(algorithm) / 8)),
      algorithm,
      extractable,
      usages,
    );
  }

  async importKey(
    format: KeyFormat,
    data: KeyData,
    algorithm: AlgorithmParams,
    extractable: boolean,
    usages: KeyUsage[],
  ) {
    const jwk = data as JsonWebKey;
    if (format === "pkcs8" || jwk.d) {
      throw notAvailable(`a private key for ${nameOf(algorithm)} in crypto.subtle`);
    }
    const imported = PUBLIC_KEYS[nameOf(algorithm)]?.(format, data, algorithm);
    if (imported) return keyOf("public", imported.verify, imported.algorithm, extractable, usages);
    select(WITH_KEYS, algorithm);
    if (format !== "raw" && format !== "jwk") throw notAvailable(`the key format ${format}`);
    if (format === "jwk" && jwk.kty !== "oct") {
      throw new DOMException("the `kty` of a secret key is `oct`", "DataError");
    }
    return newKey(
      format === "raw" ? bytesOf(data).slice() : Uint8Array.fromBase64(jwk.k!, BASE64URL),
      algorithm,
      extractable,
      usages,
    );
  }

  async exportKey(format: KeyFormat, key: CryptoKey) {
    select(WITH_KEYS, key.algorithm);
    if (!key.extractable) {
      throw new DOMException("the key is not extractable", "InvalidAccessError");
    }
    if (format === "raw") return bufferOf(secrets.get(key) as Uint8Array);
    if (format !== "jwk") throw notAvailable(`the key format ${format}`);
    const { name, hash, length } = key.algorithm;
    const alg = hash ? hash.name.replace("SHA-", "HS") : name.replace("AES-", `A${length}`);
    return {
      kty: "oct",
      k: (secrets.get(key) as Uint8Array).toBase64(BASE64URL),
      alg,
      ext: true,
      key_ops: [...key.usages],
    };
  }

  async sign(algorithm: AlgorithmParams, key: CryptoKey, data: ByteSource) {
    return bufferOf(sign("sign", algorithm, key, data));
  }

  async verify(
    algorithm: AlgorithmParams,
    key: CryptoKey,
    signature: ByteSource,
    data: ByteSource,
  ) {
    if (key.type === "public") {
      return secretFor<Verify>("verify", key, algorithm)(
        bytesOf(signature),
        bytesOf(data),
        algorithm,
      );
    }
    return equalBytes(sign("verify", algorithm, key, data), bytesOf(signature));
  }

  async encrypt(algorithm: AlgorithmParams, key: CryptoKey, data: ByteSource) {
    return crypt("encrypt", algorithm, key, data);
  }

  async decrypt(algorithm: AlgorithmParams, key: CryptoKey, data: ByteSource) {
    return crypt("decrypt", algorithm, key, data);
  }

  async deriveBits(algorithm: AlgorithmParams, key: CryptoKey, bits: number) {
    return bufferOf(derive("deriveBits", algorithm, key, bits));
  }

  async deriveKey(
    algorithm: AlgorithmParams,
    key: CryptoKey,
    derived: AlgorithmParams,
    extractable: boolean,
    usages: KeyUsage[],
  ) {
    return newKey(
      derive("deriveKey", algorithm, key, keyBits(derived)),
      derived,
      extractable,
      usages,
    );
  }

  async wrapKey() {
    throw notAvailable("crypto.subtle.wrapKey");
  }

  async unwrapKey() {
    throw notAvailable("crypto.subtle.unwrapKey");
  }
}

crypto.subtle = new SubtleCrypto();
