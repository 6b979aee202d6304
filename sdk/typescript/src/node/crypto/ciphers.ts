// AES in pieces, over the host's functions for whole messages. Each `update` returns the same bytes
// as in Node.js.
import { StringDecoder } from "node:string_decoder";
import type { Cipher } from "oprc:primitives/crypto@0.1.0";

import { NO_BYTES, toBase64Url, withHost } from "../../runtime/crypto.js";
import { concat } from "../../runtime/encoding.js";
import {
  coded,
  encodingOf,
  input,
  invalidState,
  invalidValue,
  nodeError,
  toBuffer,
  unsupported,
  type Input,
} from "./arguments.js";
import { Incremental } from "./incremental.js";
import { secretOf } from "./keys.js";

type Direction = "encrypt" | "decrypt";

const BLOCK_BYTES = 16;
const TAG_BYTES = [4, 8, 12, 13, 14, 15, 16];

abstract class Mode {
  protected readonly direction: Direction;
  protected readonly key: Uint8Array;
  protected iv: Uint8Array;
  /** The position of the next piece in the message. */
  protected offset = 0;

  constructor(direction: Direction, key: Uint8Array, iv: Uint8Array) {
    this.direction = direction;
    this.key = key;
    this.iv = iv;
  }

  abstract update(data: Uint8Array): Uint8Array;
  abstract final(): Uint8Array;

  protected convertMessage(cipher: Cipher, data: Uint8Array): Uint8Array {
    return withHost((host) => host[this.direction](cipher, this.key, data), nodeError);
  }

  protected convertNextPiece(cipher: Cipher, data: Uint8Array): Uint8Array {
    const { offset } = this;
    this.offset += data.length;
    return withHost((host) => host.applyKeystream(cipher, this.key, offset, data), nodeError);
  }
}

/** The last block of the ciphertext so far is the IV for the rest. */
class Cbc extends Mode {
  padding = true;
  #rest: Uint8Array = NO_BYTES;

  update(data: Uint8Array): Uint8Array {
    const all = concat([this.#rest, data]);
    // A block at the very end could hold the padding, so it waits for more input or for `final`.
    const ready = this.direction === "decrypt" && this.padding ? all.length - 1 : all.length;
    const blocks = all.subarray(0, ready - (ready % BLOCK_BYTES));
    this.#rest = all.slice(blocks.length);
    if (blocks.length === 0) return NO_BYTES;

    const result = this.#convert(blocks, false);
    this.iv = (this.direction === "encrypt" ? result : blocks).slice(-BLOCK_BYTES);
    return result;
  }

  final(): Uint8Array {
    return this.#convert(this.#rest, this.padding);
  }

  #convert(data: Uint8Array, padding: boolean): Uint8Array {
    return this.convertMessage({ tag: "aes-cbc", val: { iv: this.iv, padding } }, data);
  }
}

class Ctr extends Mode {
  update(data: Uint8Array): Uint8Array {
    return this.convertNextPiece({ tag: "aes-ctr", val: { counter: this.iv, bits: 128 } }, data);
  }

  final(): Uint8Array {
    return NO_BYTES;
  }
}

/** Keeps its input, because the host makes or checks the tag of a whole message. */
class Gcm extends Mode {
  tagBytes?: number;
  tag?: Uint8Array;
  #additionalData: Uint8Array = NO_BYTES;
  #pieces: Uint8Array[] = [];
  /** The tag of the first piece. Most messages have no other, and then need only one pass. */
  #firstTag?: Uint8Array;

  authenticate(data: Uint8Array): void {
    if (this.#pieces.length > 0) throw invalidState("call setAAD before update");
    this.#additionalData = concat([this.#additionalData, data]);
  }

  setTagBytes(size: number): void {
    if (!TAG_BYTES.includes(size) || size !== (this.tagBytes ?? size)) {
      throw coded("ERR_CRYPTO_INVALID_AUTH_TAG", `the tag cannot have ${size} bytes`, TypeError);
    }
    this.tagBytes = size;
  }

  update(data: Uint8Array): Uint8Array {
    this.#pieces.push(data.slice());
    if (this.direction === "decrypt" || this.#pieces.length > 1) {
      return this.convertNextPiece(this.#cipher(), data);
    }

    const sealed = this.convertMessage(this.#cipher(), data);
    this.offset = data.length;
    this.#firstTag = sealed.slice(data.length);
    // Two tags for one IV allow forgeries, so this one must not remain in the caller's buffer.
    return sealed.fill(0, data.length).subarray(0, data.length);
  }

  final(): Uint8Array {
    const pieces = this.#pieces.splice(0);
    if (this.direction === "decrypt") {
      if (!this.tag) throw invalidState("call setAuthTag before final");
      this.convertMessage(this.#cipher(), concat([...pieces, this.tag]));
    } else if (pieces.length === 1) {
      this.tag = this.#firstTag;
    } else {
      this.tag = this.convertMessage(this.#cipher(), concat(pieces)).slice(this.offset);
    }
    return NO_BYTES;
  }

  #cipher(): Cipher {
    const { iv, tagBytes = BLOCK_BYTES } = this;
    return { tag: "aes-gcm", val: { iv, additionalData: this.#additionalData, tagBytes } };
  }
}

const MODES = { cbc: Cbc, ctr: Ctr, gcm: Gcm };

export const getCiphers = () =>
  [128, 192, 256].flatMap((bits) => Object.keys(MODES).map((mode) => `aes-${bits}-${mode}`));

type CipherArguments = [
  name: string,
  key: unknown,
  iv: Input | null,
  options?: { authTagLength?: number; encoding?: string },
];

function modeOf(direction: Direction, [name, givenKey, givenIv, options]: CipherArguments): Mode {
  const fullName = name.toLowerCase().replace(/^aes(\d+)$/, "aes-$1-cbc");
  if (!getCiphers().includes(fullName)) throw unsupported(`the cipher ${name}`);
  const [, bits, modeName] = fullName.split("-");

  const key = secretOf(givenKey, options?.encoding);
  if (key.length * 8 !== Number(bits)) {
    const message = `the key for ${name} has ${key.length} bytes, not ${Number(bits) / 8}`;
    throw coded("ERR_CRYPTO_INVALID_KEYLEN", message, RangeError);
  }
  const iv = input(givenIv ?? NO_BYTES).slice();
  if (modeName === "gcm" ? iv.length === 0 : iv.length !== BLOCK_BYTES) {
    throw coded("ERR_CRYPTO_INVALID_IV", `the IV cannot have ${iv.length} bytes`, TypeError);
  }

  const mode = new MODES[modeName as keyof typeof MODES](direction, key, iv);
  const tagBytes = options?.authTagLength;
  if (mode instanceof Gcm && tagBytes !== undefined) mode.setTagBytes(tagBytes);
  return mode;
}

abstract class Aes extends Incremental {
  readonly #mode: Mode;
  #isFinal = false;
  /** Keeps the bytes of an incomplete character, or of an incomplete group of Base64. */
  #decoder?: StringDecoder;

  constructor(mode: Mode) {
    super();
    this.#mode = mode;
  }

  update(data: Input, inputEncoding?: string, outputEncoding?: string) {
    this.requireOpen();
    return this.#output(this.#mode.update(input(data, inputEncoding)), outputEncoding);
  }

  final(encoding?: string) {
    return this.#output(this.lastOutput(), encoding);
  }

  override lastOutput(): Uint8Array {
    this.requireOpen();
    this.#isFinal = true;
    return this.#mode.final();
  }

  setAutoPadding(padding?: boolean): this {
    this.requireOpen();
    // As in Node.js, a missing argument turns the padding off.
    if (this.#mode instanceof Cbc) this.#mode.padding = Boolean(padding);
    return this;
  }

  setAAD(data: Input, options?: { encoding?: string }): this {
    this.requireOpen();
    this.gcm().authenticate(input(data, options?.encoding));
    return this;
  }

  protected requireOpen(): void {
    if (this.#isFinal) throw invalidState("final has already been called");
  }

  protected gcm(): Gcm {
    if (!(this.#mode instanceof Gcm)) throw invalidState("only GCM authenticates its data");
    return this.#mode;
  }

  #output(bytes: Uint8Array, encoding?: string) {
    const buffer = toBuffer(bytes);
    if (!encoding || encoding === "buffer") return buffer;
    if (!encodingOf(encoding)) throw invalidValue(`${encoding} is not an encoding`);

    // The decoder does not know that `base64url` has groups.
    const isUrlSafe = encoding.toLowerCase() === "base64url";
    this.#decoder ??= new StringDecoder(isUrlSafe ? "base64" : (encoding as BufferEncoding));
    const text = this.#isFinal ? this.#decoder.end(buffer) : this.#decoder.write(buffer);
    return isUrlSafe ? toBase64Url(Uint8Array.fromBase64(text)) : text;
  }
}

export class Cipheriv extends Aes {
  constructor(...args: CipherArguments) {
    super(modeOf("encrypt", args));
  }

  getAuthTag() {
    const { tag } = this.gcm();
    if (!tag) throw invalidState("call final before getAuthTag");
    return toBuffer(tag.slice());
  }
}

export class Decipheriv extends Aes {
  constructor(...args: CipherArguments) {
    super(modeOf("decrypt", args));
  }

  setAuthTag(tag: Input, encoding?: string): this {
    this.requireOpen();
    const bytes = input(tag, encoding).slice();
    this.gcm().setTagBytes(bytes.length);
    this.gcm().tag = bytes;
    return this;
  }
}
