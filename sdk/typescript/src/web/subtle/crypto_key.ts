import type { KeyMaterial } from "../../runtime/crypto.js";

/** The member `algorithm` of a key, without the details of an RSA key. */
export interface KeyDescription {
  name: string;
  hash?: { name: string };
  length?: number;
  namedCurve?: string;
}

/** The internal slots of a key. Its getters return copies, which have no effect on operations. */
export interface Slots {
  material: KeyMaterial;
  algorithm: KeyDescription;
  extractable: boolean;
  usages: KeyUsage[];
}

const slots = new WeakMap<object, Slots>();
/** Only `newKey` can pass it to the constructor. */
const INTERNAL = Symbol();

export class CryptoKey {
  #algorithm?: KeyDescription;
  #usages?: KeyUsage[];

  constructor(token: symbol) {
    if (token !== INTERNAL) throw new TypeError("use crypto.subtle to make a CryptoKey");
  }

  get type(): KeyType {
    const { material } = slotsOf(this);
    return material instanceof Uint8Array ? "secret" : material.type;
  }

  get extractable(): boolean {
    return slotsOf(this).extractable;
  }

  get algorithm(): KeyDescription {
    const { algorithm, material } = slotsOf(this);
    const isRsa = !(material instanceof Uint8Array) && algorithm.name.startsWith("RSA");
    return (this.#algorithm ??= {
      ...algorithm,
      ...(algorithm.hash && { hash: { ...algorithm.hash } }),
      ...(isRsa && material.rsaDetails()),
    });
  }

  get usages(): KeyUsage[] {
    return (this.#usages ??= [...slotsOf(this).usages]);
  }

  get [Symbol.toStringTag]() {
    return "CryptoKey";
  }
}

export function newKey(contents: Slots): CryptoKey {
  const key = new CryptoKey(INTERNAL);
  slots.set(key, contents);
  if (key.type !== "public" && contents.usages.length === 0) {
    throw new DOMException(`a ${key.type} key needs a usage`, "SyntaxError");
  }
  return key;
}

export function slotsOf(key: unknown): Slots {
  const found = slots.get(key as object);
  if (!found) throw new TypeError("expected a CryptoKey");
  return found;
}
