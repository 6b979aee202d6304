// Generates, imports and exports the keys of `crypto.subtle`. The checks have the order of the
// standard, which decides the name of the error.
import {
  AsymmetricKey,
  fromBase64Url,
  rejectPublicKey,
  toBase64Url,
  u32,
  withHost,
} from "../../runtime/crypto.js";
import { bytesOf } from "../../runtime/encoding.js";
import { crypto } from "../crypto.js";
import {
  accessError,
  ALGORITHMS,
  dataError,
  failedOperation,
  HASHES,
  keyTypeOf,
  notSupported,
  operationError,
  USAGES,
  type Params,
} from "./algorithms.js";
import { newKey, type CryptoKey, type KeyDescription, type Slots } from "./crypto_key.js";
import { firstBits } from "./operations.js";

/** What the caller allows for a new key. */
type Rights = Pick<Slots, "extractable" | "usages">;

const AES_BITS = [128, 192, 256];
const PUBLIC_USAGES: KeyUsage[] = ["encrypt", "verify", "wrapKey"];
const FORMATS = {
  oct: ["raw", "jwk"],
  RSA: ["spki", "pkcs8", "jwk"],
  EC: ["raw", "spki", "pkcs8", "jwk"],
  OKP: ["raw", "spki", "pkcs8", "jwk"],
};

const isDerivation = (name: string) => name === "HKDF" || name === "PBKDF2";

export function rightsOf(extractable: unknown, usages: Iterable<KeyUsage>): Rights {
  const unique = new Set([...usages].map(String) as KeyUsage[]);
  for (const usage of unique) {
    if (!USAGES.includes(usage)) throw new TypeError(`${usage} is not a usage of a key`);
  }
  return { extractable: Boolean(extractable), usages: [...unique] };
}

/** Returns those of the `usages` that belong to one half of a key pair. */
const usagesOfHalf = (type: "public" | "private", usages: KeyUsage[]) =>
  usages.filter((usage) => PUBLIC_USAGES.includes(usage) === (type === "public"));

function checkUsages(name: string, usages: KeyUsage[], allowed = ALGORITHMS[name].usages): void {
  const wrong = usages.find((usage) => !allowed.includes(usage));
  if (wrong) {
    throw new DOMException(`this key for ${name} cannot have the usage ${wrong}`, "SyntaxError");
  }
}

function checkFormat(name: string, format: KeyFormat): void {
  if (!Object.values(FORMATS).flat().includes(format)) {
    throw new TypeError(`${format} is not a format of keys`);
  }
  const formats = isDerivation(name) ? ["raw"] : FORMATS[ALGORITHMS[name].kty];
  if (!formats.includes(format)) throw notSupported(`the format ${format} for ${name}`);
}

const describe = ({ name, hash, namedCurve }: Params): KeyDescription => ({
  name,
  ...(hash && { hash }),
  ...(namedCurve && { namedCurve }),
});

/** Returns the size of a new secret key, or null if the algorithm takes any. */
export function secretBits({ name, hash, length }: Params): number | null {
  if (isDerivation(name)) return null;
  if (name === "HMAC") return length ?? HASHES[hash.name].blockBits;
  if (!AES_BITS.includes(length!)) throw operationError("a key of AES has 128, 192 or 256 bits");
  return length!;
}

export function generateKey(params: Params, rights: Rights) {
  checkUsages(params.name, rights.usages);
  if (ALGORITHMS[params.name].kty === "oct") {
    const bits = secretBits(params);
    if (!bits) throw operationError("a key cannot be empty");
    const secret = crypto.getRandomValues(new Uint8Array(Math.ceil(bits / 8)));
    return importSecret(secret, params, rights);
  }

  const type = keyTypeOf(params);
  if (type === "rsa" && !/^0*10001$/.test(params.publicExponent.toHex())) {
    throw operationError("the publicExponent of a new key must be 65537: Uint8Array.of(1, 0, 1)");
  }
  const bits = type === "rsa" ? u32(params.modulusLength) : 0;
  const generated = withHost((host) => host.generateKey(type, bits), failedOperation);
  const pair = new AsymmetricKey("private", () => generated);

  const half = (material: AsymmetricKey, extractable: boolean) => {
    const usages = usagesOfHalf(material.type, rights.usages);
    return newKey({ material, algorithm: describe(params), extractable, usages });
  };
  return { publicKey: half(pair.toPublic(), true), privateKey: half(pair, rights.extractable) };
}

/** The values that the `alg` of a JWK may have (RFC 7518). Undefined if it is ignored. */
function jwkAlgorithms({ name, hash, length, namedCurve }: KeyDescription): string[] | undefined {
  if (name.startsWith("AES-")) return [name.replace("AES-", `A${length}`)];

  const hashBits = hash?.name.replace("SHA-", "");
  return {
    HMAC: [`HS${hashBits}`],
    "RSASSA-PKCS1-v1_5": [`RS${hashBits}`],
    "RSA-PSS": [`PS${hashBits}`],
    "RSA-OAEP": [hashBits === "1" ? name : `${name}-${hashBits}`],
    ECDSA: [namedCurve === "P-521" ? "ES512" : `ES${namedCurve?.replace("P-", "")}`],
    Ed25519: ["Ed25519", "EdDSA"],
  }[name];
}

/** Throws if a JWK is meant for another algorithm, or allows less than the `rights`. */
function checkJwk(jwk: JsonWebKey, algorithm: KeyDescription, rights: Rights): void {
  const { kty, sign } = ALGORITHMS[algorithm.name];
  const { usages, extractable } = rights;
  const operations = [...(jwk.key_ops ?? usages)];
  const fits = {
    kty: jwk.kty === kty,
    alg: jwk.alg === undefined || (jwkAlgorithms(algorithm)?.includes(jwk.alg) ?? true),
    use: jwk.use === undefined || usages.length === 0 || jwk.use === (sign ? "sig" : "enc"),
    key_ops:
      new Set(operations).size === operations.length &&
      usages.every((usage) => operations.includes(usage)),
    ext: jwk.ext === undefined || Boolean(jwk.ext) || !extractable,
  };
  for (const [member, isRight] of Object.entries(fits)) {
    if (!isRight) {
      throw dataError(`the \`${member}\` of the JWK does not allow this use of ${algorithm.name}`);
    }
  }
}

function secretOf(jwk: JsonWebKey): Uint8Array {
  try {
    return fromBase64Url(jwk.k!);
  } catch {
    throw dataError("the JWK of a secret key needs the member `k` in Base64");
  }
}

function importSecret(data: Uint8Array | JsonWebKey, params: Params, rights: Rights): CryptoKey {
  const { name } = params;
  checkUsages(name, rights.usages);
  const secret = data instanceof Uint8Array ? data.slice() : secretOf(data);
  if (isDerivation(name)) {
    if (rights.extractable) {
      throw new DOMException(`a key for ${name} cannot be extractable`, "SyntaxError");
    }
    return newKey({ material: secret, algorithm: { name }, ...rights });
  }

  const length = params.length ?? secret.length * 8;
  const isValid = name === "HMAC" ? length > 0 : AES_BITS.includes(length);
  if (!isValid || Math.ceil(length / 8) !== secret.length) {
    throw dataError(`this key for ${name} cannot have ${secret.length * 8} bits`);
  }
  rejectPublicKey(secret);

  const algorithm = { ...describe(params), length };
  if (!(data instanceof Uint8Array)) checkJwk(data, algorithm, rights);
  return newKey({ material: firstBits(secret, length), algorithm, ...rights });
}

function jwkOf(data: unknown): JsonWebKey {
  if (typeof data !== "object" || ArrayBuffer.isView(data) || data instanceof ArrayBuffer) {
    throw new TypeError("a key in the format jwk is a plain object");
  }
  return data ?? {};
}

export function importKey(format: KeyFormat, given: unknown, params: Params, rights: Rights) {
  const jwk = format === "jwk" ? jwkOf(given) : undefined;
  const data = jwk ?? bytesOf(given);
  const { kty, usages } = ALGORITHMS[params.name];
  checkFormat(params.name, format);
  if (kty === "oct") return importSecret(data, params, rights);

  const type = format === "pkcs8" || typeof jwk?.d === "string" ? "private" : "public";
  const algorithm = describe(params);
  const expected = keyTypeOf(params);
  checkUsages(params.name, rights.usages, usagesOfHalf(type, usages));
  if (jwk) checkJwk(jwk, algorithm, rights);

  const material = AsymmetricKey.import(format, data, expected, ({ message }) =>
    dataError(message),
  );
  return newKey({ material, algorithm, ...rights });
}

export function exportKey(format: KeyFormat, key: Slots): Uint8Array<ArrayBuffer> | JsonWebKey {
  const { material, algorithm } = key;
  if (isDerivation(algorithm.name)) throw notSupported(`the export of a key for ${algorithm.name}`);
  if (!key.extractable) throw accessError("the key is not extractable");
  checkFormat(algorithm.name, format);

  const isSecret = material instanceof Uint8Array;
  if (format === "jwk") {
    // A key for ECDSA has no hash, which its `alg` would imply.
    const alg = algorithm.name === "ECDSA" ? undefined : jwkAlgorithms(algorithm)?.[0];
    const members = isSecret ? { kty: "oct", k: toBase64Url(material) } : material.toJwk();
    return { key_ops: [...key.usages], ext: true, ...members, ...(alg && { alg }) };
  }

  if (isSecret) return material.slice();
  if ((format === "pkcs8") !== (material.type === "private")) {
    throw accessError(`a ${material.type} key cannot have the format ${format}`);
  }
  return material.export(format);
}
