import { Deflate, Inflate } from "pako";

import { bytesOf } from "./encoding.js";
import { TransformStream } from "./streams.js";

/** zlib selects the format by its parameter `windowBits`. */
const WINDOW_BITS = { deflate: 15, "deflate-raw": -15, gzip: 31 };

function ends(Codec, format) {
  if (!Object.hasOwn(WINDOW_BITS, format)) throw new TypeError(`the compression format ${format} is not available in oprc`);
  const codec = new Codec({ windowBits: WINDOW_BITS[format] });
  const push = (bytes, isLast) => {
    if (codec.ended && bytes.length > 0) throw new TypeError(`${format}: there are bytes after the end of the data`);
    codec.push(bytes, isLast);
    if (codec.err || (isLast && !codec.ended)) throw new TypeError(`${format}: ${codec.msg || "the data is incomplete"}`);
  };
  const { readable, writable } = new TransformStream({
    start: (controller) => void (codec.onData = (bytes) => controller.enqueue(bytes.slice())),
    transform: (chunk) => push(bytesOf(chunk), false),
    flush: () => push(new Uint8Array(), true),
  });
  return { readable, writable };
}

export class CompressionStream {
  constructor(format) {
    Object.assign(this, ends(Deflate, format));
  }
}

export class DecompressionStream {
  constructor(format) {
    Object.assign(this, ends(Inflate, format));
  }
}
