// The package `oprc:primitives` as QuickJS presents it. wit/primitives/primitives.wit of the
// repository documents it. A function that fails throws an `Error` with a `payload`.

declare module "oprc:primitives/types@0.1.0" {
  export type ErrorCode = "unsupported" | "too-large" | "invalid-key" | "invalid-data";

  export interface Failure extends Error {
    payload: { code: ErrorCode; message: string };
  }
}

declare module "oprc:primitives/crypto@0.1.0" {
  type Bytes = Uint8Array;
  type NewBytes = Uint8Array<ArrayBuffer>;

  export interface Hasher extends Disposable {
    update(data: Bytes): void;
    digest(): NewBytes;
    copy(): Hasher;
  }

  export function digest(hash: string, key: Bytes | null, data: Bytes): NewBytes;
  export function newHasher(hash: string, key: Bytes | null): Hasher;

  export function hkdf(hash: string, key: Bytes, salt: Bytes, info: Bytes, size: number): NewBytes;
  export function pbkdf2(
    hash: string,
    password: Bytes,
    salt: Bytes,
    iterations: number,
    size: number,
  ): NewBytes;
  export function scrypt(
    password: Bytes,
    salt: Bytes,
    n: number,
    r: number,
    p: number,
    size: number,
  ): NewBytes;

  export type Cipher =
    | { tag: "aes-cbc"; val: { iv: Bytes; padding: boolean } }
    | { tag: "aes-ctr"; val: { counter: Bytes; bits: number } }
    | { tag: "aes-gcm"; val: { iv: Bytes; additionalData: Bytes; tagBytes: number } }
    | { tag: "aes-kw" }
    | { tag: "rsa-oaep"; val: { hash: string; label: Bytes } };

  export function encrypt(cipher: Cipher, key: Bytes, data: Bytes): NewBytes;
  export function decrypt(cipher: Cipher, key: Bytes, data: Bytes): NewBytes;
  export function applyKeystream(cipher: Cipher, key: Bytes, offset: number, data: Bytes): NewBytes;

  export type KeyType = "rsa" | "p256" | "p384" | "p521" | "ed25519" | "x25519";
  export type KeyFormat =
    "pkcs8" | "spki" | "pkcs1-private" | "pkcs1-public" | "sec1" | "certificate" | "jwk" | "raw";

  export interface Key {
    keyType: KeyType;
    publicKey: Bytes;
    privateKey: Bytes | null;
  }

  export function generateKey(keyType: KeyType, bits: number): Key;
  export function importKey(format: KeyFormat, data: Bytes, expected: KeyType | null): Key;
  export function exportKey(format: KeyFormat, key: Key): NewBytes;

  export type Scheme =
    | { tag: "rsa-pkcs1" | "ecdsa" | "ecdsa-der"; val: string }
    | { tag: "rsa-pss"; val: { hash: string; saltBytes: number | null } }
    | { tag: "ed25519" };

  export function sign(scheme: Scheme, privateKey: Bytes, data: Bytes): NewBytes;
  export function verify(scheme: Scheme, publicKey: Bytes, data: Bytes, signature: Bytes): boolean;
  export function diffieHellman(privateKey: Bytes, publicKey: Bytes): NewBytes;
}

declare module "oprc:primitives/compression@0.1.0" {
  export type Format = "deflate" | "zlib" | "gzip" | "brotli";
  export type Flush = "none" | "sync" | "finish";

  export interface Codec extends Disposable {
    push(data: Uint8Array, flush: Flush, outputMax: number): Uint8Array<ArrayBuffer>;
  }

  export function compressor(format: Format, level: number | null): Codec;
  export function decompressor(format: Format): Codec;
}

declare module "oprc:primitives/collation@0.1.0" {
  export function compare(locale: string, left: string, right: string): number;
}
