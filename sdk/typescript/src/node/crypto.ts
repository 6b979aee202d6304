// `node:crypto`. The folder `crypto` converts arguments and results, and the host computes.
import { equalBytes } from "../runtime/crypto.js";
import { bytesOf, type ByteSource } from "../runtime/encoding.js";
import { crypto } from "../web/crypto.js";
import { callBack } from "./callback.js";
import { coded, HASH_BYTES } from "./crypto/arguments.js";
import {
  constants,
  diffieHellman,
  ECDH,
  privateDecrypt,
  publicEncrypt,
  Sign,
  sign,
  Verify,
  verify,
} from "./crypto/asymmetric.js";
import { Cipheriv, Decipheriv, getCiphers } from "./crypto/ciphers.js";
import { Hash, hash, hkdfSync, Hmac, pbkdf2Sync, scryptSync } from "./crypto/hashes.js";
import {
  createSecretKey,
  CURVES,
  generateKeyPairSync,
  generateKeySync,
  KeyObject,
  privateKeyOf,
  publicKeyOf,
} from "./crypto/keys.js";
import { randomBytes, randomFillSync, randomInt } from "./crypto/random.js";

function factory<Args extends unknown[], T>(Class: new (...args: Args) => T) {
  return (...args: Args) => new Class(...args);
}

function withCallback<Args extends unknown[]>(run: (...args: Args) => unknown) {
  return (...args: unknown[]) => {
    if (typeof args.at(-1) === "function") return callBack(run, args);
    throw coded("ERR_INVALID_ARG_TYPE", "the last argument must be a callback", TypeError);
  };
}

function withOptionalCallback<Args extends unknown[]>(run: (...args: Args) => unknown) {
  return (...args: unknown[]) =>
    typeof args.at(-1) === "function" ? callBack(run, args) : run(...(args as Args));
}

/** Its callback gets the two keys as two arguments, and `promisify` returns them as one object. */
function generateKeyPair(...args: unknown[]): void {
  const callback = args.pop() as (error: unknown, ...keys: unknown[]) => void;
  const spread = (error: unknown, pair?: ReturnType<typeof generateKeyPairSync>) =>
    callback(error, pair?.publicKey, pair?.privateKey);
  callBack(generateKeyPairSync, [...args, spread]);
}
Object.defineProperty(generateKeyPair, Symbol.for("nodejs.util.promisify.custom"), {
  value: async (...args: Parameters<typeof generateKeyPairSync>) => generateKeyPairSync(...args),
});

function timingSafeEqual(left: ByteSource, right: ByteSource): boolean {
  if (bytesOf(left).length !== bytesOf(right).length) {
    const message = "timingSafeEqual: the buffers have different lengths";
    throw coded("ERR_CRYPTO_TIMING_SAFE_EQUAL_LENGTH", message, RangeError);
  }
  return equalBytes(bytesOf(left), bytesOf(right));
}

export default {
  Cipheriv,
  Decipheriv,
  ECDH,
  Hash,
  Hmac,
  KeyObject,
  Sign,
  Verify,
  constants,
  createCipheriv: factory(Cipheriv),
  createDecipheriv: factory(Decipheriv),
  createECDH: factory(ECDH),
  createHash: factory(Hash),
  createHmac: factory(Hmac),
  createPrivateKey: (key: unknown) => new KeyObject(privateKeyOf(key)),
  createPublicKey: (key: unknown) => new KeyObject(publicKeyOf(key)),
  createSecretKey,
  createSign: factory(Sign),
  createVerify: factory(Verify),
  diffieHellman: withOptionalCallback(diffieHellman),
  generateKey: withCallback(generateKeySync),
  generateKeyPair,
  generateKeyPairSync,
  generateKeySync,
  getCiphers,
  getCurves: () => CURVES.map(({ name }) => name),
  getFips: () => 0,
  getHashes: () => Object.keys(HASH_BYTES),
  getRandomValues: crypto.getRandomValues,
  hash,
  hkdf: withCallback(hkdfSync),
  hkdfSync,
  pbkdf2: withCallback(pbkdf2Sync),
  pbkdf2Sync,
  privateDecrypt,
  publicEncrypt,
  randomBytes: withOptionalCallback(randomBytes),
  randomFill: withCallback(randomFillSync),
  randomFillSync,
  randomInt: withOptionalCallback(randomInt),
  randomUUID: crypto.randomUUID,
  scrypt: withCallback(scryptSync),
  scryptSync,
  sign: withOptionalCallback(sign),
  subtle: crypto.subtle,
  timingSafeEqual,
  verify: withOptionalCallback(verify),
  webcrypto: crypto,
};
