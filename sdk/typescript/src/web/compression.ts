import type { Flush, Format } from "oprc:primitives/compression@0.1.0";

import { Codec } from "../runtime/codec.js";
import { bytesOf, type ByteSource } from "../runtime/encoding.js";
import {
  TransformStream,
  type ReadableStream,
  type TransformStreamDefaultController,
  type WritableStream,
} from "./streams.js";

type Controller = TransformStreamDefaultController<Uint8Array>;

const FORMATS: Record<string, Format> = {
  brotli: "brotli",
  deflate: "zlib",
  "deflate-raw": "deflate",
  gzip: "gzip",
};

function formatOf(name: string): Format {
  if (Object.hasOwn(FORMATS, name)) return FORMATS[name];
  throw new TypeError(`the compression format ${name} is not available in oprc`);
}

function ends(codec: Codec) {
  const push = (chunk: ByteSource, flush: Flush, controller: Controller) => {
    try {
      const output = codec.push(bytesOf(chunk), flush);
      if (output.length > 0) controller.enqueue(output);
    } catch (error) {
      codec.close();
      throw new TypeError((error as Error).message, { cause: error });
    }
  };
  const { readable, writable } = new TransformStream<ByteSource, Uint8Array>({
    transform: (chunk, controller) => push(chunk, "none", controller),
    flush: (controller) => push(new Uint8Array(), "finish", controller),
    cancel: () => codec.close(),
  });
  return { readable, writable };
}

export class CompressionStream {
  declare readonly readable: ReadableStream<Uint8Array>;
  declare readonly writable: WritableStream<ByteSource>;

  constructor(format: string) {
    Object.assign(this, ends(new Codec({ compress: formatOf(format) })));
  }
}

export class DecompressionStream {
  declare readonly readable: ReadableStream<Uint8Array>;
  declare readonly writable: WritableStream<ByteSource>;

  constructor(format: string) {
    Object.assign(this, ends(new Codec({ decompress: formatOf(format) })));
  }
}
