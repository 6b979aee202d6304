// `crypto.subtle` of the Web Cryptography API. The folder `subtle` checks arguments as the standard
// says, and the host computes.
import { bytesOf, TextDecoder, TextEncoder } from "../runtime/encoding.js";
import { crypto } from "./crypto.js";
import {
  accessError,
  dataError,
  HASHES,
  nameIn,
  normalize,
  unsigned,
  type Params,
} from "./subtle/algorithms.js";
import { slotsOf, type Slots } from "./subtle/crypto_key.js";
import { exportKey, generateKey, importKey, rightsOf, secretBits } from "./subtle/keys.js";
import { decrypt, derive, digest, encrypt, sign, verify } from "./subtle/operations.js";

export { CryptoKey } from "./subtle/crypto_key.js";

/** Returns the slots of a key that has this usage and algorithm. */
function keyFor(usage: KeyUsage, { name }: Params, key: unknown): Slots {
  const slots = slotsOf(key);
  if (slots.algorithm.name === name && slots.usages.includes(usage)) return slots;
  throw accessError(`the key does not allow ${usage} with ${name}`);
}

/** AES-KW takes only whole blocks of 8 bytes, so the standard allows spaces after the JSON. */
function encodeJwk(jwk: JsonWebKey, { name }: Params): Uint8Array {
  const json = JSON.stringify(jwk);
  const padded = name === "AES-KW" ? json.padEnd(Math.ceil(json.length / 8) * 8) : json;
  return new TextEncoder().encode(padded);
}

function decodeJwk(bytes: Uint8Array): JsonWebKey {
  try {
    return JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    throw dataError("the unwrapped key is not JSON");
  }
}

export class SubtleCrypto {
  async digest(algorithm: unknown, data: unknown) {
    return digest(nameIn(HASHES, algorithm), bytesOf(data)).buffer;
  }

  async generateKey(algorithm: unknown, extractable: boolean, usages: KeyUsage[]) {
    return generateKey(normalize(algorithm, "generate"), rightsOf(extractable, usages));
  }

  async importKey(
    format: KeyFormat,
    data: unknown,
    algorithm: unknown,
    extractable: boolean,
    usages: KeyUsage[],
  ) {
    return importKey(format, data, normalize(algorithm, "import"), rightsOf(extractable, usages));
  }

  async exportKey(format: KeyFormat, key: unknown) {
    const exported = exportKey(format, slotsOf(key));
    return exported instanceof Uint8Array ? exported.buffer : exported;
  }

  async sign(algorithm: unknown, key: unknown, data: unknown) {
    const params = normalize(algorithm, "sign");
    return sign(params, keyFor("sign", params, key), bytesOf(data)).buffer;
  }

  async verify(algorithm: unknown, key: unknown, signature: unknown, data: unknown) {
    const params = normalize(algorithm, "sign");
    return verify(params, keyFor("verify", params, key), bytesOf(signature), bytesOf(data));
  }

  async encrypt(algorithm: unknown, key: unknown, data: unknown) {
    const params = normalize(algorithm, "encrypt");
    return encrypt(params, keyFor("encrypt", params, key), bytesOf(data)).buffer;
  }

  async decrypt(algorithm: unknown, key: unknown, data: unknown) {
    const params = normalize(algorithm, "encrypt");
    return decrypt(params, keyFor("decrypt", params, key), bytesOf(data)).buffer;
  }

  async deriveBits(algorithm: unknown, key: unknown, length: unknown = null) {
    const params = normalize(algorithm, "derive");
    const bits = length === null ? null : unsigned(32)(length, "length");
    return derive(params, keyFor("deriveBits", params, key), bits).buffer;
  }

  async deriveKey(
    algorithm: unknown,
    key: unknown,
    keyAlgorithm: unknown,
    extractable: boolean,
    usages: KeyUsage[],
  ) {
    const params = normalize(algorithm, "derive");
    const keyParams = normalize(keyAlgorithm, "length");
    const secret = derive(params, keyFor("deriveKey", params, key), secretBits(keyParams));
    return importKey("raw", secret, keyParams, rightsOf(extractable, usages));
  }

  async wrapKey(format: KeyFormat, key: unknown, wrappingKey: unknown, algorithm: unknown) {
    const params = normalize(algorithm, "wrap", "encrypt");
    const wrapping = keyFor("wrapKey", params, wrappingKey);
    const exported = exportKey(format, slotsOf(key));
    const bytes = exported instanceof Uint8Array ? exported : encodeJwk(exported, params);
    return encrypt(params, wrapping, bytes).buffer;
  }

  async unwrapKey(
    format: KeyFormat,
    wrapped: unknown,
    wrappingKey: unknown,
    algorithm: unknown,
    keyAlgorithm: unknown,
    extractable: boolean,
    usages: KeyUsage[],
  ) {
    const params = normalize(algorithm, "wrap", "encrypt");
    const keyParams = normalize(keyAlgorithm, "import");
    const bytes = decrypt(params, keyFor("unwrapKey", params, wrappingKey), bytesOf(wrapped));
    const data = format === "jwk" ? decodeJwk(bytes) : bytes;
    return importKey(format, data, keyParams, rightsOf(extractable, usages));
  }

  get [Symbol.toStringTag]() {
    return "SubtleCrypto";
  }
}

crypto.subtle = new SubtleCrypto();
