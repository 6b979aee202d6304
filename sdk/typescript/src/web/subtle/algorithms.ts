// The algorithms of `crypto.subtle`, and the checks of their parameters (Web Cryptography API,
// "Normalizing an algorithm").
import type { KeyType } from "oprc:primitives/crypto@0.1.0";

import type { Members } from "../../json.js";
import type { HostError } from "../../runtime/crypto.js";
import { bytesOf } from "../../runtime/encoding.js";

/** The parameters of all algorithms. `normalize` returns those that `ALGORITHMS` lists. */
export interface Params {
  name: string;
  additionalData?: Uint8Array;
  counter: Uint8Array;
  hash: { name: string };
  info: Uint8Array;
  iterations: number;
  iv: Uint8Array;
  label?: Uint8Array;
  length?: number;
  modulusLength: number;
  namedCurve: string;
  public: unknown;
  publicExponent: Uint8Array;
  salt: Uint8Array;
  saltLength: number;
  tagLength?: number;
}

/** Each operation stands for its inverse too. `length` is that of the result of `deriveKey`. */
type Operation = "generate" | "import" | "length" | "sign" | "encrypt" | "wrap" | "derive";
type Convert = (value: unknown, name: string) => unknown;

interface Definition extends Partial<Record<Operation, Record<string, Convert>>> {
  /** The `kty` of its keys as JWK. */
  kty: "oct" | "RSA" | "EC" | "OKP";
  usages: KeyUsage[];
}

export const notSupported = (what: string) =>
  new DOMException(`${what} is not available in crypto.subtle of oprc`, "NotSupportedError");
export const dataError = (message: string) => new DOMException(message, "DataError");
export const accessError = (message: string) => new DOMException(message, "InvalidAccessError");
export const operationError = (message: string) => new DOMException(message, "OperationError");
export const failedOperation = ({ message }: HostError) => operationError(message);

/** `id` is the host's name. */
export const HASHES: Record<string, { id: string; blockBits: number }> = {
  "SHA-1": { id: "sha1", blockBits: 512 },
  "SHA-256": { id: "sha256", blockBits: 512 },
  "SHA-384": { id: "sha384", blockBits: 1024 },
  "SHA-512": { id: "sha512", blockBits: 1024 },
};

const CURVES = new Map<string, KeyType>([
  ["P-256", "p256"],
  ["P-384", "p384"],
  ["P-521", "p521"],
]);

function required(value: unknown, name: string): unknown {
  if (value === undefined) throw new TypeError(`the algorithm needs the member \`${name}\``);
  return value;
}

function optional(convert: Convert): Convert {
  return (value, name) => (value === undefined ? undefined : convert(value, name));
}

/** An integer type of Web IDL with `[EnforceRange]`. */
export const unsigned = (bits: number) => (value: unknown, name: string) => {
  const integer = Math.trunc(Number(required(value, name)));
  if (integer >= 0 && integer < 2 ** bits) return integer;
  throw new TypeError(`\`${name}\` must be from 0 to ${2 ** bits - 1}`);
};

const text = (value: unknown, name: string) => String(required(value, name));
const bytes: Convert = (value, name) => bytesOf(required(value, name));
const hash: Convert = (value, name) => ({ name: nameIn(HASHES, required(value, name)) });

const SIGNING: KeyUsage[] = ["sign", "verify"];
const WRAPPING: KeyUsage[] = ["wrapKey", "unwrapKey"];
const ENCRYPTING: KeyUsage[] = ["encrypt", "decrypt", ...WRAPPING];
const DERIVING: KeyUsage[] = ["deriveKey", "deriveBits"];
export const USAGES: KeyUsage[] = ["encrypt", "decrypt", ...SIGNING, ...DERIVING, ...WRAPPING];

const AES_KEY = { length: unsigned(16) };
const HMAC_KEY = { hash, length: optional(unsigned(32)) };
const RSA_KEY = { modulusLength: unsigned(32), publicExponent: bytes, hash };
const AES = { kty: "oct", generate: AES_KEY, import: {}, length: AES_KEY } as const;
const HMAC = { kty: "oct", generate: HMAC_KEY, import: HMAC_KEY, length: HMAC_KEY } as const;
const KDF = { kty: "oct", import: {}, length: {} } as const;
const RSA = { kty: "RSA", generate: RSA_KEY, import: { hash } } as const;
const EC = { kty: "EC", generate: { namedCurve: text }, import: { namedCurve: text } } as const;
const OKP = { kty: "OKP", generate: {}, import: {} } as const;

export const ALGORITHMS: Record<string, Definition> = {
  "AES-CBC": { ...AES, usages: ENCRYPTING, encrypt: { iv: bytes } },
  "AES-CTR": { ...AES, usages: ENCRYPTING, encrypt: { counter: bytes, length: unsigned(8) } },
  "AES-GCM": {
    ...AES,
    usages: ENCRYPTING,
    encrypt: { additionalData: optional(bytes), iv: bytes, tagLength: optional(unsigned(8)) },
  },
  "AES-KW": { ...AES, usages: WRAPPING, wrap: {} },
  HMAC: { ...HMAC, usages: SIGNING, sign: {} },
  HKDF: { ...KDF, usages: DERIVING, derive: { hash, info: bytes, salt: bytes } },
  PBKDF2: { ...KDF, usages: DERIVING, derive: { hash, iterations: unsigned(32), salt: bytes } },
  "RSASSA-PKCS1-v1_5": { ...RSA, usages: SIGNING, sign: {} },
  "RSA-PSS": { ...RSA, usages: SIGNING, sign: { saltLength: unsigned(32) } },
  "RSA-OAEP": { ...RSA, usages: ENCRYPTING, encrypt: { label: optional(bytes) } },
  ECDSA: { ...EC, usages: SIGNING, sign: { hash } },
  ECDH: { ...EC, usages: DERIVING, derive: { public: required } },
  Ed25519: { ...OKP, usages: SIGNING, sign: {} },
  X25519: { ...OKP, usages: DERIVING, derive: { public: required } },
};

const membersOf = (algorithm: unknown): Members =>
  typeof algorithm === "object" && algorithm ? (algorithm as Members) : { name: algorithm };

/** Returns the name of an algorithm as the table spells it. */
export function nameIn(table: object, algorithm: unknown): string {
  const given = text(membersOf(algorithm).name, "name");
  if (Object.hasOwn(table, given)) return given;

  const name = Object.keys(table).find((known) => known.toUpperCase() === given.toUpperCase());
  if (!name) throw notSupported(`the algorithm ${given}`);
  return name;
}

/** Returns the checked parameters for the first of the `operations` that the algorithm has. */
export function normalize(algorithm: unknown, ...operations: Operation[]): Params {
  const name = nameIn(ALGORITHMS, algorithm);
  const members = operations.map((operation) => ALGORITHMS[name][operation]).find(Boolean);
  if (!members) throw new DOMException(`${name} does not have this operation`, "NotSupportedError");

  const params: Members & Partial<Params> = { name };
  for (const [member, convert] of Object.entries(members)) {
    params[member] = convert(membersOf(algorithm)[member], member);
  }
  return params as Params;
}

/** Returns the host's type for the keys of an asymmetric algorithm. */
export function keyTypeOf({ name, namedCurve }: Params): KeyType {
  const { kty } = ALGORITHMS[name];
  if (kty === "RSA") return "rsa";
  if (kty === "OKP") return name === "Ed25519" ? "ed25519" : "x25519";

  const curve = CURVES.get(namedCurve);
  if (!curve) throw notSupported(`the curve ${namedCurve}`);
  return curve;
}
