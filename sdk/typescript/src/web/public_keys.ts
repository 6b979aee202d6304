// Lets `crypto.subtle` verify signatures, such as those of an identity provider's tokens. There are
// no private keys: the arithmetic of `bigint` does not run in constant time.
import { pow } from "@noble/curves/abstract/modular.js";
import { ed25519 } from "@noble/curves/ed25519.js";
import { p256, p384 } from "@noble/curves/nist.js";
import { bytesToNumberBE, numberToBytesBE } from "@noble/curves/utils.js";

import { notAvailable } from "../runtime/missing.js";
import { BASE64URL, HASHES, nameOf, PUBLIC_KEYS, select, type KeyData } from "./algorithms.js";
import { bytesOf, concat } from "../runtime/encoding.js";

/** What a JWK must say about itself. */
interface Purpose {
  kty: string;
  crv?: string;
  algs: string[];
}

// In DER, the `spki` of a curve's key is a constant followed by the point (RFC 5480, RFC 8410).
const CURVES = {
  "P-256": { curve: p256, spki: /^3059301306072a8648ce3d020106082a8648ce3d030107034200(.*)/ },
  "P-384": { curve: p384, spki: /^3076301006072a8648ce3d020106052b81040022036200(.*)/ },
};
const ED25519_SPKI = /^302a300506032b6570032100(.*)/;
/** A modulus of at least 2,048 bits, and the exponent 65,537 (RFC 3279). */
const RSA_SPKI =
  /^3082.{4}300d06092a864886f70d01010105000382.{4}003082.{4}0282.{4}00(.*)0203(010001)$/;
/** What precedes the hash in a signature of RSA (RFC 8017, section 9.2). */
const DIGEST_INFO = {
  "SHA-256": "3031300d060960864801650304020105000420",
  "SHA-384": "3041300d060960864801650304020205000430",
  "SHA-512": "3051300d060960864801650304020305000440",
};

// the library would otherwise compute large tables in each instance
for (const { Point } of [ed25519, p256, p384]) Point.BASE.precompute(1);

/** Rejects a JWK that its issuer has meant for another algorithm, or not for signatures. */
function checkPurpose(jwk: JsonWebKey, { kty, crv, algs }: Purpose): void {
  const isForAlgorithm =
    jwk.kty === kty && (!crv || jwk.crv === crv) && algs.includes(jwk.alg ?? algs[0]);
  const isForSignatures =
    (jwk.use ?? "sig") === "sig" && (jwk.key_ops ?? ["verify"]).includes("verify");
  if (!isForAlgorithm || !isForSignatures) {
    throw new DOMException(`the JWK is not for verifying with ${algs[0]}`, "DataError");
  }
}

/** The numbers of a key: the groups of `spki`, or these members of a JWK. */
function partsOf(
  format: KeyFormat,
  data: KeyData,
  spki: RegExp,
  members: ("x" | "y" | "n" | "e")[],
  purpose: Purpose,
): Uint8Array[] {
  if (format === "jwk") checkPurpose(data as JsonWebKey, purpose);
  if (format === "raw") return [bytesOf(data).slice()];
  if (format === "jwk") {
    return members.map((name) => Uint8Array.fromBase64((data as JsonWebKey)[name]!, BASE64URL));
  }
  const match = format === "spki" && spki.exec(bytesOf(data).toHex());
  if (!match) throw notAvailable(`this kind of key in the format ${format}`);
  return match.slice(1).map((hex) => Uint8Array.fromHex(hex));
}

PUBLIC_KEYS.ECDSA = (format, data, { namedCurve }) => {
  const { curve, spki } = select(CURVES, namedCurve);
  const purpose = { kty: "EC", crv: namedCurve, algs: [namedCurve.replace("P-", "ES")] };
  const point = concat([
    format === "jwk" ? [4] : [],
    ...partsOf(format, data, spki, ["x", "y"], purpose),
  ]);
  curve.Point.fromBytes(point); // throws if it is not on the curve
  return {
    algorithm: { name: "ECDSA", namedCurve },
    verify: (signature, message, { hash }) =>
      signature.length === curve.lengths.signature &&
      curve.verify(signature, select(HASHES, hash)(message), point, {
        prehash: false,
        lowS: false,
      }),
  };
};

PUBLIC_KEYS.ED25519 = (format, data) => {
  const [point] = partsOf(format, data, ED25519_SPKI, ["x"], {
    kty: "OKP",
    crv: "Ed25519",
    algs: ["Ed25519", "EdDSA"],
  });
  return {
    algorithm: { name: "Ed25519" },
    verify: (signature, message) =>
      signature.length === 64 && ed25519.verify(signature, message, point, { zip215: false }),
  };
};

PUBLIC_KEYS["RSASSA-PKCS1-V1_5"] = (format, data, { hash }) => {
  const parts = partsOf(format, data, RSA_SPKI, ["n", "e"], {
    kty: "RSA",
    algs: [nameOf(hash).replace("SHA-", "RS")],
  });
  const [modulus, exponent] = parts.map((part) => bytesToNumberBE(part));
  const modulusLength = modulus.toString(2).length;
  if (modulusLength < 1024 || !(exponent >= 3n)) {
    throw new DOMException("the RSA key is too weak", "DataError");
  }
  const size = Math.ceil(modulusLength / 8);
  return {
    algorithm: {
      name: "RSASSA-PKCS1-v1_5",
      hash: { name: nameOf(hash) },
      modulusLength,
      publicExponent: parts[1],
    },
    // RFC 8017, section 8.2.2: the whole block is compared, and nothing of it is parsed
    verify(signature, message) {
      const end = `00${select(DIGEST_INFO, hash)}${select(HASHES, hash)(message).toHex()}`;
      const number = bytesToNumberBE(signature);
      if (signature.length !== size || number >= modulus) return false;
      return (
        numberToBytesBE(pow(number, exponent, modulus), size).toHex() ===
        `0001${end.padStart(size * 2 - 4, "f")}`
      );
    },
  };
};
