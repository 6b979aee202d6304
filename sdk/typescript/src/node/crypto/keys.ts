// `KeyObject`, and the forms in which `node:crypto` takes and returns keys.
import type { KeyFormat, KeyType } from "oprc:primitives/crypto@0.1.0";

import {
  AsymmetricKey,
  equalBytes,
  rejectPublicKey,
  toBase64Url,
  withHost,
  type KeyMaterial,
} from "../../runtime/crypto.js";
import { toLatin1 } from "../../runtime/encoding.js";
import { CryptoKey, slotsOf } from "../../web/subtle/crypto_key.js";
import {
  coded,
  input,
  integer,
  invalidValue,
  isInput,
  nodeError,
  toBuffer,
  unsupported,
} from "./arguments.js";
import { randomBytes } from "./random.js";

interface KeyEncoding {
  format?: "pem" | "der" | "jwk" | "buffer";
  type?: string;
  cipher?: string;
  passphrase?: unknown;
}

interface KeyInput extends KeyEncoding {
  key: unknown;
  encoding?: string;
}

interface KeyPairOptions {
  modulusLength?: number;
  publicExponent?: number;
  namedCurve?: string;
  publicKeyEncoding?: KeyEncoding;
  privateKeyEncoding?: KeyEncoding;
}

/** `id` is the host's name, `name` that of OpenSSL, and `bytes` the size of a private key. */
export const CURVES = [
  { id: "p256", name: "prime256v1", nist: "P-256", bytes: 32 },
  { id: "p384", name: "secp384r1", nist: "P-384", bytes: 48 },
  { id: "p521", name: "secp521r1", nist: "P-521", bytes: 66 },
] as const;

/** `type` is the name in Node.js, and `label` that in PEM. Some hold `only` one kind of key. */
const STRUCTURES: { id: KeyFormat; half: string; type: string; label: string; only?: string }[] = [
  { id: "spki", half: "public", type: "spki", label: "PUBLIC KEY" },
  { id: "pkcs1-public", half: "public", type: "pkcs1", label: "RSA PUBLIC KEY", only: "rsa" },
  { id: "pkcs8", half: "private", type: "pkcs8", label: "PRIVATE KEY" },
  { id: "pkcs1-private", half: "private", type: "pkcs1", label: "RSA PRIVATE KEY", only: "rsa" },
  { id: "sec1", half: "private", type: "sec1", label: "EC PRIVATE KEY", only: "ec" },
];
const CERTIFICATE = { id: "certificate", label: "CERTIFICATE" } as const;

const encryptedKey = () =>
  new DOMException(
    "a key with a passphrase is not available in oprc: decrypt it with `openssl pkey`",
    "NotSupportedError",
  );
const wrongKey = (expected: string) =>
  coded("ERR_CRYPTO_INVALID_KEY_OBJECT_TYPE", `expected a ${expected} key`, TypeError);

export function curveNamed(given: unknown) {
  const curve = CURVES.find(({ name, nist }) => given === name || given === nist);
  if (!curve) throw unsupported(`the curve ${given}`);
  return curve;
}

const curveOf = (key: AsymmetricKey) => CURVES.find(({ id }) => id === key.parsed().keyType);
export const kindOf = (key: AsymmetricKey) => (curveOf(key) ? "ec" : key.parsed().keyType);

const materials = new WeakMap<object, KeyMaterial>();

/** Returns undefined unless `key` is a `KeyObject` or a `CryptoKey`. */
const materialOf = (key: unknown) =>
  key instanceof CryptoKey ? slotsOf(key).material : materials.get(key as object);

export class KeyObject {
  constructor(material: KeyMaterial) {
    materials.set(this, material);
  }

  static from(key: CryptoKey): KeyObject {
    return new KeyObject(slotsOf(key).material);
  }

  get #asymmetric(): AsymmetricKey | undefined {
    const material = materials.get(this);
    return material instanceof AsymmetricKey ? material : undefined;
  }

  get type() {
    return this.#asymmetric?.type ?? "secret";
  }

  get symmetricKeySize() {
    return this.#asymmetric ? undefined : secretOf(this).length;
  }

  get asymmetricKeyType() {
    return this.#asymmetric && kindOf(this.#asymmetric);
  }

  get asymmetricKeyDetails() {
    const key = this.#asymmetric;
    if (!key) return undefined;
    if (kindOf(key) === "rsa") {
      const { modulusLength, publicExponent } = key.rsaDetails();
      return { modulusLength, publicExponent: BigInt(`0x${publicExponent.toHex()}`) };
    }
    const curve = curveOf(key);
    return curve ? { namedCurve: curve.name } : {};
  }

  export(encoding: KeyEncoding = {}) {
    if (this.#asymmetric) return encode(this.#asymmetric, encoding);

    const { format = "buffer" } = encoding;
    if (format === "jwk") return { kty: "oct", k: toBase64Url(secretOf(this)) };
    if (format !== "buffer") throw invalidValue("the format of a secret key is buffer or jwk");
    return toBuffer(secretOf(this));
  }

  equals(other: KeyObject): boolean {
    const identity = (key: KeyObject) => key.#asymmetric?.parsed().publicKey ?? secretOf(key);
    return this.type === other.type && equalBytes(identity(this), identity(other));
  }

  get [Symbol.toStringTag]() {
    return "KeyObject";
  }
}

function encode(key: AsymmetricKey, { format, type, cipher, passphrase }: KeyEncoding) {
  if (key.type === "private" && (cipher || passphrase !== undefined)) throw encryptedKey();
  if (format === "jwk") return key.toJwk();
  if (format !== "der" && format !== "pem") throw invalidValue("the format is pem, der or jwk");

  const structure = STRUCTURES.find((it) => it.half === key.type && it.type === type);
  if (!structure || (structure.only && structure.only !== kindOf(key))) {
    throw invalidValue(`a ${key.type} key for ${kindOf(key)} cannot have the type ${type}`);
  }
  const der = key.export(structure.id);
  if (format === "der") return toBuffer(der);

  const lines = der.toBase64().replace(/.{1,64}/g, "$&\n");
  return `-----BEGIN ${structure.label}-----\n${lines}-----END ${structure.label}-----\n`;
}

/** Reads the first of the `structures` that the text has (RFC 7468). */
function decodePem(text: string, structures: { id: KeyFormat; label: string }[]): AsymmetricKey {
  for (const { id, label } of structures) {
    const [, rest] = text.split(`-----BEGIN ${label}-----`, 2);
    const end = rest?.indexOf(`-----END ${label}-----`) ?? -1;
    if (end < 0) continue;
    if (rest.includes(",ENCRYPTED")) throw encryptedKey();
    if (rest.startsWith("\\n")) throw invalidValue("the PEM has \\n in place of its line breaks");
    return AsymmetricKey.import(id, input(rest.slice(0, end), "base64"), null, nodeError);
  }

  if (text.includes("BEGIN ENCRYPTED PRIVATE KEY")) throw encryptedKey();
  const labels = structures.map(({ label }) => label).join(", ");
  throw coded("ERR_OSSL_UNSUPPORTED", `expected PEM with one of the labels ${labels}`);
}

/** A private key can stand in for its public key. */
function decode(given: unknown, half: "public" | "private"): KeyMaterial {
  const isBare = !given || isInput(given) || materialOf(given);
  const { key, format = "pem", type, encoding } = (isBare ? { key: given } : given) as KeyInput;
  const material = materialOf(key);
  if (material) return material;
  if (format === "jwk") return AsymmetricKey.import("jwk", { ...(key as object) }, null, nodeError);

  const bytes = input(key, encoding);
  const structures = STRUCTURES.filter((it) => half === "public" || it.half === half);
  if (format === "pem") {
    return decodePem(
      toLatin1(bytes),
      half === "public" ? [CERTIFICATE, ...structures] : structures,
    );
  }

  const structure = format === "der" && structures.find((it) => it.type === type);
  if (!structure) throw invalidValue(`a ${half} key cannot be ${format} of the type ${type}`);
  return AsymmetricKey.import(structure.id, bytes, null, nodeError);
}

export function privateKeyOf(given: unknown): AsymmetricKey {
  const key = decode(given, "private");
  if (key instanceof Uint8Array || key.type !== "private") throw wrongKey("private");
  return key;
}

export function publicKeyOf(given: unknown): AsymmetricKey {
  const key = decode(given, "public");
  if (key instanceof Uint8Array) throw wrongKey("public or private");
  return key.toPublic();
}

/** Returns a copy of the bytes of a secret key. */
export function secretOf(given: unknown, encoding?: string): Uint8Array {
  const key = materialOf(given) ?? input(given, encoding);
  if (key instanceof AsymmetricKey) throw wrongKey("secret");
  return key.slice();
}

export function createSecretKey(key: unknown, encoding?: string): KeyObject {
  const secret = secretOf(key, encoding);
  rejectPublicKey(secret);
  return new KeyObject(secret);
}

export function generateKeySync(type: string, { length }: { length: number }): KeyObject {
  const isValid = type === "hmac" || (type === "aes" && [128, 192, 256].includes(length));
  if (!isValid) throw invalidValue(`there is no key for ${type} with ${length} bits`);
  return createSecretKey(randomBytes(Math.floor(integer("length", length, 8) / 8)));
}

export function generate(type: KeyType, bits = 0): AsymmetricKey {
  const generated = withHost((host) => host.generateKey(type, bits), nodeError);
  return new AsymmetricKey("private", () => generated);
}

function generateOfKind(kind: string, options: KeyPairOptions): AsymmetricKey {
  if (kind === "ed25519" || kind === "x25519") return generate(kind);
  if (kind === "ec") return generate(curveNamed(options.namedCurve).id);
  if (kind !== "rsa") throw unsupported(`the key type ${kind}`);

  const { modulusLength, publicExponent = 65_537 } = options;
  if (publicExponent !== 65_537) throw unsupported("a publicExponent other than 65537");
  return generate(kind, integer("modulusLength", modulusLength));
}

export function generateKeyPairSync(kind: string, options?: KeyPairOptions) {
  const pair = generateOfKind(kind, options ?? {});
  const half = (key: AsymmetricKey, encoding?: KeyEncoding) =>
    encoding ? encode(key, encoding) : new KeyObject(key);
  return {
    publicKey: half(pair.toPublic(), options?.publicKeyEncoding),
    privateKey: half(pair, options?.privateKeyEncoding),
  };
}
