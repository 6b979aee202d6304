// Passes the operations of `crypto.subtle` to the host. The caller has checked that the key has the
// algorithm and the usage, which also decides whether it is secret, public or private.
import type { Cipher, Scheme } from "oprc:primitives/crypto@0.1.0";

import { equalBytes, NO_BYTES, u32, withHost, type AsymmetricKey } from "../../runtime/crypto.js";
import { accessError, failedOperation, HASHES, operationError, type Params } from "./algorithms.js";
import { slotsOf, type Slots } from "./crypto_key.js";

const TAG_BITS = [32, 64, 96, 104, 112, 120, 128];

const hashOf = ({ hash }: { hash?: { name: string } }) => HASHES[hash!.name].id;

/** Returns the key as the host takes it. */
function bytesOfKey({ material }: Slots): Uint8Array {
  if (material instanceof Uint8Array) return material;
  const { privateKey, publicKey } = material.parsed();
  return privateKey ?? publicKey;
}

/** Returns a copy of the first bits, with zeros in the rest of the last byte. */
export function firstBits(bytes: Uint8Array, bits: number): Uint8Array<ArrayBuffer> {
  const first = bytes.slice(0, Math.ceil(bits / 8));
  if (bits % 8 !== 0) first[first.length - 1] &= 0xff << (8 - (bits % 8));
  return first;
}

export const digest = (name: string, data: Uint8Array) =>
  withHost((host) => host.digest(HASHES[name].id, null, data), failedOperation);

function schemeOf(params: Params, { algorithm }: Slots): Scheme {
  switch (params.name) {
    case "RSASSA-PKCS1-v1_5":
      return { tag: "rsa-pkcs1", val: hashOf(algorithm) };
    case "RSA-PSS":
      return {
        tag: "rsa-pss",
        val: { hash: hashOf(algorithm), saltBytes: u32(params.saltLength) },
      };
    case "ECDSA":
      return { tag: "ecdsa", val: hashOf(params) };
    default:
      return { tag: "ed25519" };
  }
}

export function sign(params: Params, key: Slots, data: Uint8Array) {
  return withHost((host) => {
    if (params.name === "HMAC") return host.digest(hashOf(key.algorithm), bytesOfKey(key), data);
    return host.sign(schemeOf(params, key), bytesOfKey(key), data);
  }, failedOperation);
}

export function verify(params: Params, key: Slots, signature: Uint8Array, data: Uint8Array) {
  if (params.name === "HMAC") return equalBytes(sign(params, key, data), signature);
  const scheme = schemeOf(params, key);
  return withHost((host) => host.verify(scheme, bytesOfKey(key), data, signature), failedOperation);
}

function cipherOf(params: Params, { algorithm }: Slots): Cipher {
  const { iv, additionalData = NO_BYTES, label = NO_BYTES, tagLength = 128 } = params;
  switch (params.name) {
    case "AES-CBC":
      return { tag: "aes-cbc", val: { iv, padding: true } };
    case "AES-CTR":
      return { tag: "aes-ctr", val: { counter: params.counter, bits: params.length! } };
    case "AES-GCM":
      if (!TAG_BITS.includes(tagLength)) {
        throw operationError(`the tagLength must be one of ${TAG_BITS.join(", ")}`);
      }
      return { tag: "aes-gcm", val: { iv, additionalData, tagBytes: tagLength / 8 } };
    case "AES-KW":
      return { tag: "aes-kw" };
    default:
      return { tag: "rsa-oaep", val: { hash: hashOf(algorithm), label } };
  }
}

export const encrypt = (params: Params, key: Slots, data: Uint8Array) =>
  withHost((host) => host.encrypt(cipherOf(params, key), bytesOfKey(key), data), failedOperation);

export const decrypt = (params: Params, key: Slots, data: Uint8Array) =>
  withHost((host) => host.decrypt(cipherOf(params, key), bytesOfKey(key), data), failedOperation);

function sharedSecret(key: Slots, other: Slots, bits: number | null) {
  const { name, namedCurve } = key.algorithm;
  const isSameCurve = other.algorithm.name === name && other.algorithm.namedCurve === namedCurve;
  if (!isSameCurve || (other.material as AsymmetricKey).type !== "public") {
    throw accessError(`\`public\` must be a public key for ${name} on the same curve`);
  }

  const secret = withHost(
    (host) => host.diffieHellman(bytesOfKey(key), bytesOfKey(other)),
    failedOperation,
  );
  if (bits === null) return secret;
  if (bits > secret.length * 8) throw operationError(`the secret has ${secret.length * 8} bits`);
  return firstBits(secret, bits);
}

export function derive(params: Params, key: Slots, bits: number | null) {
  const { name, salt, info, iterations } = params;
  if (name === "ECDH" || name === "X25519") return sharedSecret(key, slotsOf(params.public), bits);

  if (bits === null || bits % 8 !== 0) {
    throw operationError(`${name} needs a length in bits that is a multiple of 8`);
  }
  return withHost((host) => {
    if (name === "HKDF") return host.hkdf(hashOf(params), bytesOfKey(key), salt, info, bits / 8);
    return host.pbkdf2(hashOf(params), bytesOfKey(key), salt, u32(iterations), bits / 8);
  }, failedOperation);
}
