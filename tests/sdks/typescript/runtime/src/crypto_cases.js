// The operations that test/cryptography.js runs in Node.js and in a component.
import nodeCrypto from "node:crypto";
import { Readable } from "node:stream";
import { promisify } from "node:util";

const { subtle } = crypto;

/** JSON in which bytes are `{ hex }`. */
export const pack = (value) =>
  JSON.stringify(value, function (name, converted) {
    const item = this[name];
    if (typeof item === "bigint") return String(item);
    const isBytes = item instanceof Uint8Array || item instanceof ArrayBuffer;
    return isBytes ? { hex: Buffer.from(item).toString("hex") } : converted;
  });
export const unpack = (json) =>
  JSON.parse(json, (_, item) => (item?.hex === undefined ? item : Buffer.from(item.hex, "hex")));

// The build imports these keys, without a host.
const EARLY_JWK = { kty: "OKP", crv: "Ed25519", x: "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo" };
const earlyKeyObject = nodeCrypto.createPublicKey({ key: EARLY_JWK, format: "jwk" });
const earlyCryptoKey = subtle.importKey("jwk", EARLY_JWK, "Ed25519", true, ["verify"]);
const earlyHash = nodeCrypto.createHash("sha256").update("prefix");

const importKey = ({ format = "raw", key, algorithm }, ...usages) =>
  subtle.importKey(format, key, algorithm, false, usages);

const newHash = ({ hash, key }) =>
  key ? nodeCrypto.createHmac(hash, key) : nodeCrypto.createHash(hash);

const operations = {
  async early({ data }) {
    return [
      earlyKeyObject.export({ format: "pem", type: "spki" }),
      await subtle.exportKey("spki", await earlyCryptoKey),
      earlyHash.copy().update(data).digest(),
    ];
  },

  buffer({ data, text, encoding, start, end }) {
    const target = Buffer.alloc(12, 7);
    return [
      data.toString(encoding, start, end),
      data.equals(Buffer.from(data.toString(encoding), encoding)),
      Buffer.from(text, encoding),
      target.write(text, 3, encoding),
      target,
    ];
  },

  hash(input) {
    const hash = newHash(input);
    for (const piece of input.pieces) hash.update(Buffer.concat(Array(input.repeat).fill(piece)));
    return [hash.copy?.().update("ü").digest(), hash.digest(input.encoding)];
  },

  manyHashes({ count }) {
    const hashes = Array.from({ length: count }, () => nodeCrypto.createHash("md5").update("a"));
    return hashes.reduce((last, hash) => hash.update(last).digest(), "");
  },

  stream(input) {
    const cipher = nodeCrypto.createCipheriv("aes-128-cbc", input.iv, input.iv);
    return Readable.from(input.pieces).pipe(cipher).pipe(newHash(input)).toArray();
  },

  call: ({ name, args }) => nodeCrypto[name](...args),
  callBack: ({ name, args }) => promisify(nodeCrypto[name])(...args),

  cipher({ name, key, iv, padding, pieces, data, authTagLength, encoding, isForged }) {
    const isGcm = name.endsWith("gcm");
    const start = (create) => {
      const cipher = create(name, key, iv, { authTagLength });
      return isGcm ? cipher.setAAD(data) : cipher.setAutoPadding(padding);
    };

    const cipher = start(nodeCrypto.createCipheriv);
    const sealed = pieces.map((piece) => cipher.update(piece, undefined, encoding));
    sealed.push(cipher.final(encoding));
    const tag = isGcm && cipher.getAuthTag();

    const decipher = start(nodeCrypto.createDecipheriv);
    if (tag) decipher.setAuthTag(isForged ? Buffer.alloc(tag.length) : tag);
    const opened = sealed.filter(({ length }) => length).map((it) => decipher.update(it, encoding));
    return [sealed, tag, opened, decipher.final()];
  },

  keyObject({ create, key, encoding }) {
    const object = nodeCrypto[create](key);
    const { type, asymmetricKeyType, asymmetricKeyDetails } = object;
    return [type, asymmetricKeyType, asymmetricKeyDetails, object.export(encoding)];
  },

  ecdh({ curve, key, point, format }) {
    const ecdh = nodeCrypto.createECDH(curve);
    ecdh.setPrivateKey(key);
    return [ecdh.getPrivateKey(), ecdh.getPublicKey("hex", format), ecdh.computeSecret(point)];
  },

  async subtleKey({ format, key, algorithm, extractable, usages, exportFormat }) {
    const imported = await subtle.importKey(format, key, algorithm, extractable, usages);
    const exported = await subtle.exportKey(exportFormat, imported);
    return [imported.type, imported.algorithm, imported.usages, exported];
  },

  async subtleGenerate({ algorithm, usages }) {
    const generated = await subtle.generateKey(algorithm, false, usages);
    const keys = generated.type ? [generated] : [generated.publicKey, generated.privateKey];
    return keys.map((key) => [key.type, key.algorithm, key.extractable, key.usages.toSorted()]);
  },

  async subtleCall(input) {
    const { name, algorithm, other, args } = input;
    const params = other ? { ...algorithm, public: await importKey(other) } : algorithm;
    return subtle[name](params, await importKey(input, name), ...args);
  },

  async subtleWrap(input) {
    const wrapping = [await importKey(input, "wrapKey", "unwrapKey"), input.algorithm];
    const kind = ["AES-GCM", true, ["encrypt"]];
    const key = await subtle.importKey("raw", input.secret, ...kind);
    const wrapped = await subtle.wrapKey("jwk", key, ...wrapping);
    const unwrapped = await subtle.unwrapKey("jwk", wrapped, ...wrapping, ...kind);
    return subtle.wrapKey("raw", unwrapped, ...wrapping);
  },
};

/** Runs an operation for each of the packed inputs, and packs each `value` or `error`. */
export async function outcomesOf(name, inputs) {
  const outcomes = [];
  for (const input of unpack(inputs)) {
    try {
      outcomes.push({ value: await operations[name](input) });
    } catch (error) {
      outcomes.push({ error: error.name, code: error.code, message: error.message });
    }
  }
  return pack(outcomes);
}
