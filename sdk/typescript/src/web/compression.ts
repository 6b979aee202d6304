import { Deflate, Inflate } from "pako";

import { bytesOf, type ByteSource } from "../runtime/encoding.js";
import { TransformStream, type ReadableStream, type WritableStream } from "./streams.js";

/** zlib selects the format by its parameter `windowBits`. */
const WINDOW_BITS: Record<string, number> = { deflate: 15, "deflate-raw": -15, gzip: 31 };

function ends(Codec: typeof Deflate | typeof Inflate, format: string) {
  if (!Object.hasOwn(WINDOW_BITS, format)) {
    throw new TypeError(`the compression format ${format} is not available in oprc`);
  }
  // Both classes have the members that are used here, but only `Inflate` declares `ended` as
  // public.
  const codec = new Codec({ windowBits: WINDOW_BITS[format] }) as Inflate;
  const push = (bytes: Uint8Array, isLast: boolean) => {
    if (codec.ended && bytes.length > 0) {
      throw new TypeError(`${format}: there are bytes after the end of the data`);
    }
    codec.push(bytes, isLast);
    if (codec.err || (isLast && !codec.ended)) {
      throw new TypeError(`${format}: ${codec.msg || "the data is incomplete"}`);
    }
  };
  const { readable, writable } = new TransformStream<ByteSource, Uint8Array>({
    start: (controller) => void (codec.onData = (bytes) => controller.enqueue(bytes.slice())),
    transform: (chunk) => push(bytesOf(chunk), false),
    flush: () => push(new Uint8Array(), true),
  });
  return { readable, writable };
}

export class CompressionStream {
  declare readonly readable: ReadableStream<Uint8Array>;
  declare readonly writable: WritableStream<ByteSource>;

  constructor(format: string) {
    Object.assign(this, ends(Deflate, format));
  }
}

export class DecompressionStream {
  declare readonly readable: ReadableStream<Uint8Array>;
  declare readonly writable: WritableStream<ByteSource>;

  constructor(format: string) {
    Object.assign(this, ends(Inflate, format));
  }
}
