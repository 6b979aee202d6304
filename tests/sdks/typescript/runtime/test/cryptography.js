// Compares the cryptography of a component with that of Node.js, for generated inputs. Both have
// the same result, or both fail. What is randomised is made on each side and checked on both.
//
// The seed determines the inputs, except for key pairs. So a failure prints its whole input.
import assert from "node:assert/strict";
import {
  constants,
  createECDH,
  createHash,
  createPublicKey,
  generateKeyPairSync,
} from "node:crypto";
import { test } from "node:test";

import { outcomesOf, pack, unpack } from "../src/crypto_cases.js";
import { seed } from "./support.js";

let draws = 0;
const bytes = (outputLength) =>
  createHash("shake128", { outputLength }).update(`${seed} ${draws++}`).digest();
const below = (limit) => bytes(4).readUInt32BE() % limit;
const pick = (...choices) => choices[below(choices.length)];
const mostly = (usual, ...others) => (below(8) === 0 ? pick(...others) : usual);
const times = (length, make) => Array.from({ length }, make);

const data = () => bytes(pick(0, 1, 15, 16, 17, 64, below(300)));
const pieces = () => times(below(4), data);
const aesKey = () => bytes(pick(16, 24, 32));
const webHash = () => pick("SHA-1", "SHA-256", "sha-384", "SHA-512");
const nodeHash = () =>
  pick(webHash(), "md5", "sha224", "RSA-SHA256", "sha512-256", `sha3-${pick(256, 384, 512)}`);

const SIGNS = { privateKey: ["sign"], publicKey: ["verify"] };
const AGREES = { privateKey: ["deriveBits"], publicKey: [] };
const USAGES = {
  "RSASSA-PKCS1-v1_5": SIGNS,
  "RSA-PSS": SIGNS,
  "RSA-OAEP": { privateKey: ["decrypt"], publicKey: ["encrypt"] },
  ECDSA: SIGNS,
  ECDH: AGREES,
  Ed25519: SIGNS,
  X25519: AGREES,
};
const RSA = ["RSASSA-PKCS1-v1_5", "RSA-PSS", "RSA-OAEP"];
const PAIRS = [
  ...[1536, 2048].map((modulusLength) => ["rsa", { modulusLength }, RSA]),
  ...["P-256", "P-384", "P-521"].map((namedCurve) => ["ec", { namedCurve }, ["ECDSA", "ECDH"]]),
  ["ed25519", {}, ["Ed25519"]],
  ["x25519", {}, ["X25519"]],
].map(([kind, options, names]) => ({
  kind,
  options,
  names,
  ...generateKeyPairSync(kind, options),
}));

const pairFor = (name) => pick(...PAIRS.filter(({ names }) => names.includes(name)));
const derFormat = (key) => (key.type === "public" ? "spki" : "pkcs8");
const pem = (key) => key.export({ format: "pem", type: derFormat(key) });

/** Returns a key in one of the formats of `subtle.importKey`. */
const webKey = (key) =>
  pick(
    { format: "jwk", key: key.export({ format: "jwk" }) },
    { format: derFormat(key), key: key.export({ format: "der", type: derFormat(key) }) },
  );

/** Returns options with which a `KeyObject` can be exported. */
function encodingFor(key) {
  const types = [derFormat(key)];
  if (key.asymmetricKeyType === "rsa") types.push("pkcs1");
  if (key.asymmetricKeyType === "ec" && key.type === "private") types.push("sec1");
  return { format: pick("pem", "der", "jwk"), type: pick(...types) };
}

const aes = () =>
  pick(
    { name: "AES-CBC", iv: bytes(mostly(16, 8)) },
    {
      name: "AES-CTR",
      counter: pick(bytes(16), Buffer.alloc(16, 0xff)),
      length: mostly(pick(7, 32, 64, 128), 0, 1, 129),
    },
    {
      name: "aes-gcm",
      iv: bytes(pick(12, 16, 32)),
      additionalData: pick(undefined, data()),
      tagLength: mostly(pick(undefined, 32, 64, 96, 120), 24, 129),
    },
  );

/** Each entry has a title, an operation of crypto_cases.js, and a generator of its inputs. */
const COMPARISONS = [
  ["keys from the top level of a module", "early", () => ({ data: data() })],
  [
    "encodings of Buffer",
    "buffer",
    () => {
      const encoding = pick("hex", "base64", "base64url", "UTF-8", "latin1", undefined);
      const text = data().toString(encoding) + mostly("", "\n", "ü");
      return {
        data: data(),
        text,
        encoding,
        start: pick(undefined, -1, 2),
        end: mostly(undefined, -1, 9),
      };
    },
  ],
  [
    "hashes and HMAC",
    "hash",
    () => ({
      hash: nodeHash(),
      key: pick(undefined, data()),
      pieces: pieces(),
      repeat: pick(1, 1, 1100),
      encoding: pick(undefined, "hex", "base64url", "binary"),
    }),
  ],
  [
    "streams",
    "stream",
    () => ({ hash: nodeHash(), key: pick(undefined, data()), iv: bytes(16), pieces: pieces() }),
  ],
  [
    "derived keys",
    "callBack",
    () => {
      const size = mostly(1 + below(100), -1, 1.5);
      const cost = { N: mostly(pick(2, 64), 3), r: 1 + below(8), p: 1 + below(3) };
      return pick(
        { name: "pbkdf2", args: [data(), data(), below(20), size, nodeHash()] },
        { name: "hkdf", args: [nodeHash(), data(), data(), data(), mostly(size, 20_000)] },
        { name: "scrypt", args: [data(), data(), size, cost] },
      );
    },
  ],
  [
    "ciphers",
    "cipher",
    () => {
      const key = aesKey();
      const mode = pick("cbc", "ctr", "gcm");
      return {
        name: `aes-${mostly(key.length * 8, 128)}-${mode}`,
        key,
        iv: bytes(mode === "gcm" ? pick(12, 16) : mostly(16, 12)),
        padding: mostly(true, false),
        pieces: pieces(),
        data: data(),
        authTagLength: mostly(undefined, 8, 9, 12),
        encoding: pick(undefined, "hex", "base64", "base64url"),
        isForged: mostly(false, true),
      };
    },
  ],
  [
    "KeyObject",
    "keyObject",
    () => {
      const pair = pick(...PAIRS);
      const key = pick(pair.privateKey, pair.publicKey);
      const result = mostly(key, pair.privateKey, pair.publicKey);
      const given = encodingFor(key);
      // Node.js does not take every private key in DER for a public one.
      if (result !== key) given.format = "pem";
      return {
        create: result.type === "public" ? "createPublicKey" : "createPrivateKey",
        key: { ...given, key: mostly(key.export(given), data()) },
        encoding: encodingFor(result),
      };
    },
  ],
  [
    "createECDH",
    "ecdh",
    () => {
      const curve = pick("prime256v1", "secp384r1", "secp521r1");
      const format = pick("compressed", "uncompressed");
      const point = mostly(createECDH(curve).generateKeys(null, format), Buffer.alloc(65, 4));
      return { curve, format, point, key: bytes(31) };
    },
  ],
  [
    "subtle: key pairs",
    "subtleKey",
    () => {
      const name = pick(...Object.keys(USAGES));
      const pair = pairFor(name);
      const half = pick("privateKey", "publicKey");
      const input = {
        ...webKey(pair[half]),
        algorithm: { name, hash: webHash(), ...pair.options },
        extractable: true,
        usages: USAGES[name][half],
        exportFormat: pick("jwk", derFormat(pair[half])),
      };
      const wrongMember = pick(
        { kty: "oct" },
        { ext: false },
        { key_ops: ["wrapKey"] },
        { use: "other" },
        pair.kind === "rsa" ? { alg: "RS1" } : { crv: "X448" },
      );
      const wrongKey = input.format === "jwk" ? { ...input.key, ...wrongMember } : data();
      const mistake = pick(
        { key: wrongKey },
        { usages: ["sign", "verify"] },
        { extractable: false },
      );
      return { ...input, ...pick({}, mistake) };
    },
  ],
  [
    "subtle: secret keys",
    "subtleKey",
    () => {
      const name = pick("HMAC", "AES-GCM", "AES-KW");
      const key = mostly(aesKey(), bytes(20));
      return {
        ...pick(
          { format: "raw", key },
          { format: "jwk", key: { kty: "oct", k: key.toString("base64url") } },
        ),
        algorithm: { name, hash: mostly(webHash(), "MD5", undefined) },
        extractable: true,
        usages: mostly([name === "HMAC" ? "sign" : "wrapKey"], [], ["deriveKey"]),
        exportFormat: pick("raw", "jwk"),
      };
    },
  ],
  [
    "subtle: new keys",
    "subtleGenerate",
    () => {
      const [algorithm, usages] = pick(
        [{ name: "AES-CBC", length: mostly(256, 64, undefined) }, ["decrypt"]],
        [{ name: "HMAC", hash: webHash(), length: pick(undefined, 128) }, ["verify"]],
        [{ name: "ECDSA", namedCurve: mostly("P-256", "P-512") }, ["verify", "sign"]],
        ["X25519", ["deriveKey"]],
      );
      return mostly(
        { algorithm, usages },
        { algorithm: "Ed25519", usages },
        { algorithm: "HKDF", usages },
      );
    },
  ],
  [
    "subtle: AES",
    "subtleCall",
    () => ({ name: mostly("encrypt", "decrypt"), algorithm: aes(), key: aesKey(), args: [data()] }),
  ],
  [
    "subtle: wrapped keys",
    "subtleWrap",
    () => ({ algorithm: pick(aes(), "AES-KW"), key: aesKey(), secret: aesKey() }),
  ],
  [
    "subtle: derived bits",
    "subtleCall",
    () => ({
      name: "deriveBits",
      algorithm: {
        name: pick("HKDF", "PBKDF2"),
        hash: webHash(),
        salt: data(),
        info: data(),
        iterations: below(20),
      },
      key: data(),
      args: [mostly(8 + 8 * below(100), null, 7)],
    }),
  ],
  [
    "subtle: shared secrets",
    "subtleCall",
    () => {
      const name = pick("ECDH", "X25519");
      const pair = pairFor(name);
      const other = mostly(pair, pairFor(name));
      const { publicKey } = generateKeyPairSync(other.kind, other.options);
      return {
        name: "deriveBits",
        algorithm: { name, ...pair.options },
        ...webKey(pair.privateKey),
        other: { algorithm: { name, ...other.options }, ...webKey(publicKey) },
        args: [pick(null, 128, 256, 520)],
      };
    },
  ],
];

const signingAlgorithm = () => pick("RSASSA-PKCS1-v1_5", "RSA-PSS", "ECDSA", "Ed25519");

/**
 * The generators return the input `first`, and a function `second` for the input that checks its
 * result. That one must return `expected`.
 */
const EXCHANGES = [
  [
    "signatures",
    "call",
    () => {
      const name = signingAlgorithm();
      const { privateKey, publicKey } = pairFor(name);
      const hash = name === "Ed25519" ? null : pick(webHash(), "sha224");
      const options =
        name === "RSA-PSS"
          ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: pick(undefined, -1, 0, 20) }
          : { dsaEncoding: pick("der", "ieee-p1363") };
      const signed = data();
      const checked = mostly(signed, bytes(20));
      return {
        first: { name: "sign", args: [hash, signed, { ...options, key: pem(privateKey) }] },
        second: (signature) => ({
          name: "verify",
          args: [hash, checked, { ...options, key: pem(publicKey) }, signature],
        }),
        expected: checked === signed,
      };
    },
  ],
  [
    "RSA-OAEP",
    "call",
    () => {
      const { privateKey, publicKey } = pairFor("RSA-OAEP");
      const options = { oaepHash: pick(undefined, "sha256"), oaepLabel: pick(undefined, data()) };
      const expected = bytes(below(60));
      return {
        first: { name: "publicEncrypt", args: [{ ...options, key: pem(publicKey) }, expected] },
        second: (sealed) => ({
          name: "privateDecrypt",
          args: [{ ...options, key: pem(privateKey) }, sealed],
        }),
        expected,
      };
    },
  ],
  [
    "subtle: signatures",
    "subtleCall",
    () => {
      const name = signingAlgorithm();
      const { privateKey, publicKey, options } = pairFor(name);
      const algorithm = { name, hash: webHash(), saltLength: below(40), ...options };
      const signed = data();
      const checked = mostly(signed, bytes(20));
      return {
        first: { name: "sign", algorithm, ...webKey(privateKey), args: [signed] },
        second: (signature) => ({
          name: "verify",
          algorithm,
          ...webKey(publicKey),
          args: [signature, checked],
        }),
        expected: checked === signed,
      };
    },
  ],
  [
    "subtle: RSA-OAEP",
    "subtleCall",
    () => {
      const { privateKey, publicKey } = pairFor("RSA-OAEP");
      const algorithm = { name: "RSA-OAEP", hash: webHash(), label: pick(undefined, data()) };
      const expected = bytes(below(60));
      return {
        first: { name: "encrypt", algorithm, ...webKey(publicKey), args: [expected] },
        second: (sealed) => ({ name: "decrypt", algorithm, ...webKey(privateKey), args: [sealed] }),
        expected,
      };
    },
  ],
];

/** Adds the tests, for a server with the class of platform.ts. */
export function testCryptography(server) {
  const inNode = async (operation, inputs) => unpack(await outcomesOf(operation, pack(inputs)));
  const inComponent = async (operation, inputs) =>
    unpack(await server.object("Cases").cryptography(operation, pack(inputs)));

  /** Returns the values of the outcomes, after it has checked that both sides agree. */
  async function compare(operation, inputs) {
    const expected = await inNode(operation, inputs);
    const actual = await inComponent(operation, inputs);
    for (const [index, input] of inputs.entries()) {
      const ours = actual[index];
      const theirs = expected[index];
      const report = pack({ seed, ours, theirs, input });
      assert.deepEqual(ours.value, theirs.value, report);

      // The standard names the errors of `subtle`. Many codes of Node.js are those of OpenSSL.
      if (operation.startsWith("subtle")) assert.equal(ours.error, theirs.error, report);
      else if (theirs.error) assert.ok(ours.code, report);
    }
    return actual.map(({ value }) => value);
  }

  for (const [title, operation, generate] of COMPARISONS) {
    test(`generated inputs, as in Node.js: ${title}`, async () => {
      const values = await compare(operation, times(80, generate));
      assert.ok(values.filter(Boolean).length >= 20, "too few of the inputs are valid");
    });
  }

  for (const [title, operation, generate] of EXCHANGES) {
    test(`each side accepts what the other one makes: ${title}`, async () => {
      for (const make of [inNode, inComponent]) {
        const cases = times(24, generate);
        const made = await make(
          operation,
          cases.map(({ first }) => first),
        );
        assert.deepEqual(
          made.filter(({ error }) => error),
          [],
        );

        const checks = cases.map(({ second }, index) => second(made[index].value));
        assert.deepEqual(
          await compare(operation, checks),
          cases.map(({ expected }) => expected),
        );
      }
    });
  }

  test("Node.js finds the public key of each pair that a component generates", async () => {
    const publicKeyEncoding = { format: "pem", type: "spki" };
    const privateKeyEncoding = { format: "pem", type: "pkcs8" };
    for (const { kind, options } of PAIRS) {
      const args = [kind, { ...options, publicKeyEncoding, privateKeyEncoding }];
      const [{ value }] = await inComponent("callBack", [{ name: "generateKeyPair", args }]);
      assert.equal(pem(createPublicKey(value.privateKey)), value.publicKey);
    }
  });

  test("a run can have more open hashes than resources", () =>
    compare("manyHashes", [{ count: 1500 }]));

  test("what only Node.js can do fails with its name or its limit", async () => {
    for (const [name, args, message] of [
      ["createHash", ["ripemd160"], /ripemd160 .* not available/],
      ["createCipheriv", ["chacha20-poly1305", bytes(32), bytes(12)], /chacha20.* not available/],
      ["createECDH", ["secp256k1"], /secp256k1 .* not available/],
      ["createPrivateKey", ["-----BEGIN ENCRYPTED PRIVATE KEY-----"], /openssl pkey/],
      ["pbkdf2Sync", ["a", "b", 2 ** 31 - 1, 32, "sha256"], /5,?000,?000/],
    ]) {
      const [outcome] = await inComponent("call", [{ name, args }]);
      assert.match(outcome.message, message);
    }
  });
}
