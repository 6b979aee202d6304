// `Blob` and `File` of the File API. A blob is one array of bytes, so that it can become a body
// without a stream, which is slow in an interpreter.
import { toBytes } from "../json.js";
import { bytesOf, concat } from "../runtime/encoding.js";
import { defineInterface, dictionary, isObject, wellFormed } from "./idl.js";
import { ReadableStream } from "./streams.js";

const contents = new WeakMap<Blob, Uint8Array>();

/** The bytes of a blob. Other blobs can share them, so they must not be changed. */
export const blobBytes = (blob: Blob): Uint8Array => contents.get(blob)!;

export const isBufferSource = (value: unknown): boolean =>
  value instanceof ArrayBuffer || ArrayBuffer.isView(value);

/** A stream that yields a copy of these bytes. */
export function streamOf(bytes: Uint8Array): ReadableStream<Uint8Array> {
  return new ReadableStream({
    type: "bytes",
    pull(controller) {
      if (bytes.length > 0) controller.enqueue(bytes.slice());
      controller.close();
      controller.byobRequest?.respond(0);
    },
  });
}

function partBytes(part: unknown, endings?: EndingType): Uint8Array {
  if (part instanceof Blob) return blobBytes(part);
  if (isBufferSource(part)) return bytesOf(part);
  const text = wellFormed(part);
  return toBytes(endings === "native" ? text.replace(/\r\n?/g, "\n") : text);
}

export class Blob {
  #type: string;

  constructor(parts: Iterable<unknown> = [], options?: BlobPropertyBag) {
    if (!isObject(parts)) throw new TypeError("the parts of a blob must be a list");
    const { endings, type = "" } = dictionary(options);
    contents.set(this, concat([...parts].map((part) => partBytes(part, endings))));
    this.#type = /[^ -~]/.test(type) ? "" : `${type}`.toLowerCase();
  }

  get size() {
    return blobBytes(this).length;
  }

  get type() {
    return this.#type;
  }

  slice(start?: number, end?: number, type?: string) {
    const part = new Blob([], { type });
    contents.set(part, blobBytes(this).subarray(start, end));
    return part;
  }

  stream() {
    return streamOf(blobBytes(this));
  }

  async bytes() {
    return blobBytes(this).slice();
  }

  async arrayBuffer() {
    return blobBytes(this).slice().buffer;
  }

  async text() {
    return new TextDecoder().decode(blobBytes(this));
  }
}
defineInterface(Blob, "Blob");

export class File extends Blob {
  #name: string;
  #lastModified: number;

  constructor(parts: Iterable<unknown>, name: string, options?: FilePropertyBag) {
    if (arguments.length < 2) throw new TypeError("a file needs its parts and a name");
    super(parts, options);
    const { lastModified = Date.now() } = dictionary(options);
    this.#name = wellFormed(name);
    this.#lastModified = Math.trunc(lastModified) || 0;
  }

  get name() {
    return this.#name;
  }

  get lastModified() {
    return this.#lastModified;
  }
}
defineInterface(File, "File");
