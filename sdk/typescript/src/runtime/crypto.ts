// What `crypto.subtle` and `node:crypto` share: the host's primitives, and keys in their form.
import * as primitives from "oprc:primitives/crypto@0.1.0";
import type { Key, KeyFormat, KeyType } from "oprc:primitives/crypto@0.1.0";
import type { Failure } from "oprc:primitives/types@0.1.0";

import { phase, requireCall } from "../host.js";
import { TextDecoder, TextEncoder, toLatin1 } from "./encoding.js";

export type HostError = Failure["payload"];

/** Runs `work` with the host's functions. If one fails, it throws what `errorFor` makes of that. */
export function withHost<T>(
  work: (host: typeof primitives) => T,
  errorFor: (error: HostError) => Error,
): T {
  requireCall("hashes, ciphers, signatures and the contents of key pairs");
  try {
    return work(primitives);
  } catch (error) {
    const { payload } = error as Partial<Failure>;
    throw payload ? errorFor(payload) : error;
  }
}

/** The engine takes a `u32` as the signed integer with the same bits. */
export const u32 = (value: number): number => value | 0;

export const NO_BYTES = new Uint8Array();

export const toBase64Url = (bytes: Uint8Array): string =>
  bytes.toBase64({ alphabet: "base64url", omitPadding: true });

/** Like Node.js, it also accepts the ordinary alphabet. */
export const fromBase64Url = (text: string): Uint8Array =>
  Uint8Array.fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));

/** Takes a time that depends only on the lengths. */
export function equalBytes(left: Uint8Array, right: Uint8Array): boolean {
  let difference = left.length ^ right.length;
  for (let index = 0; index < left.length; index++) difference |= left[index] ^ right[index];
  return difference === 0;
}

/**
 * Throws if a secret is a public key in PEM. Libraries for tokens take a key for a secret if the
 * token says so, or if they cannot parse it. Everyone who knows the key could then sign with it.
 */
export function rejectPublicKey(secret: Uint8Array): void {
  if (/-----BEGIN [^-]*(PUBLIC KEY|CERTIFICATE)/.test(toLatin1(secret))) {
    const remedy = "import it as a public key, and name the algorithm of the signature";
    throw new DOMException(`a public key cannot be a secret: ${remedy}`, "DataError");
  }
}

/**
 * Returns a function for the result of `compute`, which needs the host. It computes at once, but
 * during the build only at the first use. So the top level of a module can import keys.
 */
export function deferredInBuild<T extends object>(compute: () => T): () => T {
  let result = phase.isBuild ? undefined : compute();
  return () => (result ??= compute());
}

/** A public key, or a private one with its public key. */
export class AsymmetricKey {
  readonly type: "public" | "private";
  readonly parsed: () => Key;
  #jwk?: JsonWebKey;

  constructor(type: "public" | "private", parsed: () => Key) {
    this.type = type;
    this.parsed = parsed;
  }

  static import(
    format: KeyFormat,
    data: Uint8Array | JsonWebKey,
    expected: KeyType | null,
    errorFor: (error: HostError) => Error,
  ): AsymmetricKey {
    const isJwk = !(data instanceof Uint8Array);
    const bytes = isJwk ? new TextEncoder().encode(JSON.stringify(data)) : new Uint8Array(data);
    const isPrivate = isJwk
      ? typeof data.d === "string"
      : ["pkcs8", "pkcs1-private", "sec1"].includes(format);
    const parse = () => withHost((host) => host.importKey(format, bytes, expected), errorFor);
    return new AsymmetricKey(isPrivate ? "private" : "public", deferredInBuild(parse));
  }

  toPublic(): AsymmetricKey {
    return new AsymmetricKey("public", () => ({ ...this.parsed(), privateKey: null }));
  }

  /** The caller has checked that the format fits the key. */
  export(format: KeyFormat): Uint8Array<ArrayBuffer> {
    return withHost(
      (host) => host.exportKey(format, this.parsed()),
      ({ message }) => new TypeError(message),
    );
  }

  toJwk(): JsonWebKey {
    this.#jwk ??= JSON.parse(new TextDecoder().decode(this.export("jwk")));
    return { ...this.#jwk };
  }

  rsaDetails(): { modulusLength: number; publicExponent: Uint8Array } {
    const { n, e } = this.toJwk();
    const modulus = fromBase64Url(n!);
    const firstByteBits = 32 - Math.clz32(modulus[0]);
    return {
      modulusLength: (modulus.length - 1) * 8 + firstByteBits,
      publicExponent: fromBase64Url(e!),
    };
  }
}

/** The bytes of a secret key, or any other key. */
export type KeyMaterial = Uint8Array | AsymmetricKey;
