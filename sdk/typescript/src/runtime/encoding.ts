// UTF-8 with the native functions of QuickJS: loops over characters are slow in an interpreter.
import { notAvailable } from "./missing.js";

export type ByteSource = ArrayBufferLike | ArrayBufferView;

/** A view of the bytes of an `ArrayBuffer`, a typed array or a `DataView`. */
export function bytesOf(source: unknown): Uint8Array {
  if (ArrayBuffer.isView(source)) {
    return new Uint8Array(source.buffer, source.byteOffset, source.byteLength);
  }
  if (source instanceof ArrayBuffer) return new Uint8Array(source);
  throw new TypeError("expected an ArrayBuffer, a typed array or a DataView");
}

export function concat(parts: ArrayLike<number>[]): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  parts.reduce((start, part) => (bytes.set(part, start), start + part.length), 0);
  return bytes;
}

/** Convert between bytes and a string with one character for each byte. */
export const toLatin1 = (bytes: Uint8Array): string => atob(bytes.toBase64());
export const fromLatin1 = (text: string): Uint8Array => Uint8Array.fromBase64(btoa(text));

/** A run is bounded, so that the memory for backtracking is too. */
const ASCII_RUN = /[ -~]{1,4096}/y;

/** Whether a text has only printable ASCII, as most JSON does. That needs no conversion. */
function isAscii(text: string): boolean {
  ASCII_RUN.lastIndex = 0;
  while (ASCII_RUN.lastIndex < text.length) if (!ASCII_RUN.test(text)) return false;
  return true;
}

export class TextEncoder {
  get encoding() {
    return "utf-8";
  }

  encode(text = "") {
    text = String(text);
    return fromLatin1(isAscii(text) ? text : unescape(encodeURIComponent(text.toWellFormed())));
  }

  encodeInto(text: string, target: Uint8Array) {
    const bytes = this.encode(text);
    let written = Math.min(bytes.length, target.length);
    while ((bytes[written] & 0xc0) === 0x80) written--;
    const part = bytes.subarray(0, written);
    target.set(part);
    return {
      read: written === bytes.length ? text.length : strictly(toLatin1(part)).length,
      written,
    };
  }
}

const strictly = (latin1: string) =>
  isAscii(latin1) ? latin1 : decodeURIComponent(escape(latin1));

// The sequences of RFC 3629, section 4: a continuation byte, and the first two of three and of four
// bytes.
const TAIL = "[\x80-\xbf]";
const OF_THREE = `(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef]${TAIL}|\xed[\x80-\x9f])`;
const OF_FOUR = `(?:\xf0[\x90-\xbf]|[\xf1-\xf3]${TAIL}|\xf4[\x80-\x8f])`;
const BEGUN = `${OF_FOUR}${TAIL}?|${OF_THREE}|[\xc2-\xf4]`;
const INCOMPLETE_END = new RegExp(`(?:${BEGUN})?$`);
const SEQUENCE = new RegExp(
  `((?:[\xc2-\xdf]|${OF_THREE}|${OF_FOUR}${TAIL})${TAIL})|${BEGUN}|[\x80-\xff]`,
  "g",
);

/** `legacy_encodings.ts` sets the `Decoder` for encodings other than UTF-8. */
export const legacy: { Decoder?: typeof globalThis.TextDecoder } = {};

export class TextDecoder {
  declare readonly encoding: string;
  declare readonly fatal: boolean;
  declare readonly ignoreBOM: boolean;
  /** The bytes of an incomplete character at the end of the last part. */
  #rest = "";
  #hasBegun = false;

  constructor(label = "utf-8", options?: TextDecoderOptions) {
    if (label !== "utf-8" && !/^\s*utf-?8\s*$/i.test(label)) {
      if (!legacy.Decoder) throw notAvailable(`the encoding ${label}`);
      return new legacy.Decoder(label, options) as TextDecoder;
    }
    this.encoding = "utf-8";
    this.fatal = Boolean(options?.fatal);
    this.ignoreBOM = Boolean(options?.ignoreBOM);
  }

  decode(source: ByteSource = new Uint8Array(), options?: TextDecodeOptions): string {
    const all = this.#rest + toLatin1(source instanceof Uint8Array ? source : bytesOf(source));
    this.#rest = options?.stream ? INCOMPLETE_END.exec(all.slice(-3))![0] : "";
    const latin1 = all.slice(0, all.length - this.#rest.length);
    const dropsMark = !this.#hasBegun && !this.ignoreBOM;
    this.#hasBegun = Boolean(options?.stream) && (this.#hasBegun || latin1 !== "");
    let text;
    try {
      text = strictly(latin1);
    } catch {
      if (this.fatal) throw new TypeError("the data is not valid UTF-8");
      text = latin1.replace(SEQUENCE, (_, valid) => (valid ? strictly(valid) : "\ufffd"));
    }
    return dropsMark && text[0] === "\ufeff" ? text.slice(1) : text;
  }
}
