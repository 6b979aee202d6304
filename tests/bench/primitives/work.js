// What tests/bench/cryptography runs both in a component and in Node.js.
import { createCipheriv, createHash, pbkdf2Sync } from "node:crypto";

const { subtle } = crypto;
const data = new Uint8Array(1 << 20);
const secret = new Uint8Array(32);
const iv = new Uint8Array(12);

const keyFor = (name, usage) => subtle.importKey("raw", secret, name, false, [usage]);

/** Each function returns bytes whose end depends on all of its work. */
export const WORK = {
  "SHA-256 of 1 MiB, crypto.subtle": () => subtle.digest("SHA-256", data),
  "SHA-256 of 1 MiB, node:crypto": () => createHash("sha256").update(data).digest(),
  async "AES-GCM of 1 MiB, crypto.subtle"() {
    return subtle.encrypt({ name: "AES-GCM", iv }, await keyFor("AES-GCM", "encrypt"), data);
  },
  "AES-GCM of 1 MiB, node:crypto"() {
    const cipher = createCipheriv("aes-256-gcm", secret, iv);
    return Buffer.concat([cipher.update(data), cipher.final(), cipher.getAuthTag()]);
  },
  async "PBKDF2 with 100,000 iterations, crypto.subtle"() {
    const algorithm = { name: "PBKDF2", hash: "SHA-256", salt: iv, iterations: 100_000 };
    return subtle.deriveBits(algorithm, await keyFor("PBKDF2", "deriveBits"), 256);
  },
  "PBKDF2 with 100,000 iterations, node:crypto": () =>
    pbkdf2Sync(secret, iv, 100_000, 32, "sha256"),
};

/** Does the work `count` times, and returns the end of the result. */
export async function repeat(name, count) {
  let result;
  for (let done = 0; done < count; done++) result = await WORK[name]();
  return Buffer.from(result.slice(-16)).toString("hex");
}
