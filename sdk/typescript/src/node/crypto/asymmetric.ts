// Signatures, RSA-OAEP and key agreement.
import type { Cipher, Scheme } from "oprc:primitives/crypto@0.1.0";

import { AsymmetricKey, fromBase64Url, NO_BYTES, withHost } from "../../runtime/crypto.js";
import { concat } from "../../runtime/encoding.js";
import {
  coded,
  HASH_BYTES,
  hashOf,
  input,
  integer,
  invalidState,
  invalidValue,
  nodeError,
  output,
  toBuffer,
  unsupported,
  type Input,
} from "./arguments.js";
import { Incremental } from "./incremental.js";
import { curveNamed, generate, kindOf, privateKeyOf, publicKeyOf } from "./keys.js";

/** A key in any form. Only the form `{ key }` has these options. */
interface KeyWithOptions {
  padding?: number;
  saltLength?: number;
  dsaEncoding?: string;
  oaepHash?: string;
  oaepLabel?: Input;
  encoding?: string;
}

export const constants = {
  RSA_PKCS1_PADDING: 1,
  RSA_NO_PADDING: 3,
  RSA_PKCS1_OAEP_PADDING: 4,
  RSA_X931_PADDING: 5,
  RSA_PKCS1_PSS_PADDING: 6,
  RSA_PSS_SALTLEN_DIGEST: -1,
  RSA_PSS_SALTLEN_MAX_SIGN: -2,
  RSA_PSS_SALTLEN_AUTO: -2,
};

function saltBytesOf(hash: string, length = constants.RSA_PSS_SALTLEN_AUTO): number | null {
  if (length === constants.RSA_PSS_SALTLEN_AUTO) return null;
  if (length === constants.RSA_PSS_SALTLEN_DIGEST) return HASH_BYTES[hash];
  return integer("saltLength", length);
}

function schemeOf(name: string | null, key: AsymmetricKey, options: KeyWithOptions): Scheme {
  const { padding = constants.RSA_PKCS1_PADDING, dsaEncoding = "der", saltLength } = options;
  const hash = hashOf(name ?? "sha256");
  switch (kindOf(key)) {
    case "rsa":
      if (padding === constants.RSA_PKCS1_PADDING) return { tag: "rsa-pkcs1", val: hash };
      if (padding !== constants.RSA_PKCS1_PSS_PADDING) throw unsupported(`the padding ${padding}`);
      return { tag: "rsa-pss", val: { hash, saltBytes: saltBytesOf(hash, saltLength) } };
    case "ec":
      if (dsaEncoding === "der") return { tag: "ecdsa-der", val: hash };
      if (dsaEncoding !== "ieee-p1363") throw invalidValue("dsaEncoding is der or ieee-p1363");
      return { tag: "ecdsa", val: hash };
    case "ed25519":
      if (name) throw invalidValue("Ed25519 takes no hash: call sign or verify with null");
      return { tag: "ed25519" };
    default:
      throw invalidValue(`a key for ${kindOf(key)} has no signatures`);
  }
}

export function sign(hash: string | null, data: Input, given: KeyWithOptions) {
  const key = privateKeyOf(given);
  const scheme = schemeOf(hash, key, given);
  const { privateKey } = key.parsed();
  return toBuffer(withHost((host) => host.sign(scheme, privateKey!, input(data)), nodeError));
}

export function verify(hash: string | null, data: Input, given: KeyWithOptions, signature: Input) {
  const key = publicKeyOf(given);
  const scheme = schemeOf(hash, key, given);
  const { publicKey } = key.parsed();
  return withHost(
    (host) => host.verify(scheme, publicKey, input(data), input(signature)),
    nodeError,
  );
}

/** Collects a message, because the host signs only whole ones. */
class Message extends Incremental {
  protected readonly hash: string;
  #parts?: Uint8Array[] = [];

  constructor(hash: string) {
    super();
    this.hash = hashOf(hash);
  }

  update(data: Input, encoding?: string): this {
    this.#openParts().push(input(data, encoding).slice());
    return this;
  }

  protected takeMessage(): Uint8Array {
    const message = concat(this.#openParts());
    this.#parts = undefined;
    return message;
  }

  #openParts(): Uint8Array[] {
    if (!this.#parts) throw invalidState("the message has already been signed or verified");
    return this.#parts;
  }
}

export class Sign extends Message {
  sign(key: KeyWithOptions, encoding?: string) {
    return output(sign(this.hash, this.takeMessage(), key), encoding);
  }
}

export class Verify extends Message {
  verify(key: KeyWithOptions, signature: Input, encoding?: string): boolean {
    return verify(this.hash, this.takeMessage(), key, input(signature, encoding));
  }
}

function oaepOf(options: KeyWithOptions): Cipher {
  const { padding, oaepHash = "sha1", oaepLabel = NO_BYTES, encoding } = options;
  if (padding && padding !== constants.RSA_PKCS1_OAEP_PADDING) {
    throw unsupported("a padding other than RSA_PKCS1_OAEP_PADDING");
  }
  return { tag: "rsa-oaep", val: { hash: hashOf(oaepHash), label: input(oaepLabel, encoding) } };
}

export function publicEncrypt(key: KeyWithOptions, data: Input) {
  const { publicKey } = publicKeyOf(key).parsed();
  const bytes = input(data, key.encoding);
  return toBuffer(withHost((host) => host.encrypt(oaepOf(key), publicKey, bytes), nodeError));
}

export function privateDecrypt(key: KeyWithOptions, data: Input) {
  const { privateKey } = privateKeyOf(key).parsed();
  const bytes = input(data, key.encoding);
  return toBuffer(withHost((host) => host.decrypt(oaepOf(key), privateKey!, bytes), nodeError));
}

function sharedSecret(own: AsymmetricKey, other: AsymmetricKey): Uint8Array {
  const { privateKey } = own.parsed();
  return withHost((host) => host.diffieHellman(privateKey!, other.parsed().publicKey), nodeError);
}

export const diffieHellman = (keys: { privateKey: unknown; publicKey: unknown }) =>
  toBuffer(sharedSecret(privateKeyOf(keys.privateKey), publicKeyOf(keys.publicKey)));

export class ECDH {
  readonly #curve;
  #key?: AsymmetricKey;

  constructor(curve: string) {
    this.#curve = curveNamed(curve);
  }

  generateKeys(encoding?: string, format?: string) {
    this.#key = generate(this.#curve.id);
    return this.getPublicKey(encoding, format);
  }

  setPrivateKey(key: Input, encoding?: string): this {
    const { id, bytes } = this.#curve;
    const scalar = input(key, encoding);
    if (scalar.length > bytes) throw invalidValue(`the private key has at most ${bytes} bytes`);

    // An `ECPrivateKey` of RFC 5915: a sequence of the version 1 and an octet string.
    const header = [0x30, bytes + 5, 0x02, 1, 1, 0x04, bytes];
    const der = concat([header, new Uint8Array(bytes - scalar.length), scalar]);
    this.#key = AsymmetricKey.import("sec1", der, id, nodeError);
    return this;
  }

  getPrivateKey(encoding?: string) {
    const scalar = fromBase64Url(this.#ownKey().toJwk().d!);
    // Node.js leaves out leading zeros.
    return output(scalar.subarray(scalar.findIndex(Boolean)), encoding);
  }

  getPublicKey(encoding?: string, format = "uncompressed") {
    const point = this.#ownKey().toPublic().export("raw");
    if (format === "uncompressed") return output(point, encoding);
    if (format !== "compressed") throw unsupported(`the point format ${format}`);

    // SEC 1, section 2.3.3: the parity of y, and then x.
    const x = point.subarray(1, 1 + this.#curve.bytes);
    return output(concat([[2 + (point.at(-1)! & 1)], x]), encoding);
  }

  computeSecret(point: Input, inputEncoding?: string, outputEncoding?: string) {
    const other = AsymmetricKey.import(
      "raw",
      input(point, inputEncoding),
      this.#curve.id,
      (error) => coded("ERR_CRYPTO_ECDH_INVALID_PUBLIC_KEY", error.message),
    );
    return output(sharedSecret(this.#ownKey(), other), outputEncoding);
  }

  #ownKey(): AsymmetricKey {
    if (!this.#key) throw invalidState("call generateKeys or setPrivateKey first");
    return this.#key;
  }
}
